//! One test per clause of the papers. This crate's `papers/swim.md` and `papers/lifeguard.md` map
//! the clauses to the tests.

use crate::common::{Cluster, secs};
use bruit_proto::{Context, Duration, Origin, Path};
use bruit_swim::{Config, Message, Profile, Status, Swim, Update};

/// Returns the times, in milliseconds, of the trace lines in which `from` sends `to` a packet that
/// contains `pattern`.
fn send_times(trace: &[String], from: u32, to: u32, pattern: &str) -> Vec<u64> {
    let arrow = [format!(" {from} -> {to} "), format!(" {from} -x {to} ")];
    let matching = trace
        .iter()
        .filter(|l| arrow.iter().any(|a| l.contains(a.as_str())) && l.contains(pattern));
    matching
        .map(|l| (l.split('s').next().unwrap().parse::<f64>().unwrap() * 1000.0) as u64)
        .collect()
}

fn deliver(c: &mut Cluster, to: u32, from: u32, update: Update) {
    let origin = Origin { peer: Some(c.id(from)), path: Path::new(c.id(from).0, None) };
    c.h.turn(to, |s: &mut Swim, cx: &mut Context<'_, Swim>| {
        bruit_proto::Protocol::on_message(s, cx, origin, Message::Update(update));
    });
}

/// SWIM section 3.1: a member that only one node cannot reach is not suspected, because indirect
/// pings reach it.
#[test]
fn swim_3_1_indirect_pings_prevent_suspicion() {
    let mut c = Cluster::joined(8, 11);
    c.h.cut(1, 2);
    c.h.cut(2, 1);
    c.h.run(secs(60));
    assert!((1..=8).all(|i| c.all_see(i, Status::Alive)));
    assert!(c.h.site(1).counters().probes_indirect > 2);
    assert_eq!(c.h.site(1).counters().suspicions, 0);
}

/// SWIM section 3.1: with independent targets, a crashed member is first probed after e/(e-1)
/// periods on average, with no upper bound. With the shared order it is probed within a period, and
/// after half a period on average.
#[test]
fn swim_3_1_crashed_member_is_probed_within_a_period() {
    let (seeds, mut total, mut worst) = (60, 0, 0);
    for seed in 0..seeds {
        let mut c = Cluster::joined(32, 100 + seed);
        c.h.run(secs(3));
        c.h.run(Duration::from_millis(37 * seed % 1000));
        c.h.kill(9);
        let crash = c.h.now().0 / 1000;
        c.h.record();
        c.h.run(secs(8));
        let trace = c.h.take_trace_lines();
        let pings = (1..=32).filter(|i| *i != 9).flat_map(|i| send_times(&trace, i, 9, "Ping {"));
        let first = pings.min().expect("the crashed member is probed") - crash;
        (total, worst) = (total + first, worst.max(first));
    }
    let mean = total as f64 / seeds as f64;
    assert!((350.0..700.0).contains(&mean) && worst <= 2000, "{mean} ms, {worst} ms");
}

/// SWIM section 4.1: each member sends an update in at most lambda log n packets.
#[test]
fn swim_4_1_retransmissions_are_bounded() {
    let mut c = Cluster::joined(16, 12);
    c.h.run(secs(10));
    c.h.record();
    let tags = [("a", "b")].into_iter().collect();
    c.h.turn(1, |s, cx| s.set_tags(cx, tags)).unwrap();
    c.h.run(secs(30));
    let trace = c.h.take_trace_lines();
    for from in 1..=16 {
        let sent = (1..=16).map(|to| send_times(&trace, from, to, "a=b").len()).sum::<usize>();
        assert!(sent <= 8, "{from} sent the update {sent} times; 4 x ceil(log10 17) is 8");
    }
    let twice = trace.iter().find(|packet| packet.matches("a=b").count() > 1);
    assert_eq!(twice, None, "no packet contains the update twice");
}

