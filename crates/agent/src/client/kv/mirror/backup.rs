//! Saves the values that `--force` is about to overwrite or delete, as `bruit kv export` would.

use super::channel::Channel;
use super::fault::{Cause, Fault};
use super::report::log;
use crate::client::cursor::{sync_folder, with_suffix};
use crate::exit;
use bruit_api::export::Line;
use bruit_api::kv::Change;
use bruit_api::mirror::{KeyState, Offer};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

pub(super) struct Backup {
    path: PathBuf,
    /// It is created with the first value.
    file: RefCell<Option<File>>,
    /// The hashes of the saved keys. An attempt may be repeated, but an export has each key once.
    saved: RefCell<BTreeSet<u64>>,
    hasher: RandomState,
}

impl Backup {
    /// Names the file after the cursor and the time, so that it replaces no earlier one.
    pub(super) fn beside(cursor: &Path) -> Backup {
        let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let path = with_suffix(cursor, &format!(".{}.jsonl", time.replace(['-', ':'], "")));
        Backup {
            path,
            file: RefCell::default(),
            saved: RefCell::default(),
            hasher: RandomState::new(),
        }
    }

    /// Returns once the destination's values that differ from `offers` are on the local disk.
    pub(super) async fn save(&self, from: &mut Channel<'_>, offers: &[Offer]) -> Result<(), Fault> {
        let mut rest = offers;
        while !rest.is_empty() {
            let keys = Vec::from_iter(rest.iter().map(|offer| &offer.key));
            let states = from.lookup(&keys, None).await?;
            let answered;
            (answered, rest) = rest.split_at(states.len());
            let lines = answered.iter().zip(states).filter_map(|(new, old)| self.line(new, old));
            self.append(&String::from_iter(lines)).map_err(|error| {
                let path = self.path.display();
                let text = format!("cannot save the destination's values in {path}: {error}");
                Fault::new(Cause::Local, exit::FAILED, text)
            })?;
        }
        Ok(())
    }

    fn line(&self, new: &Offer, old: KeyState) -> Option<String> {
        let is_same = (&old.value, &old.value_base64) == (&new.value, &new.value_base64);
        if !old.has_value()
            || is_same
            || !self.saved.borrow_mut().insert(self.hasher.hash_one(&new.key))
        {
            return None;
        }
        let ttl = old.left_ms.map(|left| Duration::from_millis(left.max(1)));
        let KeyState { value, value_base64, .. } = old;
        let change = Change { value, value_base64, ..Change::put(&new.key, &[], ttl) };
        let line = Line::dated(change, SystemTime::now());
        Some(serde_json::to_string(&line).expect("a change is plain data") + "\n")
    }

    fn append(&self, lines: &str) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let mut slot = self.file.borrow_mut();
        let file = match &mut *slot {
            Some(file) => file,
            None => {
                let file =
                    File::options().write(true).create_new(true).mode(0o600).open(&self.path)?;
                sync_folder(&self.path)?;
                log(&format!("saving the values that this replaces in {}", self.path.display()));
                slot.insert(file)
            }
        };
        file.write_all(lines.as_bytes())?;
        file.sync_data()
    }
}
