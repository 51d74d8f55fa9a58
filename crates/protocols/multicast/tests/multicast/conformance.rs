//! The conformance tests that every protocol must pass.

use crate::common::{MailNode, Node, Number, computed, mail, node};
use crate::effort;
use bruit_multicast::mail::{self, Ack};
use bruit_multicast::tree::{Config, Key, Message, Report};
use bruit_multicast::{Build, Repair, Root, Scope};
use bruit_proto::conformance::{ConformanceTest, corrupted, round_trips};
use bruit_proto::{Context, Duration, PeerId, Reader, Wire};

type MailMessage = mail::Message<Number, Number>;

fn mail_samples() -> Vec<MailMessage> {
    vec![
        MailMessage::Item { item: Number(300), wants_ack: false },
        MailMessage::Item { item: Number(3), wants_ack: true },
        MailMessage::Ack(Number(3)),
    ]
}

fn samples() -> Vec<Message<Number>> {
    let keys = [Key { origin: PeerId(2), generation: 9 }, Key { origin: PeerId(1), generation: 1 }];
    let report = Report { next: 2, have: vec![5, 0, 128] };
    let of = |key| {
        [
            Message::Data { key, seq: 3, hop: 1, item: Number(300) },
            Message::Repair { key, seq: 2, hop: 1, item: Number(7), hops_left: 2 },
            Message::Session { key, highest: 200, round: 2, hop: 3 },
            Message::Poll { key, highest: 200 },
            Message::Ack { key, received: report.clone(), is_reply: false },
            Message::Ack { key, received: Report { next: 1, have: Vec::new() }, is_reply: true },
            Message::Nak { key, seq: 4, hop: 1, hops_left: 2 },
            Message::Join,
            Message::Welcome { ancestors: vec![PeerId(2), PeerId(1)] },
            Message::Redirect { to: PeerId(3) },
            Message::Detach,
        ]
    };
    keys.into_iter().flat_map(of).collect()
}

#[test]
fn mail_passes_conformance_tests() {
    let ack = Ack { every: Duration::from_millis(50), tries: 3, audience: 4 };
    for config in [
        mail::Config { queue: 2, ..Default::default() },
        mail::Config { queue: 2, ack: Some(ack), ..Default::default() },
    ] {
        let greet = |site: u32, mail: &mut MailNode, cx: &mut Context<'_, MailNode>| {
            mail.send(cx, Number(site.into()));
        };
        let test = ConformanceTest {
            ids: (1..=5).map(PeerId).collect(),
            make: &|_| mail(&config),
            greet: &greet,
            arbitrary: &|rng| corrupted(&mail_samples(), rng),
            timers: 2,
            holds: &|mail| mail.queued() + mail.waiting(),
            most: 2 + 2 * 4,
        };
        test.check();
    }
}

#[test]
fn all_tree_variants_pass_conformance_tests() {
    let hop = Duration::from_millis(1);
    let group = Repair::Nak {
        ask: [2, 2],
        answer: [1, 1],
        hop,
        scope: Scope::Group,
        session: Duration::from_millis(50),
        sessions: 4,
    };
    let configs = [
        (Build::Computed(Root::Origin), Repair::ACK),
        (Build::Computed(Root::Given(PeerId(4))), group),
        (Build::Joined(PeerId(1)), Repair::ACK),
        (Build::Joined(PeerId(1)), Repair::NAK),
    ];
    for (build, repair) in configs.into_iter().step_by(effort::sample_or(3, 1)) {
        let config = Config { build, repair, window: 4, streams: 3, queue: 64, ..computed() };
        let greet = |site: u32, tree: &mut Node, cx: &mut Context<'_, Node>| {
            tree.publish(cx, Number(site.into()));
        };
        let test = ConformanceTest {
            ids: (1..=5).map(PeerId).collect(),
            make: &|site| node(PeerId(site.into()), &config),
            greet: &greet,
            arbitrary: &|rng| corrupted(&samples(), rng),
            timers: 4,
            holds: &|tree| tree.tracked_entries(),
            // Window slots and neighbours per stream, queued sends, one request per slot, pending
            // repairs, and children.
            most: 3 * (4 + 4) + 64 + 3 * 4 + Config::PENDING + 3,
        };
        test.check();
    }
}

#[test]
fn messages_round_trip() {
    round_trips(&mail_samples());
    round_trips(&samples());
}

#[test]
fn oversized_fields_are_rejected() {
    let decode = |bytes: &[u8]| Message::<Number>::decode(&mut Reader::new(bytes)).is_err();
    assert!(decode(&[7, 65]) && decode(&[7, 255]), "a list of 65 ancestors");
    let report = |have: Vec<u8>| {
        let mut bytes = Vec::new();
        Message::<Number>::Ack {
            key: Key { origin: PeerId(1), generation: 1 },
            received: Report { next: 1, have },
            is_reply: false,
        }
        .encode(&mut bytes);
        decode(&bytes)
    };
    assert!(!report(vec![1; 128]) && report(vec![1; 129]), "a bitmap of 129 bytes");
    assert!(report(vec![1, 0]), "a bitmap with a trailing zero byte");
}
