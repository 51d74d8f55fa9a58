//! Histories with purges.

use super::*;
use crate::history::purge::{Event as PurgeEvent, Purge};
use crate::purge::ADDED_TOMBSTONES;

const HORIZON_MS: u64 = 5;
/// The first version above the horizon.
const RECENT: u64 = (HORIZON_MS + 1) << 16;
const PURGE: Purge = Purge { node: N1, horizon_ms: Some(HORIZON_MS), cutoff_ms: HORIZON_MS };

impl Builder {
    fn purge_event(self, event: PurgeEvent) -> Self {
        self.push(history::Event::Purge(event))
    }

    fn prepare(self) -> Self {
        self.purge_event(PurgeEvent::Prepared(vec![Some(ADDED_TOMBSTONES); 3]))
    }

    fn purge(self, purge: Purge) -> Self {
        self.purge_event(PurgeEvent::Completed(purge))
    }

    /// Records the tombstones of the last node, and the saved values.
    fn settle(self, tombstones: usize, saved: &[u64]) -> Self {
        self.purge_event(PurgeEvent::Settled {
            tombstones: vec![Some(0), Some(0), Some(tombstones)],
            saved: saved.iter().map(|value| (KEY.to_owned(), *value)).collect(),
        })
    }
}

#[test]
fn a_write_may_be_missing_only_if_it_is_old_and_saved() {
    let missing = |value, saved: &[u64]| {
        history().put(N3, value, 1).purge(PURGE).converge(None).settle(0, saved).violated()
    };
    assert_eq!(missing(RECENT - 1, &[RECENT - 1]), OK);
    assert_eq!(missing(RECENT, &[RECENT]), [Rule::LostWrite]);
    assert_eq!(missing(1, &[]), [Rule::LostWrite]);
    assert_eq!(missing(1, &[2]), [Rule::LostWrite]);
}

#[test]
fn saving_a_value_does_not_excuse_the_loss_of_its_successor() {
    let missing = history().put(N3, 1, 1).put(N3, 2, 1).purge(PURGE).converge(None);
    assert_eq!(missing.clone().settle(0, &[2]).violated(), OK);
    assert_eq!(missing.settle(0, &[1]).violated(), [Rule::LostWrite]);
}

#[test]
fn a_write_that_every_purger_had_is_kept() {
    let purged = history().put(N1, 1, 1).purge(PURGE);
    assert_eq!(purged.clone().converge(None).settle(0, &[1]).violated(), [Rule::LostWrite]);
    let forked = purged.purge(Purge { node: N3, ..PURGE });
    assert_eq!(forked.converge(None).settle(0, &[1]).violated(), OK);
}

#[test]
fn a_write_is_kept_until_the_purge() {
    let written = history().put(N3, 1, 1);
    assert_eq!(written.clone().purge(PURGE).get(N3, None).settle(0, &[1]).violated(), OK);
    assert_eq!(written.get(N3, None).purge(PURGE).settle(0, &[1]).violated(), [Rule::LostWrite]);
}

#[test]
fn a_deleted_key_never_returns() {
    for deleter in [N1, N3] {
        let purged = history().put(N1, 1, 3).delete(deleter, 2, 1).purge(PURGE);
        assert_eq!(purged.clone().converge(None).settle(0, &[1]).violated(), OK);
        assert_eq!(purged.converge(Some(1)).settle(0, &[1]).violated(), [Rule::ResurrectedDelete]);
    }
}

#[test]
fn a_merge_undoes_only_the_deletes_that_its_fork_has_purged() {
    let merged = |it: Builder| it.purge(PURGE).purge_event(PurgeEvent::Reunited).converge(Some(1));
    let put = || history().put(N1, 1, 3);
    assert_eq!(merged(put().prepare().delete(N1, 2, 1)).violated(), OK);
    assert_eq!(merged(put().prepare().delete(N1, RECENT, 1)).violated(), [Rule::ResurrectedDelete]);
    assert_eq!(merged(put().delete(N1, 2, 1).prepare()).violated(), [Rule::ResurrectedDelete]);
}

#[test]
fn advanced_clocks_end_only_short_ttls() {
    let expired = |ttl| {
        let written = history().write(N1, Some(1), Some(ttl), acknowledged(1, 3));
        written.fault(AdvanceClocks).converge(None).violated()
    };
    assert_eq!(expired(MINUTE), OK);
    assert_eq!(expired(24 * 60 * MINUTE), [Rule::LostWrite]);
}

#[test]
fn an_episode_must_purge_old_tombstones() {
    let episode = |events: &[PurgeEvent]| {
        let purged = events.iter().cloned().fold(history().prepare(), Builder::purge_event);
        purged.settle(0, &[]).violated()
    };
    let completed = PurgeEvent::Completed(PURGE);
    let empty = PurgeEvent::Completed(Purge { horizon_ms: None, ..PURGE });
    assert_eq!(episode(&[completed.clone(), completed.clone()]), OK);
    assert_eq!(episode(&[PurgeEvent::Started(PURGE), empty.clone()]), OK);
    assert_eq!(episode(&[]), [Rule::PurgeCompletion]);
    for second in [
        empty,
        PurgeEvent::Completed(Purge { cutoff_ms: HORIZON_MS - 1, ..PURGE }),
        PurgeEvent::Failed { node: N3, detail: "refused".into() },
    ] {
        assert_eq!(episode(&[completed.clone(), second]), [Rule::PurgeCompletion]);
    }
    let unprepared = history().purge_event(PurgeEvent::Prepared(vec![Some(0); 3]));
    assert_eq!(unprepared.violated(), [Rule::PurgeCompletion]);
}

#[test]
fn only_recent_tombstones_remain() {
    let purged = history().delete(N1, 1, 3).converge(None).prepare().purge(PURGE);
    assert_eq!(purged.clone().settle(0, &[]).violated(), OK);
    assert_eq!(purged.clone().settle(1, &[]).violated(), [Rule::PurgeSpace]);
    let deleted_again = purged.delete(N1, RECENT, 1).converge(None);
    assert_eq!(deleted_again.clone().settle(1, &[]).violated(), OK);
    assert_eq!(deleted_again.settle(2, &[]).violated(), [Rule::PurgeSpace]);
}

#[test]
fn a_process_that_serves_reads_keeps_serving() {
    let read = |before: &Builder, outcome| {
        let after = before.clone().read(N2, Interface::Http, Scope::Key(KEY.into()), outcome);
        after.settle(0, &[]).violated()
    };
    let serving = history().prepare().get(N2, None).purge(PURGE);
    assert_eq!(read(&serving, ReadOutcome::Unavailable), [Rule::PurgeReads]);
    assert_eq!(read(&serving, ReadOutcome::Rejected("500 internal".into())), [Rule::PurgeReads]);
    assert_eq!(read(&serving, ReadOutcome::Failed("timeout".into())), OK);
    let restarted = serving.fault(Kill(N2)).fault(Start(N2));
    assert_eq!(read(&restarted, ReadOutcome::Unavailable), OK);
    assert_eq!(read(&restarted.get(N2, None), ReadOutcome::Unavailable), [Rule::PurgeReads]);
}
