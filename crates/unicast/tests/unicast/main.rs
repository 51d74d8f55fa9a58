//! Letters between nodes of the harness, and the laws that every protocol must pass.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{Subject, corrupted, reads_alike, round_trips};
use bruit_proto::{Context, PeerId};
use bruit_unicast::{DEADLINE, Event, Letter, MAX_PENDING, Message, Undelivered, Unicast};

fn letter(bytes: usize) -> Letter {
    Letter { port: 1, payload: vec![7; bytes] }
}

#[test]
fn each_letter_ends_once_as_its_receiver_says() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    for (answer, outcome) in
        [(Some(true), Ok(())), (Some(false), Err(Undelivered::Refused)), (None, Err(Undelivered::Unanswered))]
    {
        let id = net.turn(1, |node, cx| node.send(cx, PeerId(2), letter(9))).unwrap();
        net.run(DEADLINE / 5);
        let events = net.events(2);
        let [Event::Came(stream, PeerId(1), came)] = &events[..] else { panic!("{events:?}") };
        assert_eq!(*came, letter(9));
        if let Some(taken) = answer {
            net.turn(2, |node, cx| node.answer(cx, *stream, taken));
        }
        net.run(DEADLINE);
        assert_eq!(net.events(1), [Event::Done(id, outcome)]);
    }
}

#[test]
fn what_is_beyond_a_bound_is_refused_at_once() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    let mut send = |to, bytes| net.turn(1, |node, cx| node.send(cx, PeerId(to), letter(bytes))).err();
    assert_eq!(send(2, Letter::MAX + 1), Some(Undelivered::TooLarge(Letter::MAX + 1)));
    assert_eq!(send(3, 1), Some(Undelivered::NotLive));
    assert!((0..MAX_PENDING).all(|_| send(2, 1).is_none()));
    assert_eq!(send(2, 1), Some(Undelivered::Busy));
}

#[test]
fn all_laws_hold() {
    let samples = [Message::Letter(letter(0)), Message::Letter(letter(200)), Message::Ack { taken: true }];
    round_trips(&samples);
    reads_alike(&samples);
    Subject {
        ids: (1..=3).map(PeerId).collect(),
        make: &|_| Unicast::default(),
        greet: &|_, node: &mut Unicast, cx: &mut Context<'_, Unicast>| {
            let bytes = cx.rng.below(99) as usize;
            _ = node.send(cx, PeerId(1), letter(bytes));
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 0,
        holds: &Unicast::pending,
        most: 1,
    }
    .check();
}
