//! Tests of endpoint state as part of the full stack.
#![cfg(feature = "state")]

use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{ConformanceTest, corrupted};
use bruit_proto::{Context, Duration, PeerId, Protocol, Reader, Record, Restored, Rng, Tags, Wire};
use bruit_stacks::beside::{Event, Message};
use bruit_stacks::state::{self, Sums, Syn};
use bruit_stacks::{CoreConfig, Full, FullEvent, history, swim};
use std::collections::BTreeMap;
use std::sync::Arc;

const N: u32 = 5;

type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

fn record(site: u32, session: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), session, vec![at], Tags::default()).unwrap())
}

fn stateless(site: u32, session: u64, disk: &Disk) -> Full {
    let restored = Restored::new(disk.clone());
    Full::full(session, CoreConfig::default(), history::Config::default(), record(site, session), &restored)
}

fn full(site: u32, session: u64, disk: &Disk) -> Full {
    stateless(site, session, disk).with_state(Arc::default(), &Restored::new(disk.clone()))
}

fn joined(make: impl Fn(u32) -> Full) -> Harness<Full> {
    let mut site = 0;
    let mut net = Harness::with_ids((1..=N).map(|i| record(i, 1).id()).collect(), 1, Links::default(), |_| {
        site += 1;
        make(site)
    });
    for i in 2..=N {
        net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    }
    net.run(Duration::from_secs(8));
    net
}

fn fresh(site: u32) -> Full {
    full(site, site.into(), &Disk::new())
}

/// Returns a joined cluster whose endpoint state uses `detector`.
fn with_detector(detector: state::Detector) -> Harness<Full> {
    let config = Arc::new(state::Config { detector, ..state::Config::default() });
    joined(|i| stateless(i, i.into(), &Disk::new()).with_state(Arc::clone(&config), &Restored::default()))
}

fn set(full: &mut Full, cx: &mut Context<'_, Full>, key: &str, value: &str) -> Option<u64> {
    full.in_also(cx, |state, cx| state.set(cx, key, value).expect("the write is within the limits"))
}

fn share(full: &mut Full, cx: &mut Context<'_, Full>, value: &str) -> Option<u64> {
    full.in_also(cx, |state, cx| state.set_in(cx, "bucket", "n_val", value).expect("the write is within the limits"))
}

/// Returns the values that node `i` has for the key `load` of node `of`, and for the shared key `bucket/n_val`.
fn values(net: &Harness<Full>, i: u32, of: u32) -> (Option<String>, Option<String>) {
    let state = net.site(i).state().expect("state is enabled");
    let own = state.get(record(of, 1).id(), "load").map(|value| value.value.to_string());
    (own, state.get_in("bucket", "n_val").map(|shared| shared.value.value.to_string()))
}

#[test]
fn values_replicate_and_shared_keys_survive_restart() {
    let mut net = joined(fresh);
    net.turn(2, |full, cx| set(full, cx, "load", "0.7")).expect("state is enabled");
    net.turn(2, |full, cx| share(full, cx, "3")).expect("state is enabled");
    net.run(Duration::from_secs(5));
    for i in 1..=N {
        assert_eq!(values(&net, i, 2), (Some("0.7".into()), Some("3".into())), "node {i}");
    }
    let changed = |e: &FullEvent| matches!(e, Event::Also(state::Event::Changed { key, .. }) if &*key.name == "load");
    assert_eq!(net.events(4).iter().filter(|e| changed(e)).count(), 1, "the change is reported once");
    (1..=N).for_each(|i| net.kill(i));
    for i in 1..=N {
        let disk = net.disk(i).clone();
        net.restart(i, full(i, 100 + u64::from(i), &disk));
    }
    net.run(Duration::from_secs(20));
    for i in 1..=N {
        assert_eq!(values(&net, i, 2), (None, Some("3".into())), "node {i}");
    }
}

#[test]
fn enabling_state_does_not_move_other_stored_rows() {
    let mut net = joined(fresh);
    net.turn(1, |full, cx| share(full, cx, "3")).expect("state is enabled");
    net.turn(1, |full, cx| full.append(cx, history::Operation::Join, "n1", "ops")).expect("the entry is accepted");
    net.run(Duration::from_secs(5));
    let rows = |prefix: u8| net.disk(1).keys().filter(|key| key[0] == prefix).count();
    assert_eq!((rows(1), rows(2)), (1, 2), "history: one entry; state: the generation and one shared key");
    let disk = net.disk(1).clone();
    assert_eq!(stateless(1, 9, &disk).history().log().len(), 1, "a process without state still reads the history");
}

