//! `bruit lab sweep`, `bruit lab report`, and `bruit lab replay` for a run of a sweep.

mod report;
pub(crate) mod table;

use crate::cli::{Format, ReplayOptions, SweepOptions};
use crate::files::UnusableFile;
use crate::lab::experiment::{print, show};
use crate::lab::memory;
use crate::output::{self, progress, threads};
use anyhow::{Context, Result, bail, ensure};
use bruit_daemon::BAD_CONFIG;
use bruit_lab::experiment::{Outcome, Runnable};
use bruit_lab::sweep::{Cell, Row, Sweep};
use serde_json::json;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Seek, SeekFrom, Write, stdout};
use std::path::Path;
use std::process::ExitCode;
use table::Kind;

pub(crate) use report::report;

/// The prefix of every JSON row.
const JSON_ROW_PREFIX: &[u8] = b"{\"sweep\":\"";

/// Runs `lab sweep`.
pub(crate) fn run(options: &SweepOptions, format: Format) -> Result<ExitCode> {
    let sweep = Sweep::new(&options.setup, &options.world.experiment(), &options.vary, options.runs);
    let sweep = sweep.unwrap_or_else(|error| output::usage_error(&error));
    let runs = sweep.runs_in(options.shard);
    let threads = options.threads.map_or_else(threads, usize::from);
    memory::ensure_fits(sweep.cells().iter().map(|cell| (&cell.setup, &cell.experiment)), threads.min(runs.len()));
    let Some(path) = &options.to else {
        let kind = if format == Format::Json { Kind::JsonLines } else { Kind::Csv };
        let mut out = stdout().lock();
        return match out.write_all(&kind.head()?).map_err(Into::into).and_then(|()| write(&sweep, &runs, threads, kind, &mut out))
        {
            Err(error) if is_broken_pipe(&error) => Ok(ExitCode::SUCCESS),
            done => done.context("cannot write to standard output").map(|()| ExitCode::SUCCESS),
        };
    };
    match open(path, &sweep, &runs) {
        Ok((kind, mut file, done)) => write(&sweep, &runs[done..], threads, kind, &mut file)
            .context(UnusableFile::new("write", path))
            .map(|()| ExitCode::SUCCESS),
        Err(error) => Ok(bad_file(&error)),
    }
}

/// Returns whether the reader has closed the pipe.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

/// Prints an error about a file, and returns exit code 78.
fn bad_file(error: &anyhow::Error) -> ExitCode {
    eprintln!("bruit: {error:#}");
    ExitCode::from(BAD_CONFIG)
}

/// Opens or creates a sweep's file for appending. Returns its format, the file, and how many of `runs` it already contains.
fn open(path: &Path, sweep: &Sweep, runs: &[u64]) -> Result<(Kind, File, usize)> {
    let name = path.display();
    let kind = Kind::of(path).with_context(|| format!("{name}: the file name must end in .csv or .jsonl"))?;
    let exists = path.exists();
    let (rows, complete_bytes) = if exists { kind.read(path)? } else { (Vec::new(), 0) };
    ensure!(complete_bytes > 0 || !exists || is_beginning(path, kind)?, "{name} is not a sweep file");
    for (k, row) in rows.iter().enumerate() {
        ensure!(row.sweep == sweep.name(), "{name} belongs to another sweep: it contains\n  {}", row.replay);
        match runs.get(k) {
            Some(run) if *run == row.run => {}
            Some(run) => bail!("{name} belongs to another shard: found run {}, expected run {run}", row.run),
            None => bail!("{name} belongs to another shard: run {} is not part of this one", row.run),
        }
    }
    let prepare = || {
        let mut file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        file.set_len(complete_bytes)?;
        file.seek(SeekFrom::End(0))?;
        if complete_bytes == 0 {
            file.write_all(&kind.head()?)?;
        }
        anyhow::Ok(file)
    };
    Ok((kind, prepare().context(UnusableFile::new("write", path))?, rows.len()))
}

/// Returns whether a file without a complete line could be the start of a sweep's file.
fn is_beginning(path: &Path, kind: Kind) -> Result<bool> {
    let text = std::fs::read(path)?;
    Ok(match kind {
        Kind::Csv => kind.head()?.starts_with(&text),
        Kind::JsonLines => text.starts_with(JSON_ROW_PREFIX) || JSON_ROW_PREFIX.starts_with(&text),
    })
}

/// Executes the runs, and writes each row as it completes.
fn write(sweep: &Sweep, runs: &[u64], threads: usize, kind: Kind, out: &mut impl Write) -> Result<()> {
    let bar = progress(runs.len() as u64, "runs");
    let mut result = Ok(());
    sweep.run(runs, threads, |row| {
        result = kind.line(&row).and_then(|line| Ok(out.write_all(&line)?));
        bar.inc(1);
        result.is_ok()
    });
    bar.finish_and_clear();
    result
}

/// Replays one run of a sweep. Prints its cycles and results, and whether they match the file.
pub(crate) fn replay(options: &ReplayOptions, format: Format) -> Result<ExitCode> {
    let (row, Cell { setup, experiment }) = match find(options) {
        Ok(found) => found,
        Err(error) => return Ok(bad_file(&error)),
    };
    let known = Runnable::new(&setup, &experiment).unwrap_or_else(|error| output::usage_error(&error));
    let outcome = known.watch(&experiment, |round| show(round, None, format));
    let same = is_same(&outcome, &row.outcome());
    match format {
        Format::Json => output::json(&json!({ "run": row.run, "outcome": outcome, "same": same, "replay": row.replay })),
        Format::Text => {
            print(&outcome);
            println!("{}", if same { "the results match the file" } else { "the results differ from the file" });
            println!("{}", row.replay);
        }
    }
    Ok(output::exit_code(same))
}

/// Finds the run that the options select.
fn find(options: &ReplayOptions) -> Result<(Row, Cell)> {
    let name = options.file.display();
    let kind = Kind::of(&options.file).with_context(|| format!("{name} is not a sweep file"))?;
    let (mut rows, _) = kind.read(&options.file)?;
    let at = match options.run {
        Some(run) => rows.iter().position(|row| row.run == run).with_context(|| format!("{name} has no run {run}"))?,
        None => {
            ensure!(rows.len() == 1, "{name} has {} runs: choose one with --run", rows.len());
            0
        }
    };
    let row = rows.swap_remove(at);
    let cell = row.cell().map_err(|error| anyhow::anyhow!("{name}, run {}: {error}", row.run))?;
    Ok((row, cell))
}

/// Compares two outcomes, allowing for the error that JSON parsers may introduce in a number's last digit.
fn is_same(one: &Outcome, other: &Outcome) -> bool {
    let near = |a: f64, b: f64| (a - b).abs() <= 1e-12 * a.abs();
    let Outcome { residue, traffic, messages, error, .. } = *other;
    near(one.residue, residue)
        && near(one.traffic, traffic)
        && near(one.messages, messages)
        && near(one.error.unwrap_or(-1.0), error.unwrap_or(-1.0))
        && *one == Outcome { residue: one.residue, traffic: one.traffic, messages: one.messages, error: one.error, ..*other }
}
