//! Small JSON files in the data directory, which are replaced atomically, even on a full disk.

use bruit::{Node, SmallFiles};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind};
use std::path::Path;
use tokio::sync::Mutex;

/// Reads a file, which blocks. A missing file has the default value.
pub(crate) fn read<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    match std::fs::read(path) {
        Ok(bytes) => serde_json::from_str(&bruit::text::decode(&bytes)?)
            .map_err(|error| io::Error::new(ErrorKind::InvalidData, error)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(T::default())
        }
        Err(error) => Err(error),
    }
}

/// The writer of one file.
pub(crate) struct DataFile<T> {
    files: SmallFiles,
    name: &'static str,
    /// The contents of the file. `None` if the next save must write it in any case, as after a
    /// failed or cancelled write.
    saved: Mutex<Option<T>>,
}

impl<T: Serialize + PartialEq + Default> DataFile<T> {
    /// Takes over the file `name`, which contains `saved`. Returns `None` without a data directory.
    pub(crate) fn open(node: &Node, name: &'static str, saved: T) -> Option<DataFile<T>> {
        let files = node.handle().small_files()?.clone();
        // The first save reserves the space of a file that is in use.
        let saved = (saved == T::default()).then_some(saved);
        Some(DataFile { files, name, saved: Mutex::new(saved) })
    }

    /// Makes `value` durable, unless the file already contains it. After an error, the file has
    /// either the old or the new value.
    pub(crate) async fn save(&self, value: T) -> io::Result<()> {
        let mut saved = self.saved.lock().await;
        if saved.take().as_ref() != Some(&value) {
            self.files.replace_reserved(self.name, serde_json::to_string_pretty(&value)?).await?;
        }
        *saved = Some(value);
        Ok(())
    }
}
