//! Coverage tracking: deliveries are reported up the infection tree to the origin.

use crate::common::{self, Cluster, story};
use crate::effort;
use bruit_events::{Answer, Covered, EventId, Filter, Have, Message, Report};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol};

const TIMEOUT: Duration = Duration::from_secs(30);

fn settled(n: u32, seed: u64, loss: u32) -> Cluster {
    let mut cluster = Cluster::new(n, seed, loss);
    cluster.run(4);
    cluster
}

/// Measures one table row: the reports that the origin receives, the reports sent per node, and the
/// time to full coverage.
fn measure(n: u32, loss: u32, trials: u64) -> String {
    let (mut received, mut times, mut sent) = (Vec::new(), Vec::new(), 0);
    for seed in 0..trials {
        let mut cluster = settled(n, seed, loss);
        let origin = 1 + (seed as u32 * 7) % n;
        let id = cluster.publish_covered(origin, Filter::all());
        let took = cluster.until_covered(id, n as usize, TIMEOUT).expect("coverage completes");
        cluster.run(2);
        times.push(took.as_millis() as u64);
        received.push(cluster.events(origin).counters().reports);
        sent += cluster.sum(|c| c.reported);
    }
    let spread = |values: &mut Vec<u64>| {
        values.sort_unstable();
        format!("{:4} {:4}", values[values.len() / 2], values[values.len() - 1])
    };
    let (times, received) = (spread(&mut times), spread(&mut received));
    let each = sent * 100 / trials / u64::from(n);
    format!("{n:5} {loss:4} % {received:>12} {:6}.{:02} {times:>12}\n", each / 100, each % 100)
}

#[test]
fn measurements_match_the_golden_file() {
    let mut table = String::from("nodes   loss recvd: med max  sent/node  ms: med  max\n");
    for (n, trials) in effort::sample([(8, 40), (32, 40), (256, 10), (1_000, 3)]) {
        for loss in [0, 20] {
            table += &measure(n, loss, trials);
        }
    }
    story::check_rows("coverage", &table, effort::is_exhaustive());
}

#[test]
fn origin_receives_few_reports() {
    let mut cluster = settled(500, 3, 0);
    let id = cluster.publish_covered(17, Filter::all());
    cluster.until_covered(id, 500, TIMEOUT).expect("coverage completes");
    cluster.run(5);
    let received = cluster.events(17).counters().reports;
    assert!(
        received <= 40,
        "report implosion: the origin received {received} reports from 499 nodes"
    );
    assert!(cluster.sum(|c| c.reported) <= 3 * 500, "reporting must stop");
}

/// Above 2,000 nodes, coverage is a count. It must never exceed the true number, and must
/// eventually reach it.
#[test]
fn large_clusters_are_counted() {
    let mut cluster = settled(2_100, 12, 20);
    let id = cluster.publish_covered(9, Filter::all());
    for _ in 0..50 {
        cluster.net.run(Duration::from_millis(20));
        let have = (1..=2_100).filter(|i| !cluster.events(*i).store().is_empty()).count();
        assert!(cluster.covered(id) <= have, "{} of {have}", cluster.covered(id));
    }
    cluster.until_covered(id, 2_100, TIMEOUT).expect("coverage completes");
    assert!(cluster.events(9).counters().reports < 60);
}

#[test]
fn coverage_includes_only_nodes_that_match_the_filter() {
    let mut cluster = settled(40, 4, 20);
    let id = cluster.publish_covered(2, Filter::all().node("n1*").unwrap());
    cluster.until_covered(id, 11, TIMEOUT).expect("n1 and n10 to n19 are covered");
    let Some(Covered::Named(ids)) = cluster.events(2).covered(id) else {
        panic!("expected named coverage")
    };
    assert_eq!(ids, [1].into_iter().chain(10..20).map(PeerId).collect());
    for i in 1..=40 {
        let is_covered = ids.contains(&PeerId(u64::from(i)));
        assert_eq!(cluster.delivered(i).len(), usize::from(is_covered), "n{i}");
    }
}

#[test]
fn isolated_node_is_covered_only_after_repair() {
    let mut cluster = settled(30, 5, 0);
    cluster.isolate(30);
    let id = cluster.publish_covered(1, Filter::all());
    cluster.run(10);
    assert_eq!(cluster.covered(id), 29);
    cluster.net.heal();
    cluster.until_covered(id, 30, TIMEOUT).expect("a repaired node reports too");
}

