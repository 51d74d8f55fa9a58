//! `bruit kv import`: lines become writes of many changes. At a line that cannot be written it ends; all before it is written.

use super::{ask, post, unreadable};
use crate::client::Failure;
use crate::output;
use bruit::kv::{MAX_CHANGES, MAX_WRITE};
use bruit_daemon::BAD_CONFIG;
use bruit_daemon::kv::Change;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

/// The longest line: a value of 1 MiB, of which JSON writes some bytes as six, and its key.
const MAX_LINE: u64 = 7 << 20;

/// Changes that are written together, each with its line.
#[derive(Default)]
struct Batch {
    changes: Vec<(usize, Change)>,
    keys: BTreeSet<String>,
    bytes: usize,
}

impl Batch {
    fn has_room(&self, change: &Change, bytes: usize) -> bool {
        self.changes.len() < MAX_CHANGES && self.bytes + bytes <= MAX_WRITE && !self.keys.contains(&change.key)
    }

    fn add(&mut self, line: usize, change: Change, bytes: usize) {
        self.keys.insert(change.key.clone());
        self.bytes += bytes;
        self.changes.push((line, change));
    }
}

/// Where the changes come from, and how many are written.
struct Import<'a> {
    agent: Option<&'a str>,
    name: String,
    written: usize,
}

/// Writes what the file says; how many changes that were.
pub(super) async fn run(agent: Option<&str>, file: &Path) -> Result<usize, Failure> {
    let (name, source): (_, Box<dyn Read>) = if file == Path::new("-") {
        ("standard input".into(), Box::new(io::stdin()))
    } else {
        let name = file.display().to_string();
        let opened = File::open(file).map_err(|e| unreadable(&name, &e, ""))?;
        (name, Box::new(opened))
    };
    let mut import = Import { agent, name, written: 0 };
    let (mut lines, mut batch) = (BufReader::new(source), Batch::default());
    for number in 1.. {
        let mut line = Vec::new();
        let read = lines.by_ref().take(MAX_LINE).read_until(b'\n', &mut line).map_err(|e| e.to_string());
        let change = match read {
            Ok(0) => break,
            Ok(_) if line.trim_ascii().is_empty() => continue,
            Ok(_) => change(&line),
            Err(why) => Err(why),
        };
        let (change, bytes) = match change {
            Ok(change) => change,
            Err(why) => {
                import.write(batch).await?;
                return Err(import.ends(number, &why, BAD_CONFIG));
            }
        };
        if !batch.has_room(&change, bytes) {
            import.write(std::mem::take(&mut batch)).await?;
        }
        batch.add(number, change, bytes);
    }
    import.write(batch).await?;
    import.progress("\n");
    Ok(import.written)
}

/// The change that a line says, and how long its value is.
fn change(line: &[u8]) -> Result<(Change, usize), String> {
    let line = line.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(line);
    let change: Change = serde_json::from_slice(line).map_err(|e| format!("{e}; a line is as `bruit kv export` prints it"))?;
    let _fine = bruit_daemon::kv::write(std::slice::from_ref(&change))?;
    let bytes = change.value()?.map_or(0, |value| value.len());
    Ok((change, bytes))
}

impl Import<'_> {
    /// Writes them together or, if one of them is refused, one by one up to that.
    async fn write(&mut self, Batch { changes, .. }: Batch) -> Result<(), Failure> {
        if changes.is_empty() {
            return Ok(());
        }
        let all: Vec<&Change> = changes.iter().map(|x| &x.1).collect();
        match ask(self.agent, &post("/v1/kv", json!({ "changes": all }))).await {
            Ok(_) => self.written += changes.len(),
            Err(failure) if [Failure::CONFLICT, Failure::NOT_FOUND].contains(&failure.code) => {
                for (number, change) in &changes {
                    let one = ask(self.agent, &post("/v1/kv", json!({ "changes": [change] }))).await;
                    one.map_err(|failure| self.ends(*number, &failure.text, failure.code))?;
                    self.written += 1;
                }
            }
            Err(failure) => return Err(self.ends(changes[0].0, &failure.text, failure.code)),
        }
        self.progress("");
        Ok(())
    }

    fn ends(&self, line: usize, why: &str, code: u8) -> Failure {
        self.progress("\n");
        let (name, written) = (&self.name, self.written);
        Failure::new(code, format!("{name}, line {line}: {why}; the {written} changes before it are written, none from it on"))
    }

    /// On a terminal alone, in one line.
    fn progress(&self, end: &str) {
        let mut out = io::stderr();
        if output::draws(&out) && self.written > 0 {
            let _ = write!(out, "\r{} changes{end}", self.written).and_then(|()| out.flush());
        }
    }
}
