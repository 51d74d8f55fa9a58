//! Tests of the parts of [`State`], each with only a table and an outbox.

use crate::checksums::Checksums;
use crate::heartbeats::shadow::{Previous, Shadow};
use crate::heartbeats::{Heartbeats, echo, phi};
use crate::wiki::{Recorder, call, insert_endpoint, node};
use crate::writer::{Action, Writer};
use crate::*;
use bruit_proto::{Origin, Path, PeerId, Protocol, StreamId, Time, Wall};

const ME: PeerId = PeerId(5);
const PEER: PeerId = PeerId(2);

type Sent = Vec<Message>;

/// The lower parts of node 5, which has generation 7 and heartbeat 3 of itself and of node 2.
struct Node(Table, Outbox);

impl Node {
    fn new(config: Config) -> Node {
        let mut table = Table::new(ME, config.into());
        insert_endpoint(&mut table, ME, 7, 3);
        insert_endpoint(&mut table, PEER, 7, 3);
        let mut node = Node(table, Outbox::default());
        node.at(0, |cx, table, _| table.mark_alive(cx, PEER));
        node
    }

    /// Runs a turn at a time in milliseconds. Returns its result and its messages.
    fn at<R>(&mut self, ms: u64, f: impl FnOnce(Cx, &mut Table, &mut Outbox) -> R) -> (R, Sent) {
        let Node(table, outbox) = self;
        let mut sink = Recorder::default();
        let result = call(&mut sink, Time(ms * 1000), Wall(ms), |cx| f(cx, table, outbox));
        assert_eq!(sink.rejected, [""; 0]);
        (result, sink.messages)
    }
}

fn from(peer: PeerId) -> Origin {
    Origin { peer: Some(peer), path: Path::new(0, None) }
}

fn digest(node: PeerId, version: u64) -> Digest {
    Digest { node, generation: 7, version }
}

fn request(version: u64) -> Message {
    Message::Ack(Ack { wants: vec![digest(PEER, version)], ..Ack::default() })
}

/// Returns a whole state with one value, which has the version of the heartbeat.
fn delta(node: PeerId, generation: u64, heartbeat: u64, key: Key, text: &str) -> Delta {
    let stamp = key.is_shared().then(Default::default);
    let values = vec![(key, Value { value: text.into(), version: heartbeat, stamp })];
    Delta { node, generation, status: Status::Running, above: 0, heartbeat, end: 0, age: 0, values }
}

#[test]
fn round_sends_a_syn_and_convicts_a_silent_peer_until_it_answers_an_echo() {
    let mut node = Node::new(Config::phi());
    let mut rounds = Heartbeats::default();
    node.at(0, |cx, table, _| phi::on_heartbeat(cx, table, PEER, false));
    let (_, sent) = node.at(0, |cx, table, outbox| rounds.end_step(cx, table, outbox, true));
    assert_eq!(sent, [Message::Syn(node.0.syn(MIN_ID, MAX_ID))]);
    for (ms, is_alive) in [(36_000, true), (38_000, false)] {
        node.at(ms, |cx, table, _| rounds.begin_step(cx, table));
        assert_eq!(node.0.is_alive(PEER), is_alive, "phi is 8 after 18.42 times two seconds");
    }
    let (_, sent) = node.at(39_000, |cx, table, _| phi::on_heartbeat(cx, table, PEER, false));
    assert_eq!((sent, node.0.is_alive(PEER)), (vec![Message::Echo { generation: 7 }], false));
    node.at(39_000, |cx, table, _| echo::on_reply(cx, table, from(PEER), 7));
    assert!(node.0.is_alive(PEER));
}

#[test]
fn shadow_round_asks_again_until_its_limit() {
    let mut node = Node::new(Config::phi());
    let (shadow, sent) = node.at(0, |cx, table, outbox| Shadow::begin(cx, table, outbox, &[PEER]));
    assert_eq!(sent, [Message::Syn(Syn::lacking(ME))]);
    let mut at = |ms| node.at(ms, |cx, table, outbox| shadow.on_timer(cx, table, outbox, &[PEER]));
    assert_eq!([at(29_999), at(30_000)], [(None, sent), (Some(Previous(None)), vec![])]);
}

/// A generation that is too far ahead is rejected and changes nothing.
#[test]
fn a_forged_generation_is_refused() {
    let mut state = node(5, &[(5, 7, 3), (2, 7, 3)]);
    let mut sink = Recorder::default();
    let push = Message::Push(delta(PEER, 8 + HeartBeat::MAX_GENERATION_JUMP, 1, Key::own("k"), ""));
    call(&mut sink, Time::ZERO, Wall(0), |cx| state.on_message(cx, from(PEER), push));
    assert_eq!(state.endpoint(PEER).unwrap().heart_beat.generation, 7);
    assert_eq!(sink.rejected, ["generation too far ahead"]);
}

