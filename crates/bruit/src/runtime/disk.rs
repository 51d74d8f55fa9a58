//! Persistence. Each log is written by a dedicated thread, so disk I/O never blocks the node. The
//! outcome of each batch is reported asynchronously.

mod data_directory;
mod directory;
mod files;
mod purges;
mod reserve;
mod small_files;
mod spare;
mod storage;
mod writer;

use crate::runtime::watch;
use bruit_disk_log::{Damage, Medium, Options, Table};
use bruit_proto::{Batch, Flush, PersistError, Receipt, Restored, SortedRows};
pub(crate) use data_directory::{DataDirectory, StartWriters, WriterSettings, Writers};
use directory::unsupported_version;
pub(crate) use directory::{Directory, LOCK_FILE, is_displaced, read_if_present, verify_identity};
pub use directory::{check_format, sync as sync_directory};
use files::Files;
pub(crate) use files::LOG_INTERVAL;
use purges::PurgeTracker;
pub(crate) use small_files::{FileOperation, REPLACE_TIMEOUT};
pub use small_files::{SmallFiles, replace_file};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll};
pub use storage::Storage;
pub(crate) use storage::{DiskState, LogReporter, StorageMonitor};
use tokio::sync::mpsc;
use tokio::time::Instant;
pub(crate) use writer::{LogWriter, VERIFY_INTERVAL, receive};

/// The capacity of each log's queue, in batches. A node's protocols have at most 67 in flight: 64
/// history entries, and one batch for each other protocol. The [separate log](Opened::open) has
/// about 200 small batches, or a few of up to 1 MiB. A batch that does not fit is reported to its
/// protocol as lost.
const QUEUE_CAPACITY: usize = 256;
/// The file name of the main log.
const MAIN_LOG: &str = "table";
/// The file name of the separate log.
const SEPARATE_LOG: &str = "kv";

/// The result of writing a batch.
pub(crate) type Outcome = (Receipt, Result<(), PersistError>);

/// A batch in a writer thread's queue.
pub(crate) struct Queued {
    receipt: Receipt,
    batch: Batch,
    flush: Flush,
    /// The value of [`DiskState::markers`] that the node had been informed of when it made the
    /// batch.
    markers_seen: u64,
}

type Queue = mpsc::Sender<Queued>;

/// The configuration of the separate log.
#[derive(Clone, Debug)]
pub(crate) struct SeparateLog {
    /// The first byte of every key in this log.
    pub(crate) prefix: u8,
    pub(crate) options: Options,
    /// The key of the row that each purge changes, if this is the log of the key-value store.
    pub(crate) generation_row: Option<&'static [u8]>,
}

/// The node's handle to the writer threads.
pub(crate) enum Disk {
    /// There is no data directory. State lives only in the protocols' memory.
    None,
    /// A thread for each log.
    Threads {
        table: Queue,
        /// The key prefix and the queue of the separate log.
        separate: Option<(u8, Queue)>,
        outcomes: mpsc::Receiver<Outcome>,
        state: Arc<watch::Sender<DiskState>>,
        marked: mpsc::Receiver<()>,
        markers_seen: u64,
    },
}

/// The contents of the data directory at startup.
#[derive(Default)]
pub(crate) struct Recovered {
    pub(crate) restored: Restored,
    pub(crate) damage: Option<Damage>,
}

/// Logs that are open and whose threads do not run yet.
pub(crate) struct Opened<M = Files> {
    table: Log<M>,
    separate: Option<(u8, Log<M>)>,
}

/// An open log.
struct Log<M> {
    table: Table<M>,
    /// The error that prevents writing to it, if one is known.
    failing: Option<String>,
    purges: PurgeTracker,
}

impl<M> Log<M> {
    fn new(table: Table<M>, failing: Option<String>) -> Log<M> {
        Log { table, failing, purges: PurgeTracker::default() }
    }
}

impl Opened {
    /// Opens the logs in this directory and reads their rows. Blocks.
    ///
    /// Rows with the `separate` prefix go to a second log, which is created by its first write. Its
    /// compactions and large batches then do not delay other rows.
    ///
    /// Both logs keep the intact records that follow damaged ones. For the table that is safer than
    /// stopping at the damage, which would roll back the incarnation, the generation and the
    /// delivered events; its protocols tolerate missing rows.
    pub(crate) fn open(
        dir: &Arc<Directory>,
        separate: Option<SeparateLog>,
    ) -> io::Result<(Opened, Recovered)> {
        Opened::open_on(|name| Files::new(Arc::clone(dir), name), separate).inspect_err(|error| {
            if error.kind() == ErrorKind::Unsupported {
                dir.remove_lock_file();
            }
        })
    }
}

impl<M: Medium> Opened<M> {
    /// Like [`open`](Opened::open), on the media that `medium` returns for the name of each log.
    pub(crate) fn open_on(
        medium: impl Fn(&str) -> M,
        separate: Option<SeparateLog>,
    ) -> io::Result<(Opened<M>, Recovered)> {
        let (table, rows, damage) = open(medium(MAIN_LOG), MAIN_LOG, Options::default())?;
        let Some(SeparateLog { prefix, options, generation_row }) = separate else {
            return Ok((
                Opened { table, separate: None },
                Recovered { restored: rows.into(), damage },
            ));
        };
        let (mut log, mut all, lost) = open(medium(SEPARATE_LOG), SEPARATE_LOG, options)?;
        if let Some(key) = generation_row {
            log.purges = PurgeTracker::new(key, &all);
            // A damaged magic is repaired as format 1. If this fails, each write tries again.
            let _ = log.purges.prepare(&mut log.table, &[]);
        }
        all.apply(rows.iter().map(|(key, value)| (key, Some(value))));
        // Only one damage report is returned. Lost user data matters more than protocol state,
        // which peers restore.
        Ok((
            Opened { table, separate: Some((prefix, log)) },
            Recovered { restored: all.into(), damage: lost.or(damage) },
        ))
    }
}