#[test]
fn a_node_without_state_is_a_member_like_any_other() {
    let mut net = joined(|site| if site == 3 { stateless(3, 3, &Disk::new()) } else { fresh(site) });
    net.turn(2, |full, cx| set(full, cx, "load", "0.7")).expect("state is enabled");
    assert_eq!(net.turn(3, |full, cx| set(full, cx, "load", "1")), None, "node 3 has no endpoint state");
    net.run(Duration::from_secs(30));
    for i in 1..=N {
        assert_eq!(net.site(i).swim().members().filter(|m| m.is_live()).count(), N as usize, "node {i}");
        if i != 3 {
            assert_eq!(values(&net, i, 2).0, Some("0.7".into()), "node {i}");
        }
    }
}

/// When states are equal, comparing them only adds seven bytes to packets that are sent anyway.
#[test]
fn state_checksum_is_always_piggybacked() {
    let mut net = joined(fresh);
    net.run(Duration::from_secs(20));
    net.record();
    net.run(Duration::from_secs(60));
    let trace = net.take_trace_lines();
    assert!(trace.iter().any(|line| line.contains("Also(Sum(")));
    let (timers, packets): (Vec<_>, Vec<_>) =
        trace.iter().filter(|line| line.contains("Also(") && !line.contains("Swim(")).partition(|line| line.contains("timer"));
    assert!(packets.is_empty(), "{packets:?}");
    assert!(timers.len() <= N as usize, "only the expiry timer fires, once per node: {timers:?}");
}

fn samples() -> Vec<<Full as Protocol>::Message> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let syn = Syn { from: PeerId(1), to: PeerId(9), digests: vec![] };
    let sums = Sums { from: PeerId(1), parts: vec![(PeerId(9), 5)] };
    vec![
        Message::Swim(ping),
        Message::Own(history::Message::Digest(7)),
        Message::Also(state::Message::Sum(7)),
        Message::Also(state::Message::Sums(sums)),
        Message::Also(state::Message::Syn(syn)),
        Message::Also(state::Message::Echo(3)),
    ]
}

#[test]
fn messages_are_decoded_by_tag() {
    for message in samples() {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(out.len(), message.size());
        assert_eq!(<Full as Protocol>::Message::decode(&mut Reader::new(&out)), Ok(message));
    }
}

#[test]
fn passes_conformance_tests() {
    let samples = samples();
    let subject = ConformanceTest {
        ids: (1..=N).map(|i| record(i, 1).id()).collect(),
        make: &fresh,
        greet: &|site, full: &mut Full, cx| {
            share(full, cx, &site.to_string()).expect("state is enabled");
            if site > 1 {
                full.join(cx, &[PeerId::contact(1)]);
            }
        },
        arbitrary: &|rng: &mut Rng| corrupted(&samples, rng),
        timers: 22,
        holds: &|full| {
            let state = full.state().map_or(0, state::State::tracked_entries);
            full.swim().members().count() + full.events().store().len() + full.history().log().len() + state
        },
        most: 8_000,
    };
    subject.check();
    subject.check_composition();
}

/// Membership handles joins and addresses, while phi determines which nodes are alive.
#[test]
fn phi_detector_decides_liveness() {
    let mut net = with_detector(state::Detector::Phi);
    net.run(Duration::from_secs(60));
    let alive =
        |net: &Harness<Full>, i: u32, of: u32| net.site(i).state().expect("state is enabled").is_alive(record(of, 1).id());
    for i in 1..=N {
        assert!((1..=N).all(|of| alive(&net, i, of)), "node {i}");
    }
    net.kill(3);
    net.run(Duration::from_secs(10));
    let dead = |net: &Harness<Full>| net.site(1).swim().member(record(3, 1).id()).is_some_and(|m| !m.is_live());
    assert!(dead(&net) && alive(&net, 1, 3), "membership detects the failure first, but does not decide");
    net.run(Duration::from_secs(30));
    assert!([1, 2, 4, 5].into_iter().all(|i| !alive(&net, i, 3)));
    let stats =
        net.site(1).state().expect("state is enabled").heartbeat_stats(record(3, 1).id(), net.now()).expect("heartbeats arrived");
    assert!(stats.phi > 8.0 && !stats.alive && stats.silence >= Duration::from_secs(20), "{stats:?}");
}

