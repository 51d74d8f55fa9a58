//! The writes that a process has handed to its disk, and whose outcomes it awaits.

use super::disk::Disk;
use bruit_proto::{Batch, Flush, PersistError, Receipt, Rng};
use std::collections::VecDeque;

/// The latencies from which a flush draws, in microseconds: usually 1 ms, occasionally up to 100
/// ms.
const FLUSH_LATENCY: [u64; 8] = [1_000, 1_000, 1_000, 1_000, 1_000, 5_000, 20_000, 100_000];
/// The time that an append takes to reach the page cache, in microseconds.
const APPEND_LATENCY: u64 = 100;

/// What the disk has done.
pub(super) enum Progress {
    /// These batches have ended, all with this outcome.
    Ended(Vec<Receipt>, Result<(), PersistError>),
    /// A batch has been appended, and is the first to wait for a [flush](Writer::flush).
    NeedsFlush,
    /// A further batch waits for that flush.
    Appended,
}

/// The counterpart of a real node's writer thread. Writes complete one at a time, in order.
pub(super) struct Writer {
    rng: Rng,
    queue: VecDeque<(Receipt, Batch, Flush)>,
    /// The time at which the last queued write completes, in microseconds.
    idle_at: u64,
    unflushed: Vec<Receipt>,
}

impl Writer {
    pub(super) fn new(rng: Rng) -> Writer {
        Writer { rng, queue: VecDeque::new(), idle_at: 0, unflushed: Vec::new() }
    }

    /// Queues a write. Returns the microseconds until [`write_next`](Writer::write_next) is due.
    pub(super) fn push(&mut self, at: u64, receipt: Receipt, batch: Batch, flush: Flush) -> u64 {
        let takes = match flush {
            Flush::Now => FLUSH_LATENCY[self.rng.below(FLUSH_LATENCY.len() as u32) as usize],
            Flush::Later => APPEND_LATENCY,
        };
        self.idle_at = self.idle_at.max(at) + takes;
        self.queue.push_back((receipt, batch, flush));
        self.idle_at - at
    }

    pub(super) fn write_next(&mut self, disk: &mut Disk) -> Progress {
        let (receipt, batch, flush) = self.queue.pop_front().expect("each write completes once");
        let outcome = disk.write(batch, flush);
        self.unflushed.push(receipt);
        match self.unflushed.len() {
            _ if disk.is_flushed() => Progress::Ended(std::mem::take(&mut self.unflushed), outcome),
            1 => Progress::NeedsFlush,
            _ => Progress::Appended,
        }
    }

    pub(super) fn flush(&mut self, disk: &mut Disk) -> Progress {
        Progress::Ended(std::mem::take(&mut self.unflushed), disk.flush())
    }

    /// Completes all writes, as a process does before it exits.
    pub(super) fn finish(&mut self, disk: &mut Disk) {
        while !self.queue.is_empty() {
            self.write_next(disk);
        }
        self.flush(disk);
    }

    /// Ends the process. The first queued batch may be partially written, and the others are lost.
    pub(super) fn abort(&mut self, disk: &mut Disk) {
        if let Some((_, batch, _)) = self.queue.pop_front() {
            disk.tear(&batch, &mut self.rng);
        }
        self.queue.clear();
        self.unflushed.clear();
        self.idle_at = 0;
    }

    /// Destroys part of what the last process has not flushed.
    pub(super) fn cut_power(&mut self, disk: &mut Disk) {
        disk.cut_power(&mut self.rng);
    }
}
