//! The file in the data directory that holds the keys, from the first rotation on.

use super::LOG;
use crate::data_file;
use crate::settings::Settings;
use bruit::KeyRing;
use bruit_rotation::Keys;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use tokio::sync::Mutex;
use tracing::warn;
use zeroize::Zeroizing;

pub(super) const FILE: &str = "keyring";

/// The keys that an agent starts with.
pub(crate) struct Restored {
    pub(super) keys: Option<Keys>,
    /// Whether the key file has changed them since they were saved.
    pub(super) is_changed: bool,
}

impl Restored {
    /// Reads the stored keys and merges the key file. This blocks.
    ///
    /// # Errors
    /// Fails if the stored keys cannot be read. Starting with the key file alone could revive a
    /// retired key.
    pub(crate) fn read(settings: &Settings) -> Result<Restored, String> {
        let mut keys = settings.data_dir.as_deref().map(read).transpose()?.flatten();
        let is_changed = merge(&mut keys, settings.keys.as_ref());
        Ok(Restored { keys, is_changed })
    }

    /// Returns the keys to use, if the settings have a key file.
    pub(crate) fn ring(&self, settings: &Settings) -> Option<KeyRing> {
        settings.keys.as_ref().and(self.keys.as_ref()).map(Keys::ring)
    }
}

fn read(dir: &Path) -> Result<Option<Keys>, String> {
    let path = dir.join(FILE);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => Zeroizing::new(bytes),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => return Err(format!("cannot read the key ring {}: {error}", path.display())),
    };
    // The previous process may have ended between renaming the file and syncing the directory.
    _ = File::open(dir).and_then(|dir| dir.sync_all());
    Keys::decode(&bytes).map(Some).map_err(|why| {
        format!(
            "cannot use the key ring {}: {why}; replace it with the file of another member, or \
             put the cluster's current key in the key file and delete it",
            path.display()
        )
    })
}

/// Merges the key file into the keys. Returns whether they need to be saved.
pub(super) fn merge(keys: &mut Option<Keys>, file: Option<&KeyRing>) -> bool {
    let Some(file) = file else { return false };
    let keys = keys.get_or_insert_with(|| Keys::new(file));
    let primary = keys.status().primary();
    let is_changed = keys.merge_file(file);
    let retired = keys.retired_in_file();
    let used = keys.status().keys;
    if keys.has_rotated() && !used.contains(&primary) {
        warn!(
            target: LOG,
            dropped = %primary,
            ?used,
            "the key file has changed and replaces the stored primary key"
        );
    }
    if !retired.is_empty() {
        warn!(
            target: LOG,
            ?retired,
            ?used,
            "the key file lists a retired key; update it. The stored keys apply"
        );
    }
    let left_out: Vec<_> =
        file.ids().filter(|id| !used.contains(id) && !retired.contains(id)).collect();
    if !left_out.is_empty() {
        warn!(
            target: LOG,
            ?left_out,
            "the key file and the stored keys exceed the limit of {} keys",
            KeyRing::MAX
        );
    }
    is_changed && keys.has_rotated()
}

/// Writes the file. The directory is held open, so that nothing is written to one that has replaced
/// it, and locked until a write has ended, even if its caller has given up.
pub(super) struct Store(Arc<Mutex<io::Result<File>>>);

impl Store {
    pub(super) fn open(dir: &Path) -> Store {
        Store(Arc::new(Mutex::new(File::open(dir))))
    }

    /// Returns once the keys are on disk.
    pub(super) async fn save(&self, keys: &Keys) -> io::Result<()> {
        let contents = keys.encode();
        let write = async {
            let dir = Arc::clone(&self.0).lock_owned().await;
            tokio::task::spawn_blocking(move || data_file::replace(&dir, FILE, contents.as_bytes()))
                .await
                .map_err(io::Error::other)?
        };
        data_file::with_timeout(write).await
    }
}
