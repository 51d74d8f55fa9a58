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
//! A file that was deleted or replaced is created again. A failed write is logged, and reported
//! like a failure of a log.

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

/// The file, which is created by the first write.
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
        if slots.is_empty() && !self.is_failing {
            return Ok(());
        }
        let mut file = self.file.take().map_or_else(|| self.open_for_writing(), Ok)?;
        if slots.is_empty() {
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
        Ok(())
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
mod tests {
    use super::*;

    const CAPACITY: usize = 8_192;

    fn slots(numbers: std::ops::Range<usize>) -> Vec<Slot> {
        numbers.map(|number| encode(&number.to_be_bytes()).unwrap()).collect()
    }

    fn data_dir(test: &str) -> PathBuf {
        let dir =
            std::env::temp_dir().join(format!("bruit-write-ahead-{test}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        File::create(dir.join(LOCK_FILE)).unwrap();
        dir
    }

    #[test]
    #[cfg(unix)]
    fn a_deleted_or_replaced_file_is_created_again_or_fails() {
        let dir = data_dir("displaced");
        let (mut ring, path) = (RingFile::open(&dir, CAPACITY).unwrap(), dir.join(FILE_NAME));
        ring.store(&slots(0..2)).unwrap();
        std::fs::remove_file(&path).unwrap();
        ring.store(&slots(2..3)).unwrap();
        assert_eq!(recover(&dir).len(), 3);

        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, slots(10..20).concat()).unwrap();
        ring.store(&[]).unwrap();
        assert_eq!(recover(&dir).len(), 3, "an idle writer restores the file as well");

        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert!(
            ring.store(&slots(3..4)).is_err()
                && ring.store(&[]).is_err()
                && ring.last_logged.is_some()
        );
        std::fs::remove_dir(&path).unwrap();
        ring.store(&[]).unwrap();
        assert_eq!(recover(&dir).len(), 4);

        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(data_dir("displaced"), dir);
        assert!(
            ring.store(&slots(4..5)).is_err() && !path.exists(),
            "another directory is left alone"
        );
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn the_ring_keeps_the_latest_keys_across_restarts() {
        let dir = data_dir("restarts");
        let mut written = 0;
        for count in [3, CAPACITY - 3, 1, 5, CAPACITY, 7] {
            let mut ring = RingFile::open(&dir, CAPACITY).unwrap();
            ring.find_end();
            ring.store(&slots(written..written + count)).unwrap();
            written += count;
            let keys = recover(&dir);
            let mut numbers: Vec<usize> =
                keys.iter().map(|key| usize::from_be_bytes(key[..].try_into().unwrap())).collect();
            numbers.sort_unstable();
            assert!(numbers.len() <= CAPACITY + 1);
            assert!(
                numbers.ends_with(&(written.saturating_sub(CAPACITY)..written).collect::<Vec<_>>()),
                "after {written} keys"
            );
        }
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn the_keys_of_the_previous_process_survive_a_change_of_capacity() {
        let dir = data_dir("resized");
        let mut written = 0;
        for (capacity, count) in
            [(100, 250), (1_000, 20), (1_000, 700), (100, 20), (100, 150), (1_000, 20)]
        {
            let mut ring = RingFile::open(&dir, capacity).unwrap();
            ring.find_end();
            ring.store(&slots(written..written + count)).unwrap();
            written += count;
            let keys = recover(&dir);
            assert!(
                (written - 40..written).all(|number| keys.contains(&number.to_be_bytes().to_vec())),
                "after {written} keys"
            );
        }
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn damaged_slots_and_oversized_keys_are_skipped() {
        let mut slot = encode(&[7; MAX_KEY]).unwrap();
        assert_eq!(decode(&slot), Some(&[7; MAX_KEY][..]));
        slot[9] ^= 1;
        assert_eq!(
            (decode(&slot), decode(&[0; SLOT_SIZE]), encode(&[7; MAX_KEY + 1])),
            (None, None, None)
        );
    }

    /// Writes block until the returned sender is dropped.
    fn with_blocking_disk() -> (WriteAhead<u32>, mpsc::Sender<()>) {
        let (permit, mut permits) = mpsc::channel(8);
        let writer =
            Writer::spawn(CAPACITY, move || move |_: &[Slot]| _ = permits.blocking_recv()).unwrap();
        (WriteAhead::with(Some(writer)), permit)
    }

    #[tokio::test]
    async fn notifications_wait_for_earlier_keys_and_stay_in_order() {
        let (mut log, permit) = with_blocking_disk();
        assert_eq!(log.admit(1), Some(1));
        log.write(b"key");
        assert_eq!((log.admit(2), log.admit(3)), (None, None));
        log.held[0].1 += 600 * STALL_TIMEOUT;
        assert_eq!(log.release(), None);
        drop(permit);
        poll_fn(|cx| log.poll_progress(cx)).await;
        // The periodic check of the file may have come first.
        while log.completed() == 0 {
            poll_fn(|cx| log.poll_progress(cx)).await;
        }
        assert_eq!((log.release(), log.release(), log.release()), (Some(2), Some(3), None));
    }

    #[tokio::test]
    async fn a_stalled_disk_delays_notifications_only_once() {
        let (mut log, _permit) = with_blocking_disk();
        log.write(b"first");
        assert_eq!(log.admit(1), None);
        log.held[0].1 = Instant::now();
        assert_eq!(log.release(), Some(1));
        assert!(log.stall_logged.is_some());
        log.write(b"second");
        assert_eq!(log.admit(2), Some(2));
    }
}
