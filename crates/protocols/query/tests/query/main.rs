//! Tests of the encodings and limits of queries, and the conformance tests. `bruit-stacks` tests
//! whole queries in the simulator.

mod clocks;

use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{
    Context, Duration, PeerId, Reader, Record, Tags, Time, Wall, Wire, put_bytes, put_varint,
};
use bruit_query::{
    Answer, Deadline, Delivery, Direct, Event, Hello, InvalidQuery, MAX_NAME, MAX_PAYLOAD,
    MAX_QUERIES, MAX_REASON, MAX_TIMEOUT, Outcome, Queries, Query, Transfer,
};

const SESSION: u64 = 7;
const SECOND: Duration = Duration::from_secs(1);

fn record(site: u32) -> Record {
    Record::new(
        &format!("n{site}"),
        SESSION,
        vec!["10.0.0.1:7946".parse().unwrap()],
        Tags::default(),
    )
    .unwrap()
}

fn node() -> Harness<Queries> {
    Harness::with_ids(vec![record(1).id(), record(2).id()], 1, Links::default(), |_| {
        Queries::new(&record(1))
    })
}

/// Encodes a request from `n2` by the layout in `docs/internals/wire.md`.
fn request(
    ltime: u64,
    session: u64,
    deadline: Deadline,
    (from, name, payload): (&str, &str, &[u8]),
) -> Vec<u8> {
    let mut out = [&[1][..], &record(2).id().0.to_be_bytes(), &9u64.to_be_bytes()].concat();
    put_varint(&mut out, ltime);
    out.extend(session.to_be_bytes());
    out.extend(3u16.to_be_bytes());
    put_varint(&mut out, deadline.monotonic.0);
    put_varint(&mut out, deadline.wall.0);
    [from.as_bytes(), name.as_bytes(), payload].iter().for_each(|bytes| put_bytes(&mut out, bytes));
    out
}

/// Delivers a request to site 1, and returns whether it was accepted.
fn deliver(net: &mut Harness<Queries>, ltime: u64, session: u64, deadline: Deadline) -> bool {
    net.turn(1, |node, cx| {
        node.on_direct_message(
            cx,
            record(2).id(),
            &request(ltime, session, deadline, ("n2", "x", b"")),
        )
    })
}

fn deadline(net: &mut Harness<Queries>, timeout: Duration) -> Deadline {
    net.turn(1, |_, cx| Deadline::after(cx.now, cx.wall, timeout))
}

/// Returns a request and each kind of answer, with variable fields of at most `size` bytes.
fn direct_messages(size: usize) -> Vec<Direct> {
    let (text, deadline) =
        ("x".repeat(size.min(MAX_NAME)), Deadline::after(Time::MAX, Wall(u64::MAX), SECOND));
    let bytes =
        request(u64::MAX, SESSION, deadline, (&text, &text, &vec![0; size.min(MAX_PAYLOAD)]));
    let first = Direct::decode(&mut Reader::new(&bytes)).unwrap();
    let Direct::Request { request, .. } = &first else { panic!("{first:?}") };
    let cancel = Direct::Cancel { id: request.id, deadline: request.deadline.monotonic };
    let (id, mut failed) = (request.id, Answer::failed(-1, vec![0; size]));
    failed.error = Some("x".repeat(size));
    let outcomes = [
        Answer::ok("out").into(),
        failed.into(),
        Answer::error("why").into(),
        Outcome::NoHandler,
        Outcome::Busy,
    ];
    outcomes
        .into_iter()
        .map(|outcome| Direct::Answer { id, outcome })
        .chain([cancel, first])
        .collect()
}

#[test]
fn direct_messages_round_trip() {
    round_trips(&direct_messages(3));
    corrupted_round_trips(&direct_messages(3));
}

#[test]
fn largest_messages_fit_a_direct_message() {
    assert!(direct_messages(100_000).iter().all(|message| message.size() <= 32 * 1024));
}

#[test]
fn long_text_is_cut_between_characters() {
    let mut answer = Answer::ok("€".repeat(MAX_PAYLOAD));
    answer.error = Some("€".repeat(MAX_REASON));
    let Outcome::Failed(answer) = answer.into() else {
        panic!("an answer with an error is a failure")
    };
    assert_eq!(answer.output, "€".repeat(MAX_PAYLOAD / 3).as_bytes());
    assert_eq!((answer.error, answer.truncated), (Some("€".repeat(MAX_REASON / 3)), true));
    assert!(!Answer::failed(0, "").is_ok());
}

