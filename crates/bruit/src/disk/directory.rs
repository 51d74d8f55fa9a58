use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// What keeps a second process out: locked as long as a [`Directory`] lives, whatever ends the process.
const LOCK: &str = "lock";
/// Bytes of a file that say whose it is.
const BEGINNING: u64 = 64;

/// A directory on a disk, this process's alone.
pub(crate) struct Directory {
    path: PathBuf,
    lock: File,
    /// Whether there was no lock before.
    made: bool,
}

impl Directory {
    /// Makes the directory if need be, for this user alone, and locks it.
    ///
    /// # Errors
    /// [`ErrorKind::ResourceBusy`] names the process that has it. [`ErrorKind::Unsupported`] with a text: a later version
    /// wrote there, and nothing was changed.
    pub(crate) fn lock(path: PathBuf) -> io::Result<Directory> {
        // The process may change its working directory later.
        let path = std::path::absolute(if path.as_os_str().is_empty() { Path::new(".") } else { &path })?;
        // Before the lock, which leaves a mark.
        check(&path)?;
        make(&path)?;
        let name = path.join(LOCK);
        let made = !name.try_exists()?;
        let mut lock = File::options().create(true).truncate(false).read(true).write(true).open(name)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::Error(why)) => return Err(why),
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                let _ = lock.read_to_string(&mut holder);
                return Err(io::Error::new(ErrorKind::ResourceBusy, format!("process {} runs on it", holder.trim())));
            }
        }
        // For people: a disk that is full is no reason not to start.
        let holder = format!("{}\n", std::process::id());
        let _ = lock.write_all(holder.as_bytes()).and_then(|()| lock.set_len(holder.len() as u64));
        Ok(Directory { path, lock, made })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails if the path no longer leads to the directory that was locked.
    pub(crate) fn verify(&self) -> io::Result<()> {
        verify_identity(&self.lock, &self.path.join(LOCK), None)
    }

    /// A later version wrote here after all: the directory is left as it was found. Whoever opens the lock meanwhile leaves
    /// again as well.
    pub(crate) fn leave(&self) {
        if self.made {
            let _ = fs::remove_file(self.path.join(LOCK));
        }
    }
}

/// Fails unless `path` still leads to the open `file`, and that has the expected length.
pub(super) fn verify_identity(file: &File, path: &Path, length: Option<u64>) -> io::Result<()> {
    let open = file.metadata()?;
    let change = match fs::metadata(path) {
        Ok(named) if !is_same_file(&open, &named) => "replaced",
        Ok(_) if length.is_some_and(|length| length != open.len()) => "overwritten",
        Ok(_) => return Ok(()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => "deleted or moved",
        Err(error) => return Err(error),
    };
    let remedy = "move the original back, or restart the node so that its peers restore the data";
    Err(io::Error::other(format!("{} was {change} while this node was using it; {remedy}", path.display())))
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

/// Whether this version may run on the directory: each file there says so by its beginning.
fn check(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.file_type().is_ok_and(|kind| kind.is_file()) {
            continue;
        }
        let mut beginning = Vec::new();
        // What cannot be read is not the node's.
        let _ = File::open(entry.path()).and_then(|file| file.take(BEGINNING).read_to_end(&mut beginning));
        bruit_store::check(&beginning).map_err(|later| refuse(&name, later))?;
    }
    Ok(())
}

/// A file of this name is a later version's.
pub(crate) fn refuse(name: &str, later: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::Unsupported, format!("{name} {later}"))
}

/// Makes the directory and what is missing above it.
fn make(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| dir.try_exists().is_ok_and(|is| !is)).collect();
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(dir)?;
    missing.iter().filter_map(|made| made.parent()).try_for_each(sync)
}

/// A name in a directory is safe when the directory is.
pub(crate) fn sync(dir: &Path) -> io::Result<()> {
    if !cfg!(unix) {
        return Ok(());
    }
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        // fsync(2): a file system need not have this for directories; one that may not be read cannot be asked for it.
        Err(why) if matches!(why.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied) => {
            Ok(())
        }
        done => done,
    }
}
