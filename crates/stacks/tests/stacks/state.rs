//! Tests of endpoint state as part of the full stack.

use crate::harness::{Conformance, Network, bare, id, live_members, process, stateful};
use bruit_cluster::SECOND;
use bruit_proto::conformance::round_trips;
use bruit_proto::{Context, PeerId, Protocol, Restored};
use bruit_stacks::state::{self, RangeChecksums, Syn};
use bruit_stacks::{Event, Message};
use bruit_stacks::{Stack, history, swim};
use std::collections::BTreeMap;
use std::sync::Arc;

const N: u32 = 5;

fn joined() -> Network {
    Network::joined(N, 8 * SECOND, stateful)
}

/// Returns a joined cluster whose endpoint state uses `detector`.
fn with_detector(detector: state::Detector) -> Network {
    let config = Arc::new(state::Config { detector, ..state::Config::default() });
    Network::joined(N, 8 * SECOND, |process| {
        process.library(|parts| parts.state = Some(Arc::clone(&config)))
    })
}

fn set(stack: &mut Stack, cx: &mut Context<'_, Stack>, key: &str, value: &str) -> Option<u64> {
    stack.in_state(cx, |state, cx| {
        state.set(cx, key, value).expect("the write is within the limits")
    })
}

fn share(stack: &mut Stack, cx: &mut Context<'_, Stack>, value: &str) -> Option<u64> {
    stack.in_state(cx, |state, cx| {
        state.set_in(cx, "bucket", "n_val", value).expect("the write is within the limits")
    })
}

/// Returns the values that node `i` has for the key `load` of node `of`, and for the shared key
/// `bucket/n_val`.
fn values(net: &Network, i: u32, of: u32) -> (Option<String>, Option<String>) {
    let state = net.site(i).state().expect("state is enabled");
    let own = state.get(id(of), "load").map(|value| value.value.to_string());
    (own, state.get_in("bucket", "n_val").map(|shared| shared.value.value.to_string()))
}

#[test]
fn values_replicate_and_shared_keys_survive_restart() {
    let mut net = joined();
    net.turn(2, |stack, cx| set(stack, cx, "load", "0.7")).expect("state is enabled");
    net.turn(2, |stack, cx| share(stack, cx, "3")).expect("state is enabled");
    net.run(5 * SECOND);
    for i in 1..=N {
        assert_eq!(values(&net, i, 2), (Some("0.7".into()), Some("3".into())), "node {i}");
    }
    let changed = |e: &Event| match e {
        Event::State(state::Event::Changed { key, .. }) => &*key.name == "load",
        _ => false,
    };
    assert_eq!(
        net.events(4).iter().filter(|e| changed(e)).count(),
        1,
        "the change is reported once"
    );
    net.kill_all();
    for i in 1..=N {
        net.restore(i, 100 + u64::from(i), stateful);
    }
    net.run(20 * SECOND);
    for i in 1..=N {
        assert_eq!(values(&net, i, 2), (None, Some("3".into())), "node {i}");
    }
}

#[test]
fn enabling_state_does_not_move_other_stored_rows() {
    let mut net = joined();
    net.turn(1, |stack, cx| share(stack, cx, "3")).expect("state is enabled");
    net.turn(1, |stack, cx| stack.append(cx, history::Operation::Join, "n1", "ops"))
        .expect("the entry is accepted");
    net.run(5 * SECOND);
    let rows = |prefix: u8| net.disk(1).keys().filter(|key| key[0] == prefix).count();
    assert_eq!(
        (rows(1), rows(2)),
        (1, 2),
        "history: one entry; state: the generation and one shared key"
    );
    let mut process = process(1, 9);
    process.restored = Restored::new(net.disk(1).clone());
    assert_eq!(
        bare(process).history().log().len(),
        1,
        "a process without state still reads the history"
    );
}

