//! `bruit kv import`: checks a whole export, and then streams it into batches. It stops at the first
//! entry that the agent refuses, with all earlier entries written. Missing acknowledgements do not
//! stop it.

mod entries;
mod formats;
mod input;
mod scanner;

use super::acks::Acks;
use super::progress::Progress;
use super::{counted, unreadable};
use crate::cli::Conversions;
use crate::client::Failure;
use crate::exit;
use bruit::kv::{MAX_CHANGES, MAX_WRITE};
use bruit_api::kv::Change;
use entries::{Entries, Entry};
use input::Input;
use scanner::Position;
use std::collections::BTreeSet;
use std::path::Path;

/// The maximum size of a batch as JSON, in bytes. The agent accepts 8 MiB per request.
const MAX_BATCH_JSON: usize = 7 << 20;

/// The numbers of changes that were written, and of keys that had expired.
pub(super) struct Imported {
    pub(super) changes: u64,
    pub(super) expired: u64,
}

/// Changes that are written in one request.
#[derive(Default)]
struct Batch {
    changes: Vec<Change>,
    positions: Vec<Position>,
    keys: BTreeSet<String>,
    value_bytes: usize,
    json_bytes: usize,
}

impl Batch {
    fn has_room(&self, entry: &Entry, json_bytes: usize) -> bool {
        self.changes.len() < MAX_CHANGES
            && self.value_bytes + entry.value_bytes <= MAX_WRITE
            && self.json_bytes + json_bytes <= MAX_BATCH_JSON
            && !self.keys.contains(&entry.change.key)
    }

    fn push(&mut self, entry: Entry, json_bytes: usize, position: Position) {
        self.keys.insert(entry.change.key.clone());
        self.value_bytes += entry.value_bytes;
        self.json_bytes += json_bytes;
        self.changes.push(entry.change);
        self.positions.push(position);
    }
}

struct Import<'a> {
    agent: Option<&'a str>,
    acks: Acks,
    /// The input's name in messages.
    name: String,
    written: u64,
    progress: Progress,
}

/// Imports `file`, or standard input for `-`.
pub(super) async fn run(
    agent: Option<&str>,
    file: &Path,
    conversions: Conversions,
    acks: Acks,
) -> Result<Imported, Failure> {
    let name =
        if file == Path::new("-") { "standard input".into() } else { file.display().to_string() };
    let mut input = Input::open(file).map_err(|error| unreadable(&name, &error, ""))?;
    check(&name, &mut input, conversions)?;
    let (input, size) = input.again().map_err(|error| unreadable(&name, &error, ""))?;

    let progress = Progress::new("changes imported", Some(size));
    let mut entries = Entries::new(progress.track(input), conversions);
    let mut import = Import { agent, acks, name, written: 0, progress };
    let mut batch = Batch::default();
    let end = loop {
        let entry = match entries.next() {
            Ok(Some(entry)) => entry,
            end => break end,
        };
        let json_bytes = serde_json::to_vec(&entry.change).expect("a change is plain data").len();
        if !batch.has_room(&entry, json_bytes) {
            import.write(std::mem::take(&mut batch)).await?;
        }
        batch.push(entry, json_bytes, entries.position());
    };
    import.write(batch).await?;
    // The file may have changed since it was checked.
    end.map_err(|failure| import.stopped(entries.position(), failure, "the rest are not"))?;
    drop(import.progress);
    for warning in entries.warnings() {
        eprintln!("bruit: warning: {warning}");
    }
    let changes = counted(import.written, "change");
    import.acks.finish(&format!("imported the whole input, {changes}, without confirmation: "))?;
    Ok(Imported { changes: import.written, expired: entries.expired() })
}

/// Reads the whole input, and fails at its first mistake.
fn check(name: &str, input: &mut Input, conversions: Conversions) -> Result<(), Failure> {
    let progress = Progress::new("entries checked", input.size());
    let mut entries = Entries::new(progress.track(input), conversions);
    for count in 1.. {
        match entries.next() {
            Ok(Some(_)) if count % 1_000 == 0 => progress.set(count),
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(Failure { code, text, .. }) => {
                let position = entries.position();
                return Err(Failure::new(
                    code,
                    format!("{name}, {position}: {text}; nothing is written"),
                ));
            }
        }
    }
    Ok(())
}

impl Import<'_> {
    /// Writes a batch. If the agent refuses it, writes smaller and smaller parts up to the change
    /// that is refused.
    async fn write(&mut self, batch: Batch) -> Result<(), Failure> {
        let mut start = 0;
        let mut size = batch.changes.len();
        while start < batch.changes.len() {
            let part = &batch.changes[start..batch.changes.len().min(start + size)];
            let failure = match self.acks.write(self.agent, part.to_vec()).await {
                Ok(_) => {
                    start += part.len();
                    self.written += part.len() as u64;
                    self.progress.set(self.written);
                    continue;
                }
                Err(failure) => failure,
            };
            let rest = match failure.code {
                exit::CONFLICT if part.len() > 1 => {
                    size = part.len() / 2;
                    continue;
                }
                exit::CONFLICT | exit::USAGE | exit::DENIED => "the rest are not".into(),
                exit::PARTIAL => format!(
                    "the next {} are applied but unconfirmed: run the import again",
                    part.len()
                ),
                _ => format!("the next {} may or may not be: run the import again", part.len()),
            };
            return Err(self.stopped(batch.positions[start], failure, &rest));
        }
        Ok(())
    }

    /// Adds to a failure where the import stopped, and what became of the `rest` of the changes.
    fn stopped(&self, position: Position, failure: Failure, rest: &str) -> Failure {
        let name = &self.name;
        let written = self.written;
        let why = &failure.text;
        let state = if self.acks.has_failed() { "written but unconfirmed" } else { "written" };
        Failure::new(
            failure.code,
            format!(
                "{name}, {position}: {why}; the {written} changes before it are {state}, {rest}"
            ),
        )
    }
}
