//! Tests of the comparison of rings between members.

use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Context, Duration, PeerId};
use bruit_ring::SLOTS;
use bruit_ring::agreement::{Agreement, Difference, Message, OnCrash, Version};

const OURS: Version = Version { slots: SLOTS, on_crash: OnCrash::Move, hash: 7 };
const LONG: Duration = Duration::from_secs(5);

#[test]
fn persistent_difference_is_reported_until_it_is_resolved() {
    for (theirs, difference) in [
        (Version { hash: 8, ..OURS }, Difference::Owners),
        (Version { on_crash: OnCrash::Hold, ..OURS }, Difference::OnCrash),
        (Version { slots: 4096, hash: 8, ..OURS }, Difference::Slots(4096)),
    ] {
        let mut net = Harness::new(2, 1, Links::default(), |_| Agreement::default());
        net.turn(1, |node, _| node.set(OURS, [PeerId(2)]));
        net.turn(2, |node, _| node.set(theirs, [PeerId(1)]));
        net.turn(2, |node, cx| node.request_version(cx, PeerId(1)));
        net.run(LONG / 2);
        assert_eq!(net.site(1).differing(LONG), None);
        net.run(LONG);
        assert_eq!(net.site(1).differing(LONG), Some((PeerId(2), difference)));
        net.turn(2, |node, _| node.set(OURS, [PeerId(1)]));
        net.run(LONG);
        assert_eq!((net.site(1).differing(Duration::ZERO), net.timers(1)), (None, 0));
    }
}

#[test]
fn passes_conformance_tests() {
    let samples = [true, false].map(|is_request| Message { version: OURS, is_request });
    round_trips(&samples);
    corrupted_round_trips(&samples);
    ConformanceTest {
        ids: (1..=3).map(PeerId).collect(),
        make: &|_| Agreement::default(),
        greet: &|site, node: &mut Agreement, cx: &mut Context<'_, Agreement>| {
            node.set(Version { hash: site.into(), ..OURS }, (1..=3).map(PeerId));
            node.request_version(cx, PeerId(u64::from(site % 3 + 1)));
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 1,
        holds: &|node| node.reports().count(),
        most: 3,
    }
    .check();
}
