//! `bruit lab compare`: protocols, or failure detectors, under the same faults.

use crate::cli::{CompareOptions, Compared, Detector, DetectorOptions, Format};
use crate::lab::memory::{self, Growth};
use crate::lab::{experiment, layout};
use crate::output;
use crate::text::Table;
use anyhow::{Context, Result};
use bruit_lab::compare::{self, Row};
use serde::Serialize;
use std::process::ExitCode;

const SWIM: &str = "SWIM: each node pings one member per period, and asks others to try if no \
                    ack arrives. It then gossips a suspicion, and the member is declared dead \
                    unless it refutes in time.";
const PHI: &str = "Phi accrual: nodes gossip heartbeats. Each declares a member dead once its \
                   silence has become improbable, given the earlier intervals between its \
                   heartbeats.";
const LEGEND: &str = "first, all: time until one survivor, and every survivor, had detected the \
                      crash. false positives: live nodes declared dead. traffic: sent per node \
                      before the crash.";

/// The JSON output for one detector.
#[derive(Serialize)]
struct Report {
    detector: &'static str,
    #[serde(flatten)]
    row: Row,
}

/// Runs `lab compare`.
pub(crate) fn run(options: &CompareOptions, format: Format) -> Result<ExitCode> {
    match options.compared().unwrap_or_else(|error| output::usage_error(&error)) {
        Compared::Detectors(options) => detectors(&options, format),
        Compared::Setups(setups, environment) => {
            experiment::compare(&setups, &environment, options.links, format)
        }
    }
}

fn detectors(options: &DetectorOptions, format: Format) -> Result<ExitCode> {
    let DetectorOptions { crash, nodes, loss, seed, .. } = *options;
    anyhow::ensure!(
        crash + 2 <= nodes,
        "cannot crash {crash} of {nodes} nodes: at least two must survive"
    );
    let simulate =
        |nodes, crash| compare::run(compare::Options { nodes, crash, loss_ppm: loss.0, seed });
    memory::ensure_simulation_fits(nodes, Growth::Quadratic, &|nodes| _ = simulate(nodes, 1));
    let compared = simulate(nodes, crash).context("the simulated cluster did not converge")?;
    let mut table = Table::of_figures();
    table.row(["", "first", "all", "false positives", "traffic"]);
    let mut complete = 0;
    for detector in &options.detectors {
        let (detector, about, row) = match detector {
            Detector::Swim => ("swim", SWIM, compared.swim),
            Detector::Phi => ("phi", PHI, compared.phi),
        };
        match format {
            Format::Json => output::json(&Report { detector, row }),
            Format::Text => {
                layout::print_item(about);
                complete += usize::from(row.all_s.is_some());
                let time = |s: Option<f64>| s.map_or("never".into(), |s| format!("{s:.1} s"));
                let Row { first_s, all_s, false_positives, bytes_per_node_s } = row;
                table.row([
                    detector.into(),
                    time(first_s),
                    time(all_s),
                    false_positives.to_string(),
                    layout::number(bytes_per_node_s.round(), layout::DIGITS) + " B/s",
                ]);
            }
        }
    }
    if format == Format::Text {
        println!("\n{nodes} nodes, {}% packet loss, {crash} crashed", f64::from(loss.0) / 10_000.0);
        table.print();
        println!();
        layout::print_paragraph(LEGEND);
        println!("{complete} of {} detectors informed every survivor", options.detectors.len());
    }
    let found = compared.swim.all_s.and(compared.phi.all_s).is_some();
    Ok(output::exit_code(found))
}
