//! The output file of a sweep, which can be resumed and extended.
//!
//! The rows that the file already has are renumbered for the requested sweep, the missing ones are
//! appended as they complete, and the file is finally sorted. It then equals that of a fresh sweep.
//! Any change other than at the end replaces the file atomically, so an interruption loses at most
//! the line that was being appended.

use super::shards;
use super::table::{Kind, Layout, Record, Table};
use crate::files::UnusableFile;
use anyhow::{Context, Result, anyhow, bail, ensure};
use bruit_lab::sweep::{Match, Row, Shard, Sweep};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// A locked output file.
pub(super) struct SweepFile {
    path: PathBuf,
    file: File,
    /// The files that were replaced. They stay locked, because another process may have opened one
    /// just before.
    replaced: Vec<File>,
    layout: Layout,
    /// The line of each run that the file has.
    lines: BTreeMap<u64, Vec<u8>>,
    /// The user's columns for the runs that are repeated because they were cut off.
    repeated: BTreeMap<u64, Record>,
}

impl SweepFile {
    /// Opens or creates the file for a shard of `sweep`, and returns it with the runs that are
    /// missing. Returns `None`, and changes nothing, if the file has all runs and more.
    pub(super) fn open(
        path: &Path,
        sweep: &Sweep,
        shard: Shard,
    ) -> Result<Option<(SweepFile, Vec<u64>)>> {
        let name = path.display();
        let kind = Kind::of(path)
            .with_context(|| format!("{name}: the file name must end in .csv or .jsonl"))?;
        let open =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let mut file = open.context(UnusableFile::new("write", path))?;
        // Some network file systems do not support locks.
        ensure!(
            !matches!(file.try_lock(), Err(TryLockError::WouldBlock)),
            "{name} is in use by another sweep"
        );
        let Table { mut records, extra_columns, last_is_uncertain } =
            Table::parse(&contents(&mut file, path)?, path)?;
        shards::ensure_same(&records, shard)
            .map_err(|why| anyhow!("{name} belongs to another shard: {why}"))?;
        records
            .pop_if(|last| last_is_uncertain && matches!(sweep.find(&last.row), Ok(Match::Run(_))));
        let layout = Layout::new(kind, sweep, shard, &extra_columns);
        let (lines, repeated) = Default::default();
        let mut output = SweepFile {
            path: path.to_owned(),
            file,
            replaced: Vec::new(),
            layout,
            lines,
            repeated,
        };
        let foreign = output.adopt(sweep, records).with_context(|| format!("cannot use {name}"))?;
        let elsewhere = shards::runs_in_other_files(path, sweep, shard);
        let mut missing = sweep.runs_in(shard);
        missing.retain(|run| !output.lines.contains_key(run) && !elsewhere.contains(run));
        if let Some(row) = foreign {
            if missing.is_empty() {
                return Ok(None);
            }
            bail!(
                "{name} belongs to another sweep: {}\nTo extend it, repeat its command with more \
                 runs or values. Otherwise, choose another file. It contains\n  {}",
                sweep.difference(&row).map_err(|why| anyhow!(why))?,
                row.replay
            );
        }
        // A run that was cut off is repeated by the shard that has it.
        missing.extend(output.repeated.keys().filter(|run| !output.lines.contains_key(run)));
        missing.sort_unstable();
        missing.dedup();
        output.save()?;
        Ok(Some((output, missing)))
    }

    /// Takes over the records that are runs of `sweep`. Returns the first row that is not.
    fn adopt(&mut self, sweep: &Sweep, records: Vec<Record>) -> Result<Option<Row>> {
        let mut foreign = None;
        let mut results = BTreeMap::new();
        for Record { row, extra } in records {
            match sweep.find(&row).map_err(|why| anyhow!("run {}: {why}", row.run))? {
                Match::Foreign => foreign = foreign.or(Some(row)),
                Match::CutOff(run) => _ = self.repeated.insert(run, Record { row, extra }),
                Match::Run(run) => match results.insert(run, row.outcome()) {
                    Some(earlier) => ensure!(
                        row.has_outcome(&earlier),
                        "it has run {} twice, with different results",
                        row.run
                    ),
                    None => {
                        _ = self.lines.insert(
                            run,
                            self.layout
                                .line(&Record { row: sweep.row(run, &row.outcome()), extra })?,
                        )
                    }
                },
            }
        }
        Ok(foreign)
    }

    /// Returns the number of runs that the file had only up to a fixed horizon.
    pub(super) fn repeated(&self) -> usize {
        self.repeated.len()
    }

    /// Appends a row.
    pub(super) fn append(&mut self, row: Row) -> Result<()> {
        let run = row.run;
        let extra = self.repeated.remove(&run).map(|record| record.extra).unwrap_or_default();
        let line = self.layout.line(&Record { row, extra })?;
        self.file.write_all(&line).context(UnusableFile::new("write", &self.path))?;
        self.lines.insert(run, line);
        Ok(())
    }

    /// Makes the file consist of the header and the rows in order.
    pub(super) fn save(&mut self) -> Result<()> {
        let mut wanted = self.layout.head()?;
        for line in self.lines.values() {
            wanted.extend(line);
        }
        let actual = contents(&mut self.file, &self.path)?;
        let saved = match wanted.strip_prefix(&actual[..]) {
            Some(rest) => self.file.write_all(rest),
            None if actual.starts_with(&wanted) => self
                .file
                .set_len(wanted.len() as u64)
                .and_then(|()| self.file.seek(SeekFrom::End(0)).map(drop)),
            None => self.replace(&wanted),
        };
        saved.context(UnusableFile::new("write", &self.path))
    }

    /// Replaces the file atomically. Its permissions and any symbolic link to it are preserved.
    fn replace(&mut self, contents: &[u8]) -> std::io::Result<()> {
        let path = self.path.canonicalize()?;
        let mut new = tempfile::Builder::new()
            .prefix(".bruit-")
            .tempfile_in(path.parent().unwrap_or(&path))?;
        _ = new.as_file().try_lock();
        new.as_file().set_permissions(self.file.metadata()?.permissions())?;
        new.write_all(contents)?;
        new.as_file().sync_all()?;
        self.replaced.push(std::mem::replace(&mut self.file, new.persist(path)?));
        Ok(())
    }
}

/// Reads all of a file, which leaves its position at the end.
fn contents(file: &mut File, path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut read = || {
        // A device can be written to, but may have no end.
        let length = file.metadata()?.len();
        file.rewind()?;
        Read::take(&mut *file, length).read_to_end(&mut bytes)
    };
    read().context(UnusableFile::new("read", path))?;
    Ok(bytes)
}