/// Phi detects the failure later than membership, which is recorded as a disagreement.
#[test]
fn with_both_detectors_membership_decides_and_disagreement_is_recorded() {
    let mut net = with_detector(state::Detector::Both);
    net.run(Duration::from_secs(60));
    net.kill(3);
    net.run(Duration::from_secs(10));
    let state = net.site(1).state().expect("state is enabled");
    let of = record(3, 1).id();
    let stats = state.heartbeat_stats(of, net.now()).expect("heartbeats arrived");
    assert!(!state.is_alive(of) && stats.alive, "{stats:?}");
    let last = state.disagreements().last().expect("the detectors disagree");
    assert!(last.node == of && !last.alive, "{last:?}");
}

fn publish(net: &mut Harness<Full>, site: u32, key: &str, value: &str) {
    net.turn(site, |full, cx| full.in_also(cx, |state, cx| state.set(cx, key, value))).unwrap().unwrap();
}

fn copy_of(net: &Harness<Full>, site: u32, owner: u32) -> Option<state::Endpoint> {
    net.site(site).state().unwrap().snapshot_of(record(owner, 1).id())
}

fn has_converged(net: &Harness<Full>, owner: u32) -> bool {
    (1..=N).all(|site| copy_of(net, site, owner) == copy_of(net, owner, owner))
}

/// The disk has the same generation at every start, as if no process could write to it. The last restart repeats the random
/// number of its predecessor, so that the generations collide.
#[test]
fn a_restart_replaces_the_old_state_even_in_the_same_generation() {
    let mut net = joined(fresh);
    let disk = Restored::new(net.disk(2).clone());
    for (session, key) in [(70, "a"), (71, "b"), (72, "c"), (73, "d"), (73, "e")] {
        let mut disk: Disk = disk.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
        let generation = disk.iter_mut().find(|(key, _)| key.ends_with(b"generation")).unwrap().1;
        *generation = (if session == 73 { 1u64 << 30 } else { 1 << 20 }).to_be_bytes().to_vec();
        net.restart(2, full(2, session, &disk));
        publish(&mut net, 2, key, "1");
        net.turn(2, |full, cx| full.join(cx, &[PeerId::contact(1)]));
        net.run(Duration::from_secs(30));
        assert!(has_converged(&net, 2), "{key}");
    }
}

#[test]
fn a_rejected_value_is_fetched_after_the_schema_is_widened() {
    let mut net = joined(fresh);
    let limit = |net: &mut Harness<Full>, max| {
        let schemas = BTreeMap::from([(state::Key::own("workers"), state::Schema::Int { min: 0, max, max_change_per_s: None })]);
        net.turn(2, |full, cx| full.in_also(cx, |state, _| state.set_schemas(schemas)));
    };
    limit(&mut net, 100);
    publish(&mut net, 1, "workers", "150");
    net.run(Duration::from_secs(10));
    assert!(!has_converged(&net, 1));
    limit(&mut net, 200);
    net.run(Duration::from_secs(10));
    assert!(has_converged(&net, 1));
}

#[test]
fn the_state_of_a_pruned_member_is_removed_until_it_returns() {
    let mut net = joined(fresh);
    publish(&mut net, 2, "role", "primary");
    net.turn(2, |full, cx| full.in_also(cx, |state, cx| state.set_in(cx, "app", "size", "3"))).unwrap().unwrap();
    net.run(Duration::from_secs(5));
    net.kill(2);
    net.run(Duration::from_secs(30));
    net.turn(1, |full, cx| full.force_leave(cx, "n2", true)).unwrap();
    net.run(Duration::from_secs(10));
    for site in [1, 3, 4, 5] {
        assert_eq!(copy_of(&net, site, 2), None);
        assert!(net.site(site).state().unwrap().get_in("app", "size").is_some());
    }
    net.restart(2, full(2, 70, &Disk::new()));
    net.turn(2, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    net.run(Duration::from_secs(30));
    assert!(has_converged(&net, 2));
    net.turn(1, |full, cx| full.force_leave(cx, "n3", true)).unwrap();
    net.run(Duration::from_secs(30));
    assert!(has_converged(&net, 3) && net.site(3).state().unwrap().is_running(), "a running member refutes its removal");
}