/// SWIM section 4.2: only the member itself increments its incarnation, and it does so to refute a
/// suspicion.
#[test]
fn swim_4_2_suspect_refutes_with_a_higher_incarnation() {
    let mut c = Cluster::joined(8, 13);
    let (accused, accuser) = (c.id(3), c.id(5));
    let before = c.h.site(3).me().incarnation;
    deliver(
        &mut c,
        2,
        5,
        Update::Suspect { peer: accused, incarnation: before, accusers: vec![accuser] },
    );
    assert_eq!(c.sees(2, 3), Some(Status::Suspect));
    c.until(secs(1), |c| c.all_see(3, Status::Alive) && c.agree()).expect("the member refutes");
    assert_eq!(c.h.site(3).me().incarnation, before + 1);
    assert_eq!(c.h.site(8).member(accused).unwrap().incarnation, before + 1);
}

/// SWIM section 4.3: two probes of the same member are at most 2N-1 periods apart.
#[test]
fn swim_4_3_every_member_is_probed_within_2n_minus_1_periods() {
    let mut c = Cluster::joined(9, 14);
    c.h.run(secs(3));
    c.h.record();
    c.h.run(secs(200));
    let trace = c.h.take_trace_lines();
    for from in 1..=9 {
        for to in (1..=9).filter(|to| *to != from) {
            let pings = send_times(&trace, from, to, "Ping {");
            assert!(pings.len() >= 10, "{from} to {to}: {}", pings.len());
            let gap = pings.windows(2).map(|w| w[1] - w[0]).max().unwrap();
            assert!(gap <= 17_100, "{from} to {to}: {gap} ms; 2 x 9 - 1 periods is the bound");
        }
    }
}

/// Lifeguard section IV-A: a helper that cannot reach the target nacks at 80 % of the timeout.
#[test]
fn lifeguard_4a_helpers_nack_at_80_percent() {
    let mut c = Cluster::joined(8, 15);
    c.h.kill(2);
    c.h.record();
    c.until(secs(5), |c| (1..=8).any(|i| c.sees(i, 2) == Some(Status::Suspect))).unwrap();
    c.h.run(secs(1));
    let trace = c.h.take_trace_lines();
    let request = trace.iter().position(|l| l.contains("PingReq")).unwrap();
    let at = |l: &str| l.split('s').next().unwrap().parse::<f64>().unwrap();
    let nack = trace[request..].iter().find(|l| l.contains("Nack")).unwrap();
    let took = at(nack) - at(&trace[request]);
    assert!((0.23..0.25).contains(&took), "{took}");
}

/// Lifeguard section IV-A: a node that misses acks and nacks probes more slowly, and recovers.
#[test]
fn lifeguard_4a_missed_acks_raise_the_health_score() {
    let mut c = Cluster::joined(8, 16);
    for other in 2..=8 {
        c.h.cut(other, 1);
    }
    c.h.run(secs(8));
    assert!(c.h.site(1).health() >= 3, "{}", c.h.site(1).health());
    c.h.heal();
    c.h.run(secs(60));
    assert_eq!(c.h.site(1).health(), 0);
}

/// Lifeguard section IV-C: a ping to a suspect carries the suspicion, so that it can refute at
/// once.
#[test]
fn lifeguard_4c_ping_carries_the_suspicion() {
    let mut c = Cluster::joined(6, 18);
    let accused = c.id(2);
    for other in [1, 3, 4, 5, 6] {
        c.h.cut(2, other);
    }
    c.h.record();
    c.until(secs(5), |c| c.sees(1, 2) == Some(Status::Suspect)).unwrap();
    c.h.run(secs(1));
    let buddy = |l: &String| l.contains("> 2 [Ping") && l.contains("Suspect");
    assert!(
        c.h.take_trace_lines().iter().any(buddy),
        "no ping to {accused:?} carried the suspicion"
    );
}