#[test]
fn checksums_start_an_exchange_only_if_they_differ() {
    let mut node = Node::new(Config::default());
    let mut gossip = Checksums::default();
    let equal = gossip.piggyback(Time::ZERO, &node.0, &node.1).unwrap();
    let syn = Message::Syn(node.0.syn(MIN_ID, MAX_ID));
    let mut on =
        |sum| node.at(0, |cx, table, out| gossip.on_message(cx, table, out, from(PEER), sum));
    assert_eq!([on(equal), on(Message::Checksum { sum: 1 })], [(None, vec![]), (None, vec![syn])]);
}

#[test]
fn fetch_is_repeated_three_times_and_then_moves_to_a_stream() {
    let mut node = Node::new(Config::default());
    let mut gossip = Checksums::default();
    let (_, sent) =
        node.at(0, |cx, table, out| gossip.fetch(cx, table, out, PEER, &[digest(PEER, 9)]));
    assert_eq!(sent, [request(3)]);
    let mut at = |ms| node.at(ms, |cx, table, outbox| gossip.on_deadline(cx, table, outbox)).1;
    assert_eq!([1, 1_000, 2_000, 3_000].map(|ms| at(ms) == sent), [false, true, true, true]);
    assert!(matches!(at(9_000)[..], [Message::RangeChecksums(_)]));
}

#[test]
fn tree_links_to_a_member_with_state_and_then_sends_batches() {
    let mut node = Node::new(Config::default());
    let mut gossip = Checksums::default();
    node.at(0, |cx, table, outbox| gossip.enable_tree(cx, table, outbox));
    for (ms, is_stateless, expected) in [(10, true, vec![]), (20, false, vec![Message::Signal])] {
        node.0.set_stateless(PEER, is_stateless);
        node.at(ms, |cx, _, _| gossip.attach_soon(cx));
        let (_, sent) = node.at(ms + 3, |cx, table, out| gossip.on_deadline(cx, table, out));
        assert_eq!(sent, expected);
    }
    assert_eq!(gossip.piggyback(Time::ZERO, &node.0, &node.1), None);
    node.at(30, |cx, table, out| gossip.on_message(cx, table, out, from(PEER), Message::Signal));
    node.at(30, |cx, _, _| gossip.forward(cx, Update { node: ME, above: 0, from: None }));
    let (_, sent) = node.at(30, |cx, table, outbox| gossip.on_deadline(cx, table, outbox));
    assert!(matches!(&sent[..], [Message::Batch { deltas }] if deltas[0].node == ME), "{sent:?}");
}

#[test]
fn empty_ack2_ends_a_stream_unless_it_answers_an_ack() {
    let mut node = Node::new(Config::default());
    let stream = StreamId::default();
    let from = Origin { path: Path::new(0, Some(stream)), ..from(PEER) };
    let on = |node: &mut Node, it| {
        node.at(0, |cx, table, out| out.on_stream_message(cx, table, from, it))
    };
    let compare = Meaning::Compare { cursor: PeerId(9), checksum: 7 };
    assert_eq!(Meaning::on_stream(compare.clone().encode(), false), compare);
    let end = Message::Ack2(Ack2::default());
    assert_eq!(on(&mut node, end.clone()), (None, vec![]));
    node.at(0, |cx, table, outbox| outbox.catch_up(cx, table, PEER));
    assert_eq!(on(&mut node, end.clone()), (None, vec![end.clone()]));
    let syn = node.0.syn(MIN_ID, MAX_ID);
    node.at(0, |cx, table, out| out.write_ack(cx, table, stream, &syn, table.difference(&syn)));
    assert_eq!(on(&mut node, end.clone()), (Some(end), vec![]));
}

#[test]
fn writer_supersedes_an_earlier_process_and_stops_when_removed() {
    let mut node = Node::new(Config::default());
    let mut writer = Writer::default();
    let mut on = |it| node.at(0, |cx, table, _| writer.on_own_digest(cx, table, digest(ME, it))).0;
    let actions = [on(3), on(HeartBeat::REMOVED), on(4), on(HeartBeat::REMOVED)];
    assert_eq!(actions, [Action::None, Action::Stop, Action::PushGeneration, Action::None]);
}

