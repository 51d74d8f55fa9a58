//! The [`Medium`] that stores a log in files.

use super::directory::{Directory, sync, verify_identity};
use super::reserve::Reserve;
use bruit_disk_log::{LogFile, Medium};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The bytes of a replaced log that are freed per step. 4 MiB takes 2 ms; freeing 1.2 GB in one
/// call blocks the disk for 570 ms.
const RELEASE_STEP: u64 = 4 << 20;
/// An operation that keeps failing in the same way is logged once in this interval.
pub(crate) const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The files of one log: `NAME`; `NAME.new`, its replacement during compaction; `NAME.damaged`, the
/// last log that had damaged records; and `NAME.reserve`.
///
/// Once the log or its directory has been deleted or replaced, every write fails and the files at
/// these paths are left alone.
pub(crate) struct Files {
    log: PathBuf,
    new: PathBuf,
    damaged: PathBuf,
    reserve: Reserve,
    /// The log, held open to recognise it.
    current: Option<File>,
    /// The length of the log, unless a failed write has left it unknown.
    length: Option<u64>,
    /// The log, opened for appending by the first append.
    appended: Option<File>,
    /// The file that was read last, kept open.
    read: Option<(LogFile, File)>,
    /// The next log, while it is written.
    next: Option<File>,
    /// The log that was replaced, and how much of it is not freed yet.
    old: Option<(File, u64)>,
    /// Whether the rename of the log has not been synchronised yet.
    is_rename_pending: bool,
    /// The last logged failure of each operation.
    failures: BTreeMap<&'static str, (ErrorKind, Instant)>,
    /// Keeps the directory locked while the log is in use.
    dir: Arc<Directory>,
}

impl Files {
    /// Returns the files of the log called `name`.
    pub(crate) fn new(dir: Arc<Directory>, name: &str) -> Files {
        let path = |end: &str| dir.path().join(format!("{name}{end}"));
        // Opened for writing, because an overlay file system replaces a file when it is first
        // written. Other systems than Unix cannot rename over an open file.
        let current = if cfg!(unix) && path("").is_file() {
            File::options().append(true).open(path("")).ok()
        } else {
            None
        };
        Files {
            log: path(""),
            new: path(".new"),
            damaged: path(".damaged"),
            reserve: Reserve::new(path(".reserve")),
            length: current.as_ref().and_then(length_of),
            current,
            appended: None,
            read: None,
            next: None,
            old: None,
            is_rename_pending: false,
            failures: BTreeMap::new(),
            dir,
        }
    }

    fn path(&self, which: LogFile) -> &Path {
        if which == LogFile::Log { &self.log } else { &self.damaged }
    }

    fn check_identity(&self) -> io::Result<()> {
        self.dir.verify()?;
        self.current.as_ref().map_or(Ok(()), |log| verify_identity(log, &self.log, self.length))
    }

    fn open_log(&self, options: &OpenOptions) -> io::Result<File> {
        self.check_identity()?;
        options.open(&self.log)
    }

    /// Runs an operation and logs its failure, which the table may handle without reporting it.
    fn attempt<T>(
        &mut self,
        operation: &'static str,
        run: impl FnOnce(&mut Files) -> io::Result<T>,
    ) -> io::Result<T> {
        run(self).inspect_err(|error| {
            let is_repeat = |(kind, at): &(ErrorKind, Instant)| {
                *kind == error.kind() && at.elapsed() < LOG_INTERVAL
            };
            if !self.failures.get(operation).is_some_and(is_repeat) {
                self.failures.insert(operation, (error.kind(), Instant::now()));
                tracing::warn!(
                    target: "bruit::disk",
                    operation,
                    file = %self.log.display(),
                    %error,
                    "a disk operation failed"
                );
            }
        })
    }
}

