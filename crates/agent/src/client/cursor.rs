//! What `bruit monitor` and `bruit handle` save in order to resume after a restart: the events that
//! they have seen, and a position in the stream of the agent's current process.
//!
//! The file has one line of JSON and one with its CRC-32C. It is replaced atomically, so the lock
//! is on a second file.

mod seen;

use super::Failure;
use super::follow::Followed;
use crate::exit;
use bruit_daemon::BAD_CONFIG;
use seen::{Seen, Start};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The lock is tried for a second, because a process that has just been killed still holds it for a
/// moment.
const LOCK_ATTEMPTS: u32 = 20;
const LOCK_INTERVAL: Duration = Duration::from_millis(50);

/// A position in the event stream, with the state `S` that its reader had reached there.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Cursor<S> {
    /// The name of the agent. Empty until the first connection.
    node: String,
    /// The id of the last record that was consumed.
    pub(super) after: Option<String>,
    /// Absent in the files of earlier releases.
    #[serde(default)]
    pub(super) seen: SharedSeen,
    pub(super) state: S,
    #[serde(skip)]
    file: Option<CursorFile>,
}

/// The events that a cursor has passed, shared by the tasks that read and run them.
#[derive(Clone, Default)]
pub(super) struct SharedSeen(Arc<Mutex<Seen>>);

impl SharedSeen {
    pub(super) fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Serialize for SharedSeen {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.lock().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SharedSeen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SharedSeen, D::Error> {
        Seen::deserialize(deserializer).map(|seen| SharedSeen(Arc::new(Mutex::new(seen))))
    }
}

struct CursorFile {
    path: PathBuf,
    _lock: File,
    /// The current contents of the file.
    written: String,
}

/// What a saved cursor must survive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Durability {
    ProcessCrash,
    PowerLoss,
}

impl<S: Default + Serialize + DeserializeOwned> Cursor<S> {
    /// Locks and reads the cursor at `path`, or creates it. Without a path, the cursor is kept only
    /// in memory.
    pub(super) async fn open(path: Option<&Path>) -> Result<Cursor<S>, Failure> {
        let Some(given) = path else { return Ok(Cursor::default()) };
        // Renaming would replace a symbolic link or a device.
        let path = fs::canonicalize(given).unwrap_or_else(|_| given.into());
        if path.exists() && !path.is_file() {
            return Err(unusable(given, "it is not a regular file"));
        }
        let lock = lock(&path).await?;
        let written = match fs::read(&path) {
            Ok(bytes) if bytes.is_empty() => {
                eprintln!(
                    "bruit: the cursor {} is empty: starting with the next event",
                    path.display()
                );
                String::new()
            }
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error) => return Err(unusable(&path, error)),
        };
        let damaged = || {
            unusable(
                &path,
                "it is damaged or not a cursor of this command; delete it to start with the next \
                 event",
            )
        };
        let cursor = if written.is_empty() {
            Cursor::default()
        } else {
            Cursor::decode(&written).ok_or_else(damaged)?
        };
        Ok(Cursor { file: Some(CursorFile { path, _lock: lock, written }), ..cursor })
    }

    fn decode(text: &str) -> Option<Cursor<S>> {
        let (json, _) = text.split_once('\n')?;
        if text != with_checksum(json) {
            return None;
        }
        serde_json::from_str(json).ok()
    }

    /// Ties the cursor to an agent, whose events it records from now on if it is new. Another agent
    /// has other events and members.
    pub(super) async fn bind(&mut self, agent: &Followed) -> Result<(), Failure> {
        let info = agent.recognise().await?;
        let node = info.name.as_str();
        if let Some(file) = &self.file
            && !self.node.is_empty()
            && self.node != node
        {
            let why = format!(
                "it belongs to the agent {:?}, not {node:?}; choose another file, or delete it",
                self.node
            );
            return Err(unusable(&file.path, why));
        }
        self.node = node.into();
        if self.seen.lock().has_begun() {
            return Ok(());
        }
        let start = Start {
            now_ms: info.started_ms + info.uptime_ms,
            window: agent.get("/v1/events").await?,
            has_peer: info.members.alive > 1,
            has_position: self.after.is_some(),
        };
        self.seen.lock().begin(&start);
        Ok(())
    }

    /// Writes the cursor to its file, if it has one and has changed.
    pub(super) async fn save(&mut self, durability: Durability) -> Result<(), Failure> {
        let Some(file) = &self.file else { return Ok(()) };
        let text = with_checksum(&serde_json::to_string(self).expect("a cursor is plain data"));
        if text == file.written {
            return Ok(());
        }
        let path = file.path.clone();
        let write =
            tokio::task::spawn_blocking(move || replace(&path, &text, durability).map(|()| text));
        let written = write.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        let file = self.file.as_mut().expect("checked above");
        // A full disk may recover, so this is not the exit code that stops a service manager from
        // retrying.
        file.written = written.map_err(|e| {
            Failure::new(
                exit::FAILED,
                format!("cannot save the cursor {}: {e}", file.path.display()),
            )
        })?;
        Ok(())
    }
}

fn with_checksum(json: &str) -> String {
    format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes()))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

async fn lock(path: &Path) -> Result<File, Failure> {
    let file = File::options()
        .create(true)
        .append(true)
        .open(with_suffix(path, ".lock"))
        .map_err(|e| unusable(path, e))?;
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
    let mut file = File::create_new(&temporary)?;
    file.write_all(text.as_bytes())?;
    if durability == Durability::ProcessCrash {
        return fs::rename(&temporary, path);
    }
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")),
    )?
    .sync_all()
}

fn unusable(path: &Path, why: impl Display) -> Failure {
    Failure::new(BAD_CONFIG, format!("bruit: cannot use the cursor {}: {why}", path.display()))
}
