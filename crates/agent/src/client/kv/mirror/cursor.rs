//! What a mirror saves in order to resume: the two clusters, its position in the changes of each,
//! and how far an unfinished comparison has come. It never runs ahead of the destination's disk.

use super::counted;
use crate::cli::MirrorOptions;
use crate::client::Failure;
use crate::client::cursor::{CursorFile, Durability};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of keys that a report names.
const MAX_NAMED_KEYS: usize = 3;

pub(super) struct Cursor {
    file: CursorFile,
    pub(super) saved: Saved,
}

/// The contents of the file.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Saved {
    prefix: String,
    pub(super) source: Position,
    pub(super) destination: Position,
    pub(super) comparison: Option<Comparison>,
}

/// A position in the changes of one cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The id of the cluster. `None` before the first run.
    pub(super) cluster: Option<String>,
    /// The agent that has issued `after`. No other can resume there.
    pub(super) agent: String,
    /// The cursor of its stream, up to which all changes are dealt with. `None` after a gap.
    pub(super) after: Option<String>,
}

/// An unfinished comparison.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Comparison {
    /// The last key that was compared.
    pub(super) after: Option<String>,
    /// Whether another pass must follow, because of a gap during this one. Starting over instead
    /// might never reach the last keys.
    pub(super) is_outdated: bool,
    pub(super) tally: Tally,
}

/// What became of the keys that differed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) copied: u64,
    pub(super) deleted: u64,
    /// The keys that only the destination has, and that were kept.
    pub(super) extra: KeySample,
}

/// A number of keys, and the first few of them.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct KeySample {
    pub(super) count: u64,
    first: Vec<String>,
}

impl Cursor {
    /// Locks and reads the file. A pass of `--force` starts afresh, with any two clusters.
    pub(super) async fn open(options: &MirrorOptions) -> Result<Cursor, Failure> {
        let (file, saved) = CursorFile::open::<Saved>(&options.cursor, "start anew").await?;
        let prefix = options.prefix.clone();
        match saved {
            Some(saved) if saved.prefix != prefix => Err(file.unusable(format!(
                "it belongs to the prefix {:?}, not {prefix:?}; choose another file, or delete it",
                saved.prefix
            ))),
            Some(saved) if !options.force => Ok(Cursor { file, saved }),
            _ => Ok(Cursor { file, saved: Saved { prefix, ..Saved::default() } }),
        }
    }

    /// Returns whether the mirror has yet to accept its two clusters.
    pub(super) fn is_new(&self) -> bool {
        self.saved.source.cluster.is_none()
    }

    /// Writes the file if it has changed. A site must resume after a power cut, too.
    pub(super) async fn save(&mut self) -> Result<(), Failure> {
        if self.is_new() {
            return Ok(());
        }
        self.file.save(&self.saved, Durability::PowerLoss).await
    }
}

impl Saved {
    /// Records where two new streams start. A side without a cursor needs a comparison.
    pub(super) fn resume(&mut self, source: &Position, destination: &Position) {
        if self.source.after.is_none() || self.destination.after.is_none() {
            self.request_comparison();
        }
        self.source = source.clone();
        self.destination = destination.clone();
    }

    /// Makes sure that every key is compared after this moment.
    pub(super) fn request_comparison(&mut self) {
        let comparison = self.comparison.get_or_insert_default();
        comparison.is_outdated = comparison.after.is_some();
    }
}

impl KeySample {
    pub(super) fn add(&mut self, key: &str) {
        self.count += 1;
        if self.first.len() < MAX_NAMED_KEYS {
            self.first.push(key.into());
        }
    }

    pub(super) fn names(&self) -> String {
        let names: Vec<_> = self.first.iter().map(|key| format!("{key:?}")).collect();
        let more = self.count - names.len() as u64;
        names.join(", ") + &if more > 0 { format!(" and {more} more") } else { String::new() }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copied {}, and deleted {}", counted(self.copied, "key"), self.deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_the_file_stays_readable() {
        let position = r#"{"cluster":"00000000000000a1","agent":"https://a:1","after":"5f3a-12"}"#;
        let tally = r#"{"copied":2,"deleted":1,"extra":{"count":4,"first":["p/a"]}}"#;
        let comparison = format!(r#"{{"after":"p/m","is_outdated":true,"tally":{tally}}}"#);
        let text = format!(
            r#"{{"prefix":"p/","source":{position},"destination":{position},"comparison":{comparison}}}"#
        );
        let saved: Saved = serde_json::from_str(&text).unwrap();
        assert_eq!(serde_json::to_string(&saved).unwrap(), text);
    }

    #[test]
    fn a_gap_during_a_comparison_lets_it_finish_and_adds_a_pass() {
        let start = Position { after: Some("1-1".into()), ..Position::default() };
        let mut saved = Saved::default();
        saved.resume(&start, &start);
        saved.comparison.as_mut().unwrap().after = Some("m".into());
        let state = |saved: &Saved| {
            saved.comparison.as_ref().map(|pass| (pass.after.clone().unwrap(), pass.is_outdated))
        };
        saved.resume(&start, &start);
        assert_eq!(state(&saved), Some(("m".into(), false)));
        saved.destination.after = None;
        saved.resume(&start, &start);
        assert_eq!(state(&saved), Some(("m".into(), true)));
    }
}
