//! Reads of a live member's own keys omit those of its other processes.

use crate::fixtures::agents;
use bruit_cluster::{Cluster, MS, SECOND, id, lossy_udp};
use std::cell::RefCell;
use std::collections::BTreeSet;

fn publish(cluster: &mut Cluster, key: &str, value: &str) {
    cluster.command(2, |stack, cx| stack.set_own_key(cx, key, value).unwrap().unwrap());
}

/// Returns the value that node 0 reads, and checks that all reads agree.
fn read(cluster: &Cluster, key: &str) -> Option<String> {
    let stack = cluster.protocol(0);
    let value = stack.own_key(id(2), key);
    let endpoint = stack.endpoint_snapshot(id(2)).unwrap();
    assert_eq!(endpoint.get(&bruit_stacks::state::Key::own(key)), value);
    assert_eq!(stack.endpoint_snapshots()[&id(2)], endpoint);
    assert_eq!(stack.own_keys(id(2), key).next().map(|(_, value)| value), value);
    value.map(|value| value.value.to_string())
}

fn session(cluster: &Cluster, observer: u32) -> u64 {
    cluster.protocol(observer).swim().member(id(2)).unwrap().record.session()
}

fn is_live(cluster: &Cluster) -> bool {
    cluster.protocol(0).swim().member(id(2)).unwrap().is_live()
}

#[test]
fn the_record_and_the_state_of_a_restarted_member_may_arrive_in_either_order() {
    let mut cluster = agents(3, 1);
    cluster.set_links(lossy_udp(20));
    publish(&mut cluster, "run", "0");
    cluster.run(10 * SECOND);
    let stages = RefCell::new(BTreeSet::new());
    for run in 1..=40 {
        cluster.restart(2);
        let [previous, current] = [run - 1, run].map(|run: u32| run.to_string());
        publish(&mut cluster, "run", &current);
        // With more versions than the previous process had, peers take it for the same one at
        // first, and carry the old values over.
        for _ in 0..run {
            publish(&mut cluster, "padding", "");
        }
        publish(&mut cluster, &format!("only-{current}."), "yes");
        let has_arrived = |cluster: &mut Cluster| {
            let has_record = session(cluster, 0) == session(cluster, 2);
            let held = cluster.state(0).get(id(2), "run");
            let has_state = held.is_some_and(|held| *held.value == current);
            if is_live(cluster) {
                stages.borrow_mut().insert((has_record, has_state));
                let expected = if has_record { &current } else { &previous };
                assert!(read(cluster, "run").is_none_or(|run| run == *expected));
                assert!(!has_record || read(cluster, &format!("only-{previous}.")).is_none());
            }
            has_record && read(cluster, "run").is_some()
        };
        cluster.poll(MS, 30 * SECOND, has_arrived).unwrap();
        cluster.run(3 * SECOND);
    }
    let stages = stages.into_inner();
    assert!(stages.contains(&(true, false)) && stages.contains(&(false, true)), "{stages:?}");
}

#[test]
fn the_keys_of_a_dead_member_stay_until_it_returns() {
    let mut cluster = agents(3, 1);
    publish(&mut cluster, "ready", "yes");
    cluster.run(SECOND);
    cluster.kill(2);
    cluster.poll(SECOND, 30 * SECOND, |cluster| !is_live(cluster)).unwrap();
    assert_eq!(read(&cluster, "ready").as_deref(), Some("yes"));
    cluster.start(2);
    cluster.poll(MS, 10 * SECOND, |cluster| is_live(cluster)).unwrap();
    assert!(cluster.state(0).get(id(2), "ready").is_some(), "the new state has not arrived");
    assert_eq!(read(&cluster, "ready"), None);
}

#[test]
fn a_process_without_a_marker_is_readable_after_one_with_a_marker() {
    let mut cluster = agents(3, 1);
    publish(&mut cluster, "ready", "yes");
    cluster.run(SECOND);
    cluster.restart(2);
    cluster.set_state(2, "ready", "yes");
    cluster.run(10 * SECOND);
    assert_eq!(read(&cluster, "ready").as_deref(), Some("yes"));
}

#[test]
fn the_marker_takes_no_room_and_outlasts_removals() {
    let mut cluster = agents(3, 1);
    let room = 256 - cluster.state(2).endpoint(id(2)).unwrap().values().len();
    for i in 0..room {
        publish(&mut cluster, &i.to_string(), "");
    }
    cluster.run(10 * SECOND);
    assert_eq!(cluster.protocol(0).own_keys(id(2), "").count(), room);
    for i in 1..room {
        cluster.remove_state(2, &i.to_string());
    }
    cluster.run(10 * SECOND);
    let endpoint = cluster.state(0).endpoint(id(2)).unwrap();
    let value = cluster.state(0).get(id(2), "0").unwrap();
    assert!(endpoint.is_from_other_process(value, !session(&cluster, 2)));
}