/// Extension: a nack counts as an accusation and updates carry their accusers, so even the first
/// suspicion of a crash is short.
#[test]
fn nack_counts_as_an_accusation() {
    let mut c = Cluster::joined(12, 19);
    c.h.kill(4);
    let dead = c.id(4);
    c.until(secs(4), |c| (1..=12).any(|i| c.h.site(i).diagnostics().accusers(dead).len() == 4))
        .expect("prober and three helpers accuse");
}

/// Extension: a suspect is pinged directly before its suspicion expires, so it can refute even if
/// it lost all other packets.
#[test]
fn suspect_is_pinged_before_the_suspicion_expires() {
    let mut c = Cluster::joined(8, 20);
    c.h.record();
    c.h.kill(2);
    c.until(secs(8), |c| c.all_see(2, Status::Dead)).unwrap();
    let calls =
        c.h.take_trace_lines()
            .iter()
            .filter(|l| l.contains("2 [Ping") && l.contains("Suspect"))
            .count();
    assert!(calls >= 2, "{calls}");
}

/// Extension: a member listed as dead that still sends pings receives its tombstone, and returns
/// without a join.
#[test]
fn member_declared_dead_receives_its_tombstone_and_refutes() {
    let mut c = Cluster::joined(6, 21);
    let (id, incarnation) = (c.id(5), c.h.site(5).me().incarnation);
    let by = c.id(1);
    for at in [1, 2, 3, 4, 6] {
        deliver(&mut c, at, 1, Update::Dead { peer: id, incarnation, by });
    }
    c.until(secs(3), |c| c.all_see(5, Status::Alive) && c.agree()).expect("the member refutes");
}

/// The memberlist dialect runs on the same state machine, with periodic push/pull, gossip on a
/// fixed interval and no digests.
#[test]
fn memberlist_dialect_converges_and_detects_a_crash() {
    let mut c = Cluster::of(8, 22, Config::memberlist(Profile::Lan));
    c.join_all();
    c.until(secs(60), Cluster::agree).expect("all nodes join");
    c.h.kill(3);
    let took = c.until(secs(60), |c| c.all_see(3, Status::Dead)).expect("the crash is detected");
    assert!(took > secs(4), "memberlist suspects for at least 4 s: {took:?}");
}

/// As in memberlist's `mergeState`, a member reported dead in a push/pull is only suspected, and
/// can refute.
#[test]
fn memberlist_dialect_suspects_members_reported_dead_in_a_sync() {
    let mut c = Cluster::of(4, 24, Config::memberlist(Profile::Lan));
    c.join_all();
    c.until(secs(60), Cluster::agree).expect("all nodes join");
    let (peer, by) = (c.id(3), c.id(2));
    let dead = Update::Dead { peer, incarnation: c.h.site(3).me().incarnation, by };
    let origin = Origin { peer: Some(by), path: Path::new(by.0, Some(bruit_proto::StreamId(7))) };
    c.h.turn(1, |s, cx| bruit_proto::Protocol::on_message(s, cx, origin, Message::Update(dead)));
    assert_eq!(
        (c.sees(1, 3), c.h.site(1).diagnostics().accusers(peer)),
        (Some(Status::Suspect), &[c.id(1)][..])
    );
    c.until(secs(3), |c| c.all_see(3, Status::Alive)).expect("the member refutes");
}

/// Extension: digests detect what gossip missed, so a node that was partitioned during an update
/// receives it soon after.
#[test]
fn digest_repairs_missed_gossip() {
    let mut c = Cluster::joined(10, 23);
    c.h.run(secs(5));
    for other in 1..=9 {
        c.h.cut(other, 10);
        c.h.cut(10, other);
    }
    let tags = [("v", "2")].into_iter().collect();
    c.h.turn(1, |s, cx| s.set_tags(cx, tags)).unwrap();
    c.h.run(Duration::from_millis(900));
    c.h.heal();
    c.until(secs(8), Cluster::agree).expect("views converge again");
    assert!((1..=10).map(|i| c.h.site(i).counters().deltas).sum::<u64>() > 0);
}