fn open<M: Medium>(
    medium: M,
    name: &str,
    options: Options,
) -> io::Result<(Log<M>, SortedRows, Option<Damage>)> {
    let (mut table, rows, damage) =
        Table::open_with(medium, options).map_err(|error| match error.get_ref() {
            Some(details) if error.kind() == ErrorKind::Unsupported => {
                unsupported_version(name, details)
            }
            _ => error,
        })?;
    let exists = table.length() > 0 || damage.is_some();
    // Startup fails if a new log cannot be created. An existing log that is unwritable is only
    // reported as failing.
    let failing = if exists || name == MAIN_LOG { table.ensure_writable().err() } else { None };
    match failing {
        Some(error) if !exists => Err(error),
        failing => Ok((Log::new(table, failing.map(|error| error.to_string())), rows, damage)),
    }
}

impl<M: Medium + Send + 'static> Opened<M> {
    /// Spawns the writer threads. When the node stops, they write the queued batches and exit,
    /// which closes `ended` and unlocks the directory.
    pub(crate) fn run(self, ended: mpsc::Receiver<()>) -> io::Result<Disk> {
        let ended = Arc::new(ended);
        self.run_with(|writer| {
            let ended = Arc::clone(&ended);
            let span = tracing::Span::current();
            let thread = std::thread::Builder::new().name("bruit-disk".into()).spawn(move || {
                span.in_scope(|| writer.run());
                drop(ended);
            });
            thread.map(drop)
        })
    }

    /// Creates the writer of each log, and passes it to `spawn`.
    pub(crate) fn run_with(
        self,
        spawn: impl Fn(LogWriter<M>) -> io::Result<()>,
    ) -> io::Result<Disk> {
        // For each of the two logs, this holds the outcomes of the batches just written and of a
        // full queue.
        let (done, outcomes) = mpsc::channel(4 * QUEUE_CAPACITY);
        let (mark, marked) = mpsc::channel(1);
        let state = Arc::new(watch::Sender::new(DiskState::default()));
        let run = |log: Log<M>, index: usize| {
            let (batches, queue) = mpsc::channel(QUEUE_CAPACITY);
            state.send_modify(|state| state.logs[index].failing = log.failing);
            spawn(LogWriter {
                table: log.table,
                purges: log.purges,
                queue,
                done: done.clone(),
                state: Arc::clone(&state),
                index,
                marked: mark.clone(),
                reclaim_after: Instant::now(),
                unflushed: Vec::new(),
                flush_at: None,
            })?;
            io::Result::Ok(batches)
        };
        let table = run(self.table, 0)?;
        let separate = self
            .separate
            .map(|(prefix, log)| run(log, 1).map(|batches| (prefix, batches)))
            .transpose()?;
        Ok(Disk::Threads { table, separate, outcomes, state, marked, markers_seen: 0 })
    }
}

impl Disk {
    /// Queues a batch for its log's writer thread. Returns the outcome if it is known immediately.
    ///
    /// # Panics
    /// Panics if the batch has keys for both logs, because it could not be written atomically.
    pub(crate) fn persist(
        &self,
        receipt: Receipt,
        batch: Batch,
        flush: Flush,
    ) -> Option<Result<(), PersistError>> {
        let Disk::Threads { table, separate, state, markers_seen, .. } = self else {
            return Some(Ok(()));
        };
        let count_with =
            |prefix: u8| batch.iter().filter(|(key, _)| key.first() == Some(&prefix)).count();
        let log = match separate.as_ref().map(|(prefix, log)| (count_with(*prefix), log)) {
            None | Some((0, _)) => table,
            Some((separate, log)) => {
                assert_eq!(separate, batch.len(), "a batch must not span both logs");
                log
            }
        };
        let queued = Queued { receipt, batch, flush, markers_seen: *markers_seen };
        log.try_send(queued).err().map(|_| {
            state.send_modify(|state| state.lost += 1);
            Err(PersistError)
        })
    }

    /// Returns a monitor for the health of the data directory.
    pub(crate) fn watch(&self) -> StorageMonitor {
        StorageMonitor(match self {
            Disk::None => watch::channel(DiskState::default()).1,
            Disk::Threads { state, .. } => state.subscribe(),
        })
    }

    /// Returns the reporter for the state of the write-ahead file, or `None` without a data
    /// directory.
    pub(crate) fn write_ahead_reporter(&self) -> Option<LogReporter> {
        let Disk::Threads { state, .. } = self else { return None };
        Some(LogReporter { state: Arc::clone(state), index: 2 })
    }

    /// Ready when damage was found and a marker row was added. The caller must inform the protocol
    /// before it passes on any further batch.
    pub(crate) fn poll_marked(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Disk::Threads { marked, markers_seen, state, .. } = self else { return Poll::Pending };
        let Poll::Ready(Some(())) = marked.poll_recv(cx) else { return Poll::Pending };
        *markers_seen = state.borrow().markers;
        Poll::Ready(())
    }

    pub(crate) fn poll_outcome(&mut self, cx: &mut Context<'_>) -> Poll<Outcome> {
        match self {
            Disk::None => Poll::Pending,
            // The channel closes before the node stops only if the threads panicked. No further
            // outcomes arrive then.
            Disk::Threads { outcomes, .. } => match outcomes.poll_recv(cx) {
                Poll::Ready(Some(outcome)) => Poll::Ready(outcome),
                Poll::Ready(None) | Poll::Pending => Poll::Pending,
            },
        }
    }
}

#[cfg(test)]
mod tests;
