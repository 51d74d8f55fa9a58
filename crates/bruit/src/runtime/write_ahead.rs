//! [Write-ahead keys](bruit_proto::Context::write_ahead): a notification reaches the subscribers
//! only after the keys that precede it have been written.
//!
//! The keys go to a ring of fixed-size slots in a file of their own. A dedicated thread writes them
//! and never syncs, so a notification waits for one `write` to the page cache, never for an fsync
//! of the table, and a stalled disk cannot stall the node.
//!
//! ```text
//! slot   checksum 4 | key length 1 | key, padded with zeros to 27
//! ```
//!
//! Each write ends with an empty slot, which marks where the next process continues. That process
//! syncs the file once, when it reads the keys.
//!
//! The file is filled up with empty slots at the start, so that a full disk cannot fail a write.
//! A file that was deleted or replaced is created again. A failed write or allocation is logged,
//! and reported like a failure of a log.

use crate::runtime::disk::{LOCK_FILE, LOG_INTERVAL, LogReporter, VERIFY_INTERVAL};
use crate::runtime::disk::{is_displaced, receive, sync_directory, verify_identity};
use bruit_proto::mix;
use bruit_stacks::events::MaxRate;
use std::collections::VecDeque;
use std::fs::File;
use std::future::poll_fn;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

const LOG_TARGET: &str = "bruit::disk";
const FILE_NAME: &str = "write-ahead";
/// A divisor of the sector size, so that a slot is never torn.
const SLOT_SIZE: usize = 32;
const MAX_KEY: usize = SLOT_SIZE - 5;
/// The ring holds the keys of this many windows of events, 256 KiB by default. The file has one
/// more slot for the end marker.
const WINDOWS: usize = 2;
/// The size of the largest ring, 3 MiB. An earlier process may have used a larger ring than this
/// one does.
const MAX_SLOTS: usize = WINDOWS * MaxRate::MAX.window() + 1;
/// A write that takes longer counts as stalled: notifications are released without it until the
/// writer has caught up.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Notifications held at most for each key of the ring, 16,384 of about 100 bytes by default.
/// Beyond that the writer counts as stalled, too.
const HELD_PER_KEY: usize = 2;

type Slot = [u8; SLOT_SIZE];

fn checksum(bytes: &[u8]) -> [u8; 4] {
    (bytes.iter().fold(1, |sum, byte| mix(sum ^ u64::from(*byte))) as u32).to_be_bytes()
}

/// Returns `None` if the key is too long.
fn encode(key: &[u8]) -> Option<Slot> {
    let mut slot = [0; SLOT_SIZE];
    slot[5..].get_mut(..key.len())?.copy_from_slice(key);
    slot[4] = key.len() as u8;
    let checksum = checksum(&slot[4..]);
    slot[..4].copy_from_slice(&checksum);
    Some(slot)
}

/// Returns `None` for an empty or damaged slot.
fn decode(slot: &Slot) -> Option<&[u8]> {
    let length = usize::from(slot[4]);
    ((1..=MAX_KEY).contains(&length) && slot[..4] == checksum(&slot[4..]))
        .then(|| &slot[5..5 + length])
}

/// Reads the slots. A missing or unreadable file counts as empty, since all but the newest keys are
/// in the table as well.
fn read_slots(path: &Path) -> Vec<Slot> {
    let mut bytes = Vec::new();
    let _ = File::open(path)
        .and_then(|file| file.take((MAX_SLOTS * SLOT_SIZE) as u64).read_to_end(&mut bytes));
    bytes.as_chunks().0.to_vec()
}