#[test]
fn expired_node_is_quarantined_in_its_generation() {
    let mut node = Node::new(Config::default());
    let mut expiry = expiry::Expiry::new(false);
    let end = node.0.config().expire.as_millis() as u64;
    node.at(0, |cx, table, _| table.mark_dead(cx, PEER));
    let mut sweep = |ms| node.at(ms, |cx, table, _| expiry.sweep(cx, table)).0;
    assert!(sweep(end - 1).has_retired && sweep(end).dropped == [PEER]);
    let mut admits =
        |it| expiry.admits(Time(end * 1000), &node.0, &delta(PEER, it, 9, Key::own("k"), ""));
    assert_eq!([admits(7), admits(8)], [false, true]);
}

#[test]
fn conflicting_value_makes_its_owner_start_a_generation() {
    let mut node = Node::new(Config::default());
    let mut repair = repair::Repair::default();
    node.0.apply(&delta(PEER, 7, 4, Key::own("k"), "a"), Time::ZERO, Wall(0));
    let renewal = Message::RenewalRequest { node: PEER, generation: 7 };
    for (text, expected) in [("a", vec![]), ("b", vec![renewal])] {
        repair.detect_conflict(&node.0, &delta(PEER, 7, 4, Key::own("k"), text));
        let (_, sent) = node.at(0, |cx, table, outbox| repair.request_renewals(cx, table, outbox));
        assert_eq!(sent, expected);
    }
}

#[test]
fn carried_over_value_is_dropped_only_when_its_owner_confirms() {
    let mut node = Node::new(Config::default());
    let mut open = carried::Confirmations::default();
    let next = delta(PEER, 8, 5, Key::own("new"), "");
    node.0.apply(&delta(PEER, 7, 4, Key::own("old"), ""), Time::ZERO, Wall(0));
    node.0.apply(&next, Time::ZERO, Wall(0));
    for (sender, keys) in [(PeerId(3), 2), (PEER, 1)] {
        node.at(0, |cx, table, _| open.on_delta(cx, table, from(sender), &next));
        assert_eq!(node.0.endpoint(PEER).unwrap().values().len(), keys);
    }
}

#[test]
fn rebuild_requests_and_restores_the_values_of_a_namespace() {
    let mut node = Node::new(Config::phi());
    let mut rebuild = rebuild::Rebuild::default();
    let whole = delta(PEER, 7, 4, Key::shared("n", "k"), "v");
    node.0.apply(&whole, Time::ZERO, Wall(0));
    let started = node.at(0, |cx, table, outbox| rebuild.start(cx, table, outbox, "n"));
    assert_eq!((started, node.0.shared().count()), ((Ok(1), vec![request(0)]), 0));
    node.at(0, |cx, table, _| rebuild.restore(cx, table, &whole));
    assert_eq!((rebuild.remaining(), node.0.shared().count()), (0, 1));
}

#[test]
fn key_of_the_store_is_published_while_a_member_lacks_the_store() {
    let mut node = Node::new(Config::default());
    let mut link = store::StoreLink::default();
    let (key, value) = delta(ME, 7, 0, Key::shared("n", "k"), "v").values.remove(0);
    node.at(0, |cx, table, _| link.write(cx, table, &key, &value).unwrap());
    let mut duty = |without| {
        let status = StoreStatus { without, ..StoreStatus::default() };
        node.at(0, |cx, table, _| link.set_status(cx, table, status)).0
    };
    assert_eq!(duty(vec![]), store::Duty::None);
    assert_eq!(duty(vec![PEER]), store::Duty::Publish(vec![(key, value)]));
}

#[test]
fn copy_counts_only_if_it_has_advanced_and_is_not_ahead() {
    let mut node = Node::new(Config::default());
    let mut copies = copies::Copies::default();
    node.at(0, |cx, _, _| copies.check(cx, ME, PEER));
    let is_new = [2, 2, 4].map(|it| copies.on_digests(&node.0, from(PEER), &[digest(ME, it)]));
    assert_eq!((is_new, copies.version(&node.0, PEER)), ([true, false, false], 2));
}

#[test]
fn difference_is_rechecked_until_the_copy_advances() {
    let table = Node::new(Config::default()).0;
    let mut progress = progress::Progress::default();
    let syn = Syn::ahead_of(PEER, 7);
    progress.on_syn(Time::ZERO, &table, from(PEER), &syn, &table.difference(&syn).wants);
    assert_eq!(progress.recheck(Time(3_000_000)).map(|it| it.subject), Some(digest(PEER, 3)));
    progress.close(digest(PEER, 3));
    assert!(progress.recheck(Time(6_000_000)).is_none());
}
