//! Creates, locks and validates the data directory.

use super::{FileOperation, spare};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// The file that excludes a second process. The operating system releases its lock however the
/// process exits.
pub(crate) const LOCK_FILE: &str = "lock";
/// The number of leading bytes that identify a file's format.
const HEADER_SIZE: u64 = 64;

/// A data directory that this process has locked exclusively.
pub(crate) struct Directory {
    path: PathBuf,
    lock: File,
    /// Whether this process created the lock file.
    created: bool,
}

impl Directory {
    /// Locks the directory, first creating it with owner-only permissions if necessary.
    ///
    /// # Errors
    /// [`ErrorKind::ResourceBusy`] names the process that holds the lock.
    /// [`ErrorKind::Unsupported`] with a message means that a newer version wrote to the directory,
    /// which is left unchanged.
    pub(crate) fn lock(path: PathBuf) -> io::Result<Directory> {
        // The process may change its working directory later.
        let path =
            std::path::absolute(if path.as_os_str().is_empty() { Path::new(".") } else { &path })?;
        // Check the format first, because locking creates a file.
        check_format(&path)?;
        create(&path)?;
        let name = path.join(LOCK_FILE);
        let created = !name.try_exists()?;
        if created {
            sync_ancestors(&path);
        }
        let mut lock =
            File::options().create(true).truncate(false).read(true).write(true).open(name)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                let _ = lock.read_to_string(&mut holder);
                return Err(io::Error::new(
                    ErrorKind::ResourceBusy,
                    format!("locked by process {}", holder.trim()),
                ));
            }
        }
        // The process id is only informational, so a full disk must not prevent startup.
        let holder = format!("{}\n", std::process::id());
        let _ = lock.write_all(holder.as_bytes()).and_then(|()| lock.set_len(holder.len() as u64));
        Ok(Directory { path, lock, created })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails if the path no longer leads to the directory that was locked.
    pub(crate) fn verify(&self) -> io::Result<()> {
        verify_identity(&self.lock, &self.path.join(LOCK_FILE), None)
    }

    /// Changes the directory, unless another one has taken its place.
    pub(super) fn apply_blocking(&self, operation: FileOperation) -> io::Result<()> {
        self.verify()?;
        apply(&self.path, operation)
    }

    /// Removes the lock file if this process created it, after data from a newer version was found.
    /// This leaves the directory unchanged. A process that opens the lock file meanwhile finds the
    /// same data and also gives up.
    pub(crate) fn remove_lock_file(&self) {
        if self.created {
            let _ = fs::remove_file(self.path.join(LOCK_FILE));
        }
    }
}

impl Drop for Directory {
    /// Closing the file is not enough: a child that another thread has just forked shares the lock
    /// until it executes its program.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

/// The error for a file that was deleted, moved, replaced or overwritten while it was in use.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Displaced(String);

/// Returns whether `error` reports a file that was deleted, moved, replaced or overwritten.
pub(crate) fn is_displaced(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Displaced>())
}

/// Copies the kind and text of an error, and whether it [reports such a file](is_displaced).
pub(super) fn copy_error(error: &io::Error) -> io::Error {
    if is_displaced(error) {
        io::Error::other(Displaced(error.to_string()))
    } else {
        io::Error::new(error.kind(), error.to_string())
    }
}

/// Fails unless `path` still leads to the open `file`, and that has the expected length.
pub(crate) fn verify_identity(file: &File, path: &Path, length: Option<u64>) -> io::Result<()> {
    let open = file.metadata()?;
    let change = match fs::metadata(path) {
        Ok(named) if !is_same_file(&open, &named) => "replaced",
        Ok(_) if length.is_some_and(|length| length != open.len()) => "overwritten",
        Ok(_) => return Ok(()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            "deleted or moved"
        }
        Err(error) => return Err(error),
    };
    let remedy = "move the original back, or restart the node so that its peers restore the data";
    Err(io::Error::other(Displaced(format!(
        "{} was {change} while this node was using it; {remedy}",
        path.display()
    ))))
}

#[cfg(unix)]
fn is_same_file(a: &fs::Metadata, b: &fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt;
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}

/// Other systems do not let a directory with a locked file be replaced.
#[cfg(not(unix))]
fn is_same_file(_: &fs::Metadata, _: &fs::Metadata) -> bool {
    true
}

/// Checks the header of each file in the directory for a format that this version does not support.
pub fn check_format(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.file_type().is_ok_and(|kind| kind.is_file()) {
            continue;
        }
        let mut header = Vec::new();
        // An unreadable file is assumed not to belong to the node.
        let _ = File::open(entry.path())
            .and_then(|file| file.take(HEADER_SIZE).read_to_end(&mut header));
        bruit_disk_log::check_format(&header)
            .map_err(|details| unsupported_version(&name, details))?;
    }
    Ok(())
}

/// Returns the error for a file that a newer version wrote.
pub(crate) fn unsupported_version(name: &str, details: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::Unsupported, format!("{name} {details}"))
}

/// Returns the contents of a file, or `None` if it does not exist.
pub(crate) fn read_if_present(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

pub(super) fn apply(dir: &Path, operation: FileOperation) -> io::Result<()> {
    match operation {
        FileOperation::Create { name, contents } => {
            create_private(&dir.join(name), (*contents).as_ref())
        }
        FileOperation::Rename { from, to } => fs::rename(dir.join(from), dir.join(to)),
        FileOperation::SyncDirectory => sync(dir),
        FileOperation::ReplaceReserved { name, text } => spare::replace(dir, &name, &text),
    }
}

/// Writes and syncs a file with owner-only permissions.
fn create_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    // An existing file would keep its permissions.
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(path)?;
    file.write_all(contents)?;
    file.sync_all()
}

/// Creates the directory and any missing parents.
fn create(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        dir.ancestors().take_while(|dir| dir.try_exists().is_ok_and(|is| !is)).collect();
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(dir)?;
    missing.iter().filter_map(|created| created.parent()).try_for_each(sync)
}

/// Makes the path of a directory durable before its first use. Whoever created it may not have
/// synced it, for example a process that was killed. An ancestor may be on a file system that
/// cannot be synced, so failures are ignored.
fn sync_ancestors(dir: &Path) {
    for ancestor in dir.ancestors().skip(1) {
        let _ = sync(ancestor);
    }
}

/// Syncs a directory, which makes the creation or renaming of its entries durable.
pub fn sync(dir: &Path) -> io::Result<()> {
    if !cfg!(unix) {
        return Ok(());
    }
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        // A file system need not support fsync(2) on directories, and an unreadable directory
        // cannot be opened for it.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied
            ) =>
        {
            Ok(())
        }
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_while_a_child_process_still_has_the_file_open() {
        let path = std::env::temp_dir().join(format!("bruit-lock-{}", std::process::id()));
        let directory = Directory::lock(path.clone()).unwrap();
        let _inherited = directory.lock.try_clone().unwrap();
        drop(directory);
        drop(Directory::lock(path.clone()).unwrap());
        let _ = fs::remove_dir_all(path);
    }
}
