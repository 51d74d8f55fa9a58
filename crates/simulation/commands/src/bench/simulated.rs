//! `bruit bench stack` and `bruit bench scale`: default agents in the simulator.

use super::cell;
use crate::cli::{Format, NetworkOptions, ScaleOptions, StackOptions};
use crate::output::{self, progress};
use crate::text::{Align, Table};
use bruit::service::MAX_INSTANCES;
use bruit_daemon::process;
use bruit_lab::bench::scale::{Phase, Scenario};
use bruit_lab::bench::{Spread, stack, turnover};
use bruit_lab::{Bandwidth, Links};
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;

/// The memory that a simulated agent needs for each member, in bytes.
const BYTES_PER_MEMBER: u64 = 3_000;

/// Returns links whose latency varies as much as by default, around half of the round-trip time.
fn links(options: &NetworkOptions) -> Links {
    let default = Links::default();
    let floor_us = (options.rtt.as_micros() as u32 - default.spread_us) / 2;
    Links { floor_us, loss_ppm: options.loss.0, ..default }
}

fn describe(options: &NetworkOptions) -> String {
    format!("round trip {:?}, {} % loss", options.rtt, f64::from(options.loss.0) / 1e4)
}

/// Returns how many clusters of `nodes` agents fit in free memory. Exits with a usage error if none
/// does.
fn clusters_that_fit(nodes: u32) -> usize {
    let Ok(free) = process::free() else { return usize::MAX };
    let need = u64::from(nodes).pow(2) * BYTES_PER_MEMBER;
    if need > free {
        let need = need as f64 / 1e9;
        let free = free as f64 / 1e9;
        output::usage_error(&format!(
            "{nodes} agents would need about {need:.1} GB of memory, but {free:.1} GB are free"
        ));
    }
    (free / need) as usize
}

/// Runs `bench stack`.
pub(crate) fn stack(options: &StackOptions, format: Format) -> ExitCode {
    let &StackOptions { nodes, trials, seed, events, .. } = options;
    let links = links(&options.network);
    let values = options.values.clone();
    let site_link = options.site_link.map(|kbit| Bandwidth { kbit, queue: kbit * 125 });
    let threads = output::threads().min(clusters_that_fit(nodes));
    let bar = progress(stack::STEPS * u64::from(trials), "steps");
    let summary = stack::measure(
        &stack::Options { nodes, trials, seed, links, values, site_link, events, threads },
        &|name| super::step(&bar, name),
    );
    bar.finish_and_clear();
    format.print(&json!({ "nodes": nodes, "trials": trials, "figures": summary }), || {
        println!("{nodes} simulated agents, {}, {trials} trials", describe(&options.network));
        let mut table = Table::of_figures();
        table.row(["", "min", "median", "max"]);
        for (name, Spread { min, median, max }) in summary.rows() {
            table.row([name.clone(), cell(*min), cell(*median), cell(*max)]);
        }
        table.print();
    });
    ExitCode::SUCCESS
}

/// A phase of `bench scale`, with what it cost the simulator. That includes the simulated network
/// and disks.
#[derive(Serialize)]
struct Measured {
    phase: &'static str,
    #[serde(flatten)]
    result: Phase,
    /// The growth of the simulator's peak resident memory since the first phase began, divided by
    /// the number of agents.
    memory_kib_per_node: Option<f64>,
    cpu_ms_per_node: f64,
}

impl Measured {
    fn print(&self) {
        let Measured { phase, result, .. } = self;
        println!("{phase}");
        let mut table = Table::of_figures();
        for (name, value) in [
            ("running", result.running.to_string()),
            ("converged_s", cell(result.converged_s)),
            ("false_deaths", result.false_deaths.to_string()),
            ("bytes_per_node", format!("{:.0}", result.bytes_per_node)),
            ("datagrams_per_node", format!("{:.1}", result.datagrams_per_node)),
            ("connections_per_node", format!("{:.1}", result.connections_per_node)),
            ("busiest_node_bytes", result.busiest_node_bytes.to_string()),
            ("idle_bytes_per_node_s", format!("{:.1}", result.idle_bytes_per_node_s)),
            (
                "memory_kib_per_node",
                self.memory_kib_per_node.map_or("unknown".into(), |kib| format!("{kib:.0}")),
            ),
            ("cpu_ms_per_node", format!("{:.1}", self.cpu_ms_per_node)),
        ] {
            table.row([format!("  {name}"), value]);
        }
        table.print();
    }
}

