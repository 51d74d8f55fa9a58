//! What a mirror saves in order to resume: the two clusters, and its position in the changes of
//! each. It never runs ahead of the destination's disk.

use super::selection::Selection;
use super::side::Role;
use crate::client::Failure;
use crate::client::cursor::{CursorFile, Durability, IfDamaged};
use serde::{Deserialize, Serialize};
use std::ops::{Index, IndexMut};
use std::path::Path;

pub(super) struct Cursor {
    file: CursorFile,
    saved: Saved,
}

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct Saved {
    prefix: String,
    #[serde(flatten)]
    positions: Positions,
    /// `None` in a file of 0.8.0.
    except: Option<Vec<String>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Positions {
    source: Position,
    destination: Position,
}

/// A position in the changes of one cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The id of the cluster. `None` before the first run.
    pub(super) cluster: Option<String>,
    /// The agent that has issued `after`. No other can resume there.
    pub(super) agent: String,
    /// The cursor of its stream, up to which all changes are dealt with. Without one, the mirror
    /// begins with a pass.
    pub(super) after: Option<String>,
}

impl Cursor {
    /// Locks and reads the file. A pass of `--force` starts afresh, with any two clusters.
    pub(super) async fn open(
        path: &Path,
        selection: &Selection,
        is_forced: bool,
    ) -> Result<(Cursor, Positions), Failure> {
        let (file, old) =
            CursorFile::open::<Saved>(path, "start anew", IfDamaged::SetAside).await?;
        let prefix = selection.prefix().to_owned();
        let except = Some(selection.except().to_vec());
        let positions = match old {
            Some(old) if old.prefix != prefix => {
                return Err(file.unusable(format!(
                    "it belongs to the prefix {:?}, not {prefix:?}; choose another file, or delete \
                     it",
                    old.prefix
                )));
            }
            Some(old) if !is_forced && old.except == except => old.positions,
            // The positions vouch for other keys, or for the copies of 0.8.0, which have no origin.
            Some(old) if !is_forced => old.positions.owing_a_pass(),
            _ => Positions::default(),
        };
        Ok((
            Cursor { file, saved: Saved { prefix, positions: positions.clone(), except } },
            positions,
        ))
    }

    /// Writes the file if it has changed. A site must resume after a power cut, too.
    pub(super) async fn save(&mut self, positions: Positions) -> Result<(), Failure> {
        self.saved.positions = positions;
        self.file.save(&self.saved, Durability::PowerLoss).await
    }
}

impl Positions {
    /// Returns positions from which a mirror finds every key that differs.
    pub(super) fn owing_a_pass(mut self) -> Positions {
        self.source.after = None;
        self.destination.after = None;
        self
    }
}

impl Index<Role> for Positions {
    type Output = Position;

    fn index(&self, role: Role) -> &Position {
        if role == Role::Source { &self.source } else { &self.destination }
    }
}

impl IndexMut<Role> for Positions {
    fn index_mut(&mut self, role: Role) -> &mut Position {
        if role == Role::Source { &mut self.source } else { &mut self.destination }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_of_0_8_0_opens_and_owes_a_pass() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cursor");
        let position = r#"{"cluster":"00000000000000a1","agent":"https://a:1","after":"5f3a-12"}"#;
        let common = format!(r#"{{"prefix":"p/","source":{position},"destination":{position}"#);
        let tally = r#"{"copied":2,"deleted":1,"extra":{"count":4,"first":["p/a"]}}"#;
        let comparison = format!(r#"{{"after":"p/m","is_outdated":true,"tally":{tally}}}"#);
        for (rest, after) in [
            (format!(r#","comparison":{comparison}}}"#), None),
            (r#","comparison":null}"#.into(), None),
            (r#","except":["p/a"]}"#.into(), None),
            (r#","except":[]}"#.into(), Some("5f3a-12")),
        ] {
            let json = common.clone() + &rest;
            let text = format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes()));
            std::fs::write(&path, &text).unwrap();
            let selection = Selection::new("p/", &[]).unwrap();
            let (mut cursor, positions) = Cursor::open(&path, &selection, false).await.unwrap();
            assert_eq!(positions.source.cluster.as_deref(), Some("00000000000000a1"));
            assert_eq!(positions.source.after.as_deref(), after);
            cursor.save(positions).await.unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap() == text, after.is_some());
        }
    }
}
