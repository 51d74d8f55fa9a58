//! [Write-ahead keys](bruit_proto::Context::write_ahead): a notification reaches the subscribers only after the keys that
//! precede it have been written.
//!
//! The keys go to a ring of fixed-size slots in a file of their own. A dedicated thread writes them and never syncs, so a
//! notification waits for one `write` to the page cache, never for an fsync of the table, and a stalled disk cannot stall the
//! node.
//!
//! ```text
//! slot   checksum 4 | key length 1 | key, padded with zeros to 27
//! ```
//!
//! Each write ends with an empty slot, which marks where the next process continues.

use bruit_proto::mix;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const FILE_NAME: &str = "write-ahead";
/// A divisor of the sector size, so that a slot is never torn.
const SLOT_SIZE: usize = 32;
const MAX_KEY: usize = SLOT_SIZE - 5;
/// Two windows of events, 256 KiB. The file has one more slot for the end marker.
const CAPACITY: usize = 8_192;
const SLOTS: usize = CAPACITY + 1;
/// A write that takes longer counts as stalled: notifications are released without it until the writer has caught up.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Notifications held at most, 16,384 of about 100 bytes. Beyond that the writer counts as stalled, too.
const MAX_HELD: usize = 2 * CAPACITY;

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
    ((1..=MAX_KEY).contains(&length) && slot[..4] == checksum(&slot[4..])).then(|| &slot[5..5 + length])
}

/// Reads the slots. A missing or unreadable file counts as empty, since all but the newest keys are in the table as well.
fn read_slots(path: &Path) -> Vec<Slot> {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|file| file.take((SLOTS * SLOT_SIZE) as u64).read_to_end(&mut bytes));
    bytes.as_chunks().0.to_vec()
}

/// Returns the keys that earlier processes wrote in this data directory. Blocks.
pub(crate) fn recover(dir: &Path) -> Vec<Vec<u8>> {
    read_slots(&dir.join(FILE_NAME)).iter().filter_map(decode).map(<[u8]>::to_vec).collect()
}

/// The file, which is created by the first write.
struct RingFile {
    path: PathBuf,
    file: Option<File>,
    next_slot: usize,
}

impl RingFile {
    fn open(path: PathBuf) -> RingFile {
        let next_slot = read_slots(&path).iter().take_while(|slot| decode(slot).is_some()).count() % SLOTS;
        RingFile { path, file: None, next_slot }
    }

    fn append(&mut self, mut slots: &[Slot]) -> io::Result<()> {
        let mut file = self.file.take().map_or_else(|| self.open_for_writing(), Ok)?;
        while !slots.is_empty() {
            let (fitting, rest) = slots.split_at(slots.len().min(SLOTS - self.next_slot));
            let end = self.next_slot + fitting.len();
            let mut bytes = fitting.concat();
            if end < SLOTS {
                bytes.extend([0; SLOT_SIZE]);
            }
            file.seek(SeekFrom::Start((self.next_slot * SLOT_SIZE) as u64))?;
            file.write_all(&bytes)?;
            (self.next_slot, slots) = (end % SLOTS, rest);
        }
        self.file = Some(file);
        Ok(())
    }

    fn open_for_writing(&self) -> io::Result<File> {
        let mut options = File::options();
        options.create(true).truncate(false).write(true);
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
    /// Notifications in order, each with the number of keys that precede it and the time until which it waits.
    held: VecDeque<(u64, Instant, E)>,
    is_stalled: bool,
}

struct Writer {
    slots: mpsc::Sender<Slot>,
    completed: Arc<AtomicU64>,
    progress: mpsc::Receiver<()>,
}

impl Writer {
    fn spawn<W: FnMut(&[Slot])>(make_write: impl FnOnce() -> W + Send + 'static) -> io::Result<Writer> {
        let (slots, mut queue) = mpsc::channel(CAPACITY);
        let (wake, progress) = mpsc::channel(1);
        let completed = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&completed);
        std::thread::Builder::new().name("bruit-ahead".into()).spawn(move || {
            let (mut write, mut batch) = (make_write(), Vec::new());
            while queue.blocking_recv_many(&mut batch, CAPACITY) > 0 {
                write(&batch);
                counter.fetch_add(batch.len() as u64, Ordering::Release);
                batch.clear();
                // If the channel is full, the node will wake anyway.
                let _ = wake.try_send(());
            }
        })?;
        Ok(Writer { slots, completed, progress })
    }
}

