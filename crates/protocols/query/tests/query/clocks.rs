//! Comparisons of a member's wall clock with the local one.

use crate::{SECOND, SESSION, node, record};
use bruit_proto::harness::Harness;
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Time, Wall};
use bruit_query::{Event, Hello, Queries};
use std::task::Poll;

fn lead(net: &mut Harness<Queries>, member: PeerId) -> Poll<Option<i64>> {
    net.turn(1, |node, cx| node.clock_lead(cx, member))
}

/// Returns the members that have been probed since the last call.
fn probed(net: &mut Harness<Queries>) -> Vec<u64> {
    let member = |event| match event {
        Event::Probe(member) => member.0,
        other => panic!("{other:?}"),
    };
    net.events(1).into_iter().map(member).collect()
}

#[test]
fn only_a_prompt_and_plausible_reply_counts() {
    let member = record(2).id();
    for (delay_ms, remote, expected) in
        [(200, 9_900, Some(0)), (0, 3_000, Some(-7_000)), (1_000, 3_000, None), (0, u64::MAX, None)]
    {
        let mut net = node();
        assert_eq!(lead(&mut net, member), Poll::Pending);
        let delay = Duration::from_millis(delay_ms);
        net.run(delay);
        let from = Origin { peer: Some(member), path: Path::new(2, None) };
        let hello = Hello { session: SESSION, now: Time::ZERO, wall: Wall(remote) };
        net.turn(1, |node, cx| {
            cx.wall = Wall(10_000);
            node.on_message(cx, from, hello);
        });
        net.run(SECOND - delay);
        assert_eq!(lead(&mut net, member), Poll::Ready(expected));
    }
}

#[test]
fn probes_are_bounded() {
    let mut net = node();
    for i in 0..999 {
        _ = lead(&mut net, PeerId(i / 2));
    }
    assert_eq!(probed(&mut net), Vec::from_iter(0..64));
    net.run(5 * SECOND);
    _ = lead(&mut net, PeerId(0));
    assert_eq!(probed(&mut net), [0]);
}