#[test]
fn a_node_without_state_is_a_member_like_any_other() {
    let mut net = Network::joined(N, 8 * SECOND, |process| {
        if process.host == 3 { bare(process) } else { stateful(process) }
    });
    net.turn(2, |stack, cx| set(stack, cx, "load", "0.7")).expect("state is enabled");
    assert_eq!(
        net.turn(3, |stack, cx| set(stack, cx, "load", "1")),
        None,
        "node 3 has no endpoint state"
    );
    net.run(30 * SECOND);
    for i in 1..=N {
        assert_eq!(live_members(net.site(i)), N, "node {i}");
        if i != 3 {
            assert_eq!(values(&net, i, 2).0, Some("0.7".into()), "node {i}");
        }
    }
}

/// When states are equal, comparing them only adds seven bytes to packets that are sent anyway.
#[test]
fn state_checksum_is_always_piggybacked() {
    let mut net = joined();
    net.run(20 * SECOND);
    net.record();
    net.run(60 * SECOND);
    let trace = net.take_trace_lines();
    assert!(trace.iter().any(|line| line.contains("State(Checksum {")));
    let (timers, packets): (Vec<_>, Vec<_>) = trace
        .iter()
        .filter(|line| line.contains("State(") && !line.contains("Swim("))
        .partition(|line| line.contains("timer"));
    assert!(packets.is_empty(), "{packets:?}");
    assert!(timers.len() <= N as usize, "only the expiry timer fires, once per node: {timers:?}");
}

fn samples() -> Vec<<Stack as Protocol>::Message> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let syn = Syn { first: PeerId(1), last: PeerId(9), digests: vec![] };
    let sums = RangeChecksums { first: PeerId(1), parts: vec![(PeerId(9), 5)] };
    vec![
        Message::Swim(ping),
        Message::History(history::Message::Digest { digest: 7 }),
        Message::State(state::Message::Checksum { sum: 7 }),
        Message::State(state::Message::RangeChecksums(sums)),
        Message::State(state::Message::Syn(syn)),
        Message::State(state::Message::Echo { generation: 3 }),
    ]
}

#[test]
fn messages_are_decoded_by_tag() {
    round_trips(&samples());
}

#[test]
fn passes_conformance_tests() {
    let mut test = Conformance::new(22, 8_000);
    test.before_join = |site, stack, cx| {
        share(stack, cx, &site.to_string()).expect("state is enabled");
    };
    test.other_size = |stack| {
        stack.history().log().len() + stack.state().map_or(0, state::State::tracked_entries)
    };
    test.check(stateful, &samples());
}

/// Membership handles joins and addresses, while phi determines which nodes are alive.
#[test]
fn phi_detector_decides_liveness() {
    let mut net = with_detector(state::Detector::Phi);
    net.run(60 * SECOND);
    let alive = |net: &Network, i: u32, of: u32| {
        net.site(i).state().expect("state is enabled").is_alive(id(of))
    };
    for i in 1..=N {
        assert!((1..=N).all(|of| alive(&net, i, of)), "node {i}");
    }
    net.kill(3);
    net.run(10 * SECOND);
    let dead = |net: &Network| net.site(1).swim().member(id(3)).is_some_and(|m| !m.is_live());
    assert!(
        dead(&net) && alive(&net, 1, 3),
        "membership detects the failure first, but does not decide"
    );
    net.run(30 * SECOND);
    assert!([1, 2, 4, 5].into_iter().all(|i| !alive(&net, i, 3)));
    let stats = net
        .site(1)
        .state()
        .expect("state is enabled")
        .heartbeat_stats(id(3), net.now())
        .expect("heartbeats arrived");
    assert!(stats.phi > 8.0 && !stats.alive && stats.silence >= 20 * SECOND, "{stats:?}");
}

