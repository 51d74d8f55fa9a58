//! `bruit bench lab`: measures the simulator's speed and its memory per node.

use crate::cli::{Format, LabOptions, LabProtocol};
use crate::output::progress;
use crate::text::Table;
use anyhow::{Context, Result, ensure};
use bruit_daemon::process;
use bruit_lab::bench::push::{Baseline, Run, Simulated};
use bruit_lab::bench::quiet::Cluster;
use bruit_lab::bench::topology;
use bruit_lab::topology::{Model, Topology};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// The virtual time before the measurement starts. Nodes send their first probes at random times in
/// the first second.
const WARM_UP: Duration = Duration::from_secs(2);
/// The virtual time per step of the progress bar.
const PROGRESS_STEP: Duration = Duration::from_secs(1);
/// The number of times that each topology is measured. The fastest counts, because noise only adds
/// time.
const TOPOLOGY_TRIALS: u64 = 3;

/// The measurements of each protocol that was run.
#[derive(Default, Serialize, Deserialize)]
struct Report {
    #[serde(skip_serializing_if = "Option::is_none")]
    rumor: Option<Push>,
    #[serde(skip_serializing_if = "Option::is_none")]
    swim: Option<IdleSwim>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topology: Option<Vec<TopologyCost>>,
}

/// The cost of pull gossip on one topology, including the generation of its graph and the traffic
/// per link.
#[derive(Serialize, Deserialize)]
struct TopologyCost {
    name: String,
    nodes: u32,
    /// The number of message deliveries and timer expirations.
    events: u64,
    ns_per_event: f64,
    /// `ns_per_event` divided by that of the run without a topology.
    of_complete: f64,
}

/// Measurements of one rumor that is pushed until no node is infective.
#[derive(Serialize, Deserialize)]
struct Push {
    nodes: u32,
    /// The fraction of nodes that received the rumor.
    reached: f64,
    /// The number of message deliveries and timer expirations.
    events: u64,
    wall_s: f64,
    events_per_s: f64,
    /// The rate of a hand-written loop that does the same work, measured in the same run.
    by_hand_events_per_s: f64,
    /// `events_per_s` divided by `by_hand_events_per_s`.
    of_by_hand: f64,
    /// Total resident memory divided by the number of nodes.
    bytes_per_node: f64,
    by_hand_bytes_per_node: f64,
}

/// Measurements of an idle SWIM cluster.
#[derive(Serialize, Deserialize)]
struct IdleSwim {
    nodes: u32,
    virtual_s: f64,
    wall_s: f64,
    /// Virtual seconds per wall-clock second.
    times_real: f64,
    events: u64,
    events_per_s: f64,
    /// Total resident memory divided by the number of nodes.
    bytes_per_node: f64,
    suspicions: u64,
}

/// Runs `bench lab`.
pub(crate) fn lab(options: &LabOptions, format: Format) -> Result<ExitCode> {
    let report = match options.protocol {
        Some(LabProtocol::Rumor) => Report { rumor: Some(push(options)?), ..Report::default() },
        Some(LabProtocol::Swim) => Report { swim: Some(quiet(options)?), ..Report::default() },
        Some(LabProtocol::Topology) => {
            Report { topology: Some(topologies(options)), ..Report::default() }
        }
        None => Report {
            rumor: run_in_subprocess(options, LabProtocol::Rumor)?.rumor,
            swim: run_in_subprocess(options, LabProtocol::Swim)?.swim,
            topology: run_in_subprocess(options, LabProtocol::Topology)?.topology,
        },
    };
    format.print(&report, || print(&report));
    Ok(ExitCode::SUCCESS)
}

/// Measures one protocol in a child process. In a shared process the second protocol would reuse
/// memory that the first had freed, and appear to need less.
fn run_in_subprocess(options: &LabOptions, protocol: LabProtocol) -> Result<Report> {
    let mut command =
        Command::new(std::env::current_exe().context("cannot locate the current executable")?);
    let name = protocol.to_possible_value().expect("no variant is skipped");
    command.args(["bench", "lab", "-o", "json", "--protocol", name.get_name()]);
    command.args([
        "--span",
        &humantime::format_duration(options.span).to_string(),
        "--seed",
        &options.seed.to_string(),
    ]);
    command.args(options.nodes.iter().flat_map(|nodes| ["--nodes".into(), nodes.to_string()]));
    let output =
        command.stderr(Stdio::inherit()).output().context("cannot start the benchmark process")?;
    ensure!(output.status.success(), "the {} benchmark failed: {}", name.get_name(), output.status);
    serde_json::from_slice(&output.stdout)
        .context("cannot parse the output of the benchmark process")
}

/// Runs a simulation to its end. Returns the number of events, the seconds, the bytes of memory and
/// the number of nodes reached.
fn timed<R: Run>(make: impl FnOnce() -> R) -> Result<(u64, f64, u64, u64)> {
    let before = process::resident()?;
    let mut run = make();
    let bar = progress(0, "virtual seconds");
    let start = Instant::now();
    while run.advance() {
        bar.inc(1);
    }
    let wall_s = start.elapsed().as_secs_f64();
    Ok((run.events(), wall_s, process::resident()?.saturating_sub(before), run.known()))
}

