//! Range-based set reconciliation: narrows down the entries that only one side of a sync session
//! has.

use crate::entry::EntryId;
use crate::entry_log::EntryLog;
use crate::message::{Checksum, Range, RangeSummary, Turn};
use bruit_data_structures::Seen;

/// The number of recent entries that the first turn lists, in about 250 bytes. Missing entries are
/// usually recent.
const RECENT_ENTRIES: usize = 16;
/// A range with at most this many local entries is listed instead of split. 32 ids take about 500
/// bytes, as much as three splits.
const MAX_LISTED: u32 = 32;
/// The number of subranges per split. Three splits reduce 10,000 entries to lists of 10,000 /
/// 8^3 = 20.
const FANOUT: u32 = 8;

/// The contents of the local node's next turn.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// The entries to send because the peer lacks them, oldest first.
    pub(crate) to_send: Vec<EntryId>,
    pub(crate) ranges: Vec<Range>,
    pub(crate) want: Vec<EntryId>,
    /// The number of ids listed in `ranges`.
    listed: usize,
}

impl Response {
    /// Builds the first turn of a session: a list of the newest entries, and one checksum for all
    /// others.
    pub(crate) fn opening(log: &EntryLog) -> Response {
        let mut response = Response::default();
        let older = log.len().saturating_sub(RECENT_ENTRIES);
        let last_older =
            older.checked_sub(1).and_then(|last| log.ids(None, EntryId::LAST).nth(last));
        if let Some(last_older) = last_older {
            response.push_range(
                None,
                last_older,
                RangeSummary::Sum(log.checksum(None, last_older)),
            );
        }
        response.list(log, last_older, EntryId::LAST);
        response
    }

    /// Builds the response to a turn.
    ///
    /// Matching ranges are omitted. Differing ranges are split until they are short enough to list.
    /// For a listed range, the response sends the entries that the peer lacks and requests those
    /// that the local node lacks.
    pub(crate) fn to_turn(log: &EntryLog, turn: &Turn) -> Response {
        let floor = log.floor().max(turn.checkpoint.map(|checkpoint| checkpoint.upto));
        let mut response = Response::default();
        response.to_send.extend(turn.want.iter().filter(|id| log.get(id).is_some()));
        let mut from = None;
        for range in &turn.ranges {
            response.compare_range(log, from.max(floor), range);
            from = Some(range.upto);
        }
        response.to_send.sort_unstable();
        response.to_send.dedup();
        response
    }

    fn compare_range(&mut self, log: &EntryLog, from: Option<EntryId>, remote: &Range) {
        let upto = remote.upto;
        match &remote.holds {
            RangeSummary::Skip => {}
            RangeSummary::List(list) => {
                self.to_send
                    .extend(log.ids(from, upto).filter(|id| list.binary_search(id).is_err()));
                let lacking =
                    list.iter().filter(|id| from < Some(**id) && log.seen(id) == Seen::New);
                let room = Turn::MAX_PIECES - self.item_count();
                self.want.extend(lacking.take(room));
            }
            RangeSummary::Sum(sum) => {
                let local = log.checksum(from, upto);
                if local == *sum {
                } else if sum.count == 0 {
                    self.to_send.extend(log.ids(from, upto));
                } else if local.count <= MAX_LISTED {
                    self.list(log, from, upto);
                } else {
                    self.split(log, from, upto, local.count);
                }
            }
        }
    }

    fn list(&mut self, log: &EntryLog, from: Option<EntryId>, upto: EntryId) {
        self.push_range(from, upto, RangeSummary::List(log.ids(from, upto).collect()));
    }

    fn split(&mut self, log: &EntryLog, from: Option<EntryId>, upto: EntryId, count: u32) {
        let per_range = count.div_ceil(FANOUT);
        let mut from = from;
        let mut sum = Checksum::default();
        let mut left = count;
        for id in log.ids(from, upto) {
            sum = sum.with(&id);
            left -= 1;
            if sum.count == per_range || left == 0 {
                let end = if left == 0 { upto } else { id };
                self.push_range(from, end, RangeSummary::Sum(sum));
                from = Some(end);
                sum = Checksum::default();
            }
        }
    }

    /// Appends a range unless it is empty or exceeds the size limit of a turn. A gap before it is
    /// filled with a skipped range.
    fn push_range(&mut self, from: Option<EntryId>, upto: EntryId, holds: RangeSummary) {
        if from >= Some(upto) {
            return;
        }
        let listed = if let RangeSummary::List(list) = &holds { list.len() } else { 0 };
        if self.item_count() + listed + 2 > Turn::MAX_PIECES {
            return;
        }
        if let Some(end) = from
            && self.ranges.last().is_none_or(|range| range.upto != end)
        {
            self.ranges.push(Range { upto: end, holds: RangeSummary::Skip });
        }
        self.listed += listed;
        self.ranges.push(Range { upto, holds });
    }

    fn item_count(&self) -> usize {
        self.ranges.len() + self.listed + self.want.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Entry, Operation};
    use crate::message::Message;
    use bruit_proto::{PeerId, Reader, Rng, Wall, Wire};
    use std::sync::Arc;

    fn entry(origin: u64, ltime: u64) -> Arc<Entry> {
        let id = EntryId { ltime, origin: PeerId(origin), serial: 1 };
        Arc::new(Entry { id, what: Operation::Join, node: "n".into(), by: "b".into(), at: Wall(1) })
    }

    fn log(limit: usize, entries: impl IntoIterator<Item = Arc<Entry>>) -> EntryLog {
        let mut log = EntryLog::new(limit);
        for entry in entries {
            log.insert(entry);
        }
        log
    }

