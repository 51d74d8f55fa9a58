//! The file of lost writes. All functions block.
//!
//! A purge can drop most of a store, so the file is appended to and is never held in memory. The
//! export format has no field for the cause of a loss. A second file, with the extension `cause`,
//! therefore names the causes if a purge is among them.

use bruit::kv::LossCause;
use serde::de::IgnoredAny;
use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Why writes were lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Causes {
    pub(super) merge: bool,
    pub(super) purge: bool,
}

impl Causes {
    pub(super) fn with(self, cause: LossCause) -> Causes {
        match cause {
            LossCause::Purge => Causes { purge: true, ..self },
            _ => Causes { merge: true, ..self },
        }
    }

    fn read(path: &Path) -> io::Result<Causes> {
        let text = if_found(fs::read_to_string(cause_path(path)))?;
        let text = text.as_deref().unwrap_or("merge");
        Ok(Causes { merge: text.contains("merge"), purge: text.contains("purge") })
    }

    fn write(self, path: &Path) -> io::Result<()> {
        let path = cause_path(path);
        if !self.purge {
            return if_found(fs::remove_file(path)).map(drop);
        }
        let (dir, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?;
        let text = if self.merge { "merge\npurge\n" } else { "purge\n" };
        bruit::replace_file(dir, &name.to_string_lossy(), Box::new(text))
    }
}

fn cause_path(path: &Path) -> PathBuf {
    path.with_extension("cause")
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A lost write in the export format.
pub(super) struct Line {
    pub(super) json: String,
    pub(super) cause: LossCause,
}

/// Appends to the file. It must be opened again after an error.
#[derive(Default)]
pub(super) struct Appender {
    path: PathBuf,
    /// The length of the file, without a last line that a crash has cut short.
    len: u64,
    /// Whether the last line is complete but for its newline, as an editor may leave it.
    lacks_newline: bool,
    /// The sorted hashes of the lines that the file had when it was opened.
    known: Vec<[u64; 2]>,
    hashers: [RandomState; 2],
    /// The number of writes in the file.
    pub(super) count: usize,
    pub(super) causes: Causes,
}

impl Appender {
    /// Reads the file, if it exists.
    pub(super) fn open(path: &Path) -> io::Result<Appender> {
        let mut appender = Appender { path: path.to_owned(), ..Appender::default() };
        let Some(file) = if_found(File::open(path))? else { return Ok(appender) };
        let mut reader = BufReader::new(file);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line)? > 0 {
            let lacks_newline = !line.ends_with(b"\n");
            if lacks_newline && serde_json::from_slice::<IgnoredAny>(&line).is_err() {
                break;
            }
            appender.lacks_newline = lacks_newline;
            appender.len += line.len() as u64;
            if !line.trim_ascii().is_empty() {
                appender.known.push(appender.hash(line.trim_ascii()));
            }
            line.clear();
        }
        appender.known.sort_unstable();
        appender.count = appender.known.len();
        if appender.count > 0 {
            appender.causes = Causes::read(path)?;
        }
        Ok(appender)
    }

    fn hash(&self, line: &[u8]) -> [u64; 2] {
        self.hashers.each_ref().map(|hasher| hasher.hash_one(line))
    }

    /// Durably adds the lines that the file lacks: after a crash, the replica returns writes that
    /// were saved already.
    pub(super) fn append(&mut self, lines: &[Line]) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?;
        // An operator has edited or deleted the file, or its last line is incomplete.
        if file.metadata()?.len() != self.len {
            *self = Appender::open(&self.path)?;
            file.set_len(self.len)?;
        }
        let causes = lines.iter().fold(self.causes, |causes, line| causes.with(line.cause));
        if causes != self.causes {
            causes.write(&self.path)?;
            self.causes = causes;
        }
        let mut text = String::from(if self.lacks_newline { "\n" } else { "" });
        for Line { json, .. } in lines {
            if self.known.binary_search(&self.hash(json.as_bytes())).is_err() {
                text.extend([json, "\n"]);
                self.count += 1;
            }
        }
        if let Err(error) = file.write_all(text.as_bytes()).and_then(|()| file.sync_all()) {
            // Lines that may not be on the disk must not count as saved in the next attempt.
            _ = file.set_len(self.len);
            return Err(error);
        }
        self.len += text.len() as u64;
        self.lacks_newline = false;
        File::open(self.path.parent().ok_or(ErrorKind::InvalidInput)?)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(keys: &[&str], cause: LossCause) -> Vec<Line> {
        keys.iter().map(|key| Line { json: format!("{key:?}"), cause }).collect()
    }

    #[test]
    fn an_interrupted_append_is_completed_without_duplicates() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lost.jsonl");
        let complete = "\"a\"\n\"b\"\n";
        for len in 0..=complete.len() {
            fs::write(&path, &complete[..len]).unwrap();
            let mut file = Appender::open(&path).unwrap();
            file.append(&lines(&["a", "b"], LossCause::Purge)).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), complete, "cut at {len}");
            assert_eq!(file.count, 2);
        }
    }

    #[test]
    fn causes_last_as_long_as_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lost.jsonl");
        let stored = || Appender::open(&path).unwrap().causes;
        let mut file = Appender::open(&path).unwrap();
        file.append(&lines(&["a"], LossCause::Purge)).unwrap();
        assert_eq!(stored(), Causes { merge: false, purge: true });
        file.append(&lines(&["b"], LossCause::Merge)).unwrap();
        assert_eq!(stored(), Causes { merge: true, purge: true });
        fs::remove_file(&path).unwrap();
        file.append(&lines(&["a"], LossCause::Merge)).unwrap();
        assert_eq!(stored(), Causes { merge: true, purge: false });
        assert_eq!(file.count, 1);
    }
}
