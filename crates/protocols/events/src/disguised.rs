//! The messages that are encoded as older ones with a [reserved](bruit_proto::reserved) value, so
//! that earlier releases ignore them.

use crate::id::{EventId, Stamp};
use crate::ledger::{Moment, Run};
use crate::message::{Answer, Message};
use crate::store::millis;
use crate::wire::MAX_LIST;
use bruit_proto::reserved::{
    EVENT_LARGE_WINDOW_MARKER, EVENT_LEDGER_MARKER, EVENT_LEDGER_UNKNOWN_AGE, EVENT_REQUEST_SEQ,
};
use bruit_proto::{Duration, PeerId, Time};

/// The number of 32-bit words in an encoded [`Run`].
const RUN_WORDS: usize = 9;

/// A request to send an event. It is encoded as [`Answer::NotMine`] with a sequence number that no
/// report has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventRequest {
    pub(crate) id: EventId,
}

impl EventRequest {
    pub(crate) fn encode(self) -> Message {
        Message::Answer { id: self.id, seq: EVENT_REQUEST_SEQ, answer: Answer::NotMine }
    }

    /// Returns `None` for any other message.
    pub(crate) fn decode(message: &Message) -> Option<Self> {
        match *message {
            Message::Answer { id, seq: EVENT_REQUEST_SEQ, answer: Answer::NotMine } => {
                Some(EventRequest { id })
            }
            _ => None,
        }
    }
}

/// The content of [`Hello::recent`](crate::Hello::recent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecentList<'a> {
    /// The fingerprints of the initiator's recent events, newest first.
    pub(crate) fingerprints: &'a [u32],
    /// Whether the initiator's window exceeds [`MAX_LIST`], which allows the responder to list all
    /// its older events. It is encoded as two final fingerprints that match no event.
    pub(crate) has_large_window: bool,
}

impl<'a> RecentList<'a> {
    /// Drops the oldest fingerprints if the marker needs their room.
    pub(crate) fn encode(self) -> Vec<u32> {
        let mut list = self.fingerprints.to_vec();
        if self.has_large_window {
            list.truncate(MAX_LIST - EVENT_LARGE_WINDOW_MARKER.len());
            list.extend(EVENT_LARGE_WINDOW_MARKER);
        }
        list
    }

    pub(crate) fn decode(list: &'a [u32]) -> Self {
        match list.strip_suffix(&EVENT_LARGE_WINDOW_MARKER) {
            Some(fingerprints) => RecentList { fingerprints, has_large_window: true },
            None => RecentList { fingerprints: list, has_large_window: false },
        }
    }
}

/// The content of [`Reply::want`](crate::Reply::want) and of [`Message::Want`]. Earlier releases
/// read the trailer as fingerprints that match no event.
///
/// ```text
/// list      fingerprint ... | [trailer]
/// trailer   marker 2 words | run ...
/// run       origin 2 words | first ltime 2 | first serial 1 | last ltime 2 | last serial 1
///           | age of first 1, in ms
/// ```
///
/// If there is room, the last event of each run follows as a run of its own, to give its age.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WantList<'a> {
    /// The fingerprints of the events that the sender lacks. They are in ascending order, so they
    /// never contain the marker.
    pub(crate) fingerprints: &'a [u32],
    /// The runs of the sender's ledger, newest first.
    pub(crate) runs: Vec<Run>,
}

impl<'a> WantList<'a> {
    /// Includes as many runs as fit within [`MAX_LIST`].
    pub(crate) fn encode(&self, now: Time) -> Vec<u32> {
        let mut list = self.fingerprints.to_vec();
        let room = MAX_LIST.saturating_sub(list.len() + EVENT_LEDGER_MARKER.len()) / RUN_WORDS;
        if room > 0 && !self.runs.is_empty() {
            list.extend(EVENT_LEDGER_MARKER);
            let ends = self.runs.iter().filter(|run| run.ended > run.began);
            let ends = ends.map(|run| Run::single(run.last, run.ended));
            for run in self.runs.iter().copied().chain(ends).take(room) {
                encode_run(&run, now, &mut list);
            }
        }
        list
    }

    /// Skips invalid runs.
    pub(crate) fn decode(list: &'a [u32], now: Time) -> Self {
        let marker = EVENT_LEDGER_MARKER;
        let Some(start) = list.windows(marker.len()).position(|words| words == marker) else {
            return WantList { fingerprints: list, runs: Vec::new() };
        };
        let encoded = list[start + marker.len()..].chunks_exact(RUN_WORDS);
        let mut runs: Vec<Run> = Vec::new();
        for run in encoded.map(|words| decode_run(words, now)).filter(Run::is_valid) {
            match runs.iter_mut().find(|whole| whole.last == run.last) {
                Some(whole) => whole.ended = run.ended,
                None => runs.push(run),
            }
        }
        WantList { fingerprints: &list[..start], runs }
    }
}