impl<E> WriteAhead<E> {
    /// Starts the writer for a data directory. Without one, keys are dropped and notifications never wait.
    pub(crate) fn start(dir: Option<&Path>) -> io::Result<WriteAhead<E>> {
        let spawn = |path: PathBuf| {
            Writer::spawn(move || {
                let mut ring = RingFile::open(path);
                // The protocol persists the same keys in the table, which reports a failing disk.
                move |slots: &[Slot]| _ = ring.append(slots)
            })
        };
        dir.map(|dir| spawn(dir.join(FILE_NAME))).transpose().map(WriteAhead::with)
    }

    fn with(writer: Option<Writer>) -> WriteAhead<E> {
        WriteAhead { writer, submitted: 0, held: VecDeque::new(), is_stalled: false }
    }

    /// Queues a key. The queue is full only if the disk has stalled, in which case the key is dropped.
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

    /// Returns the notification if it need not wait. Otherwise holds it for [`release`](WriteAhead::release).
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
            self.is_stalled |= self.held.len() >= MAX_HELD || Instant::now() >= deadline;
            if !self.is_stalled {
                return None;
            }
        }
        self.held.pop_front().map(|(.., notification)| notification)
    }

    /// When the oldest held notification stops waiting.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.held.front().map(|(_, deadline, _)| *deadline)
    }

    /// Ready when notifications are held and the writer has made progress.
    pub(crate) fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(writer) = self.writer.as_mut().filter(|_| !self.held.is_empty()) else { return Poll::Pending };
        match writer.progress.poll_recv(cx) {
            Poll::Ready(Some(())) => Poll::Ready(()),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    fn slots(numbers: std::ops::Range<usize>) -> Vec<Slot> {
        numbers.map(|number| encode(&number.to_be_bytes()).unwrap()).collect()
    }

    #[test]
    fn the_ring_keeps_the_latest_keys_across_restarts() {
        let dir = std::env::temp_dir().join(format!("bruit-write-ahead-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let mut written = 0;
        for count in [3, CAPACITY - 3, 1, 5, CAPACITY, 7] {
            RingFile::open(dir.join(FILE_NAME)).append(&slots(written..written + count)).unwrap();
            written += count;
            let keys = recover(&dir);
            let mut numbers: Vec<usize> = keys.iter().map(|key| usize::from_be_bytes(key[..].try_into().unwrap())).collect();
            numbers.sort_unstable();
            assert!(numbers.len() <= SLOTS);
            assert!(numbers.ends_with(&(written.saturating_sub(CAPACITY)..written).collect::<Vec<_>>()), "after {written} keys");
        }
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn damaged_slots_and_oversized_keys_are_skipped() {
        let mut slot = encode(&[7; MAX_KEY]).unwrap();
        assert_eq!(decode(&slot), Some(&[7; MAX_KEY][..]));
        slot[9] ^= 1;
        assert_eq!((decode(&slot), decode(&[0; SLOT_SIZE]), encode(&[7; MAX_KEY + 1])), (None, None, None));
    }

    /// Each write blocks until the returned sender permits it.
    fn with_blocking_disk() -> (WriteAhead<u32>, mpsc::Sender<()>) {
        let (permit, mut permits) = mpsc::channel(8);
        let writer = Writer::spawn(move || move |_: &[Slot]| _ = permits.blocking_recv()).unwrap();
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
        permit.send(()).await.unwrap();
        poll_fn(|cx| log.poll_progress(cx)).await;
        assert_eq!((log.release(), log.release(), log.release()), (Some(2), Some(3), None));
    }

    #[tokio::test]
    async fn a_stalled_disk_delays_notifications_only_once() {
        let (mut log, _permit) = with_blocking_disk();
        log.write(b"first");
        assert_eq!(log.admit(1), None);
        log.held[0].1 = Instant::now();
        assert_eq!(log.release(), Some(1));
        log.write(b"second");
        assert_eq!(log.admit(2), Some(2));
    }
}
