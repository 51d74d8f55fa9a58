//! The agent's tags: those of its settings, and the changes that commands made to them.
//!
//! A change survives reloads and, with a data directory, restarts. It ends when the settings change
//! the same tag, or when a command restores the configured value.

use crate::data_file::{self, DataFile};
use crate::launch::Launch;
use crate::settings::Settings;
use bruit::{CallError, Node, Tags, Transport};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use tokio::sync::Mutex;
use tracing::{info, warn};

const LOG: &str = "bruit::agent::tags";
/// The file in the data directory that stores the changes.
const FILE: &str = "tags.json";

type Map = BTreeMap<String, String>;

/// A tag that a command changed. `None` stands for an absent tag.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Change {
    /// The configured value at the time of the change.
    configured: Option<String>,
    value: Option<String>,
}

type Changes = BTreeMap<String, Change>;

/// Returns the changes that turn the configured tags into the current ones.
fn changes(configured: &Map, current: &Map) -> Changes {
    let change = |key: &String| {
        (
            key.clone(),
            Change { configured: configured.get(key).cloned(), value: current.get(key).cloned() },
        )
    };
    configured
        .keys()
        .chain(current.keys())
        .map(change)
        .filter(|(_, change)| change.configured != change.value)
        .collect()
}

/// Applies `changes` to the configured tags, skipping those whose configured value has changed
/// since.
fn apply(configured: &Map, changes: &Changes) -> Map {
    let valid =
        changes.iter().filter(|(key, change)| change.configured.as_ref() == configured.get(*key));
    patched(configured.clone(), valid.map(|(key, change)| (key.clone(), change.value.clone())))
}

fn patched(mut tags: Map, patch: impl IntoIterator<Item = (String, Option<String>)>) -> Map {
    for (key, value) in patch {
        match value {
            Some(value) => tags.insert(key, value),
            None => tags.remove(&key),
        };
    }
    tags
}

/// The tags that an agent starts with.
#[derive(Default)]
pub(crate) struct Restored {
    pub(crate) tags: Map,
    saved: Changes,
}

impl Restored {
    /// Reads the saved changes, which blocks. A file that cannot be read is logged and ignored.
    ///
    /// # Errors
    /// Fails if the resulting tags exceed the size limit.
    pub(crate) fn read(settings: &Settings) -> Result<Restored, String> {
        let Some(path) = settings.data_dir.as_ref().map(|dir| dir.join(FILE)) else {
            return Ok(Restored { tags: settings.tags.clone(), saved: Changes::new() });
        };
        let saved = data_file::read(&path).unwrap_or_else(|error| {
            warn!(
                target: LOG,
                file = %path.display(),
                %error,
                "cannot read the tags that commands set; set them again"
            );
            Changes::new()
        });
        let tags = apply(&settings.tags, &saved);
        let size = tags.iter().collect::<Tags>().size();
        if size > Tags::MAX {
            return Err(format!(
                "the configured tags and those that commands set total {size} bytes, but the \
                 limit is {}: shorten the setting, or delete {}",
                Tags::MAX,
                path.display()
            ));
        }
        if tags != settings.tags {
            info!(target: LOG, ?tags, "restored the tags that commands changed");
        }
        Ok(Restored { tags, saved })
    }
}

/// Why a command on tags failed.
#[derive(Debug)]
pub(crate) enum TagError {
    /// Nothing was changed.
    Refused(CallError),
    /// Nothing was changed, because the command names the tag of the transport.
    Reserved,
    /// The tags were changed, but a restart would undo that.
    NotSaved(io::Error),
}

fn check_reserved<V>(tags: &BTreeMap<String, V>) -> Result<(), TagError> {
    if tags.contains_key(Transport::TAG) { Err(TagError::Reserved) } else { Ok(()) }
}

/// Changes the tags of a running node.
pub(crate) struct AgentTags {
    node: Node,
    /// The tags of the settings. Locked from reading the node's tags until they are set and saved.
    configured: Mutex<Map>,
    file: Option<DataFile<Changes>>,
}

impl AgentTags {
    /// Takes over a node that was started with the restored tags, and discards the saved changes
    /// that the settings supersede.
    pub(crate) async fn start(Launch { settings, state, .. }: &mut Launch, node: &Node) -> Self {
        let restored = std::mem::take(&mut state.tags);
        let file = DataFile::open(node, FILE, restored.saved);
        let tags =
            AgentTags { node: node.clone(), configured: Mutex::new(settings.tags.clone()), file };
        let _logged = tags.save(changes(&settings.tags, &restored.tags)).await;
        tags
    }

    /// Replaces all tags.
    pub(crate) async fn replace(&self, tags: Map) -> Result<Map, TagError> {
        check_reserved(&tags)?;
        self.command(|_| tags).await
    }

    /// Sets the tags that have a value and removes those that have none. Returns all tags.
    pub(crate) async fn patch(
        &self,
        patch: BTreeMap<String, Option<String>>,
    ) -> Result<Map, TagError> {
        // An empty patch is how clients read the tags, which must not depend on the disk.
        if patch.is_empty() {
            return self.current().await.map_err(TagError::Refused);
        }
        check_reserved(&patch)?;
        self.command(|current| patched(current, patch)).await
    }

    /// Applies the tags of reloaded settings.
    pub(crate) async fn reconfigure(&self, new: &Map) -> Result<(), CallError> {
        let mut configured = self.configured.lock().await;
        let tags = apply(new, &changes(&configured, &self.current().await?));
        self.node.set_tags(&tags).await?;
        configured.clone_from(new);
        let _logged = self.save(changes(new, &tags)).await;
        Ok(())
    }

    /// The change takes effect before it is saved, because a failing disk is a reason to take a
    /// node out of service.
    async fn command(&self, change: impl FnOnce(Map) -> Map) -> Result<Map, TagError> {
        let configured = self.configured.lock().await;
        let tags = change(self.current().await.map_err(TagError::Refused)?);
        self.node.set_tags(&tags).await.map_err(TagError::Refused)?;
        self.save(changes(&configured, &tags)).await.map_err(TagError::NotSaved)?;
        Ok(tags)
    }

    async fn current(&self) -> Result<Map, CallError> {
        Ok(self
            .node
            .tags()
            .await?
            .iter()
            .filter(|(key, _)| *key != Transport::TAG)
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect())
    }

    async fn save(&self, changes: Changes) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let saved = file.save(changes).await;
        saved.inspect_err(|error| {
            warn!(
                target: LOG,
                file = FILE,
                %error,
                "cannot save the tags in the data directory"
            )
        })
    }
}
