//! What a node persists, on threads of its own: no call to a disk ever delays the node. Receipts come back as they are.

mod directory;
mod files;
mod reserve;
mod storage;
mod writer;

use bruit_proto::{Batch, Lost, Receipt, Restored, SortedRows};
use bruit_store::{Damage, Medium, Options, Table};
pub(crate) use directory::Directory;
use directory::refuse;
use files::Files;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll};
pub use storage::Storage;
pub(crate) use storage::{StorageMonitor, Work};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use writer::Writer;

/// Batches that wait for a log: 256. A node's protocols have at most 67 under way: 64 changes that operators ask for, and one
/// of each protocol beside them. What is kept [apart](Opened::open) has a few of up to 1 MiB. Of one more the protocol is told
/// that it is lost.
const WAITING: usize = 256;
/// The log of all that is not kept apart.
const TABLE: &str = "table";
/// The log of what is.
const APART: &str = "kv";

/// What a thread has done with a batch.
pub(crate) type Outcome = (Receipt, Result<(), Lost>);

/// A batch on its way to a thread.
pub(crate) struct Queued {
    receipt: Receipt,
    batch: Batch,
    /// The value of [`Work::markers`] that the node had been informed of when it made the batch.
    markers_seen: u64,
}

type Queue = mpsc::Sender<Queued>;

/// The rows that have a log of their own.
#[derive(Clone, Debug)]
pub(crate) struct Apart {
    /// The first byte of their keys.
    pub(crate) lane: u8,
    pub(crate) options: Options,
}

/// The node's side.
pub(crate) enum Disk {
    /// What is kept is kept as long as the process: in the protocols themselves.
    None,
    /// A thread for each log.
    Threads {
        table: Queue,
        /// Keys that begin with this byte are not in the table.
        apart: Option<(u8, Queue)>,
        outcomes: mpsc::Receiver<Outcome>,
        work: Arc<watch::Sender<Work>>,
        marked: mpsc::Receiver<()>,
        markers_seen: u64,
    },
}

/// What a start finds.
#[derive(Default)]
pub(crate) struct Recovered {
    pub(crate) restored: Restored,
    pub(crate) damage: Option<Damage>,
}

/// Logs that are open and whose threads do not run yet.
pub(crate) struct Opened<M = Files> {
    table: Log<M>,
    apart: Option<(u8, Log<M>)>,
}

/// A table; why it cannot be written, if that is known.
struct Log<M>(Table<M>, Option<String>);

impl Opened {
    /// Opens the logs in this directory and reads what earlier processes left there, which blocks. The rows that are kept
    /// `apart` have a log of their own, from the first of them on: its compaction, or a large batch, delays no other row.
    ///
    /// Both logs keep the intact records that follow damaged ones. For the table that is safer than stopping at the damage, which
    /// would roll back the incarnation, the generation and the delivered events; its protocols tolerate missing rows.
    pub(crate) fn open(dir: &Arc<Directory>, apart: Option<Apart>) -> io::Result<(Opened, Recovered)> {
        let all = || {
            let (table, rows, damage) = open(dir, TABLE, Options::default())?;
            let Some(Apart { lane, options }) = apart else { return Ok((Opened { table, apart: None }, rows, damage)) };
            let (log, mut all, lost) = open(dir, APART, options)?;
            all.apply(rows.iter().map(|(key, value)| (key, Some(value))));
            // There is one report, and lost data matters more than what peers restore by themselves.
            Ok((Opened { table, apart: Some((lane, log)) }, all, lost.or(damage)))
        };
        let (opened, rows, damage) = all().inspect_err(|why: &io::Error| {
            if why.kind() == ErrorKind::Unsupported {
                dir.leave();
            }
        })?;
        Ok((opened, Recovered { restored: Restored::from(rows), damage }))
    }
}

