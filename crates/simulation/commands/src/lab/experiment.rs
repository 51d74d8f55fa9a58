//! `bruit lab run` and `bruit lab compare`: runs protocol experiments, and prints their progress
//! and results.

mod text;

use crate::cli::{Environment, Format, RunOptions};
use crate::lab::topology::{self, Prepared, TopologyReport};
use crate::lab::{layout, memory};
use crate::output;
use anyhow::Result;
use bruit_lab::experiment::{Outcome, Round, Runnable, Setup};
use bruit_lab::topology::LinkTraffic;
use serde::Serialize;
use std::process::ExitCode;

pub(super) use text::{Steps, caveats};

/// The JSON output for a run.
#[derive(Serialize)]
struct Report {
    setup: String,
    seed: u64,
    #[serde(flatten)]
    outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    topology: Option<TopologyReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    replay: String,
}

/// The JSON output for one cycle.
#[derive(Serialize)]
struct CycleReport<'a> {
    #[serde(flatten)]
    round: &'a Round,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
}

impl Report {
    /// Creates the report of a finished run. `links` selects whether it lists the traffic of every
    /// link.
    fn new(run: &Prepared, outcome: Outcome, traffic: Option<LinkTraffic>, links: bool) -> Self {
        let Prepared { setup, experiment, .. } = run;
        let topology = setup.topology().ok().flatten().zip(traffic);
        let topology = topology.map(|(topology, traffic)| {
            TopologyReport::new(&topology, &traffic, experiment.origin(), links)
        });
        Report {
            setup: setup.to_string(),
            seed: experiment.seed,
            outcome,
            topology,
            hash: None,
            replay: experiment.lasting(outcome.cycles).command(setup),
        }
    }
}

/// Validates the runs of a command, or exits with a usage error.
fn validate(setups: &[Setup], environment: &Environment, links: bool) -> Result<Vec<Prepared>> {
    let runs = topology::prepare(setups, environment)?;
    if links && !runs.iter().any(has_topology) {
        output::usage_error("--links requires a topology: add --topology");
    }
    memory::ensure_fits(runs.iter().map(|run| (&run.setup, &run.experiment)), 1);
    Ok(runs)
}

fn has_topology(run: &Prepared) -> bool {
    matches!(run.runnable, Runnable::OnGraph(_))
}

/// Runs `lab run`.
pub(crate) fn run(options: &RunOptions, format: Format) -> Result<ExitCode> {
    let setup = options.setup.as_ref().expect("clap requires a setup if there is no subcommand");
    let environment = options.world.environment();
    let runs = validate(std::slice::from_ref(setup), &environment, options.links)?;
    let run @ Prepared { setup: prepared, runnable, experiment } = &runs[0];
    if format == Format::Text {
        text::print_introduction(&runs);
    }
    let mut hash = None;
    let mut steps = Steps::default();
    let (outcome, traffic) =
        environment.horizon.run_links(runnable, prepared, experiment, |round, so_far| {
            hash = so_far;
            if options.step {
                steps.show(round, hash, format);
            }
        });
    let mut report =
        Report { hash: hash.map(hex), ..Report::new(run, outcome, traffic, options.links) };
    report.replay.extend(options.step.then_some(" --step"));
    report.replay.extend(options.links.then_some(" --links"));
    format.print(&report, || {
        if options.step {
            println!();
        }
        text::print_results(&[setup.display_name()], &runs, std::slice::from_ref(&report));
        if let Some(hash) = &report.hash {
            println!("hash {hash}");
        }
        layout::print_command(&report.replay);
    });
    Ok(output::exit_code(outcome.over))
}

/// Prints the results of a run as text.
pub(super) fn print_outcome(run: Prepared, outcome: Outcome) {
    let report = Report::new(&run, outcome, None, false);
    text::print_results(&[run.setup.display_name()], &[run], &[report]);
}

/// Runs `lab compare` for protocols.
pub(crate) fn compare(
    setups: &[Setup],
    environment: &Environment,
    links: bool,
    format: Format,
) -> Result<ExitCode> {
    let runs = validate(setups, environment, links)?;
    if format == Format::Text {
        text::print_introduction(&runs);
    }
    let bar = output::progress(runs.len() as u64, "protocols");
    bar.tick();
    let mut reports = Vec::new();
    let mut all_finished = true;
    for run in &runs {
        let (outcome, traffic) =
            environment.horizon.run_links(&run.runnable, &run.setup, &run.experiment, |_, _| {});
        all_finished &= outcome.over;
        let report = Report::new(run, outcome, traffic, links);
        bar.inc(1);
        match format {
            Format::Json => bar.suspend(|| output::json(&report)),
            Format::Text => reports.push(report),
        }
    }
    bar.finish_and_clear();
    if format == Format::Text {
        let names: Vec<String> = setups.iter().map(Setup::display_name).collect();
        text::print_results(&names, &runs, &reports);
        if compares_methods_on_single_item(&runs) {
            layout::print_item(
                "these nodes store only the new item: add items=1000 to each anti-entropy to see \
                 what checksums save",
            );
        }
        text::print_count(&names, &reports);
    }
    Ok(output::exit_code(all_finished))
}

/// Returns whether a method of anti-entropy was chosen for nodes with so little data that listing
/// all of it is cheapest.
fn compares_methods_on_single_item(runs: &[Prepared]) -> bool {
    runs.iter().any(|run| {
        run.runnable.reconciles_single_item()
            && run.setup.settings().any(|(key, _)| key == "compare")
    })
}

/// Formats a trace hash.
fn hex(hash: u64) -> String {
    format!("{hash:016x}")
}
