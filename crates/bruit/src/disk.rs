//! What a node persists, on threads of its own: no call to a disk ever delays the node. Receipts come back as they are.

mod directory;
mod files;
mod storage;
mod writer;

use bruit_proto::{Batch, Lost, Receipt, Restored};
use bruit_store::{Damage, Medium, Rows, Table};
use directory::{Directory, refuse};
use files::Files;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};
pub use storage::Storage;
pub(crate) use storage::{StorageMonitor, Work};
use tokio::sync::{mpsc, watch};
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

type Queue = mpsc::Sender<(Receipt, Batch)>;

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
    /// The logs in this directory, locked, and what earlier processes left there. Rows whose keys begin with the byte `apart`
    /// have a log of their own, from the first of them on: writing it anew, or a large batch, delays no other row.
    pub(crate) fn open(dir: PathBuf, apart: Option<u8>) -> io::Result<(Opened, Recovered)> {
        let dir = Arc::new(Directory::lock(dir)?);
        let all = || {
            let (table, rows, damage) = open(&dir, TABLE)?;
            let Some(lane) = apart else { return Ok((Opened { table, apart: None }, rows, damage)) };
            let (log, mut all, lost) = open(&dir, APART)?;
            // The fewer to the many. There is one report: who looks into the directory finds both logs that were set aside.
            all.extend(rows);
            Ok((Opened { table, apart: Some((lane, log)) }, all, damage.or(lost)))
        };
        let (opened, rows, damage) = all().inspect_err(|why: &io::Error| {
            if why.kind() == ErrorKind::Unsupported {
                dir.leave();
            }
        })?;
        Ok((opened, Recovered { restored: Restored::new(rows), damage }))
    }
}

fn open(dir: &Arc<Directory>, name: &str) -> io::Result<(Log<Files>, Rows, Option<Damage>)> {
    let opened = Table::open(Files::new(Arc::clone(dir), name));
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
        let (work, ended) = (Arc::new(watch::Sender::new(Work::default())), Arc::new(ended));
        let run = |log: Log<M>, which: usize| {
            let (batches, waiting) = mpsc::channel(WAITING);
            work.send_modify(|work| work.logs[which].failing = log.1);
            let (done, work, ended) = (done.clone(), Arc::clone(&work), Arc::clone(&ended));
            let writer = Writer { table: log.0, waiting, done, work, which };
            std::thread::Builder::new().name("bruit-disk".into()).spawn(move || {
                writer.run();
                drop(ended);
            })?;
            io::Result::Ok(batches)
        };
        let table = run(self.table, 0)?;
        let apart = self.apart.map(|(lane, log)| run(log, 1).map(|batches| (lane, batches))).transpose()?;
        Ok(Disk::Threads { table, apart, outcomes, work })
    }
}

impl Disk {
    /// Hands a batch to the thread of its log; what became of it, if that is known at once.
    ///
    /// # Panics
    /// If only some of its keys are kept apart: it could not be kept as a whole.
    pub(crate) fn keep(&self, receipt: Receipt, batch: Batch) -> Option<Result<(), Lost>> {
        let Disk::Threads { table, apart, work, .. } = self else { return Some(Ok(())) };
        let of = |lane: u8| batch.iter().filter(|(key, _)| key.first() == Some(&lane)).count();
        let log = match apart.as_ref().map(|(lane, log)| (of(*lane), log)) {
            None | Some((0, _)) => table,
            Some((apart, log)) => {
                assert_eq!(apart, batch.len(), "a batch is one part's");
                log
            }
        };
        log.try_send((receipt, batch)).err().map(|_| {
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