fn push(options: &LabOptions) -> Result<Push> {
    let nodes = options.nodes.unwrap_or(1_000_000);
    let (events, wall_s, bytes, known) = timed(|| Simulated::new(nodes, options.seed))?;
    let (hand_events, hand_s, hand_bytes, _) = timed(|| Baseline::new(nodes, options.seed))?;
    let rate = events as f64 / wall_s;
    let baseline_rate = hand_events as f64 / hand_s;
    Ok(Push {
        nodes,
        reached: known as f64 / f64::from(nodes),
        events,
        wall_s,
        events_per_s: rate,
        by_hand_events_per_s: baseline_rate,
        of_by_hand: rate / baseline_rate,
        bytes_per_node: bytes as f64 / f64::from(nodes),
        by_hand_bytes_per_node: hand_bytes as f64 / f64::from(nodes),
    })
}

fn quiet(options: &LabOptions) -> Result<IdleSwim> {
    let nodes = options.nodes.unwrap_or(100_000);
    let before = process::resident()?;
    let mut cluster = Cluster::new(nodes, options.seed);
    cluster.run(WARM_UP);
    let steps = (options.span.as_secs()).max(1);
    let bar = progress(steps, "virtual seconds");
    let start = Instant::now();
    let mut events = 0;
    for _ in 0..steps {
        events += cluster.run(PROGRESS_STEP);
        bar.inc(1);
    }
    let wall_s = start.elapsed().as_secs_f64();
    let virtual_s = steps as f64;
    let bytes = process::resident()?.saturating_sub(before);
    Ok(IdleSwim {
        nodes,
        virtual_s,
        wall_s,
        times_real: virtual_s / wall_s,
        events,
        events_per_s: events as f64 / wall_s,
        bytes_per_node: bytes as f64 / f64::from(nodes),
        suspicions: cluster.suspicions(),
    })
}

/// Measures the run without a topology and then each model. The trials are interleaved, so that
/// drift affects all equally.
fn topologies(options: &LabOptions) -> Vec<TopologyCost> {
    let nodes = options.nodes.unwrap_or(100_000);
    let models: Vec<Option<Model>> = std::iter::once(None).chain(Model::ALL.map(Some)).collect();
    let mut fastest = vec![(0, f64::INFINITY); models.len()];
    let bar = progress(TOPOLOGY_TRIALS * models.len() as u64, "runs");
    for _ in 0..TOPOLOGY_TRIALS {
        for (model, fastest) in models.iter().zip(&mut fastest) {
            let start = Instant::now();
            let events = topology::pull(*model, nodes, options.seed);
            *fastest = (events, fastest.1.min(start.elapsed().as_nanos() as f64 / events as f64));
            bar.inc(1);
        }
    }
    let cost = |(model, &(events, ns_per_event)): (&Option<Model>, &(u64, f64))| {
        let name = model.map_or(Topology::COMPLETE, Model::name).to_owned();
        TopologyCost { name, nodes, events, ns_per_event, of_complete: ns_per_event / fastest[0].1 }
    };
    models.iter().zip(&fastest).map(cost).collect()
}

fn print(report: &Report) {
    if let Some(push) = &report.rumor {
        println!(
            "one rumor pushed among {} nodes, {:.2} % reached",
            push.nodes,
            push.reached * 100.0
        );
        let mut table = Table::of_figures();
        table.row(["events/s", &format!("{:.0}", push.events_per_s)]);
        table.row(["baseline events/s", &format!("{:.0}", push.by_hand_events_per_s)]);
        table.row(["ratio to baseline", &format!("{:.2}", push.of_by_hand)]);
        table.row(["bytes/node", &format!("{:.0}", push.bytes_per_node)]);
        table.row(["baseline bytes/node", &format!("{:.0}", push.by_hand_bytes_per_node)]);
        table.print();
    }
    if let Some(quiet) = &report.swim {
        println!("{} idle SWIM nodes for {} virtual seconds", quiet.nodes, quiet.virtual_s);
        let mut table = Table::of_figures();
        table.row(["times real time", &format!("{:.1}", quiet.times_real)]);
        table.row(["events/s", &format!("{:.0}", quiet.events_per_s)]);
        table.row(["bytes/node", &format!("{:.0}", quiet.bytes_per_node)]);
        table.row(["suspicions", &quiet.suspicions.to_string()]);
        table.print();
    }
    if let Some(costs @ [complete, ..]) = report.topology.as_deref() {
        println!(
            "{} cycles of pull among {} nodes; an event is a timer or a message",
            topology::cycles(complete.nodes),
            complete.nodes
        );
        let mut table = Table::of_figures();
        table.row(["topology", "ns/event", "ratio"]);
        for cost in costs {
            table.row([
                &cost.name,
                &format!("{:.1}", cost.ns_per_event),
                &format!("{:.2}", cost.of_complete),
            ]);
        }
        table.print();
    }
}
