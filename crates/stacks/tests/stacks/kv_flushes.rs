//! A replica appends an update at once, and flushes it at once only if someone waits.

use bruit_cluster::{Cluster, Leave, MS, Process, SECOND, id};
use bruit_proto::plant;
use bruit_stacks::Stack;
use bruit_stacks::kv::Kv;
use std::sync::Arc;

/// Returns three idle agents, of which the last has no disk.
fn idle(seed: u64) -> Cluster {
    let agent = |mut process: Process| {
        process.kv.disk = process.host < 2;
        process.agent(|_| {})
    };
    let mut cluster = Cluster::builder(3).seed(seed).nodes(agent).settled();
    cluster.put(0, "first", "v").put(2, "second", "v").run(60 * SECOND);
    cluster
}

/// Returns whether no power cut can take `key` from the disk of agent 1.
fn is_flushed(cluster: &mut Cluster, key: &str) -> bool {
    let rows = Stack::take_kv(&mut cluster.disk(1).restored());
    Kv::new(id(1), Arc::default(), rows).unwrap().table().row(key).is_some()
}

#[test]
fn an_update_that_nobody_waits_for_is_flushed_within_a_second() {
    let mut cluster = idle(1);
    cluster.put(0, "key", "v").run(500 * MS);
    assert!(cluster.has(1, "key") && !is_flushed(&mut cluster, "key"));
    cluster.run(500 * MS);
    assert!(is_flushed(&mut cluster, "key"));
}

#[test]
fn an_unflushed_update_survives_a_kill() {
    let mut cluster = idle(1);
    cluster.put(0, "key", "v").run(100 * MS);
    cluster.kill(1);
    cluster.spawn(1, true);
    assert!(cluster.has(1, "key"));
}

#[test]
fn an_acknowledgement_or_a_writer_without_a_disk_gets_a_flush_at_once() {
    let mut cluster = idle(1);
    let (ack, took) = cluster.put_with_ack(0, "acknowledged", "v", 2);
    assert!(ack.is_done && took < 250 * MS && is_flushed(&mut cluster, "acknowledged"));
    cluster.put(2, "from memory", "v").run(250 * MS);
    assert!(is_flushed(&mut cluster, "from memory"));
}

/// Returns whether agent 1 keeps the writes of agent 0 through a power cut after their handover.
fn handover_survives_a_power_cut(seed: u64) -> bool {
    let mut cluster = idle(seed);
    let keys = Vec::from_iter((0..20).map(|key| key.to_string()));
    for key in &keys {
        cluster.put(0, key, "v").run(5 * MS);
    }
    cluster.begin_leave(0, Leave::Signal);
    let handing_over = bruit_stacks::lifecycle::Phase::HandingOver;
    cluster.poll(MS, 600 * MS, |cluster| cluster.phase(0) != handing_over).unwrap();
    assert!(!cluster.protocol(0).lifecycle().status().handover_failed);
    cluster.unplug(1);
    cluster.spawn(1, true);
    assert!(cluster.kv(1).state().is_readable(), "a power cut is no damage");
    keys.iter().all(|key| cluster.has(1, key))
}

#[test]
fn a_handover_flushes_what_was_appended_before_it() {
    assert!((0..4).all(handover_survives_a_power_cut));
    plant("unflushed batch counts as stored");
    assert!(!(0..4).all(handover_survives_a_power_cut));
}
