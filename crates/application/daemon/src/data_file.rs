//! Small files in the data directory, mostly JSON, which are replaced atomically.

use bruit::text::Text;
use rustix::fs::{Mode, OFlags, openat, renameat};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// A disk that takes longer to save the file counts as failing.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a file, which blocks. A missing file has the default value.
pub(crate) fn read<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    match std::fs::read(path) {
        Ok(bytes) => match Text::read(&bytes) {
            Text { text, invalid_offsets } if invalid_offsets.is_empty() => {
                serde_json::from_str(&text)
                    .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
            }
            _ => Err(io::Error::new(ErrorKind::InvalidData, "it is not valid UTF-8 or UTF-16")),
        },
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(T::default())
        }
        Err(error) => Err(error),
    }
}

/// The writer of one file. It is locked until a write has ended, even if its caller has given up.
pub(crate) struct DataFile<T>(Arc<Mutex<Writer<T>>>);

impl<T: Serialize + PartialEq + Send + 'static> DataFile<T> {
    /// Takes over the file `name` in `dir`, which contains `saved`.
    pub(crate) fn open(dir: &Path, name: &'static str, saved: T) -> DataFile<T> {
        DataFile(Arc::new(Mutex::new(Writer { dir: File::open(dir), name, saved: Some(saved) })))
    }

    /// Makes `value` durable, unless the file already contains it. After an error, the file has
    /// either the old or the new value.
    pub(crate) async fn save(&self, value: T) -> io::Result<()> {
        let write = async {
            let mut writer = Arc::clone(&self.0).lock_owned().await;
            if writer.saved.as_ref() == Some(&value) {
                return Ok(());
            }
            tokio::task::spawn_blocking(move || writer.write(value))
                .await
                .map_err(io::Error::other)?
        };
        with_timeout(write).await
    }
}

struct Writer<T> {
    /// Held open, so that nothing is written to a directory that has replaced it.
    dir: io::Result<File>,
    name: &'static str,
    /// The contents of the file, unless a failed write has left them unknown.
    saved: Option<T>,
}

impl<T: Serialize> Writer<T> {
    /// Replaces the file, which blocks.
    fn write(&mut self, value: T) -> io::Result<()> {
        self.saved = None;
        replace(&self.dir, self.name, &serde_json::to_vec_pretty(&value)?)?;
        self.saved = Some(value);
        Ok(())
    }
}

/// Replaces the file `name` in `dir` with one of mode 0600, and syncs both. This blocks.
pub(crate) fn replace(dir: &io::Result<File>, name: &str, contents: &[u8]) -> io::Result<()> {
    let dir = dir.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
    let new = format!("{name}.new");
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::CLOEXEC;
    let mut file = File::from(openat(dir, &new, flags, Mode::RUSR | Mode::WUSR)?);
    file.write_all(contents)?;
    file.sync_all()?;
    renameat(dir, &new, dir, name)?;
    sync_directory(dir)
}

/// Makes the entries of a directory durable, which blocks.
pub(crate) fn sync_directory(dir: &File) -> io::Result<()> {
    match dir.sync_all() {
        // Not every file system can synchronise a directory.
        Err(error) if !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Waits for a write, for at most [`SAVE_TIMEOUT`].
async fn with_timeout(write: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let late = |_| {
        Err(io::Error::new(
            ErrorKind::TimedOut,
            format!("the disk did not answer within {SAVE_TIMEOUT:?}"),
        ))
    };
    timeout(SAVE_TIMEOUT, write).await.unwrap_or_else(late)
}
