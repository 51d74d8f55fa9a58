use super::directory::copy_error;
use super::purges::PurgeTracker;
use super::storage::LogReporter;
use super::{DiskState, Outcome, QUEUE_CAPACITY, Queued};
use crate::runtime::watch;
use bruit_disk_log::{Medium, Table};
use bruit_proto::{Batch, Flush, PersistError, Receipt};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::time::Instant;

/// The interval between checks whether a failing disk works again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between checks whether an idle log has been deleted or replaced.
pub(crate) const VERIFY_INTERVAL: Duration = Duration::from_secs(5);

/// How long compaction runs before queued batches are written: about as long as a small batch
/// takes. Under constant load, compaction thus gets half of the time.
const COMPACTION_SLICE: Duration = Duration::from_millis(2);

/// After an attempt to reclaim space fails, the next one waits this many times as long as that
/// attempt took.
const RECLAIM_BACKOFF: u32 = 9;

/// Writes one log.
pub(crate) struct LogWriter<M> {
    pub(super) table: Table<M>,
    pub(super) purges: PurgeTracker,
    pub(super) queue: mpsc::Receiver<Queued>,
    pub(super) done: mpsc::Sender<Outcome>,
    pub(super) state: Arc<watch::Sender<DiskState>>,
    /// The index of this log in [`DiskState::logs`].
    pub(super) index: usize,
    /// Wakes the node when this log's marker row was added.
    pub(super) marked: mpsc::Sender<()>,
    /// No space is reclaimed before this time.
    pub(super) reclaim_after: Instant,
    /// The batches that are in the log but not durable yet, and when they are flushed at the
    /// latest.
    pub(super) unflushed: Vec<Receipt>,
    pub(super) flush_at: Option<Instant>,
}

impl<M: Medium> LogWriter<M> {
    /// Writes the queued batches, all in one record, until the node stops. Compaction runs in
    /// between, a slice at a time.
    pub(super) fn run(mut self) {
        let mut taken = Vec::new();
        while self.take(&mut taken) {
            for outcome in self.commit(std::mem::take(&mut taken)) {
                // The send fails only if the node has stopped.
                let _ = self.done.blocking_send(outcome);
            }
        }
        self.commit(Vec::new());
        self.table.record_length();
    }

    /// Writes batches, or only flushes the log if there are none. Returns the outcomes that are
    /// known, and reports any failure to the watchers of the disk.
    fn commit(&mut self, taken: Vec<Queued>) -> Vec<Outcome> {
        let new: Vec<_> = taken.iter().map(|queued| queued.receipt).collect();
        let outcomes = self.watched("a write", |writer| writer.write(taken));
        self.unflushed.extend(new);
        if !self.table.is_flushed() {
            self.flush_at.get_or_insert_with(|| Instant::now() + Flush::DELAY);
            return Vec::new();
        }
        self.flush_at = None;
        self.state.send_if_modified(|state| {
            for error in outcomes.iter().filter_map(|outcome| outcome.as_ref().err()) {
                state.lost += 1;
                state.logs[self.index].set_error(Some(error));
            }
            outcomes.iter().any(Result::is_err)
        });
        self.unflushed
            .drain(..)
            .zip(outcomes.into_iter().map(|outcome| outcome.map_err(|_| PersistError)))
            .collect()
    }

    fn is_failing(&self) -> bool {
        self.state.borrow().logs[self.index].failing.is_some()
    }

    fn is_flush_due(&self) -> bool {
        self.is_failing() || self.flush_at.is_some_and(|at| at <= Instant::now())
    }

