//! The interface between a node and its data directory.

use super::{Directory, Disk, FileOperation, Opened, Recovered, SeparateLog, read_if_present};
use crate::runtime::platform::BoxFuture;
use crate::runtime::write_ahead;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// A locked data directory.
pub(crate) trait DataDirectory: Send + Sync {
    /// Opens the logs and reads their rows. Blocks.
    fn load(
        self: Arc<Self>,
        separate: Option<SeparateLog>,
    ) -> io::Result<(StartWriters, Recovered)>;

    /// Reads a small file, if it exists. Blocks.
    fn read_file(&self, name: &str) -> io::Result<Option<Vec<u8>>>;

    /// Takes one step of writing a small file.
    fn apply(self: Arc<Self>, operation: FileOperation) -> BoxFuture<io::Result<()>>;
}

/// Starts the writers of a loaded directory.
pub(crate) type StartWriters = Box<dyn FnOnce(WriterSettings) -> io::Result<Writers> + Send>;

pub(crate) struct WriterSettings {
    /// Dropped when the writers have exited.
    pub(crate) ended: mpsc::Receiver<()>,
    /// The largest burst of write-ahead keys.
    pub(crate) window: usize,
}

/// The node's handles to the writers of its data directory.
pub(crate) struct Writers {
    pub(crate) disk: Disk,
    pub(crate) write_ahead: Option<write_ahead::Writer>,
}

impl DataDirectory for Directory {
    fn load(
        self: Arc<Self>,
        separate: Option<SeparateLog>,
    ) -> io::Result<(StartWriters, Recovered)> {
        let (opened, mut found) = Opened::open(&self, separate)?;
        found.restored.add_missing(write_ahead::recover(self.path()));
        let start = move |settings: WriterSettings| {
            let disk = opened.run(settings.ended)?;
            let start_writer =
                |reporter| write_ahead::Writer::to_file(self.path(), reporter, settings.window);
            let write_ahead = disk.write_ahead_reporter().map(start_writer).transpose()?;
            Ok(Writers { disk, write_ahead })
        };
        Ok((Box::new(start), found))
    }

    fn read_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        read_if_present(&self.path().join(name))
    }

    fn apply(self: Arc<Self>, operation: FileOperation) -> BoxFuture<io::Result<()>> {
        Box::pin(async move {
            spawn_blocking(move || self.apply_blocking(operation))
                .await
                .map_err(io::Error::other)?
        })
    }
}
