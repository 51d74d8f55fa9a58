use super::storage::Writing;
use super::{Outcome, Queued, WAITING, Work};
use bruit_proto::{Batch, Lost};
use bruit_store::{Medium, Table};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// How often a disk that takes nothing is tried.
const AGAIN: Duration = Duration::from_secs(1);

/// How long it writes a log anew before it looks who waits: 2 ms, about what a disk takes for a small batch. So a log that is
/// written without a pause is written anew in half of the time.
const SLICE: Duration = Duration::from_millis(2);

/// After an attempt to reclaim space fails, the next one waits this many times as long as that attempt took.
const RECLAIM_BACKOFF: u32 = 9;

/// What the thread of a log works with.
pub(super) struct Writer<M> {
    pub(super) table: Table<M>,
    pub(super) waiting: mpsc::Receiver<Queued>,
    pub(super) done: mpsc::Sender<Outcome>,
    pub(super) work: Arc<watch::Sender<Work>>,
    /// Which of [`Work::logs`] is this one.
    pub(super) which: usize,
    /// Wakes the node when this log's marker row was added.
    pub(super) marked: mpsc::Sender<()>,
    /// No space is reclaimed before this time.
    pub(super) reclaim_after: Instant,
}

impl<M: Medium> Writer<M> {
    /// Writes what waits, all of it at once, until the node is gone. In between the log is written anew, a slice at a time.
    pub(super) fn run(mut self) {
        let mut taken = Vec::new();
        while self.take(&mut taken) {
            self.tell(|log| log.since = Some(Instant::now()));
            let receipts: Vec<_> = taken.iter().map(|queued| queued.receipt).collect();
            let kept = self.write(std::mem::take(&mut taken));
            self.work.send_modify(|work| {
                work.logs[self.which].since = None;
                for why in kept.iter().filter_map(|kept| kept.as_ref().err()) {
                    work.lost += 1;
                    work.logs[self.which].failing = Some(why.to_string());
                }
            });
            for (receipt, kept) in receipts.into_iter().zip(kept) {
                // A node that is gone needs no receipt.
                let _ = self.done.blocking_send((receipt, kept.map_err(|_| Lost)));
            }
        }
    }

    /// Waits for something to write; false once the node is gone. On a full disk what is small may still find room: it takes
    /// what it is given again when there is room for a large batch.
    fn take(&mut self, taken: &mut Vec<Queued>) -> bool {
        loop {
            // Before it looks who waits: or a log that is written without a pause would never be written anew.
            let goes_on = self.step();
            let failing = self.work.borrow().logs[self.which].failing.is_some();
            if !goes_on && !failing {
                return self.waiting.blocking_recv_many(taken, WAITING) > 0;
            }
            match self.waiting.try_recv() {
                Ok(first) => {
                    taken.push(first);
                    taken.extend(std::iter::from_fn(|| self.waiting.try_recv().ok()).take(WAITING - 1));
                    return true;
                }
                Err(TryRecvError::Disconnected) => return false,
                Err(TryRecvError::Empty) if failing && !goes_on => {
                    std::thread::park_timeout(AGAIN);
                    let room = self.table.has_room();
                    let room = if self.reclaim(&room, &[]) { self.table.has_room() } else { room };
                    let failing = room.err().map(|why| why.to_string());
                    self.tell(|log| log.failing = failing);
                }
                Err(TryRecvError::Empty) => {}
            }
        }
    }

    /// Writes the log anew for a while; whether there is more to do.
    fn step(&mut self) -> bool {
        let begun = Instant::now();
        let mut goes_on = self.table.step();
        while goes_on && begun.elapsed() < SLICE {
            goes_on = self.table.step();
        }
        self.report_damage();
        goes_on
    }

    fn report_damage(&mut self) {
        let Some(damage) = self.table.damage() else { return };
        let has_marker = self.table.options().damage_marker.is_some();
        self.work.send_modify(|work| {
            work.lost += 1;
            work.markers += u64::from(has_marker);
            work.damage = Some((work.lost, damage));
        });
        if has_marker {
            // If the channel is full, the node will wake anyway.
            let _ = self.marked.try_send(());
        }
    }

    /// Appends batches, each atomically, and returns the outcome of each.
    fn write(&mut self, mut queued: Vec<Queued>) -> Vec<io::Result<()>> {
        // A pending repair can find damage, which has to be known before the batches are checked against it.
        let _ = self.table.settle();
        self.protect_marker(&mut queued);
        let batches: Vec<Batch> = queued.iter_mut().map(|queued| std::mem::take(&mut queued.batch)).collect();
        let together = self.table.keep(&batches);
        let (began, allowed_after) = (Instant::now(), self.reclaim_after);
        if together.is_ok() || self.reclaim(&together, &batches) {
            return batches.iter().map(|_| Ok(())).collect();
        }
        if batches.len() == 1 {
            return vec![together];
        }
        // A batch that cannot be written must not fail the others.
        let write_one = |(mut queued, batch): (Queued, Batch)| {
            queued.batch = batch;
            self.protect_marker(std::slice::from_mut(&mut queued));
            let batch = [queued.batch];
            let kept = self.table.keep(&batch);
            if began >= allowed_after && is_full(&kept) && self.table.reclaim(&batch) { Ok(()) } else { kept }
        };
        let outcomes = queued.into_iter().zip(batches).map(write_one).collect();
        if began >= allowed_after {
            self.reclaim_after = Instant::now() + began.elapsed() * RECLAIM_BACKOFF;
        }
        outcomes
    }

    /// A batch that the node made before it learned of the latest damage must not delete the marker of that damage.
    fn protect_marker(&mut self, queued: &mut [Queued]) {
        self.report_damage();
        let Some(marker) = &self.table.options().damage_marker else { return };
        let markers = self.work.borrow().markers;
        for stale in queued.iter_mut().filter(|queued| queued.markers_seen < markers) {
            stale.batch.retain(|(key, value)| key != marker || value.is_some());
        }
    }

    /// If `outcome` is a full disk, tries to append the batches by [reclaiming](Table::reclaim) space. Returns whether it did.
    fn reclaim(&mut self, outcome: &io::Result<()>, batches: &[Batch]) -> bool {
        let began = Instant::now();
        if !is_full(outcome) || began < self.reclaim_after {
            return false;
        }
        let reclaimed = self.table.reclaim(batches);
        if !reclaimed {
            self.reclaim_after = Instant::now() + began.elapsed() * RECLAIM_BACKOFF;
        }
        reclaimed
    }

    /// Notes what this thread does; who watches is woken if that is news.
    fn tell(&self, change: impl FnOnce(&mut Writing)) {
        self.work.send_if_modified(|work| {
            let log = &mut work.logs[self.which];
            let before = log.clone();
            change(log);
            *log != before
        });
    }
}

fn is_full(outcome: &io::Result<()>) -> bool {
    outcome.as_ref().is_err_and(|why| matches!(why.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}