    /// Waits until there are batches or a flush is due, and returns false once the node has
    /// stopped. Small batches may still fit on a full disk, so it counts as working again only when
    /// there is space for a large one.
    fn take(&mut self, taken: &mut Vec<Queued>) -> bool {
        loop {
            // This comes first, or a log under constant load would never be compacted.
            let is_compacting = self.watched("compaction", LogWriter::step);
            if !self.table.is_flushed() && self.is_flush_due() {
                return true;
            }
            let failing = self.is_failing();
            if !is_compacting && !failing {
                let timeout = (self.flush_at.or(self.purges.compaction_due()))
                    .map_or(VERIFY_INTERVAL, |due| due.saturating_duration_since(Instant::now()));
                if let Some(count) = receive(&mut self.queue, taken, QUEUE_CAPACITY, timeout) {
                    return count > 0;
                }
                let verified =
                    self.watched("a check of the log", |writer| writer.table.medium_mut().verify());
                self.report(verified);
                continue;
            }
            match self.queue.try_recv() {
                Ok(first) => {
                    taken.push(first);
                    taken.extend(
                        std::iter::from_fn(|| self.queue.try_recv().ok()).take(QUEUE_CAPACITY - 1),
                    );
                    return true;
                }
                Err(TryRecvError::Disconnected) => return false,
                Err(TryRecvError::Empty) if failing && !is_compacting => {
                    thread::park_timeout(RETRY_INTERVAL);
                    let probed = self.watched("a check for free space", LogWriter::probe);
                    self.report(probed);
                }
                Err(TryRecvError::Empty) => {}
            }
        }
    }

    /// Checks whether a log that failed can be written again.
    fn probe(&mut self) -> io::Result<()> {
        self.table.medium_mut().verify()?;
        let room = self.table.check_space();
        if self.reclaim(&room, &[]) { self.table.check_space() } else { room }
    }

    /// Compacts for one slice. Returns whether there is more to do.
    fn step(&mut self) -> bool {
        let started = Instant::now();
        self.purges.compact_if_due(&mut self.table, started);
        let mut has_more = self.table.step();
        while has_more && started.elapsed() < COMPACTION_SLICE {
            has_more = self.table.step();
        }
        self.report_damage();
        has_more
    }

    fn report_damage(&mut self) {
        let Some(damage) = self.table.damage() else { return };
        let has_marker = self.table.options().damage_marker.is_some();
        self.state.send_modify(|state| {
            state.lost += 1;
            state.markers += u64::from(has_marker);
            state.damage = Some((state.lost, damage));
        });
        if has_marker {
            // If the channel is full, the node will wake anyway.
            let _ = self.marked.try_send(());
        }
    }

    /// Appends batches, each atomically. Returns the outcome of each unflushed batch, and then that
    /// of each new one.
    fn write(&mut self, mut queued: Vec<Queued>) -> Vec<io::Result<()>> {
        let earlier = self.unflushed.len();
        if queued.is_empty() {
            return copies(&self.table.flush(), earlier);
        }
        // A pending repair can find damage, which has to be known before the batches are checked
        // against it.
        let _ = self.table.ensure_writable();
        self.protect_marker(&mut queued);
        let batches: Vec<Batch> =
            queued.iter_mut().map(|queued| std::mem::take(&mut queued.batch)).collect();
        let prepared = self.purges.prepare(&mut self.table, &batches);
        if prepared.is_err() {
            return copies(&prepared, earlier + batches.len());
        }
        let can_wait = queued.iter().all(|it| it.flush == Flush::Later) && !self.is_flush_due();
        let together = self.table.write(&batches, if can_wait { Flush::Later } else { Flush::Now });
        let mut outcomes = copies(&together, earlier);
        outcomes.extend(self.retry(together, queued, batches));
        outcomes
    }

