//! `bruit kv import`: streams an export into batches. It stops at the first entry that cannot be
//! written, with all earlier entries written. Missing acknowledgements do not stop it.

mod formats;
mod scanner;

use super::acks::Acks;
use super::progress::Progress;
use super::{counted, unreadable};
use crate::cli::Conversions;
use crate::client::Failure;
use crate::exit;
use bruit::kv::{MAX_CHANGES, MAX_WRITE};
use bruit_api::kv::Change;
use bruit_daemon::BAD_CONFIG;
use formats::Converter;
use scanner::{Position, Scanner};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

/// The maximum size of a batch as JSON, in bytes. The agent accepts 8 MiB per request.
const MAX_BATCH_JSON: usize = 7 << 20;

/// A valid change, with the sizes that count towards the limits of a batch.
struct Entry {
    change: Change,
    value_bytes: usize,
    json_bytes: usize,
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
    fn has_room(&self, entry: &Entry) -> bool {
        self.changes.len() < MAX_CHANGES
            && self.value_bytes + entry.value_bytes <= MAX_WRITE
            && self.json_bytes + entry.json_bytes <= MAX_BATCH_JSON
            && !self.keys.contains(&entry.change.key)
    }

    fn push(&mut self, entry: Entry, position: Position) {
        self.keys.insert(entry.change.key.clone());
        self.value_bytes += entry.value_bytes;
        self.json_bytes += entry.json_bytes;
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

/// Imports `file`, or standard input for `-`. Returns the number of changes.
pub(super) async fn run(
    agent: Option<&str>,
    file: &Path,
    conversions: Conversions,
    acks: Acks,
) -> Result<u64, Failure> {
    let (name, source, size): (_, Box<dyn Read>, _) = if file == Path::new("-") {
        ("standard input".into(), Box::new(io::stdin()), None)
    } else {
        let name = file.display().to_string();
        let opened = File::open(file).map_err(|e| unreadable(&name, &e, ""))?;
        let size = opened
            .metadata()
            .ok()
            .filter(|metadata| metadata.is_file())
            .map(|metadata| metadata.len());
        (name, Box::new(opened), size)
    };
    let progress = Progress::new("changes imported", size);
    let text = bruit::text::Reader::new(BufReader::new(progress.track(source)));
    let mut scanner = Scanner::new(BufReader::new(text));
    let mut import = Import { agent, acks, name, written: 0, progress };
    let mut converter = Converter::new(conversions);
    let mut batch = Batch::default();
    let mut reserved = 0;
    let end = loop {
        let entry = match next_entry(&mut scanner, &mut converter) {
            Ok(Some(entry)) => entry,
            end => break end,
        };
        if bruit::stacks::Stack::is_reserved_in_kv(&entry.change.key) {
            reserved += 1;
            continue;
        }
        if !batch.has_room(&entry) {
            import.write(std::mem::take(&mut batch)).await?;
        }
        batch.push(entry, scanner.position());
    };
    import.write(batch).await?;
    end.map_err(|why| {
        import.stopped(scanner.position(), Failure::new(BAD_CONFIG, why), "the rest are not")
    })?;
    let mut warnings = converter.warnings(scanner.etcd_count);
    if reserved > 0 {
        warnings.push(format!(
            "only agents write the ring's keys; lines that were skipped: {reserved}"
        ));
    }
    drop(import.progress);
    for warning in warnings {
        eprintln!("bruit: warning: {warning}");
    }
    let changes = counted(import.written, "change");
    import.acks.finish(&format!("imported the whole input, {changes}, without confirmation: "))?;
    Ok(import.written)
}

fn next_entry(
    scanner: &mut Scanner<impl BufRead>,
    converter: &mut Converter,
) -> Result<Option<Entry>, String> {
    let Some((container, text)) = scanner.next()? else { return Ok(None) };
    let change = converter.change(container, text)?;
    let _valid = bruit_daemon::kv::write(std::slice::from_ref(&change))?;
    let value_bytes = change.value()?.map_or(0, |value| value.len());
    let json_bytes = serde_json::to_vec(&change).expect("a change is plain data").len();
    Ok(Some(Entry { change, value_bytes, json_bytes }))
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