impl Medium for Files {
    fn length(&mut self, which: LogFile) -> io::Result<Option<usize>> {
        self.attempt("stat", |files| match fs::metadata(files.path(which)) {
            Ok(file) => Ok(Some(usize::try_from(file.len()).map_err(|_| ErrorKind::FileTooLarge)?)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })
    }

    fn read(&mut self, which: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.attempt("read", |files| {
            let mut file = match files.read.take() {
                Some((open, file)) if open == which => file,
                _ => files.check_identity().and_then(|()| File::open(files.path(which)))?,
            };
            file.seek(SeekFrom::Start(at as u64))?;
            let read = file.read(into)?;
            files.read = Some((which, file));
            Ok(read)
        })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.append_unsynced(bytes)?;
        self.attempt("append", |files| {
            files.appended.as_ref().map_or(Ok(()), File::sync_data)?;
            // Writing to a deleted file succeeds, and the file may have been deleted during the
            // write.
            files.check_identity()
        })
    }

    fn append_unsynced(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.attempt("append", |files| {
            files.check_identity()?;
            if files.is_rename_pending {
                sync(files.dir.path())?;
                files.is_rename_pending = false;
            }
            let mut log = match files.appended.take() {
                Some(log) => log,
                None => File::options().append(true).open(&files.log)?,
            };
            let before = files.length.take();
            log.write_all(bytes)?;
            files.length = before.map(|length| length + bytes.len() as u64);
            files.appended = Some(log);
            Ok(())
        })
    }

    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.attempt("truncate", |files| {
            let log = files.open_log(File::options().write(true))?;
            files.length = None;
            log.set_len(length as u64)?;
            files.length = Some(length as u64);
            log.sync_all()
        })
    }

    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.attempt("write the new log", |files| {
            let next = match files.next.take() {
                Some(next) => next,
                None => files.check_identity().and_then(|()| create_private(&files.new))?,
            };
            files.next.insert(next).write_all(bytes)
        })
    }

    fn sync_next(&mut self) -> io::Result<()> {
        self.attempt("sync the new log", |files| files.next.as_ref().map_or(Ok(()), File::sync_all))
    }

    fn replace(&mut self) -> io::Result<()> {
        self.attempt("replace", |files| {
            files.check_identity()?;
            let mut next = files.next.take();
            if !cfg!(unix) {
                // Close the file before it is renamed.
                next = None;
            }
            files.appended = None;
            files.read = None;
            fs::rename(&files.new, &files.log)?;
            files.length = next.as_ref().and_then(length_of);
            files.old = std::mem::replace(&mut files.current, next).and_then(unlinked);
            Ok(())
        })?;
        // The new file is the log from here on. If this fails, the next append tries again.
        self.is_rename_pending =
            self.attempt("sync the directory", |files| sync(files.dir.path())).is_err();
        Ok(())
    }

    fn release(&mut self) -> bool {
        if let Some((old, remaining)) = self.old.take() {
            let remaining = remaining.saturating_sub(RELEASE_STEP);
            if self.attempt("free the old log", |_| old.set_len(remaining)).is_ok() && remaining > 0
            {
                self.old = Some((old, remaining));
            }
        }
        self.old.is_some()
    }

    fn discard(&mut self) {
        self.next = None;
        if self.dir.verify().is_ok() {
            let _ = self.attempt("remove the new log", |files| match fs::remove_file(&files.new) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed,
            });
        }
    }

    fn set_aside(&mut self) -> io::Result<String> {
        self.attempt("keep the damaged log", |files| {
            files.check_identity()?;
            if files.log.try_exists()? {
                let _ = fs::remove_file(&files.damaged);
                // A hard link needs no space, but not every file system has them.
                fs::hard_link(&files.log, &files.damaged).or_else(|_| {
                    fs::copy(&files.log, &files.damaged)?;
                    File::open(&files.damaged)?.sync_all()
                })?;
                sync(files.dir.path())?;
            }
            Ok(if files.damaged.try_exists()? {
                files.damaged.display().to_string()
            } else {
                String::new()
            })
        })
    }

    fn sync(&mut self) -> io::Result<()> {
        self.attempt("sync", |files| {
            files.open_log(File::options().append(true))?.sync_data()?;
            sync(files.dir.path())
        })
    }

    fn verify(&mut self) -> io::Result<()> {
        self.attempt("verify", |files| files.check_identity())
    }

    fn reserved(&mut self) -> Option<usize> {
        self.reserve.size()
    }

    fn reserve(&mut self, bytes: usize) -> io::Result<()> {
        if self.reserve.size() == Some(bytes) {
            return Ok(());
        }
        self.attempt("resize the reserve", |files| {
            files.check_identity().and_then(|()| files.reserve.resize(bytes))
        })
    }

    fn overwrite(&mut self, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.attempt("overwrite", |files| {
            let mut log = files.open_log(File::options().write(true))?;
            log.seek(SeekFrom::Start(at as u64))?;
            log.write_all(bytes)?;
            log.sync_data()
        })
    }

    fn punch_hole(&mut self, range: Range<usize>) -> io::Result<()> {
        self.attempt("punch a hole", |files| {
            let log = files.open_log(File::options().write(true))?;
            punch_hole(&log, range)?;
            // Some file systems reuse the space only after the change is committed.
            log.sync_all()
        })
    }
}

fn length_of(file: &File) -> Option<u64> {
    file.metadata().ok().map(|metadata| metadata.len())
}

#[cfg(all(target_os = "linux", feature = "kv"))]
fn punch_hole(file: &File, range: Range<usize>) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    Ok(fallocate(
        file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        range.start as u64,
        range.len() as u64,
    )?)
}

#[cfg(not(all(target_os = "linux", feature = "kv")))]
fn punch_hole(_: &File, _: Range<usize>) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// The file and its length if it has no name left. A log that was set aside still has one, and must
/// keep its contents.
#[cfg(unix)]
fn unlinked(file: File) -> Option<(File, u64)> {
    let metadata = file.metadata().ok()?;
    (std::os::unix::fs::MetadataExt::nlink(&metadata) == 0).then_some((file, metadata.len()))
}

#[cfg(not(unix))]
fn unlinked(_: File) -> Option<(File, u64)> {
    None
}

/// Creates an empty file that only this user can read.
pub(super) fn create_private(path: &Path) -> io::Result<File> {
    let _ = fs::remove_file(path);
    let mut options = File::options();
    options.create_new(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path)
}