fn open(dir: &Arc<Directory>, name: &str, options: Options) -> io::Result<(Log<Files>, SortedRows, Option<Damage>)> {
    let opened = Table::open_with(Files::new(Arc::clone(dir), name), options);
    let (mut table, rows, damage) = opened.map_err(|why| match why.get_ref() {
        Some(later) if why.kind() == ErrorKind::Unsupported => refuse(name, later),
        _ => why,
    })?;
    let is_there = table.length() > 0 || damage.is_some();
    // A directory in which no log can be begun is none to start with.
    let failing = if is_there || name == TABLE { table.settle().err() } else { None };
    match failing {
        Some(why) if !is_there => Err(why),
        failing => Ok((Log(table, failing.map(|why| why.to_string())), rows, damage)),
    }
}

impl<M: Medium + Send + 'static> Opened<M> {
    /// Runs the threads. They end when the node does, all that waits having been written; then `ended` closes, and the
    /// directory is free.
    pub(crate) fn run(self, ended: mpsc::Receiver<()>) -> io::Result<Disk> {
        // For each log, those that were just written and those that wait.
        let (done, outcomes) = mpsc::channel(4 * WAITING);
        let (mark, marked) = mpsc::channel(1);
        let (work, ended) = (Arc::new(watch::Sender::new(Work::default())), Arc::new(ended));
        let run = |log: Log<M>, which: usize| {
            let (batches, waiting) = mpsc::channel(WAITING);
            work.send_modify(|work| work.logs[which].failing = log.1);
            let (done, work, ended) = (done.clone(), Arc::clone(&work), Arc::clone(&ended));
            let writer = Writer { table: log.0, waiting, done, work, which, marked: mark.clone(), reclaim_after: Instant::now() };
            std::thread::Builder::new().name("bruit-disk".into()).spawn(move || {
                writer.run();
                drop(ended);
            })?;
            io::Result::Ok(batches)
        };
        let table = run(self.table, 0)?;
        let apart = self.apart.map(|(lane, log)| run(log, 1).map(|batches| (lane, batches))).transpose()?;
        Ok(Disk::Threads { table, apart, outcomes, work, marked, markers_seen: 0 })
    }
}

impl Disk {
    /// Hands a batch to the thread of its log; what became of it, if that is known at once.
    ///
    /// # Panics
    /// If only some of its keys are kept apart: it could not be kept as a whole.
    pub(crate) fn keep(&self, receipt: Receipt, batch: Batch) -> Option<Result<(), Lost>> {
        let Disk::Threads { table, apart, work, markers_seen, .. } = self else { return Some(Ok(())) };
        let of = |lane: u8| batch.iter().filter(|(key, _)| key.first() == Some(&lane)).count();
        let log = match apart.as_ref().map(|(lane, log)| (of(*lane), log)) {
            None | Some((0, _)) => table,
            Some((apart, log)) => {
                assert_eq!(apart, batch.len(), "a batch is one part's");
                log
            }
        };
        log.try_send(Queued { receipt, batch, markers_seen: *markers_seen }).err().map(|_| {
            work.send_modify(|work| work.lost += 1);
            Err(Lost)
        })
    }

    /// What becomes of it, for whoever asks.
    pub(crate) fn watch(&self) -> StorageMonitor {
        StorageMonitor(match self {
            Disk::None => watch::channel(Work::default()).1,
            Disk::Threads { work, .. } => work.subscribe(),
        })
    }

    /// Ready when damage was found and a marker row was added. The caller must inform the protocol before it passes on any
    /// further batch.
    pub(crate) fn poll_marked(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Disk::Threads { marked, markers_seen, work, .. } = self else { return Poll::Pending };
        let Poll::Ready(Some(())) = marked.poll_recv(cx) else { return Poll::Pending };
        *markers_seen = work.borrow().markers;
        Poll::Ready(())
    }

    pub(crate) fn poll_outcome(&mut self, cx: &mut Context<'_>) -> Poll<Outcome> {
        match self {
            Disk::None => Poll::Pending,
            // The threads outlive the node, unless they panicked: then nothing more comes.
            Disk::Threads { outcomes, .. } => match outcomes.poll_recv(cx) {
                Poll::Ready(Some(outcome)) => Poll::Ready(outcome),
                Poll::Ready(None) | Poll::Pending => Poll::Pending,
            },
        }
    }
}

#[cfg(test)]
mod tests;