/// Phi detects the failure later than membership, which is recorded as a disagreement.
#[test]
fn with_both_detectors_membership_decides_and_disagreement_is_recorded() {
    let mut net = with_detector(state::Detector::Both);
    net.run(60 * SECOND);
    net.kill(3);
    net.run(10 * SECOND);
    let state = net.site(1).state().expect("state is enabled");
    let of = id(3);
    let stats = state.heartbeat_stats(of, net.now()).expect("heartbeats arrived");
    assert!(!state.is_alive(of) && stats.alive, "{stats:?}");
    let last = state.disagreements().last().expect("the detectors disagree");
    assert!(last.node == of && !last.alive, "{last:?}");
}

fn publish(net: &mut Network, site: u32, key: &str, value: &str) {
    net.turn(site, |stack, cx| stack.in_state(cx, |state, cx| state.set(cx, key, value)))
        .unwrap()
        .unwrap();
}

fn copy_of(net: &Network, site: u32, owner: u32) -> Option<state::Endpoint> {
    net.site(site).state().unwrap().snapshot_of(id(owner))
}

fn has_converged(net: &Network, owner: u32) -> bool {
    (1..=N).all(|site| copy_of(net, site, owner) == copy_of(net, owner, owner))
}

/// The disk has the same generation at every start, as if no process could write to it. The last
/// restart repeats the random number of its predecessor, so that the generations collide.
#[test]
fn a_restart_replaces_the_old_state_even_in_the_same_generation() {
    let mut net = joined();
    let disk = net.disk(2).clone();
    for (session, key) in [(70, "a"), (71, "b"), (72, "c"), (73, "d"), (73, "e")] {
        let mut disk = disk.clone();
        let generation = disk.iter_mut().find(|(key, _)| key.ends_with(b"generation")).unwrap().1;
        *generation = (if session == 73 { 1u64 << 30 } else { 1 << 20 }).to_be_bytes().to_vec();
        let mut process = process(2, session);
        process.restored = Restored::new(disk);
        net.restart(2, stateful(process));
        publish(&mut net, 2, key, "1");
        net.join(2, &[1]);
        net.run(30 * SECOND);
        assert!(has_converged(&net, 2), "{key}");
    }
}

#[test]
fn a_rejected_value_is_fetched_after_the_schema_is_widened() {
    let mut net = joined();
    let limit = |net: &mut Network, max| {
        let schemas = BTreeMap::from([(
            state::Key::own("workers"),
            state::Schema::Int { min: 0, max, max_change_per_s: None },
        )]);
        net.turn(2, |stack, cx| stack.in_state(cx, |state, _| state.set_schemas(schemas)));
    };
    limit(&mut net, 100);
    publish(&mut net, 1, "workers", "150");
    net.run(10 * SECOND);
    assert!(!has_converged(&net, 1));
    limit(&mut net, 200);
    net.run(10 * SECOND);
    assert!(has_converged(&net, 1));
}

#[test]
fn the_state_of_a_pruned_member_is_removed_until_it_returns() {
    let mut net = joined();
    publish(&mut net, 2, "role", "primary");
    net.turn(2, |stack, cx| stack.in_state(cx, |state, cx| state.set_in(cx, "app", "size", "3")))
        .unwrap()
        .unwrap();
    net.run(5 * SECOND);
    net.kill(2);
    net.run(30 * SECOND);
    net.turn(1, |stack, cx| stack.force_leave(cx, "n2", true)).unwrap();
    net.run(10 * SECOND);
    for site in [1, 3, 4, 5] {
        assert_eq!(copy_of(&net, site, 2), None);
        assert!(net.site(site).state().unwrap().get_in("app", "size").is_some());
    }
    net.restart(2, stateful(process(2, 70)));
    net.join(2, &[1]);
    net.run(30 * SECOND);
    assert!(has_converged(&net, 2));
    net.turn(1, |stack, cx| stack.force_leave(cx, "n3", true)).unwrap();
    net.run(30 * SECOND);
    assert!(
        has_converged(&net, 3) && net.site(3).state().unwrap().is_running(),
        "a running member refutes its removal"
    );
}
