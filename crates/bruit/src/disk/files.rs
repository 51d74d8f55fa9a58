use super::directory::{Directory, sync};
use super::reserve::Reserve;
use bruit_store::{Medium, Which};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes of a log that was replaced that are freed at once: 4 MiB, which takes about 2 ms. A whole one of 1.2 GB took 570 ms, and
/// its disk wrote nothing else meanwhile.
const RELEASED: u64 = 4 << 20;

/// A log in a directory: `NAME`; `NAME.new`, which is being written to take its place; `NAME.damaged`, the last one that had
/// damaged records; and `NAME.reserve`.
pub(crate) struct Files {
    log: PathBuf,
    new: PathBuf,
    damaged: PathBuf,
    reserve: Reserve,
    /// Open for appending, once something was.
    appended: Option<File>,
    /// Open for reading, once something was.
    read: Option<(Which, File)>,
    /// The next log, while it is written.
    next: Option<File>,
    /// The log that was replaced, and how much of it is not freed yet.
    old: Option<(File, u64)>,
    /// Whether the directory may still know the log that was replaced.
    unsure: bool,
    /// Locked as long as its logs are in use.
    dir: Arc<Directory>,
}

impl Files {
    /// The log of this name.
    pub(crate) fn new(dir: Arc<Directory>, name: &str) -> Files {
        let path = |end: &str| dir.path().join(format!("{name}{end}"));
        let (log, new, damaged) = (path(""), path(".new"), path(".damaged"));
        let reserve = Reserve::new(path(".reserve"));
        Files { log, new, damaged, reserve, appended: None, read: None, next: None, old: None, unsure: false, dir }
    }

    fn path(&self, which: Which) -> &Path {
        if which == Which::Log { &self.log } else { &self.damaged }
    }
}

impl Medium for Files {
    fn length(&mut self, which: Which) -> io::Result<Option<usize>> {
        match fs::metadata(self.path(which)) {
            Ok(file) => Ok(Some(usize::try_from(file.len()).map_err(|_| ErrorKind::FileTooLarge)?)),
            Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
            Err(why) => Err(why),
        }
    }

    fn read(&mut self, which: Which, at: usize, into: &mut [u8]) -> io::Result<usize> {
        let mut file = match self.read.take() {
            Some((open, file)) if open == which => file,
            _ => File::open(self.path(which))?,
        };
        file.seek(SeekFrom::Start(at as u64))?;
        let read = file.read(into)?;
        self.read = Some((which, file));
        Ok(read)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.unsure {
            sync(self.dir.path())?;
            self.unsure = false;
        }
        let mut log = match self.appended.take() {
            Some(log) => log,
            None => File::options().append(true).open(&self.log)?,
        };
        log.write_all(bytes)?;
        log.sync_data()?;
        self.appended = Some(log);
        Ok(())
    }

    fn cut(&mut self, length: usize) -> io::Result<()> {
        let log = File::options().write(true).open(&self.log)?;
        log.set_len(length as u64)?;
        log.sync_all()
    }

    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        let next = match &mut self.next {
            Some(next) => next,
            none => none.insert(private(&self.new)?),
        };
        next.write_all(bytes)
    }

    fn sync_next(&mut self) -> io::Result<()> {
        self.next.as_ref().map_or(Ok(()), File::sync_all)
    }

    fn replace(&mut self) -> io::Result<()> {
        // Elsewhere a file that is open may not be replaced.
        let old = if cfg!(unix) { File::options().write(true).open(&self.log).ok() } else { None };
        (self.next, self.appended, self.read) = (None, None, None);
        fs::rename(&self.new, &self.log)?;
        self.old = old.and_then(nameless);
        // From here on it is the log. If this fails, whoever appends tries again.
        self.unsure = sync(self.dir.path()).is_err();
        Ok(())
    }

    fn release(&mut self) -> bool {
        if let Some((old, left)) = &mut self.old {
            *left = left.saturating_sub(RELEASED);
            if old.set_len(*left).is_err() || *left == 0 {
                self.old = None;
            }
        }
        self.old.is_some()
    }

    fn discard(&mut self) {
        self.next = None;
        // Half of it takes room that others need.
        let _ = fs::remove_file(&self.new);
    }

    fn set_aside(&mut self) -> io::Result<String> {
        if self.log.try_exists()? {
            let _ = fs::remove_file(&self.damaged);
            // A second name needs no room. Where a file has one name alone, it is copied.
            fs::hard_link(&self.log, &self.damaged).or_else(|_| {
                fs::copy(&self.log, &self.damaged)?;
                File::open(&self.damaged)?.sync_all()
            })?;
            sync(self.dir.path())?;
        }
        Ok(if self.damaged.try_exists()? { self.damaged.display().to_string() } else { String::new() })
    }

    fn sync(&mut self) -> io::Result<()> {
        File::options().append(true).open(&self.log)?.sync_data()?;
        sync(self.dir.path())
    }

    fn reserved(&mut self) -> Option<usize> {
        self.reserve.size()
    }

    fn reserve(&mut self, bytes: usize) -> io::Result<()> {
        self.reserve.resize(bytes)
    }

    fn overwrite(&mut self, at: usize, bytes: &[u8]) -> io::Result<()> {
        let mut log = File::options().write(true).open(&self.log)?;
        log.seek(SeekFrom::Start(at as u64))?;
        log.write_all(bytes)?;
        log.sync_data()
    }

    fn punch_hole(&mut self, range: Range<usize>) -> io::Result<()> {
        let log = File::options().write(true).open(&self.log)?;
        punch_hole(&log, range)?;
        // Some file systems reuse the space only after the change is committed.
        log.sync_all()
    }
}

#[cfg(all(target_os = "linux", feature = "kv"))]
fn punch_hole(file: &File, range: Range<usize>) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, range.start as u64, range.len() as u64)?)
}

#[cfg(not(all(target_os = "linux", feature = "kv")))]
fn punch_hole(_: &File, _: Range<usize>) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// This file and its length, if it has no name any more: one that was set aside as well keeps what it has.
#[cfg(unix)]
fn nameless(file: File) -> Option<(File, u64)> {
    let about = file.metadata().ok()?;
    (std::os::unix::fs::MetadataExt::nlink(&about) == 0).then_some((file, about.len()))
}

#[cfg(not(unix))]
fn nameless(_: File) -> Option<(File, u64)> {
    None
}

/// A new, empty file that only this user may read: who is in a cluster is nobody else's business.
pub(super) fn private(path: &Path) -> io::Result<File> {
    let _ = fs::remove_file(path);
    let mut options = File::options();
    options.create_new(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path)
}
