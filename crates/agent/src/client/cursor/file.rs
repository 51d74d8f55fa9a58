//! The file of a cursor. It has one line of JSON and one with its CRC-32C. It is replaced
//! atomically, so the lock is on a second file.

use crate::client::Failure;
use crate::exit;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The lock is tried for a second, because a process that has just been killed still holds it for a
/// moment.
const LOCK_ATTEMPTS: u32 = 20;
const LOCK_INTERVAL: Duration = Duration::from_millis(50);

pub(in crate::client) struct CursorFile {
    path: PathBuf,
    _lock: File,
    /// The current contents of the file.
    written: String,
    /// Held during a write, which continues if its caller is cancelled.
    writing: Arc<Mutex<()>>,
}

/// What a saved cursor must survive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::client) enum Durability {
    ProcessCrash,
    PowerLoss,
}

/// What happens to a file whose checksum is wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::client) enum IfDamaged {
    Refuse,
    /// It is renamed, and the command starts without it. A file that has never been locked as a
    /// cursor is still refused: it is probably another one, given by mistake.
    SetAside,
}

impl CursorFile {
    /// Locks the file at `given`, and returns its contents, if any. `fresh_start` says what the
    /// command does without them.
    pub(in crate::client) async fn open<T: DeserializeOwned>(
        given: &Path,
        fresh_start: &str,
        if_damaged: IfDamaged,
    ) -> Result<(CursorFile, Option<T>), Failure> {
        // Renaming would replace a symbolic link or a device.
        let path = fs::canonicalize(given).unwrap_or_else(|_| given.into());
        if path.exists() && !path.is_file() {
            return Err(unusable(given, "it is not a regular file"));
        }
        let is_damaged = |text: &str| !text.is_empty() && intact(text).is_none();
        let refuse = || {
            let why = "it is damaged or not a cursor of this command";
            unusable(&path, format!("{why}; delete it to {fresh_start}"))
        };
        let read = || fs::read(&path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        if !with_suffix(&path, ".lock").exists() && read().is_ok_and(|text| is_damaged(&text)) {
            return Err(refuse());
        }
        let lock = lock(&path).await?;
        let mut written = match read() {
            Ok(text) if text.is_empty() => {
                eprintln!(
                    "bruit: the cursor {} is empty, so this will {fresh_start}",
                    path.display()
                );
                String::new()
            }
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error) => return Err(unusable(&path, error)),
        };
        if if_damaged == IfDamaged::SetAside && is_damaged(&written) {
            let aside = with_suffix(&path, ".damaged");
            fs::rename(&path, &aside).map_err(|error| unusable(&path, error))?;
            eprintln!(
                "bruit: warning: the cursor is damaged, so this will {fresh_start}; it was moved \
                 to {}",
                aside.display()
            );
            written.clear();
        }
        let contents = intact(&written).and_then(|json| serde_json::from_str(json).ok());
        if contents.is_none() && !written.is_empty() {
            return Err(refuse());
        }
        Ok((CursorFile { path, _lock: lock, written, writing: Arc::default() }, contents))
    }

    /// Writes `contents`, unless the file has them already.
    pub(in crate::client) async fn save(
        &mut self,
        contents: &impl Serialize,
        durability: Durability,
    ) -> Result<(), Failure> {
        self.write(encode(contents), durability).await
    }

    pub(super) async fn write(
        &mut self,
        text: String,
        durability: Durability,
    ) -> Result<(), Failure> {
        if text == self.written {
            return Ok(());
        }
        let path = self.path.clone();
        let turn = Arc::clone(&self.writing).lock_owned().await;
        let write = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            replace(&path, &text, durability).map(|()| text)
        });
        let written = write.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        // A full disk may recover, so this is not the exit code that stops a service manager from
        // retrying.
        self.written = written.map_err(|e| {
            Failure::new(
                exit::FAILED,
                format!("cannot save the cursor {}: {e}", self.path.display()),
            )
        })?;
        Ok(())
    }

    /// Returns the failure for a file that is not this command's.
    pub(in crate::client) fn unusable(&self, why: impl Display) -> Failure {
        unusable(&self.path, why)
    }
}

pub(super) fn encode(contents: &impl Serialize) -> String {
    with_checksum(&serde_json::to_string(contents).expect("a cursor is plain data"))
}

/// Returns the JSON of a file, if its checksum is right.
fn intact(text: &str) -> Option<&str> {
    let (json, _) = text.split_once('\n')?;
    (text == with_checksum(json)).then_some(json)
}

fn with_checksum(json: &str) -> String {
    format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes()))
}

pub(in crate::client) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

async fn lock(path: &Path) -> Result<File, Failure> {
    let lock = with_suffix(path, ".lock");
    let file = match create(&lock) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            File::options().append(true).open(&lock)
        }
        file => file,
    };
    let file = file.map_err(|error| unusable(path, error))?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_INTERVAL).await,
            Err(TryLockError::Error(error)) => return Err(unusable(path, error)),
        }
    }
    let text = format!(
        "the cursor {} is in use by another process: stop it, or choose another file",
        path.display()
    );
    Err(Failure::new(exit::CONFLICT, text))
}

fn replace(path: &Path, text: &str, durability: Durability) -> io::Result<()> {
    // The lock makes a fixed name safe, and a crash then leaves at most one such file.
    let temporary = with_suffix(path, ".tmp");
    _ = fs::remove_file(&temporary);
    let mut file = create(&temporary)?;
    file.write_all(text.as_bytes())?;
    if durability == Durability::ProcessCrash {
        return fs::rename(&temporary, path);
    }
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_folder(path)
}

/// Creates a file. If root runs a service's command by hand, the file goes to the owner of its
/// folder, who could otherwise no longer use it.
fn create(path: &Path) -> io::Result<File> {
    let file = File::create_new(path)?;
    if rustix::process::geteuid().is_root() {
        _ = fchown(&file, Some(fs::metadata(folder_of(path))?.uid()), None);
    }
    Ok(file)
}

/// Makes the name of a file survive a power cut.
pub(in crate::client) fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn unusable(path: &Path, why: impl Display) -> Failure {
    Failure::new(
        exit::BAD_CONFIG,
        format!("bruit: cannot use the cursor {}: {why}", path.display()),
    )
}