/// Runs `bench scale`. Exits 1 if a phase did not converge or had false deaths.
pub(crate) fn scale(options: &ScaleOptions, format: Format) -> ExitCode {
    clusters_that_fit(options.nodes);
    if let Some(count) = options.turnover {
        return turnover(options, count, format);
    }
    if format == Format::Text {
        println!(
            "{} simulated agents, {}, restarted in {} batches",
            options.nodes,
            describe(&options.network),
            options.batches
        );
    }
    let bar = progress(4, "phases");
    let ticking = bar.clone();
    let mut shown = Duration::ZERO;
    let on_tick = Box::new(move |now: Duration| {
        if now >= shown + Duration::from_millis(10) {
            shown = now;
            ticking.set_message(format!("{:.2} virtual seconds", now.as_secs_f64()));
        }
    });
    let nodes = f64::from(options.nodes);
    let baseline = process::resident().ok();
    let mut cluster = Scenario::new(options.nodes, options.seed, links(&options.network), on_tick);
    let mut measure = |phase, run: &dyn Fn(&mut Scenario) -> Phase| {
        let start = process::cpu_of_thread();
        let result = run(&mut cluster);
        let cpu_ms_per_node = (process::cpu_of_thread() - start).as_secs_f64() * 1e3 / nodes;
        let growth = process::peak()
            .ok()
            .zip(baseline)
            .map(|(peak, baseline)| peak.saturating_sub(baseline));
        let memory_kib_per_node = growth.map(|bytes| bytes as f64 / 1024.0 / nodes);
        let measured = Measured { phase, result, memory_kib_per_node, cpu_ms_per_node };
        if format == Format::Text {
            bar.suspend(|| measured.print());
        }
        bar.inc(1);
        measured
    };
    let phases = [
        measure("cold start", &Scenario::cold_start),
        measure("rolling restart", &|cluster| cluster.rolling_restart(options.batches)),
        measure("loss of a third", &Scenario::lose_third),
        measure("loss of nine tenths", &Scenario::lose_most),
    ];
    bar.finish_and_clear();
    if format == Format::Json {
        output::json(
            &json!({ "nodes": options.nodes, "batches": options.batches, "phases": phases }),
        );
    }
    output::exit_code(
        phases
            .iter()
            .all(|phase| phase.result.converged_s.is_some() && phase.result.false_deaths == 0),
    )
}

/// A sample of `bench scale --turnover`, with the simulator's resident memory.
#[derive(Serialize)]
struct TurnoverRow {
    #[serde(flatten)]
    sample: turnover::Sample,
    memory_bytes: Option<u64>,
}

/// Runs `bench scale --turnover`. Exits 1 if the agents' views differed in a sample.
fn turnover(options: &ScaleOptions, count: u32, format: Format) -> ExitCode {
    let &ScaleOptions { nodes, instances, seed, .. } = options;
    let links = links(&options.network);
    let size = turnover::Options { nodes, instances, seed, links };
    if size.peak_instances() > MAX_INSTANCES {
        output::usage_error(&format!(
            "the run needs {} instances, but a cluster has at most {MAX_INSTANCES}; lower --nodes \
             or --instances",
            size.peak_instances()
        ));
    }
    let bar = progress(u64::from(count) + 1, "steps");
    let mut cluster = turnover::Scenario::new(&size);
    let mut rows = Vec::new();
    for departed in 0..=count {
        if departed > 0 {
            cluster.replace_one();
        }
        if departed == count || departed.is_multiple_of(count.div_ceil(10)) {
            let sample = cluster.sample();
            rows.push(TurnoverRow { sample, memory_bytes: process::resident().ok() });
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    format.print(&json!({ "nodes": nodes, "instances": instances, "samples": rows }), || {
        let network = describe(&options.network);
        println!("{nodes} simulated agents with {instances} instances each, {network}");
        print_turnover(&rows);
    });
    output::exit_code(rows.iter().all(|row| row.sample.views_agree))
}

fn print_turnover(rows: &[TurnoverRow]) {
    let kilobytes = |bytes: f64| format!("{:.1} kB", bytes / 1e3);
    let change =
        |cost: turnover::ChangeCost| format!("{}, {:.0} ms", kilobytes(cost.bytes), cost.ms);
    let mut table = Table::new(&[Align::Right; 10]);
    table.row([
        "DEPARTED", "VIEWS", "ENTRIES", "MEMORY", "IDLE", "STATE", "HISTORY", "JOIN", "ADD",
        "REMOVE",
    ]);
    for TurnoverRow { sample, memory_bytes } in rows {
        table.row([
            sample.departed.to_string(),
            if sample.views_agree { "agree" } else { "differ" }.to_owned(),
            sample.state_entries.to_string(),
            memory_bytes.map_or("unknown".into(), |bytes| format!("{} MiB", bytes >> 20)),
            format!("{:.0} B/s", sample.idle_bytes_per_node_s),
            kilobytes(sample.state_bytes as f64),
            kilobytes(sample.history_bytes as f64),
            kilobytes(sample.join_bytes),
            change(sample.addition),
            change(sample.removal),
        ]);
    }
    table.print();
}
