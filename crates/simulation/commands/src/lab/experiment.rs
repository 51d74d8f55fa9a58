//! `bruit lab run` and `bruit lab compare`: runs protocol experiments, and prints their progress
//! and results.

use crate::cli::{Environment, Format, RunOptions};
use crate::lab::memory;
use crate::lab::topology::{self, Prepared, TopologyReport};
use crate::output;
use anyhow::Result;
use bruit_lab::experiment::{Experiment, OriginCopies, Outcome, Round, Runnable, Setup, Share};
use bruit_lab::topology::LinkTraffic;
use serde::Serialize;
use std::process::ExitCode;

/// The width of the bar that represents all live nodes, in characters.
const BAR_WIDTH: u64 = 40;

/// The JSON output for a run.
#[derive(Serialize)]
struct Report<'a> {
    setup: String,
    seed: u64,
    #[serde(flatten)]
    outcome: &'a Outcome,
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

impl<'a> Report<'a> {
    /// Creates the report of a finished run. `links` selects whether it lists the traffic of every
    /// link.
    fn new(
        run: &Prepared,
        outcome: &'a Outcome,
        traffic: Option<LinkTraffic>,
        links: bool,
    ) -> Self {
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
    let run = validate(std::slice::from_ref(setup), &environment, options.links)?.remove(0);
    let Prepared { setup, runnable, experiment } = &run;
    let mut hash = None;
    let (outcome, traffic) =
        environment.horizon.run_links(runnable, setup, experiment, |round, so_far| {
            hash = so_far;
            if options.step {
                show(round, hash, format);
            }
        });
    let mut report =
        Report { hash: hash.map(hex), ..Report::new(&run, &outcome, traffic, options.links) };
    report.replay.extend(options.step.then_some(" --step"));
    report.replay.extend(options.links.then_some(" --links"));
    format.print(&report, || {
        if let Some(topology) = &report.topology {
            println!("{}", topology.graph());
        }
        print(&outcome);
        if let Some(topology) = &report.topology {
            println!("{}", topology.traffic());
            topology.print_links();
        }
        if let Some(caveat) = runnable.caveat(experiment) {
            println!("{caveat}");
        }
        if let Some(hash) = &report.hash {
            println!("hash {hash}");
        }
        println!("{}", report.replay);
    });
    Ok(output::exit_code(outcome.over))
}

/// Runs `lab compare` for protocols.
pub(crate) fn compare(
    setups: &[Setup],
    environment: &Environment,
    links: bool,
    format: Format,
) -> Result<ExitCode> {
    let runs = validate(setups, environment, links)?;
    let names: Vec<String> = setups.iter().map(Setup::display_name).collect();
    let width = names.iter().map(String::len).max().unwrap_or(0);
    let estimates = runs.iter().any(|run| run.runnable.estimates());
    if format == Format::Text {
        println!("{}", world(&runs[0].experiment));
        let error = if estimates { "    error" } else { "" };
        let origin = if environment.experiment.has_root_crash() { "  origin sent" } else { "" };
        println!(
            "{:width$}  residue  traffic messages    bytes  wasted    t50    t99   last \
             cycles{origin}{error}",
            ""
        );
    }
    let mut cut_off = Vec::new();
    let mut topologies = Vec::new();
    for (run, name) in runs.iter().zip(&names) {
        let (outcome, traffic) =
            environment.horizon.run_links(&run.runnable, &run.setup, &run.experiment, |_, _| {});
        cut_off.extend(cut_off_note(&outcome).map(|note| (name, note)));
        let report = Report::new(run, &outcome, traffic, links);
        match format {
            Format::Json => output::json(&report),
            Format::Text => {
                println!("{name:width$}  {}", columns(&outcome, estimates));
                topologies.extend(report.topology.map(|topology| (name, topology)));
            }
        }
    }
    if format == Format::Text {
        print_topologies(&topologies, width);
        let caveats = runs
            .iter()
            .zip(&names)
            .filter_map(|(run, name)| Some((name, run.runnable.caveat(&run.experiment)?)));
        for (name, caveat) in caveats {
            println!("{name}: {caveat}");
        }
        for (name, note) in cut_off.iter() {
            println!("{name}: {note}");
        }
        if compares_methods_on_single_item(&runs) {
            println!(
                "these nodes store only the new item: add items=1000 to each anti-entropy to see \
                 what checksums save"
            );
        }
    }
    Ok(output::exit_code(cut_off.is_empty()))
}

/// Returns whether a method of anti-entropy was chosen for nodes with so little data that listing
/// all of it is cheapest.
fn compares_methods_on_single_item(runs: &[Prepared]) -> bool {
    runs.iter().any(|run| {
        run.runnable.reconciles_single_item()
            && run.setup.settings().any(|(key, _)| key == "compare")
    })
}

/// Prints the traffic per link of each named run, below a description of its graph unless that is
/// the same as the previous one.
fn print_topologies(runs: &[(&String, TopologyReport)], width: usize) {
    let mut previous = String::new();
    for (name, topology) in runs {
        let graph = topology.graph();
        if graph != previous {
            println!("{graph}");
            previous = graph;
        }
        println!("{name:width$}  {}", topology.traffic());
        topology.print_links();
    }
}

/// Prints one cycle. A timed run also has the trace hash so far.
pub(crate) fn show(round: &Round, hash: Option<u64>, format: Format) {
    format.print(&CycleReport { round, hash: hash.map(hex) }, || {
        println!(
            "{}{}",
            line(round),
            hash.map_or(String::new(), |hash| format!(" hash {}", hex(hash)))
        )
    });
}

/// Formats a trace hash.
fn hex(hash: u64) -> String {
    format!("{hash:016x}")
}

/// Formats a cycle's counts, with a bar of the removed, infective and susceptible nodes.
fn line(round: &Round) -> String {
    let Round { cycle, susceptible, infective, removed, messages, error } = *round;
    let live = u64::from(round.live());
    let width = live.to_string().len();
    let cells = |nodes: u32| (u64::from(nodes) * BAR_WIDTH / live) as usize;
    let removed_to = cells(removed);
    let know_to = cells(round.informed());
    let bar = [
        "=".repeat(removed_to),
        "#".repeat(know_to - removed_to),
        ".".repeat(BAR_WIDTH as usize - know_to),
    ]
    .concat();
    let states = format!(
        "{susceptible:>width$} susceptible {infective:>width$} infective {removed:>width$} removed"
    );
    let error = error.map_or(String::new(), |error| format!(", off by {}", percent(error)));
    format!("cycle {cycle:>3} {bar} {states} {messages:>width$} messages{error}")
}

/// Formats a time in cycles, or "never".
fn format_cycles(cycles: Option<f64>) -> String {
    cycles.map_or("never".to_owned(), |cycles| {
        if cycles.fract() == 0.0 { cycles.to_string() } else { format!("{cycles:.3}") }
    })
}

/// Formats the bytes per node.
fn format_bytes(outcome: &Outcome) -> String {
    outcome.bytes.map_or("-".to_owned(), |bytes| format!("{bytes:.0}"))
}

/// Formats the copies that the origin sent before its crash, as in "4 of 8".
fn format_copies(OriginCopies { sent, planned }: OriginCopies) -> String {
    format!("{sent} of {planned}")
}

/// Formats a relative error as a percentage.
fn percent(error: f64) -> String {
    format!("{:.4}%", error * 100.0)
}

/// Prints the results of a run.
pub(crate) fn print(outcome: &Outcome) {
    let Outcome {
        residue, traffic, messages, wasted, found, t50, t99, last, error, cycles, ..
    } = *outcome;
    println!(
        "residue {residue:.5}  traffic {traffic:.3}  messages {messages:.3}  bytes {} per node",
        format_bytes(outcome)
    );
    println!(
        "t50 {}  t99 {}  last {}  of {cycles} cycles",
        format_cycles(t50),
        format_cycles(t99),
        format_cycles(Some(last))
    );
    if let Some(copies) = outcome.origin_copies {
        println!("the origin sent {} copies", format_copies(copies));
    }
    if wasted > 0.0 {
        println!("{wasted:.3} messages per node were sent to departed nodes");
    }
    if found > 0.0 {
        println!("{found:.5} of the nodes were reached by anti-entropy");
    }
    if let Some(error) = error {
        println!("estimates off by {} of the average", percent(error));
    }
    if let Some(note) = cut_off_note(outcome) {
        println!("{note}");
    }
}

/// Returns the warning for a run that its horizon cut off.
fn cut_off_note(outcome: &Outcome) -> Option<String> {
    let state = match outcome.error {
        None => "the item was still spreading",
        Some(_) => "some estimates had not reached the required accuracy",
    };
    (!outcome.over).then(|| {
        format!(
            "cut off after {} cycles: {state} at the horizon; raise it with --horizon",
            outcome.cycles
        )
    })
}

/// Formats the results as a table row. `estimates` adds a column for the error.
fn columns(outcome: &Outcome, estimates: bool) -> String {
    let Outcome {
        residue,
        traffic,
        messages,
        wasted,
        found,
        t50,
        t99,
        last,
        error,
        cycles,
        over,
        ..
    } = *outcome;
    let error = if estimates {
        format!(" {:>8}", error.map_or("-".into(), percent))
    } else {
        String::new()
    };
    let [t50, t99, last] = [t50, t99, Some(last)].map(format_cycles);
    let open = if over { "" } else { ", unfinished" };
    let found = if found > 0.0 { format!(", {found:.5} by anti-entropy") } else { String::new() };
    let origin = outcome
        .origin_copies
        .map_or(String::new(), |copies| format!(" {:>12}", format_copies(copies)));
    let costs =
        format!("{traffic:>8.3} {messages:>8.3} {:>8} {wasted:>7.3}", format_bytes(outcome));
    format!(
        "{residue:>7.5} {costs} {t50:>6} {t99:>6} {last:>6} \
         {cycles:>6}{origin}{error}{found}{open}"
    )
}

/// Describes the simulated environment.
fn world(experiment: &Experiment) -> String {
    let Experiment { nodes, seed, loss_ppm, crash, churn_ppm, cut, latency, .. } = experiment;
    let mut words =
        vec![format!("{nodes} nodes"), format!("{} of messages lost", Share(*loss_ppm))];
    words.extend(crash.map(|crash| format!("{crash} crash")));
    words.extend((*churn_ppm > 0).then(|| format!("{} churn per cycle", Share(*churn_ppm))));
    words.extend(cut.map(|cut| format!("partitioned in cycles {cut}")));
    words.extend(latency.map(|latency| format!("latency {latency}")));
    words.push(format!("seed {seed}"));
    words.join(", ")
}