#[test]
fn request_runs_once_and_only_in_its_process_before_its_deadline() {
    let mut net = node();
    let (soon, too_far) = (deadline(&mut net, SECOND), deadline(&mut net, MAX_TIMEOUT + SECOND));
    assert!(!deliver(&mut net, 1, SESSION + 1, soon) && !deliver(&mut net, 1, SESSION, too_far));
    assert!(deliver(&mut net, 1, SESSION, soon) && deliver(&mut net, 1, SESSION, soon));
    net.run(10 * SECOND);
    assert!(!deliver(&mut net, 1, SESSION, soon));
    assert!(matches!(&net.events(1)[..], [Event::Request(_)]));
    let counters = net.site(1).counters();
    assert_eq!(
        (counters.received, counters.duplicates, counters.expired, counters.malformed),
        (1, 1, 2, 1)
    );
}

/// A suspend stops the monotonic clock, and an operator may set the wall clock back.
#[test]
fn either_clock_ends_the_deadline() {
    let deadline = Deadline::after(Time(0), Wall(5_000), SECOND);
    assert_eq!(deadline.remaining(Time(250_000), Wall(5_250)), Duration::from_millis(750));
    assert!(
        deadline.remaining(Time(1), Wall(6_000)).is_zero()
            && deadline.remaining(Time(1_000_000), Wall(0)).is_zero()
    );
}

#[test]
fn full_responder_refuses_requests_and_forgets_none() {
    let mut net = node();
    let deadline = deadline(&mut net, SECOND);
    assert_eq!(
        (0..1_100).filter(|ltime| deliver(&mut net, *ltime, SESSION, deadline)).count(),
        1_024
    );
    assert!(deliver(&mut net, 0, SESSION, deadline));
    assert_eq!((net.site(1).counters().overloaded, net.site(1).counters().duplicates), (76, 1));
    net.run(10 * SECOND);
    assert_eq!(net.site(1).in_progress(), 0);
}

#[test]
fn queries_in_progress_are_limited() {
    let (mut net, member) = (node(), record(2));
    let mut ask = || {
        net.turn(1, |node, cx| {
            node.ask(cx, Query::new("x"), [&member].into_iter(), std::iter::empty())
        })
    };
    let ltimes: Vec<u64> = (0..MAX_QUERIES).map(|_| ask().unwrap().id.ltime()).collect();
    assert!(ltimes.is_sorted_by(|a, b| a < b));
    assert_eq!(ask(), Err(InvalidQuery::TooManyQueries));
}

#[test]
fn passes_conformance_tests() {
    let samples = [
        Hello { session: 1, now: Time(5), wall: Wall(9) },
        Hello { session: 2, now: Time::MAX, wall: Wall(u64::MAX) },
    ];
    round_trips(&samples);
    corrupted_round_trips(&samples);
    let members: Vec<Record> = (1..=3).map(record).collect();
    ConformanceTest {
        ids: members.iter().map(Record::id).collect::<Vec<PeerId>>(),
        make: &|site| Queries::new(&record(site)),
        greet: &|_, node: &mut Queries, cx: &mut Context<'_, Queries>| {
            let query = Query::new("x").timeout(cx.rng.between(SECOND, 9 * SECOND));
            node.ask(cx, query, members.iter(), std::iter::empty()).unwrap();
            // Without a stack nothing is sent. The hello gives the trace a message.
            let peer = cx.peers.draw(cx.rng);
            cx.send(peer, samples[0]);
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 2,
        holds: &Queries::in_progress,
        most: 1,
    }
    .check();
}

#[test]
fn responder_with_a_full_memory_accepts_new_requests_and_repeats_none() {
    const REQUESTS: u64 = 70_000;
    let mut net = node();
    let deadline = deadline(&mut net, SECOND);
    for ltime in 1..=REQUESTS {
        assert!(deliver(&mut net, ltime, SESSION, deadline), "request {ltime}");
        let [Event::Request(request)] = &net.events(1)[..] else {
            panic!("request {ltime} did not run")
        };
        net.turn(1, |node, cx| {
            node.answer(cx, request.id, Outcome::NoHandler);
            node.on_sent(cx, Transfer::Answer(request.id), Delivery::Accepted);
        });
        net.events(1);
    }
    let accepted = [1, 2_000, REQUESTS].map(|ltime| deliver(&mut net, ltime, SESSION, deadline));
    assert_eq!(accepted, [false, false, true]);
    assert_eq!(net.site(1).counters().received, REQUESTS);
}
