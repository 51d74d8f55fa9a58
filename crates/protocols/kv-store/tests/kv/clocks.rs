//! Wrong and stepping wall clocks: the order of writes, and TTLs.

use crate::common::{Cluster, del, millis, put};
use bruit_data_structures::{Set, Version as KeyVersion};
use bruit_kv::{KeyHash, Message, Mutation, Root};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol};

const DAY: Duration = Duration::from_secs(24 * 3600);
const TTL: Duration = Duration::from_secs(600);

#[test]
fn a_write_from_a_fast_clock_does_not_reorder_other_keys() {
    let mut cluster = Cluster::new(3, 60, 0);
    cluster.put(1, "user", "guest");
    cluster.h.set_clock(3, DAY * 365);
    cluster.put(3, "unrelated", "1");
    cluster.h.run(millis(100));
    // Site 3 follows its clock again once that is corrected.
    cluster.h.set_clock(3, Duration::ZERO);
    (1..=3).for_each(|a| (1..=3).for_each(|b| cluster.h.cut(a, b)));
    for i in [1, 3] {
        (0..5).for_each(|_| _ = cluster.put(i, "flag", "earlier"));
        cluster.put(i, "user", "admin");
    }
    cluster.h.run(millis(1000));
    cluster.put(2, "flag", "later");
    cluster.write(2, &[del("user")]).unwrap();
    cluster.put(2, "unrelated", "2");
    cluster.h.heal();
    assert!(cluster.until_converged(millis(20_000)).is_some());
    let values = ["flag", "user", "unrelated"].map(|key| cluster.get(1, key));
    assert_eq!(values, [Some("later".into()), None, Some("2".into())]);
}

/// Three sites whose clocks are two days ahead, so that they can be set back, with 100 leases. Half
/// of the keys had a permanent value before.
fn with_leases(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(3, seed, 0);
    (1..=3).for_each(|i| cluster.h.set_clock(i, DAY * 2));
    cluster
        .write(1, &(0..50).map(|i| put(&format!("lease/{i}"), "old")).collect::<Vec<_>>())
        .unwrap();
    let lease = |i| Mutation { ttl: Some(TTL), ..put(&format!("lease/{i}"), "mine") };
    cluster.write(1, &(0..100).map(lease).collect::<Vec<_>>()).unwrap();
    cluster.h.run(millis(2000));
    cluster
}

/// Checks that all sites hold all leases with the same time left, and returns that time.
#[track_caller]
fn agreed_time_left(cluster: &Cluster) -> Duration {
    let bases = (1..=3).map(|i| cluster.h.site(i).table());
    let left: Vec<u64> = bases
        .flat_map(|table| table.scan("lease/", None).filter_map(|row| table.remaining_ttl(row)))
        .collect();
    assert_eq!(left.len(), 300);
    let (shortest, longest) = (*left.iter().min().unwrap(), *left.iter().max().unwrap());
    assert!(longest - shortest <= 2000, "between {shortest} and {longest} ms are left");
    millis(shortest)
}

#[test]
fn a_clock_step_while_running_changes_no_ttl_even_after_a_restart() {
    for ahead in [DAY, DAY * 3] {
        let mut cluster = with_leases(61);
        cluster.h.set_clock(2, ahead);
        cluster.h.run(millis(2000));
        cluster.h.kill(2);
        cluster.h.run(millis(60_000));
        cluster.restart(2);
        assert_eq!(agreed_time_left(&cluster).as_secs(), 536);
    }
}

#[test]
fn a_clock_step_during_downtime_is_corrected_by_the_peers() {
    for ahead in [DAY, DAY * 2 + TTL / 2, DAY * 2 + TTL, DAY * 3] {
        for site in 1..=3 {
            let mut cluster = with_leases(62);
            cluster.h.kill(site);
            cluster.h.run(millis(60_000));
            cluster.h.set_clock(site, ahead);
            cluster.restart(site);
            cluster.h.run(millis(5000));
            assert!((532..=533).contains(&agreed_time_left(&cluster).as_secs()), "{ahead:?}");
        }
    }
}

#[test]
fn replicas_agree_after_all_restart_and_one_fast_clock_expires_nothing() {
    for ahead in [DAY, DAY * 3] {
        for site in 1..=3 {
            let mut cluster = with_leases(63);
            (1..=3).for_each(|i| cluster.h.kill(i));
            cluster.h.run(millis(60_000));
            cluster.h.set_clock(site, ahead);
            (1..=3).for_each(|i| cluster.restart(i));
            cluster.h.run(millis(40_000));
            assert!(agreed_time_left(&cluster) >= millis(495_000));
        }
    }
}

/// Writes a key with a TTL on site 1, which is cut off from site 2, and returns the update.
fn withheld_update(cluster: &mut Cluster) -> (Origin, Message) {
    cluster.h.cut(1, 2);
    let version =
        cluster.write(1, &[Mutation { ttl: Some(TTL), ..put("lease", "mine") }]).unwrap().stamp;
    let id = KeyVersion::new(KeyHash::of("lease"), version.at).by(version.by);
    let item = cluster.h.site(1).table().get(id).unwrap();
    let from = Origin { peer: Some(PeerId(1)), path: Path::new(1, None) };
    (from, Message::Update { root: Root::Writer(PeerId(1)), last: PeerId(2), items: vec![item] })
}

#[test]
fn an_update_that_arrives_late_does_not_extend_its_ttl() {
    let mut cluster = Cluster::new(2, 64, 0);
    let (from, update) = withheld_update(&mut cluster);
    cluster.h.run(millis(10_000));
    cluster.h.heal();
    cluster.h.turn(2, |kv, cx| kv.on_message(cx, from, update));
    cluster.h.run(millis(100));
    let table = cluster.h.site(2).table();
    assert_eq!(table.remaining_ttl(table.row("lease").unwrap()).map(|left| left / 1000), Some(589));
}

#[test]
fn an_update_that_was_queued_during_a_pause_is_fetched_with_its_current_ttl() {
    let mut cluster = Cluster::new(2, 64, 0);
    let (from, update) = withheld_update(&mut cluster);
    cluster.h.run(millis(100_000));
    cluster.h.turn(2, |kv, cx| kv.on_pause(cx, millis(100_000)));
    cluster.h.turn(2, |kv, cx| kv.on_message(cx, from, update));
    assert!(cluster.h.site(2).table().row("lease").is_none());
    cluster.h.heal();
    assert!(cluster.until_converged(millis(20_000)).is_some());
    let table = cluster.h.site(2).table();
    assert!(table.remaining_ttl(table.row("lease").unwrap()).unwrap() <= 501_000);
}

#[test]
fn a_node_that_restarts_with_a_wrong_clock_adopts_the_ttl_of_a_value_of_any_size() {
    for size in (1_000..1_300).step_by(20).chain([100_000]) {
        let mut cluster = with_leases(61);
        let lease = put("lease/0", &"x".repeat(size));
        cluster.write(1, &[Mutation { ttl: Some(agreed_time_left(&cluster)), ..lease }]).unwrap();
        cluster.h.run(millis(2000));
        cluster.h.kill(3);
        cluster.h.set_clock(3, DAY * 2 + TTL / 2);
        cluster.restart(3);
        cluster.h.run(millis(20_000));
        assert!(agreed_time_left(&cluster) > TTL / 2, "{size} bytes");
    }
}