fn encode_run(run: &Run, now: Time, out: &mut Vec<u32>) {
    let words = |n: u64| [(n >> 32) as u32, n as u32];
    out.extend(words(run.first.id.origin.0));
    for stamp in [run.first, run.last] {
        out.extend(words(stamp.ltime));
        out.push(stamp.id.serial);
    }
    out.push(run.began.map_or(EVENT_LEDGER_UNKNOWN_AGE, |began| millis(began.age(now))));
}

fn decode_run(words: &[u32], now: Time) -> Run {
    let number = |at: usize| u64::from(words[at]) << 32 | u64::from(words[at + 1]);
    let origin = PeerId(number(0));
    let stamp =
        |at: usize| Stamp { ltime: number(at), id: EventId { origin, serial: words[at + 2] } };
    let began = match words[8] {
        EVENT_LEDGER_UNKNOWN_AGE => None,
        age => Some(Moment::ago(Duration::from_millis(age.into()), now)),
    };
    Run { first: stamp(2), last: stamp(5), began, ended: began }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::ledger::Ledger;

    fn stamp(ltime: u64, origin: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    fn millis_ago(age: u64) -> Moment {
        Moment::ago(Duration::from_millis(age), Time(9_000))
    }

    #[test]
    fn age_of_the_last_event_follows_as_a_run() {
        let end = Run::single(stamp(30, 3, 9), Some(millis_ago(7)));
        let run = Run { first: stamp(20, 3, 8), began: Some(millis_ago(500)), ..end };
        let list = WantList { fingerprints: &[], runs: vec![run] };
        let words = list.encode(Time(9_000));
        assert_eq!(words[2..], [0, 3, 0, 20, 8, 0, 30, 9, 500, 0, 3, 0, 30, 9, 0, 30, 9, 7]);
        assert_eq!(WantList::decode(&words, Time(9_000)), list);
    }

    #[test]
    fn request_is_not_mine_with_sequence_zero() {
        let id = EventId { origin: PeerId(1), serial: 7 };
        let answer = |seq, answer| Message::Answer { id, seq, answer };
        assert_eq!(EventRequest { id }.encode(), answer(0, Answer::NotMine));
        assert_eq!(EventRequest::decode(&answer(0, Answer::NotMine)), Some(EventRequest { id }));
        assert_eq!(EventRequest::decode(&answer(1, Answer::NotMine)), None);
        assert_eq!(EventRequest::decode(&answer(0, Answer::Taken)), None);
    }

    #[test]
    fn large_window_is_two_final_fingerprints() {
        for (has_large_window, words) in [(false, vec![7]), (true, vec![7, 0xffff_ffff, 1])] {
            let list = RecentList { fingerprints: &[7], has_large_window };
            assert_eq!(list.encode(), words);
            assert_eq!(RecentList::decode(&words), list);
        }
        let full = RecentList { fingerprints: &[7; MAX_LIST], has_large_window: true };
        assert_eq!(full.encode()[MAX_LIST - 3..], [7, 0xffff_ffff, 1]);
    }

    #[test]
    fn ledger_follows_the_wanted_fingerprints() {
        let now = Time(9_000);
        for (began, age) in [(Some(millis_ago(7)), 7), (None, 0xffff_ffff)] {
            let run = Run {
                first: stamp(20, 3, 8),
                last: stamp((1 << 32) + 30, 3, 9),
                began,
                ended: began,
            };
            let list = WantList { fingerprints: &[5], runs: vec![run] };
            let words = [5, 0xffff_ffff, 0, 0, 3, 0, 20, 8, 1, 30, 9, age];
            assert_eq!(list.encode(now), words);
            assert_eq!(WantList::decode(&words, now), list);
        }
        assert_eq!(WantList { fingerprints: &[5], runs: Vec::new() }.encode(now), [5]);
    }

    #[test]
    fn trailer_round_trips_within_the_list_limit() {
        let mut ledger = Ledger::default();
        for origin in 1..=1_000 {
            ledger.insert(
                stamp(origin, origin, 7),
                origin.is_multiple_of(2).then_some(millis_ago(7)),
            );
            ledger.insert(stamp(origin + (1 << 33), origin, 9), None);
        }
        for (wanted, runs) in [
            (vec![], 454),
            (vec![0, 5, u32::MAX], 454),
            ((0..4_085).collect(), 1),
            ((0..4_096).collect(), 0),
        ] {
            let list =
                WantList { fingerprints: &wanted, runs: ledger.newest_first() }.encode(Time(9_000));
            assert!(list.len() <= Config::MAX_WINDOW);
            let received = WantList::decode(&list, Time(9_000));
            assert_eq!(received.fingerprints, wanted);
            assert_eq!(received.runs, ledger.newest_first()[..runs]);
        }
    }

    #[test]
    fn invalid_runs_are_skipped() {
        let no_node = [0, 0, 0, 1, 1, 0, 2, 2, 0];
        let backwards = [0, 1, 0, 2, 2, 0, 1, 1, 0];
        let list = [&EVENT_LEDGER_MARKER[..], &no_node, &backwards, &[1, 2, 3]].concat();
        assert_eq!(WantList::decode(&list, Time::ZERO).runs, []);
    }
}
