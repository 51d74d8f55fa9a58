//! The [`DataDirectory`] of a simulated node. Its logs have the real format and the real writers,
//! in memory.

use super::machine::Machine;
use crate::runtime::disk::{
    DataDirectory, FileOperation, LogWriter, Opened, Recovered, SeparateLog, StartWriters,
    WriterSettings, Writers,
};
use crate::runtime::platform::BoxFuture;
use crate::runtime::write_ahead::{self, Backlog};
use bruit_disk_log::Memory;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// The time that a write takes to become durable.
const WRITE_LATENCY: Duration = Duration::from_millis(2);
/// The time that a write takes to reach the page cache, including the wait for its thread.
const WRITE_AHEAD_LATENCY: Duration = Duration::from_millis(1);
/// The time that each step of writing a small file takes.
const FILE_LATENCY: Duration = Duration::from_millis(1);

/// The contents of a data directory.
#[derive(Default)]
pub(super) struct Stored {
    is_locked: bool,
    logs: BTreeMap<&'static str, Memory>,
    write_ahead: VecDeque<Vec<u8>>,
    /// The small files, as a process sees them.
    files: BTreeMap<String, Vec<u8>>,
    /// The small files at the last sync of the directory.
    synced_files: BTreeMap<String, Vec<u8>>,
}

impl Stored {
    /// Discards what only the page cache holds.
    pub(super) fn lose_unsynced(&mut self) {
        self.files.clone_from(&self.synced_files);
        self.write_ahead.clear();
        self.logs.values_mut().for_each(Memory::lose_unsynced);
    }

    fn apply(&mut self, operation: FileOperation) -> io::Result<()> {
        match operation {
            FileOperation::Create { name, contents } => {
                self.files.insert(name, (*contents).as_ref().to_vec());
            }
            FileOperation::Rename { from, to } => {
                let contents = self.files.remove(&from).ok_or(ErrorKind::NotFound)?;
                self.files.insert(to, contents);
            }
            FileOperation::SyncDirectory => self.synced_files.clone_from(&self.files),
            FileOperation::ReplaceReserved { name, text } => {
                self.files.insert(name, text.into());
                self.synced_files.clone_from(&self.files);
            }
        }
        Ok(())
    }
}

/// The lock on a directory.
pub(super) struct Directory {
    machine: Machine,
    path: PathBuf,
}

impl Directory {
    pub(super) fn lock(machine: Machine, path: PathBuf) -> io::Result<Directory> {
        if machine.with_state(|host| {
            std::mem::replace(
                &mut host.directories.entry(path.clone()).or_default().is_locked,
                true,
            )
        }) {
            return Err(io::Error::new(
                ErrorKind::ResourceBusy,
                "locked by another node of this host",
            ));
        }
        Ok(Directory { machine, path })
    }

    fn with_contents<T>(&self, f: impl FnOnce(&mut Stored) -> T) -> T {
        self.machine.with_state(|host| f(host.directories.entry(self.path.clone()).or_default()))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.with_contents(|stored| stored.is_locked = false);
    }
}

impl DataDirectory for Directory {
    fn load(
        self: Arc<Self>,
        separate: Option<SeparateLog>,
    ) -> io::Result<(StartWriters, Recovered)> {
        let copy_of = |name: &str| {
            self.with_contents(|stored| stored.logs.get(name).cloned().unwrap_or_default())
        };
        let (opened, mut found) = Opened::open_on(copy_of, separate)?;
        found
            .restored
            .add_missing(self.with_contents(|stored| Vec::from(stored.write_ahead.clone())));
        let start = move |settings: WriterSettings| {
            let ended = Arc::new(settings.ended);
            let disk = opened.run_with(|writer| {
                let log =
                    OpenLog { writer, directory: Arc::clone(&self), _ended: Arc::clone(&ended) };
                self.machine.spawn_task(log.run());
                Ok(())
            })?;
            let (write_ahead, backlog) = write_ahead::Writer::with_backlog(settings.window);
            self.machine.spawn_task(write_keys(Arc::clone(&self), backlog));
            Ok(Writers { disk, write_ahead: Some(write_ahead) })
        };
        Ok((Box::new(start), found))
    }

    fn read_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.with_contents(|stored| stored.files.get(name).cloned()))
    }

    fn apply(self: Arc<Self>, operation: FileOperation) -> BoxFuture<io::Result<()>> {
        Box::pin(async move {
            sleep(FILE_LATENCY).await;
            self.with_contents(|stored| stored.apply(operation))
        })
    }
}

/// A log in use. However its task ends, what it has written returns to the directory.
struct OpenLog {
    writer: LogWriter<Memory>,
    directory: Arc<Directory>,
    _ended: Arc<mpsc::Receiver<()>>,
}

impl OpenLog {
    async fn run(mut self) {
        while self.writer.write_next(|| sleep(WRITE_LATENCY)).await {}
    }
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        let log = std::mem::take(self.writer.medium_mut());
        self.directory.with_contents(|stored| stored.logs.insert(self.writer.name(), log));
    }
}

async fn write_keys(directory: Arc<Directory>, mut backlog: Backlog) {
    let capacity = backlog.capacity();
    let store = |key: &[u8]| {
        directory.with_contents(|stored| {
            if stored.write_ahead.len() >= capacity {
                stored.write_ahead.pop_front();
            }
            stored.write_ahead.push_back(key.to_vec());
        });
    };
    while backlog.write_next(WRITE_AHEAD_LATENCY, store).await {}
}
