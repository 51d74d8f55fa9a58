//! What `bruit monitor` and `bruit handle` save in order to resume after a restart: the events that
//! they have seen, and a position in the stream of the agent's current process.

mod file;
mod seen;

pub(super) use file::{CursorFile, Durability, IfDamaged, sync_folder, with_suffix};

use super::Failure;
use super::follow::Followed;
use seen::{Seen, Start};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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

impl<S: Default + Serialize + DeserializeOwned> Cursor<S> {
    /// Locks and reads the cursor at `path`, or creates it. Without a path, the cursor is kept only
    /// in memory.
    pub(super) async fn open(path: Option<&Path>) -> Result<Cursor<S>, Failure> {
        let Some(path) = path else { return Ok(Cursor::default()) };
        let (file, cursor) =
            CursorFile::open(path, "start with the next event", IfDamaged::Refuse).await?;
        Ok(Cursor { file: Some(file), ..cursor.unwrap_or_default() })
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
            return Err(file.unusable(why));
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
        let text = self.file.as_ref().map(|_| file::encode(self));
        match self.file.as_mut().zip(text) {
            Some((file, text)) => file.write(text, durability).await,
            None => Ok(()),
        }
    }
}
