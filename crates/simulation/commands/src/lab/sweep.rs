//! `bruit lab sweep`, `bruit lab report`, and `bruit lab replay` for a run of a sweep.

mod file;
mod report;
mod shards;
pub(crate) mod table;

use crate::cli::{Format, ReplayOptions, SweepOptions};
use crate::exit;
use crate::lab::experiment::{Steps, print_outcome};
use crate::lab::memory;
use crate::lab::topology::{EdgeLists, Prepared, with_topology};
use crate::output::{self, progress, threads};
use anyhow::{Context, Result, ensure};
use bruit_lab::experiment::{Horizon, Runnable, Setup};
use bruit_lab::sweep::{Cell, Row, Sweep};
use file::SweepFile;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Write, stdout};
use std::path::Path;
use std::process::ExitCode;
use table::{Kind, Layout, Record, Table};

pub(crate) use report::report;

/// Runs `lab sweep`.
pub(crate) fn run(options: &SweepOptions, format: Format) -> Result<ExitCode> {
    let sweep = create(options)?;
    let threads =
        options.threads.map_or_else(threads, usize::from).min(sweep.runs_in(options.shard).len());
    memory::ensure_fits(sweep.cells().iter().map(|cell| (&cell.setup, &cell.experiment)), threads);
    match &options.to {
        Some(path) => to_file(&sweep, options, threads, path),
        None => match to_stdout(&sweep, options, threads, format) {
            Err(error) if is_broken_pipe(&error) => Ok(ExitCode::SUCCESS),
            done => done.context("cannot write to standard output").map(|()| ExitCode::SUCCESS),
        },
    }
}

/// Creates the sweep and loads its edge lists, or exits with a usage error.
fn create(options: &SweepOptions) -> Result<Sweep> {
    let environment = options.world.environment();
    let mut lists = EdgeLists::default();
    let axis = |key: &str| options.vary.iter().find(|axis| axis.key == key);
    let setups: Vec<Setup> =
        options.setup.iter().map(|setup| with_topology(setup, &environment)).collect();
    let varied = axis(Setup::TOPOLOGY).into_iter().flat_map(|axis| axis.values.clone());
    setups
        .iter()
        .filter_map(Setup::topology_argument)
        .chain(varied)
        .try_for_each(|argument| lists.load(&argument))?;
    let has_nodes = environment.has_nodes || axis("nodes").is_some();
    let attach = |cell: &mut Cell| {
        if let Some(nodes) = lists.attach(&mut cell.setup)
            && !has_nodes
        {
            cell.experiment.nodes = nodes;
        }
    };
    let sweep = Sweep::with_edge_lists(
        &setups,
        &environment.experiment,
        &options.vary,
        options.runs,
        &attach,
    );
    let horizon = axis("horizon").map_or(environment.horizon, |_| Horizon::Fixed);
    Ok(sweep.unwrap_or_else(|error| output::usage_error(&error)).with_horizon(horizon))
}

fn to_stdout(sweep: &Sweep, options: &SweepOptions, threads: usize, format: Format) -> Result<()> {
    let layout = Layout::new(
        if format == Format::Json { Kind::JsonLines } else { Kind::Csv },
        sweep,
        options.shard,
        &[],
    );
    let mut out = stdout().lock();
    out.write_all(&layout.head()?)?;
    let write = |row| Ok(out.write_all(&layout.line(&Record { row, extra: BTreeMap::new() })?)?);
    execute(sweep, &sweep.runs_in(options.shard), threads, write)
}

fn to_file(sweep: &Sweep, options: &SweepOptions, threads: usize, path: &Path) -> Result<ExitCode> {
    let name = path.display();
    match SweepFile::open(path, sweep, options.shard) {
        Err(error) => return Ok(bad_file(&error)),
        Ok(None) => {
            eprintln!("bruit: {name} already has these runs and more, and was left unchanged")
        }
        Ok(Some((mut file, missing))) => {
            if file.repeated() > 0 {
                eprintln!(
                    "bruit: repeating {} runs in {name} that were cut off while they made progress",
                    file.repeated()
                );
            }
            execute(sweep, &missing, threads, |row| file.append(row))?;
            file.save()?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns whether the reader has closed the pipe.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<std::io::Error>()
        .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

/// Prints an error about a file, and returns exit code 78.
pub(super) fn bad_file(error: &anyhow::Error) -> ExitCode {
    eprintln!("bruit: {error:#}");
    ExitCode::from(exit::BAD_CONFIG)
}

/// Executes the runs, and writes each row as it completes.
fn execute(
    sweep: &Sweep,
    runs: &[u64],
    threads: usize,
    mut write: impl FnMut(Row) -> Result<()>,
) -> Result<()> {
    let bar = progress(runs.len() as u64, "runs");
    let mut result = Ok(());
    let mut cut_off = 0;
    sweep.run(runs, threads, |row| {
        cut_off += u64::from(!row.over);
        result = write(row);
        bar.inc(1);
        result.is_ok()
    });
    bar.finish_and_clear();
    if let Some(note) = cut_off_note(cut_off) {
        eprintln!("bruit: {note}");
    }
    result
}

/// Returns the warning for this number of runs that the horizon cut off, if there are any.
fn cut_off_note(runs: u64) -> Option<String> {
    let subject = if runs == 1 { "1 run was".to_owned() } else { format!("{runs} runs were") };
    (runs > 0).then(|| {
        format!("{subject} cut off by the horizon; a larger --horizon may change the results")
    })
}

/// Replays one run of a sweep. Prints its cycles and results, and whether they match the file.
pub(crate) fn replay(options: &ReplayOptions, format: Format) -> Result<ExitCode> {
    let (row, Cell { setup, experiment }) = match find(options) {
        Ok(found) => found,
        Err(error) => return Ok(bad_file(&error)),
    };
    let runnable =
        Runnable::new(&setup, &experiment).unwrap_or_else(|error| output::usage_error(&error));
    memory::ensure_fits([(&setup, &experiment)], 1);
    let mut steps = Steps::default();
    let outcome = runnable.watch(&experiment, |round| steps.show(round, None, format));
    let same = row.has_outcome(&outcome);
    format.print(
        &json!({ "run": row.run, "outcome": outcome, "same": same, "replay": row.replay }),
        || {
            println!();
            print_outcome(Prepared { setup, runnable, experiment }, outcome);
            println!(
                "{}",
                if same {
                    "the results match the file"
                } else {
                    "the results differ from the file"
                }
            );
            println!("{}", row.replay);
        },
    );
    Ok(output::exit_code(same))
}

/// Finds the run that the options select.
fn find(options: &ReplayOptions) -> Result<(Row, Cell)> {
    let name = options.file.display();
    let mut rows: Vec<Row> =
        Table::read(&options.file)?.records.into_iter().map(|record| record.row).collect();
    let at = match options.run {
        Some(run) => rows
            .iter()
            .position(|row| row.run == run)
            .with_context(|| format!("{name} has no run {run}"))?,
        None => {
            ensure!(rows.len() == 1, "{name} has {} runs: choose one with --run", rows.len());
            0
        }
    };
    let row = rows.swap_remove(at);
    let mut cell =
        row.cell().map_err(|error| anyhow::anyhow!("{name}, run {}: {error}", row.run))?;
    EdgeLists::default().resolve(&mut cell.setup)?;
    Ok((row, cell))
}
