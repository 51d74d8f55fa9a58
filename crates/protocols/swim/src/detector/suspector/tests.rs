use super::*;
use crate::Status;
use crate::testing::{Rig, accusation, from, n};
use bruit_data_structures::Idle;
use bruit_proto::CloseReason;

/// Returns a node with two peers, and its successor on the ring of ids, whose port is open.
fn watching() -> (Rig, Suspector, u16) {
    let mut rig = Rig::new(2);
    let mut suspector = Suspector::FRESH;
    rig.at(0, |cx, view, pings| {
        suspector.port_watch.verify(cx, view, pings);
        suspector.on_stream(cx, view, pings, StreamId(1), StreamEvent::Opened);
    });
    let successor = if rig.view.members().next(n(0)) == Some(n(1)) { 1 } else { 2 };
    (rig, suspector, successor)
}

/// Fires the timer until there is no suspect, or until `end`. Returns when it has fired last.
fn run(rig: &mut Rig, suspector: &mut Suspector, end: u64) -> u64 {
    let mut last = 0;
    while let Some(at) = rig.due(Timer::Suspicion).filter(|at| *at <= end) {
        rig.at(at, |cx, view, pings| suspector.on_timer(cx, view, pings, &Paths::FRESH));
        last = at;
    }
    last
}

#[test]
fn host_of_the_suspect_decides_how_long_the_suspicion_lasts() {
    let refused = StreamEvent::Closed(CloseReason::Refused);
    let table = [
        ("silent", vec![], 5_800),
        // Stream 3 is the first check for a pause.
        ("paused", vec![(3, StreamEvent::Opened)], 11_000),
        // Stream 2 checks the port, and the next one goes to the predecessor.
        ("exited", vec![(2, refused), (3, StreamEvent::Opened)], 1_300),
    ];
    for (name, events, expected) in table {
        let (mut rig, mut suspector, suspect) = watching();
        let accusers = [n(0)];
        let claim = accusation(suspect, 0, &accusers);
        rig.at(1_000, |cx, view, pings| suspector.accuse(cx, view, pings, claim));
        let at = if name == "paused" { run(&mut rig, &mut suspector, 1_500) } else { 1_000 };
        rig.at(at, |cx, view, pings| {
            for (stream, event) in events {
                suspector.on_stream(cx, view, pings, StreamId(stream), event);
            }
            suspector.on_nack(cx, view, n(3 - suspect));
        });
        assert_eq!(run(&mut rig, &mut suspector, u64::MAX), expected, "{name}");
        assert_eq!(rig.view.members().status(n(suspect)), Some(Status::Dead), "{name}");
    }
}

#[test]
fn verdict_takes_effect_only_after_an_unanswered_ping() {
    let mut rig = Rig::new(2);
    let mut suspector = Suspector::FRESH;
    let death = Death { peer: n(1), incarnation: 0, by: n(2), from: from(2) };
    rig.at(0, |cx, view, pings| suspector.on_dead(cx, view, pings, &Paths::FRESH, death));
    assert_eq!(rig.sent(), ["n1: ping 1", "n1: suspect n1:0 by n2", "open n1"]);
    assert_eq!(rig.view.members().status(n(1)), Some(Status::Suspect));
    assert_eq!(run(&mut rig, &mut suspector, u64::MAX), 300);
    assert_eq!(rig.view.members().status(n(1)), Some(Status::Dead));
}
