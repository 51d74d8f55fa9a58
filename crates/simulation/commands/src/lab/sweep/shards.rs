//! The files of a sharded sweep.
//!
//! Extending a sweep renumbers its runs, which assigns most of them to other shards. A row never
//! moves to another file. Instead, a shard skips the runs that it finds in the files of the others.
//! If it cannot read them, it repeats those runs, and the report counts each once.

use super::table::{Record, Table};
use bruit_lab::sweep::{Match, Shard, Sweep};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Checks that `records` were written by `shard`. An unsharded sweep also accepts the concatenated
/// files of several shards.
pub(super) fn ensure_same(records: &[Record], shard: Shard) -> Result<(), String> {
    if shard.count == 1 && records.windows(2).any(|pair| pair[0].row.shard != pair[1].row.shard) {
        return Ok(());
    }
    records.iter().try_for_each(|Record { row, .. }| match row.shard {
        Some(other) if other != shard => Err(format!("it was written with --shard {other}")),
        None if !shard.contains(row.run) => {
            Err(format!("run {} is not part of shard {shard}", row.run))
        }
        _ => Ok(()),
    })
}

/// Returns the runs of `sweep` that the files of the other shards have.
pub(super) fn runs_in_other_files(path: &Path, sweep: &Sweep, shard: Shard) -> BTreeSet<u64> {
    let mut runs = BTreeSet::new();
    for index in (0..shard.count.min(sweep.len())).filter(|index| *index != shard.index) {
        let tables = paths_of(index, path, shard.index)
            .filter(|path| path.is_file())
            .filter_map(|path| Table::read(&path).ok());
        for Table { records, .. } in
            tables.filter(|table| ensure_same(&table.records, Shard { index, ..shard }).is_ok())
        {
            runs.extend(records.iter().filter_map(|record| match sweep.find(&record.row) {
                Ok(Match::Run(run) | Match::CutOff(run)) => Some(run),
                _ => None,
            }));
        }
    }
    runs
}

/// Returns the possible paths of shard `other`: `path` with an occurrence of the number `own`
/// replaced, with or without padding.
fn paths_of(other: u64, path: &Path, own: u64) -> impl Iterator<Item = PathBuf> {
    let text = path.to_str().unwrap_or_default();
    let mut paths = BTreeSet::new();
    let mut start = 0;
    for part in text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit())
    {
        let end = start + part.len();
        if part[0].is_ascii_digit() && text[start..end].parse() == Ok(own) {
            paths.extend(
                [0, part.len()]
                    .map(|width| format!("{}{other:0width$}{}", &text[..start], &text[end..])),
            );
        }
        start = end;
    }
    paths.into_iter().map(PathBuf::from)
}
