//! The conformance tests of `bruit-counters`. Its scenarios are among the tests of the stack.

use bruit_counters::{
    Cell, ColumnId, Config, CounterId, Counters, Limit, Message, Peer, Request, Sequences, Tally,
    Window,
};
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::{Context, Duration, MAX_MESSAGE, PeerId, Wall, Wire};

fn samples() -> Vec<Message> {
    let column = ColumnId { window: Window::new(60, 0).unwrap(), writer: 7 };
    let cell = |sequence| Cell { id: CounterId([sequence as u8; 12]), total: 300, sequence };
    let mut sequences = Sequences::default();
    sequences.insert(0..3);
    sequences.insert(200..400);
    let request = Request { wall: Wall(5), is_full_exchange: true, has_room: true, has_all: false };
    vec![
        Message::Cells { column, cells: [cell(0), cell(1)].into() },
        Message::Checksum(9),
        Message::Verdict { is_equal: false },
        Message::Seen { column, sequences: sequences.clone() },
        Message::Request(request),
        Message::Covered { column, sequences },
        Message::End,
    ]
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
    corrupted_round_trips(&samples());
}

#[test]
fn largest_update_fits_into_a_packet() {
    let column = ColumnId { window: Window::new(86_400, u64::MAX).unwrap(), writer: 0 };
    let cell = Cell { id: CounterId([0; 12]), total: u64::MAX, sequence: u64::MAX - 1 };
    let largest = [Message::Cells { column, cells: [cell; 32].into() }];
    round_trips(&largest);
    assert!(largest[0].size() <= MAX_MESSAGE);
}

#[test]
fn conforms() {
    let samples = samples();
    let greet = |site: u32, counters: &mut Counters, cx: &mut Context<'_, Counters>| {
        counters.set_knows_members(cx, true);
        for peer in (1..=3).filter(|peer| *peer != site) {
            let state = Peer { is_ready: true, is_impaired: false };
            counters.set_peer(cx, PeerId(peer.into()), Some(state));
        }
        let limit = Limit::new(5, Duration::from_secs(60));
        let wall = cx.wall;
        let added = counters.with_tally(cx, |it| it.add(CounterId([1; 12]), 1, limit, wall));
        assert_eq!(added, Ok(()));
    };
    ConformanceTest {
        ids: (1..=3).map(PeerId).collect(),
        make: &|site| Counters::new(PeerId(site.into()), Tally::new(Config::default(), 1)),
        greet: &greet,
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 3,
        holds: &Counters::sessions,
        most: 16 + 4,
    }
    .check();
}