/// An inner node of the tree crashes after it has relayed the event and before it has reported its
/// subtree.
#[test]
fn coverage_survives_the_crash_of_an_inner_node() {
    for seed in 0..20 {
        let mut cluster = settled(64, seed, 5);
        let id = cluster.publish_covered(1, Filter::all());
        cluster.until_all_store(1, Duration::from_secs(5)).expect("all nodes receive the event");
        let parents = |c: &Cluster| {
            (2..=64).filter_map(|i| c.events(i).traced(id, c.net.now())?.via).collect::<Vec<_>>()
        };
        let children = parents(&cluster);
        let busiest = children
            .iter()
            .filter(|p| p.0 != 1)
            .max_by_key(|p| children.iter().filter(|c| c == p).count());
        let victim = busiest.expect("an inner node").0 as u32;
        cluster.net.kill(victim);
        cluster.net.run(Duration::from_secs(20));
        let Some(Covered::Named(mut ids)) = cluster.events(1).covered(id) else {
            panic!("expected named coverage")
        };
        ids.remove(&PeerId(u64::from(victim)));
        assert_eq!(ids.len(), 63, "seed {seed}, without {victim}");
    }
}

/// The last three nodes are missing from the member list of every third node.
#[test]
fn coverage_completes_despite_different_member_lists() {
    let mut cluster = settled(300, 8, 0);
    for i in (1..=297).step_by(3) {
        cluster.net.turn(i, |node, _| node.member_limit = Some(297));
    }
    let id = cluster.publish_covered(2, Filter::all());
    cluster.until_covered(id, 300, TIMEOUT).expect("coverage completes");
}

#[test]
fn cancelling_coverage_stops_all_reports() {
    let mut cluster = settled(64, 9, 0);
    let id = cluster.publish_covered(1, Filter::all());
    cluster.net.turn(1, |node, _| node.events.cancel_coverage(id));
    cluster.run(5);
    assert_eq!(cluster.covered(id), 0);
    let sent = cluster.sum(|c| c.reported);
    cluster.run(20);
    assert_eq!(cluster.sum(|c| c.reported), sent, "reporting must stop");
}

#[test]
fn untracked_event_causes_no_reports() {
    let mut cluster = settled(64, 10, 20);
    cluster.publish(1, "x");
    cluster.run(10);
    assert_eq!(cluster.sum(|c| c.reported + c.reports), 0);
}

/// A bitmap over another member list cannot be decoded, and a report from a node closer to the
/// origin could create a cycle.
#[test]
fn unusable_reports_are_refused() {
    let mut cluster = settled(20, 11, 0);
    let id = cluster.publish_covered(1, Filter::all());
    cluster.net.run(Duration::from_millis(30));
    let hop = cluster.events(5).traced(id, cluster.net.now()).expect("node 5 stores the event").hop;
    let report = |hop, have| Message::Report(Report { id, hop, seq: 1, have });
    let bits = Have::Bits { view: 1, bits: vec![0xFF; 3] };
    assert_eq!(answer(&mut cluster, report(hop + 1, bits)), Some(Answer::OtherView));
    assert_eq!(
        answer(&mut cluster, report(hop.saturating_sub(1), Have::Ids(vec![PeerId(9)]))),
        Some(Answer::NotMine)
    );
    assert_eq!(
        answer(&mut cluster, report(hop + 1, Have::Ids(vec![PeerId(9)]))),
        Some(Answer::Taken)
    );
    let unknown = EventId { serial: id.serial.wrapping_add(9), ..id };
    let report = Message::Report(Report { id: unknown, hop: 9, seq: 1, have: Have::Count(1) });
    assert_eq!(answer(&mut cluster, report), Some(Answer::NotMine));
}

/// Delivers a report from node 4 to node 5, and returns the answer.
fn answer(cluster: &mut Cluster, message: Message) -> Option<Answer> {
    cluster.net.record();
    let from = Origin { peer: Some(PeerId(4)), path: Path::new(4, None) };
    cluster.net.turn(5, |node, cx| node.on_message(cx, from, common::Message::Events(message)));
    let trace = cluster.net.take_trace_lines().join("\n");
    let is = |answer: &Answer| trace.contains(&format!("answer: {answer:?}"));
    [Answer::Taken, Answer::NotMine, Answer::OtherView, Answer::Over].into_iter().find(is)
}