/// Returns the keys that earlier processes wrote in this data directory, and makes them durable.
/// Blocks.
///
/// After a crash the newest keys are only in the page cache, and a protocol cannot tell them from
/// the rows that it persisted.
pub(crate) fn recover(dir: &Path) -> Vec<Vec<u8>> {
    let path = dir.join(FILE_NAME);
    let keys: Vec<Vec<u8>> =
        read_slots(&path).iter().filter_map(decode).map(<[u8]>::to_vec).collect();
    let sync = || {
        File::options().write(true).open(&path)?.sync_data()?;
        sync_directory(dir)
    };
    if !keys.is_empty()
        && let Err(error) = sync()
    {
        warn!(
            target: LOG_TARGET,
            operation = "sync",
            file = %path.display(),
            %error,
            "a disk operation failed"
        );
    }
    keys
}

/// Returns whether a recurring problem is due to be logged again, and if so records the time in
/// `last`.
fn is_log_due(last: &mut Option<Instant>) -> bool {
    let is_due = last.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

/// Extends a shorter file to `size` with zeros. After a failure, it leaves the space to the logs.
fn allocate(file: &mut File, size: usize) -> io::Result<()> {
    let before = file.seek(SeekFrom::End(0))?;
    let mut zeros = io::repeat(0).take((size as u64).saturating_sub(before));
    io::copy(&mut zeros, file).map(drop).inspect_err(|_| _ = file.set_len(before))
}

/// The file, which is created by the first call of [`store`](RingFile::store).
struct RingFile {
    path: PathBuf,
    /// The data directory's lock file and its path, by which a replaced directory is recognised.
    /// This handle holds no lock.
    lock: (File, PathBuf),
    file: Option<File>,
    /// The number of slots in the ring.
    len: usize,
    next_slot: usize,
    is_failing: bool,
    last_logged: Option<Instant>,
}

impl RingFile {
    fn open(dir: &Path, capacity: usize) -> io::Result<RingFile> {
        let path = dir.join(FILE_NAME);
        let lock = dir.join(LOCK_FILE);
        let lock = (File::open(&lock)?, lock);
        Ok(RingFile {
            path,
            lock,
            file: None,
            len: capacity + 1,
            next_slot: 0,
            is_failing: false,
            last_logged: None,
        })
    }

    /// Continues after the keys of the previous process. Blocks.
    fn find_end(&mut self) {
        self.next_slot =
            read_slots(&self.path).iter().take_while(|slot| decode(slot).is_some()).count()
                % self.len;
    }

    /// Appends the slots and logs a failure. Without slots, checks that the file is in place, or
    /// can be written again.
    fn store(&mut self, slots: &[Slot]) -> io::Result<()> {
        let outcome = self.append(slots).and_then(|()| self.restore_if_displaced());
        self.is_failing = outcome.is_err();
        outcome.inspect_err(|error| {
            if is_log_due(&mut self.last_logged) {
                warn!(
                    target: LOG_TARGET,
                    operation = "write ahead",
                    file = %self.path.display(),
                    %error,
                    "a disk operation failed"
                );
            }
        })
    }

    /// Copies the open file back to its path if it was deleted or replaced. Writes to such a file
    /// succeed, so this follows them.
    fn restore_if_displaced(&mut self) -> io::Result<()> {
        let Some(mut old) = self.file.as_ref() else { return Ok(()) };
        match verify_identity(old, &self.path, None) {
            Err(error) if is_displaced(&error) => {}
            outcome => return outcome,
        }
        let mut new = self.open_for_writing()?;
        old.rewind()?;
        let length = io::copy(&mut old, &mut new)?;
        new.set_len(length)?;
        self.file = Some(new);
        warn!(
            target: LOG_TARGET,
            file = %self.path.display(),
            "the file was deleted or replaced, and has been created again"
        );
        Ok(())
    }

    fn append(&mut self, mut slots: &[Slot]) -> io::Result<()> {
        let mut file = self.file.take().map_or_else(|| self.open_for_writing(), Ok)?;
        // Even without the whole ring, there may be space for these slots.
        let allocated = allocate(&mut file, self.len * SLOT_SIZE);
        if slots.is_empty() && self.is_failing {
            // Writing the end marker again shows whether the disk has recovered.
            file.seek(SeekFrom::Start((self.next_slot * SLOT_SIZE) as u64))?;
            file.write_all(&[0; SLOT_SIZE])?;
        }
        while !slots.is_empty() {
            let (fitting, rest) = slots.split_at(slots.len().min(self.len - self.next_slot));
            let end = self.next_slot + fitting.len();
            let mut bytes = fitting.concat();
            if end < self.len {
                bytes.extend([0; SLOT_SIZE]);
            }
            file.seek(SeekFrom::Start((self.next_slot * SLOT_SIZE) as u64))?;
            file.write_all(&bytes)?;
            self.next_slot = end % self.len;
            slots = rest;
        }
        self.file = Some(file);
        allocated
    }

    fn open_for_writing(&self) -> io::Result<File> {
        // A directory that has replaced this node's may belong to another process.
        verify_identity(&self.lock.0, &self.lock.1, None)?;
        let mut options = File::options();
        options.create(true).truncate(false).read(true).write(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.open(&self.path)
    }
}

/// The node's side of the writer thread, with the notifications that wait for it.
pub(crate) struct WriteAhead<E> {
    /// `None` without a data directory.
    writer: Option<Writer>,
    /// The number of keys that were passed to the writer.
    submitted: u64,
    /// Notifications in order, each with the number of keys that precede it and the time until
    /// which it waits.
    held: VecDeque<(u64, Instant, E)>,
    max_held: usize,
    is_stalled: bool,
    stall_logged: Option<Instant>,
}

/// The node's handle to the writer.
pub(crate) struct Writer {
    slots: mpsc::Sender<Slot>,
    completed: Arc<AtomicU64>,
    progress: mpsc::Receiver<()>,
}

/// The keys that the writer has yet to write.
pub(crate) struct Backlog {
    slots: mpsc::Receiver<Slot>,
    completed: Arc<AtomicU64>,
    progress: mpsc::Sender<()>,
}

impl Backlog {
    fn complete(&self, keys: usize) {
        self.completed.fetch_add(keys as u64, Ordering::Release);
        // If the channel is full, the node will wake anyway.
        let _ = self.progress.try_send(());
    }

    /// Returns the number of keys that must be kept.
    pub(crate) fn capacity(&self) -> usize {
        self.slots.max_capacity()
    }

    /// Waits for keys, and passes them to `write` after `latency`. Returns false once the node has
    /// stopped.
    #[cfg(feature = "testkit")]
    pub(crate) async fn write_next(&mut self, latency: Duration, write: impl Fn(&[u8])) -> bool {
        let mut batch = Vec::new();
        let limit = self.capacity();
        if self.slots.recv_many(&mut batch, limit).await == 0 {
            return false;
        }
        tokio::time::sleep(latency).await;
        for key in batch.iter().filter_map(decode) {
            write(key);
        }
        self.complete(batch.len());
        true
    }
}

impl Writer {
    /// Starts the thread that writes the file of a data directory. `window` is the largest burst of
    /// keys.
    pub(crate) fn to_file(dir: &Path, reporter: LogReporter, window: usize) -> io::Result<Writer> {
        let capacity = WINDOWS * window;
        let mut ring = RingFile::open(dir, capacity)?;
        Writer::spawn(capacity, move || {
            ring.find_end();
            move |slots: &[Slot]| {
                let outcome =
                    reporter.watched("a write to the write-ahead file", || ring.store(slots));
                reporter.report(outcome.err().as_ref());
            }
        })
    }

    /// Creates a writer whose keys the caller stores.
    #[cfg(feature = "testkit")]
    pub(crate) fn with_backlog(window: usize) -> (Writer, Backlog) {
        Writer::channel(WINDOWS * window)
    }

    fn channel(capacity: usize) -> (Writer, Backlog) {
        let (slots, queue) = mpsc::channel(capacity);
        let (wake, progress) = mpsc::channel(1);
        let completed = Arc::new(AtomicU64::new(0));
        let backlog = Backlog { slots: queue, completed: Arc::clone(&completed), progress: wake };
        (Writer { slots, completed, progress }, backlog)
    }

    fn spawn<W: FnMut(&[Slot])>(
        capacity: usize,
        make_write: impl FnOnce() -> W + Send + 'static,
    ) -> io::Result<Writer> {
        let (writer, mut backlog) = Writer::channel(capacity);
        let span = tracing::Span::current();
        std::thread::Builder::new().name("bruit-ahead".into()).spawn(move || {
            let _entered = span.enter();
            let mut write = make_write();
            let mut batch = Vec::new();
            let limit = backlog.capacity();
            // The file gets its space before the first key.
            write(&batch);
            // After a timeout the batch is empty, which only checks the file.
            while receive(&mut backlog.slots, &mut batch, limit, VERIFY_INTERVAL) != Some(0) {
                write(&batch);
                backlog.complete(batch.len());
                batch.clear();
            }
        })?;
        Ok(writer)
    }
}

impl<E> WriteAhead<E> {
    /// Without a writer, keys are dropped and notifications never wait.
    pub(crate) fn with(writer: Option<Writer>) -> WriteAhead<E> {
        let max_held =
            writer.as_ref().map_or(0, |writer| HELD_PER_KEY * writer.slots.max_capacity());
        WriteAhead {
            writer,
            submitted: 0,
            held: VecDeque::new(),
            max_held,
            is_stalled: false,
            stall_logged: None,
        }
    }

    /// Queues a key. The queue is full only if the disk has stalled, in which case the key is
    /// dropped.
    pub(crate) fn write(&mut self, key: &[u8]) {
        if self.completed() == self.submitted {
            self.is_stalled = false;
        }
        if let Some(writer) = &self.writer
            && encode(key).is_some_and(|slot| writer.slots.try_send(slot).is_ok())
        {
            self.submitted += 1;
        }
    }

    fn completed(&self) -> u64 {
        self.writer.as_ref().map_or(0, |writer| writer.completed.load(Ordering::Acquire))
    }

    /// Returns the notification if it need not wait. Otherwise holds it for
    /// [`release`](WriteAhead::release).
    pub(crate) fn admit(&mut self, notification: E) -> Option<E> {
        if self.held.is_empty() && (self.is_stalled || self.completed() == self.submitted) {
            return Some(notification);
        }
        self.held.push_back((self.submitted, Instant::now() + STALL_TIMEOUT, notification));
        None
    }

    /// Returns the oldest held notification, if it need not wait any longer.
    pub(crate) fn release(&mut self) -> Option<E> {
        let &(keys, deadline, _) = self.held.front()?;
        if keys > self.completed() {
            self.is_stalled |= self.held.len() >= self.max_held || Instant::now() >= deadline;
            if !self.is_stalled {
                return None;
            }
            if is_log_due(&mut self.stall_logged) {
                warn!(
                    target: LOG_TARGET,
                    "a write to the write-ahead file has stalled: a crash now may deliver events \
                     again"
                );
            }
        }
        self.held.pop_front().map(|(.., notification)| notification)
    }

    /// Waits until [`release`](WriteAhead::release) returns all held notifications.
    pub(crate) async fn settle(&mut self) {
        while let Some(&(keys, deadline, _)) = self.held.back()
            && keys > self.completed()
        {
            if timeout_at(deadline, poll_fn(|cx| self.poll_progress(cx))).await.is_err() {
                return;
            }
        }
    }

    /// When the oldest held notification stops waiting.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.held.front().map(|(_, deadline, _)| *deadline)
    }

    /// Ready when notifications are held and the writer has made progress.
    pub(crate) fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.held.is_empty() {
            return Poll::Pending;
        }
        let Some(writer) = &mut self.writer else {
            return Poll::Pending;
        };
        match writer.progress.poll_recv(cx) {
            Poll::Ready(Some(())) => Poll::Ready(()),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
