//! Protocol conformance tests, message encoding and report validation.

use crate::common::{self, load, millis, node};
use bruit_aggregate::{
    Aggregate, Config, Message, Query, Request, Round, Sample, Subtree, Totals, Wave,
};
use bruit_data_structures::Filter;
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::{Context, PeerId};
use std::sync::Arc;

fn totals() -> Totals {
    let sample = |value, peer| Sample { value, peer: PeerId(peer) };
    let (min, max) = (Some(sample(0.5, 2)), Some(sample(1.0 / 3.0 + 1.0, 4)));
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
    let below = Some(Subtree { root: PeerId(1), last: PeerId(4), count: 1, digest: 7 });
    let ask = |query: Query, below, kept| {
        Message::Request(Request {
            id: 300,
            timeout_ms: 1500,
            query: Arc::new(query),
            subtree: below,
            round: kept,
        })
    };
    let round = |found| Some(Round { number: 2, due: 900, lease: 9, found });
    let wave = |query, kept| {
        let wave = Wave { origin: PeerId(9), number: 7, left: 1600 };
        Message::Wave {
            wave,
            request: Request {
                id: 301,
                timeout_ms: 1400,
                query: Arc::new(query),
                subtree: None,
                round: kept,
            },
        }
    };
    let one = Totals { answered: 1, ..Totals::default() };
    let listed = Totals {
        top: vec![Sample { value: 2.0, peer: PeerId(3) }],
        names: [("load".into(), 2)].into(),
        ..totals()
    };
    vec![
        ask(web, None, None),
        ask(load().with_quantiles().with_top(7).unwrap(), below, None),
        ask(load(), below, round(None)),
        ask(load(), None, round(Some(Arc::new(totals())))),
        ask(Query::names(), below, None),
        Message::Report { id: 1, totals: Arc::new(totals()) },
        Message::Report { id: 2, totals: Arc::new(one.clone()) },
        Message::Report { id: 3, totals: Arc::new(Totals { answered: 0, outside: 1, ..one }) },
        Message::Report { id: u32::MAX, totals: Arc::new(listed) },
        Message::Ack { id: 5 },
        Message::Subscribe(Arc::new(load())),
        wave(load(), None),
        wave(load(), round(Some(Arc::new(totals())))),
        Message::Report {
            id: 4,
            totals: Arc::new(Totals { called: [(PeerId(2), "two".into())].into(), ..totals() }),
        },
        Message::Report { id: 5, totals: Arc::default() },
    ]
}

#[test]
fn passes_conformance_tests() {
    check(&|node| node, 0);
}

#[test]
fn passes_conformance_tests_under_partial_membership() {
    check(&Aggregate::among_neighbours, 256);
}

/// Runs the conformance tests. `extra` is the number of additional entries that a node may track.
fn check(configure: &dyn Fn(Aggregate) -> Aggregate, extra: usize) {
    let config = Arc::new(Config::default());
    let greet = |site: u32, node: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
        if site < 3 {
            node.query(cx, load(), millis(500)).unwrap();
            node.subscribe(cx, load()).unwrap();
        }
    };
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| configure(node(site.into(), &config)),
        greet: &greet,
        arbitrary: &|rng| corrupted(&samples(), rng),
        timers: 1,
        holds: &Aggregate::tracked_entries,
        most: 96 + 32 + 96 * 4 + extra,
    };
    subject.check();
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
}

#[test]
fn decoded_messages_encode_consistently() {
    corrupted_round_trips(&samples());
}

/// An inconsistent report is rejected with a specific reason and does not affect the result.
#[test]
fn inconsistent_reports_are_rejected() {
    let mut cluster = common::Cluster::new(2, 1, 0);
    cluster.h.cut(1, 2);
    cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(5000))).unwrap();
    let sample = |value| Some(Sample { value, peer: PeerId::NONE });
    let good = Totals {
        answered: 1,
        count: 1,
        sum: 2.0,
        min: sample(2.0),
        max: sample(2.0),
        ..Totals::default()
    };
    let bad = [
        (
            Totals { answered: 2, ..good.clone() },
            "aggregate report covers the wrong number of nodes",
        ),
        (Totals { count: 3, ..good.clone() }, "aggregate report with more values than nodes"),
        (
            Totals { min: sample(3.0), ..good.clone() },
            "aggregate report whose minimum exceeds its maximum",
        ),
        (
            Totals { sum: 2.5, ..good.clone() },
            "aggregate report whose sum contradicts its minimum and maximum",
        ),
        (
            Totals { names: [("x".into(), 1)].into(), ..good.clone() },
            "aggregate report with unrequested gauge names",
        ),
    ];
    let origin =
        bruit_proto::Origin { peer: Some(PeerId(2)), path: bruit_proto::Path::new(2, None) };
    let mut report = |id, totals| {
        cluster.h.turn(1, |node, cx| {
            bruit_proto::Protocol::on_message(
                node,
                cx,
                origin,
                Message::Report { id, totals: Arc::new(totals) },
            )
        });
        cluster.h.rejected(1).last().copied()
    };
    // The local query has id 1, and its request to the peer has id 2.
    for (totals, reason) in bad {
        assert_eq!(report(2, totals), Some(reason));
    }
    assert_eq!(report(99, good.clone()), Some("unexpected aggregate report"));
    report(2, good.clone());
    report(2, good);
    let events = cluster.h.events(1);
    assert!(
        matches!(&events[..], [bruit_aggregate::Event::Answered(a)] if a.totals.sum == 3.0),
        "{events:?}"
    );
    assert_eq!((cluster.h.site(1).counters().rejected, cluster.h.site(1).counters().late), (6, 1));
}
