//! The laws that every protocol must pass.

use crate::common::{self, load, millis, node};
use bruit_aggregate::{Aggregate, Ask, Below, Config, Held, Message, Question, Round, Totals, Wave};
use bruit_kit::Filter;
use bruit_proto::laws::{Subject, corrupted, reads_alike, round_trips};
use bruit_proto::{Context, PeerId};
use std::sync::Arc;

fn totals() -> Totals {
    let held = |value, peer| Held { value, peer: PeerId(peer) };
    let (min, max) = (Some(held(0.5, 2)), Some(held(1.0 / 3.0 + 1.0, 4)));
    Totals {
        answered: 3,
        outside: 1,
        missing: vec![PeerId(5)],
        count: 2,
        sum: 0.5 + 1.0 / 3.0 + 1.0,
        min,
        max,
        ..Totals::default()
    }
}

fn samples() -> Vec<Message> {
    let web = load().within(Filter::parse(["role=web"]).unwrap());
    let below = Some(Below { root: PeerId(1), last: PeerId(4), count: 1, digest: 7 });
    let ask =
        |question: Question, below, kept| Message::Ask(Ask { id: 300, within: 1500, question: Arc::new(question), below, kept });
    let round = |found| Some(Round { number: 2, due: 900, lease: 9, found });
    let wave = |question, kept| {
        let wave = Wave { origin: PeerId(9), number: 7, left: 1600 };
        Message::Wave(wave, Ask { id: 301, within: 1400, question: Arc::new(question), below: None, kept })
    };
    let one = Totals { answered: 1, ..Totals::default() };
    let listed = Totals { top: vec![Held { value: 2.0, peer: PeerId(3) }], names: [("load".into(), 2)].into(), ..totals() };
    vec![
        ask(web, None, None),
        ask(load().with_quantiles().with_top(7).unwrap(), below, None),
        ask(load(), below, round(None)),
        ask(load(), None, round(Some(Arc::new(totals())))),
        ask(Question::names(), below, None),
        Message::Report(1, Arc::new(totals())),
        Message::Report(2, Arc::new(one.clone())),
        Message::Report(3, Arc::new(Totals { answered: 0, outside: 1, ..one })),
        Message::Report(u32::MAX, Arc::new(listed)),
        Message::Heard(5),
        Message::Keep(Arc::new(load())),
        wave(load(), None),
        wave(load(), round(Some(Arc::new(totals())))),
        Message::Report(4, Arc::new(Totals { called: [(PeerId(2), "two".into())].into(), ..totals() })),
        Message::Report(5, Arc::default()),
    ]
}

#[test]
fn all_laws_hold() {
    check(&|node| node, 0);
}

#[test]
fn they_hold_among_neighbours_too() {
    check(&Aggregate::among_neighbours, 256);
}

/// `holds`: what a node may hold besides.
fn check(having: &dyn Fn(Aggregate) -> Aggregate, holds: usize) {
    let config = Arc::new(Config::default());
    let greet = |site: u32, node: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
        if site < 3 {
            node.ask(cx, load(), millis(500)).unwrap();
            node.keep(cx, load()).unwrap();
        }
    };
    let subject = Subject {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| having(node(site.into(), &config)),
        greet: &greet,
        arbitrary: &|rng| corrupted(&samples(), rng),
        timers: 1,
        holds: &Aggregate::holds,
        most: 96 + 32 + 96 * 4 + holds,
    };
    subject.check();
}

#[test]
fn messages_are_read_as_they_were_written() {
    round_trips(&samples());
}

#[test]
fn what_is_read_is_written_alike() {
    reads_alike(&samples());
}

/// What cannot be true is rejected by name, and changes nothing.
#[test]
fn false_reports_are_rejected() {
    let mut cluster = common::Cluster::new(2, 1, 0);
    cluster.h.cut(1, 2);
    cluster.h.turn(1, |node, cx| node.ask(cx, load(), millis(5000))).unwrap();
    let held = |value| Some(Held { value, peer: PeerId::NONE });
    let good = Totals { answered: 1, count: 1, sum: 2.0, min: held(2.0), max: held(2.0), ..Totals::default() };
    let bad = [
        (Totals { answered: 2, ..good.clone() }, "an answer of more or fewer nodes than were asked"),
        (Totals { count: 3, ..good.clone() }, "more numbers than nodes"),
        (Totals { min: held(3.0), ..good.clone() }, "a least number above the greatest"),
        (Totals { sum: 2.5, ..good.clone() }, "a sum that such numbers do not have"),
        (Totals { names: [("x".into(), 1)].into(), ..good.clone() }, "names that nobody asked for"),
    ];
    let origin = bruit_proto::Origin { peer: Some(PeerId(2)), path: bruit_proto::Path::new(2, None) };
    let mut say = |id, totals| {
        cluster.h.turn(1, |node, cx| bruit_proto::Protocol::on_message(node, cx, origin, Message::Report(id, Arc::new(totals))));
        cluster.h.rejected(1).last().copied()
    };
    // The question to the user has number 1, that to the peer number 2.
    for (totals, why) in bad {
        assert_eq!(say(2, totals), Some(why));
    }
    assert_eq!(say(99, good.clone()), Some("an answer to no question"));
    say(2, good.clone());
    say(2, good);
    let told = cluster.h.events(1);
    assert!(matches!(&told[..], [bruit_aggregate::Event::Answered(a)] if a.totals.sum == 3.0), "{told:?}");
    assert_eq!((cluster.h.site(1).counters().rejected, cluster.h.site(1).counters().late), (6, 1));
}