    /// Runs one session, encoding each turn. Returns the number of turns, their total size, and the
    /// number of entries sent.
    fn sync(left: &mut EntryLog, right: &mut EntryLog) -> (u32, usize, usize) {
        let (mut from, mut to) = (left, right);
        let (mut turns, mut bytes, mut sent) = (0, 0, 0);
        let mut response = Response::opening(from);
        loop {
            turns += 1;
            sent += response.to_send.len();
            for id in &response.to_send {
                to.insert(from.get(id).expect("the sender has the entry").clone());
            }
            let turn = Turn {
                checkpoint: from.checkpoint(),
                ranges: response.ranges,
                want: response.want,
            };
            let mut out = Vec::new();
            Message::Turn(turn.clone()).encode(&mut out);
            bytes += out.len();
            assert_eq!(
                Message::decode(&mut Reader::new(&out)),
                Ok(Message::Turn(turn.clone())),
                "a generated turn must decode"
            );
            assert!(out.len() < 139_312, "a turn must stay within its documented size");
            if let Some(checkpoint) = turn.checkpoint {
                to.adopt(checkpoint);
            }
            if turn.is_last() {
                return (turns, bytes, sent);
            }
            response = Response::to_turn(to, &turn);
            (from, to) = (to, from);
        }
    }

    fn equal(left: &EntryLog, right: &EntryLog) -> bool {
        left.digest() == right.digest() && left.iter().eq(right.iter())
    }

    #[test]
    fn one_missing_entry_in_ten_thousand_is_found_cheaply() {
        let all = |skip: u64| (1..=10_000).filter(move |t| *t != skip).map(|t| entry(1, t));
        for (missing, max_turns, max_bytes) in [(10_000, 2, 300), (5_000, 6, 1_250), (1, 6, 1_250)]
        {
            let (mut left, mut right) = (log(10_000, all(missing)), log(10_000, all(0)));
            let (turns, bytes, sent) = sync(&mut left, &mut right);
            assert!(equal(&left, &right) && sent == 1, "{missing}");
            assert!(
                turns <= max_turns && bytes <= max_bytes,
                "{missing}: {turns} turns, {bytes} B"
            );
        }
    }

    /// Random pairs of logs, including full ones with checkpoints, are equal after two sessions.
    #[test]
    fn random_logs_converge() {
        let mut rng = Rng::seeded(1);
        for case in 0..300 {
            let (limit, times) = (1 + rng.below(400) as usize, 1 + rng.below(800));
            let (left_ppm, right_ppm) = (rng.below(1_000_001), rng.below(1_000_001));
            let mut some = |ppm: u32| -> Vec<_> {
                let mut all: Vec<_> =
                    (1..=u64::from(times)).map(|t| entry(1 + t % 3, t / 2 + 1)).collect();
                all.retain(|_| rng.chance(ppm));
                all
            };
            let (local_entries, remote) = (some(left_ppm), some(right_ppm));
            let (mut left, mut right) =
                (log(limit, local_entries.clone()), log(limit, remote.clone()));
            let (turns, ..) = sync(&mut left, &mut right);
            sync(&mut left, &mut right);
            assert!(equal(&left, &right), "case {case}");
            assert!(turns <= 12, "case {case}: {turns} turns");
            let mut union: Vec<_> =
                local_entries.iter().chain(&remote).map(|entry| entry.id).collect();
            union.sort_unstable();
            union.dedup();
            let retained = &union[union.len().saturating_sub(limit)..];
            assert!(
                left.iter().map(|entry| &entry.id).eq(retained),
                "case {case}: the highest entries of both logs must remain"
            );
        }
    }

    #[test]
    fn entries_below_the_peers_checkpoint_are_not_sent() {
        let (mut left, mut right) =
            (log(10, (1..=5).map(|t| entry(1, t))), log(10, (6..=40).map(|t| entry(2, t))));
        let (_, _, sent) = sync(&mut right, &mut left);
        assert!(sent == 10 && equal(&left, &right), "{sent} entries were sent");
    }

    #[test]
    fn difference_larger_than_a_turn_is_repaired_by_later_sessions() {
        let half =
            |odd: u64| (1..=10_000).filter(move |t| t % 2 == odd).map(move |t| entry(1 + odd, t));
        let (mut left, mut right) = (log(10_000, half(0)), log(10_000, half(1)));
        let sessions = (1..=4).find(|_| {
            sync(&mut left, &mut right);
            equal(&left, &right)
        });
        assert!(sessions.is_some_and(|n| n > 1), "{sessions:?}");
        assert_eq!(left.len(), 10_000);
    }

    /// A response stays within the limits of a turn and of the log, even for the largest requests.
    #[test]
    fn responses_are_bounded() {
        let local = log(10_000, (1..=10_000).map(|t| entry(1, t)));
        let other = |t| EntryId { ltime: t, origin: PeerId(9), serial: 1 };
        let sums = (1..=4_096).map(|t| Range {
            upto: other(3 * t),
            holds: RangeSummary::Sum(Checksum { count: 1, sum: 1 }),
        });
        let list = Range {
            upto: EntryId::LAST,
            holds: RangeSummary::List((1..4_000).map(other).collect()),
        };
        for ranges in [sums.collect(), vec![list]] {
            let response = Response::to_turn(&local, &Turn { ranges, ..Turn::default() });
            assert!(response.item_count() <= Turn::MAX_PIECES && response.to_send.len() <= 10_000);
        }
    }
}
