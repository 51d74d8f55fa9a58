//! Small files beside the logs of a data directory, which are replaced as a whole.
//!
//! A replacement takes three operations of the platform, so that the test kit can crash a host or
//! cut its power between them.

use super::{DataDirectory, directory};
use crate::runtime::platform::Platform;
use crate::types::error::Stopped;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

/// A disk that takes longer to replace a file counts as failing.
pub(crate) const REPLACE_TIMEOUT: Duration = Duration::from_secs(10);

/// The bytes of a file. They are never copied, so their owner can erase them when it is dropped.
type Contents = Box<dyn AsRef<[u8]> + Send>;

/// A change of a data directory. A power cut may undo it until the next `SyncDirectory`.
pub(crate) enum FileOperation {
    /// Creates a file that only its owner can read, and syncs its contents.
    Create {
        name: String,
        contents: Contents,
    },
    Rename {
        from: String,
        to: String,
    },
    SyncDirectory,
    /// See [`SmallFiles::replace_reserved`].
    ReplaceReserved {
        name: String,
        text: String,
    },
}

/// Reads and replaces small files. It keeps the directory locked only during an operation.
#[derive(Clone)]
pub struct SmallFiles {
    directory: Weak<dyn DataDirectory>,
    platform: Arc<dyn Platform>,
    /// Held until a write has ended, even if its caller has given up.
    writing: Arc<Mutex<()>>,
}

impl fmt::Debug for SmallFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmallFiles").finish_non_exhaustive()
    }
}

impl SmallFiles {
    pub(crate) fn new(directory: &Arc<dyn DataDirectory>, platform: Arc<dyn Platform>) -> Self {
        SmallFiles { directory: Arc::downgrade(directory), platform, writing: Arc::default() }
    }

    /// Returns the contents of a file, or `None` if it does not exist.
    pub(crate) async fn read(&self, name: &'static str) -> io::Result<Option<Vec<u8>>> {
        let directory = self.directory()?;
        let contents = self.platform.unblock(move || directory.read_file(name)).await??;
        if contents.is_some() {
            // The previous process may have ended between renaming the file and this sync.
            _ = self.directory()?.apply(FileOperation::SyncDirectory).await;
        }
        Ok(contents)
    }

    /// Returns once the contents are durable. After an error, a crash or a power cut, the file has
    /// either its old or its new contents.
    ///
    /// # Errors
    /// Fails if the disk fails or stalls, the directory was replaced, or the node has stopped.
    ///
    /// # Cancel safety
    /// A write that has begun is completed before the next one.
    pub async fn replace(&self, name: &'static str, contents: Contents) -> io::Result<()> {
        self.write(replacement(name, contents).into()).await
    }

    /// Like [`replace`](SmallFiles::replace), but needs no free space unless the text is longer
    /// than all earlier ones. The file is padded with spaces, and has a spare copy, `NAME.new`.
    pub async fn replace_reserved(&self, name: &'static str, text: String) -> io::Result<()> {
        self.write(vec![FileOperation::ReplaceReserved { name: name.into(), text }]).await
    }

    async fn write(&self, operations: Vec<FileOperation>) -> io::Result<()> {
        let write = async move {
            let writing = Arc::clone(&self.writing).lock_owned().await;
            let directory = self.directory()?;
            let (report, outcome) = oneshot::channel();
            self.platform.spawn(Box::pin(async move {
                _ = report.send(apply_all(directory, operations).await);
                drop(writing);
            }));
            outcome.await.map_err(|_| io::Error::other(Stopped))?
        };
        timeout(REPLACE_TIMEOUT, write).await.unwrap_or_else(|_| {
            let message = format!("the disk did not answer within {REPLACE_TIMEOUT:?}");
            Err(io::Error::new(ErrorKind::TimedOut, message))
        })
    }

    /// Waits for the writes that have begun.
    pub(crate) async fn finish_writes(&self) {
        drop(self.writing.lock().await);
    }

    fn directory(&self) -> io::Result<Arc<dyn DataDirectory>> {
        self.directory.upgrade().ok_or_else(|| io::Error::other(Stopped))
    }
}

async fn apply_all(
    directory: Arc<dyn DataDirectory>,
    operations: Vec<FileOperation>,
) -> io::Result<()> {
    for operation in operations {
        Arc::clone(&directory).apply(operation).await?;
    }
    Ok(())
}

/// Replaces a file as [`SmallFiles::replace`] does, but in any directory. This blocks.
///
/// # Errors
/// Returns the error of the file system.
pub fn replace_file(dir: &Path, name: &str, contents: Contents) -> io::Result<()> {
    for operation in replacement(name, contents) {
        directory::apply(dir, operation)?;
    }
    Ok(())
}

fn replacement(name: &str, contents: Contents) -> [FileOperation; 3] {
    let temporary = format!("{name}.new");
    [
        FileOperation::Create { name: temporary.clone(), contents },
        FileOperation::Rename { from: temporary, to: name.into() },
        FileOperation::SyncDirectory,
    ]
}
