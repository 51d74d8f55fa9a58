//! Tests that events are sent to the members that SWIM reports, and are piggybacked on its
//! packets.

use crate::harness::{Conformance, Network, bare, id, lossy, process, web_every};
use bruit_cluster::{Process, SECOND};
use bruit_proto::conformance::round_trips;
use bruit_proto::{Change, Reader, Tags, Wire};
use bruit_stacks::events::{self, Filter};
use bruit_stacks::{Event, Message, Stack, swim};

fn core(process: Process) -> Stack {
    bare(web_every(2, process))
}

#[test]
fn an_event_reaches_every_member_once() {
    for loss in [0, 10] {
        let mut cluster = Network::converged(24, lossy(loss), core);
        cluster.broadcast(7, "deploy");
        cluster.run(5 * SECOND);
        (1..=24).for_each(|i| assert_eq!(cluster.delivered(i), ["deploy"], "node {i}"));
    }
}

#[test]
fn filter_matches_current_tags() {
    let mut cluster = Network::converged(6, lossy(0), core);
    let tags: Tags = [("role", "web"), ("zone", "eu")].into_iter().collect();
    cluster.turn(3, |core, cx| core.set_tags(cx, tags)).unwrap();
    cluster
        .turn(1, |core, cx| core.event(cx, "reload", b"", Filter::parse(["role=w*"]).unwrap()))
        .unwrap();
    cluster.run(2 * SECOND);
    let receivers: Vec<u32> = (1..=6).filter(|i| cluster.delivered(*i) == ["reload"]).collect();
    assert_eq!(receivers, [2, 3, 4, 6]);
}

#[test]
fn joining_node_delivers_only_new_events() {
    let mut cluster = Network::converged(6, lossy(0), core);
    cluster.broadcast(1, "old");
    cluster.run(5 * SECOND);
    (1..=6).for_each(|i| assert_eq!(cluster.delivered(i), ["old"], "node {i}"));
    cluster.restart(6, core(process(6, 99)));
    cluster.join(6, &[1]);
    cluster.run(5 * SECOND);
    assert_eq!(
        cluster.site(6).events().store().len(),
        1,
        "the old event is stored but not delivered"
    );
    cluster.broadcast(6, "new");
    cluster.run(5 * SECOND);
    (1..=6).for_each(|i| assert_eq!(cluster.delivered(i), ["new"], "node {i}"));
}

#[test]
fn membership_events_are_forwarded() {
    let mut cluster = Network::converged(5, lossy(0), core);
    cluster.kill(4);
    cluster.run(20 * SECOND);
    let events = cluster.events(1);
    assert!(events.contains(&Event::Member { peer: id(4), change: Change::Down }), "{events:?}");
    cluster.turn(2, |core, cx| core.leave(cx));
    cluster.run(5 * SECOND);
    assert!(cluster.events(2).contains(&Event::Gone));
    assert!(cluster.events(1).contains(&Event::Member { peer: id(2), change: Change::Left }));
}

#[test]
fn messages_are_decoded_by_tag() {
    round_trips(&samples());
    assert!(Message::decode(&mut Reader::new(&[])).is_err());
    assert!(Message::decode(&mut Reader::new(&[79])).is_err());
}

fn samples() -> Vec<Message> {
    let swim = [
        swim::Message::Ping { seq: 1, digest: 2 },
        swim::Message::RecordRequest,
        swim::Message::SyncEnd { digest: 1, clock: 9 },
    ];
    let standing = events::Standing { clock: 7, horizon: 0, joining_for: None };
    let events = [
        events::Message::Digest { digest: 7, is_joining: false },
        events::Message::Sync(events::Step::Summary { standing, digests: vec![1, 2] }),
        events::Message::Sync(events::Step::Want),
        events::Message::DigestRequest,
    ];
    swim.map(Message::Swim).into_iter().chain(events.map(Message::Events)).collect()
}

#[test]
fn passes_conformance_tests() {
    Conformance::new(17, 5_000).check(core, &samples());
}