    /// Writes the batches again if they have failed `together`. Returns the outcome of each.
    fn retry(
        &mut self,
        together: io::Result<()>,
        queued: Vec<Queued>,
        batches: Vec<Batch>,
    ) -> Vec<io::Result<()>> {
        let began = Instant::now();
        let allowed_after = self.reclaim_after;
        if together.is_ok() || self.reclaim(&together, &batches) {
            return copies(&Ok(()), batches.len());
        }
        if batches.len() == 1 {
            return vec![together];
        }
        // A batch that cannot be written must not fail the others.
        let write_one = |(mut queued, batch): (Queued, Batch)| {
            queued.batch = batch;
            self.protect_marker(std::slice::from_mut(&mut queued));
            let batch = [queued.batch];
            let outcome = self.table.commit(&batch);
            if began >= allowed_after && is_full(&outcome) && self.table.reclaim(&batch) {
                Ok(())
            } else {
                outcome
            }
        };
        let outcomes = queued.into_iter().zip(batches).map(write_one).collect();
        if began >= allowed_after {
            self.reclaim_after = Instant::now() + began.elapsed() * RECLAIM_BACKOFF;
        }
        outcomes
    }

    /// A batch that the node made before it learned of the latest damage must not delete the marker
    /// of that damage.
    fn protect_marker(&mut self, queued: &mut [Queued]) {
        self.report_damage();
        let Some(marker) = &self.table.options().damage_marker else { return };
        let markers = self.state.borrow().markers;
        for stale in queued.iter_mut().filter(|queued| queued.markers_seen < markers) {
            stale.batch.retain(|(key, value)| key != marker || value.is_some());
        }
    }

    /// If `outcome` is a full disk, tries to append the batches by [reclaiming](Table::reclaim)
    /// space. Returns whether it did.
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

    /// Runs an operation on the disk so that watchers notice if it stalls.
    fn watched<T>(&mut self, operation: &'static str, run: impl FnOnce(&mut Self) -> T) -> T {
        LogReporter { state: Arc::clone(&self.state), index: self.index }
            .watched(operation, || run(self))
    }

    /// Publishes the outcome of a check.
    fn report(&self, outcome: io::Result<()>) {
        self.state
            .send_if_modified(|state| state.logs[self.index].set_error(outcome.as_ref().err()));
    }
}

/// For a medium that never blocks, which needs no thread.
#[cfg(feature = "testkit")]
impl<M: Medium> LogWriter<M> {
    /// Waits for batches, and writes them after `latency`. Returns false once the node has stopped.
    pub(crate) async fn write_next<F: Future<Output = ()>>(
        &mut self,
        latency: impl FnOnce() -> F,
    ) -> bool {
        let mut taken = Vec::new();
        let receive = self.queue.recv_many(&mut taken, QUEUE_CAPACITY);
        let count = match self.flush_at {
            Some(at) => tokio::time::timeout_at(at, receive).await.ok(),
            None => Some(receive.await),
        };
        if count == Some(0) {
            self.commit(taken);
            return false;
        }
        latency().await;
        for outcome in self.commit(taken) {
            let _ = self.done.send(outcome).await;
        }
        while self.step() {}
        true
    }

    pub(crate) fn name(&self) -> &'static str {
        [super::MAIN_LOG, super::SEPARATE_LOG][self.index]
    }

    pub(crate) fn medium_mut(&mut self) -> &mut M {
        self.table.medium_mut()
    }
}

/// Moves up to `limit` queued items to `taken`. Returns their number, which is 0 if the queue is
/// closed, or `None` after the timeout. Blocks.
pub(crate) fn receive<T>(
    queue: &mut mpsc::Receiver<T>,
    taken: &mut Vec<T>,
    limit: usize,
    timeout: Duration,
) -> Option<usize> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let deadline = Instant::now() + timeout;
    loop {
        if let Poll::Ready(count) =
            queue.poll_recv_many(&mut Context::from_waker(&waker), taken, limit)
        {
            return Some(count);
        }
        thread::park_timeout(deadline.checked_duration_since(Instant::now())?);
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn copies(outcome: &io::Result<()>, count: usize) -> Vec<io::Result<()>> {
    let copy = |_| outcome.as_ref().copied().map_err(copy_error);
    (0..count).map(copy).collect()
}

fn is_full(outcome: &io::Result<()>) -> bool {
    outcome.as_ref().is_err_and(|error| {
        matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
    })
}
