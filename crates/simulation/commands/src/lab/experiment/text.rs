//! The text output of `lab run` and `lab compare`.

use super::{CycleReport, Report, hex};
use crate::cli::Format;
use crate::lab::layout::{self, DIGITS, Row, number, percent};
use crate::lab::topology::Prepared;
use crate::text::print_lines;
use bruit_lab::experiment::{Crash, Experiment, Outcome, Round, Runnable, Share};

/// The width of the bar that represents all live nodes, in characters, if there is room.
const BAR_WIDTH: usize = 20;
/// The fewest wasted messages per node that are not rounded to zero.
const MIN_WASTE: f64 = 0.005;
const HEADER: [&str; 10] =
    ["missed", "copies", "messages", "bytes", "wasted", "t50", "t99", "last", "cycles", "error"];
const LEGEND: &str = "missed: live nodes that never got the item. Per node: copies of it sent, \
                      all messages received, bytes sent. t50, t99, last: the cycle (round) in \
                      which it reached 50%, 99% and its last node. cycles: the length of the run.";
const CHURN_LEGEND: &str = "With churn, missed, t50, t99 and last count only the nodes that could \
                            have received the item: those that were live from the start until \
                            the last of them got it.";
const AVERAGING_LEGEND: &str = "The item is the average of all nodes' values: a node has it if \
                                its estimate is accurate, by default to 1%. error: of the final \
                                estimates (root mean square).";
const STATES_LEGEND: &str = "A node is susceptible (.) without the item, infective (#) while it \
                             spreads it, then removed (=).";

/// Describes the protocols and their environment.
pub(super) fn print_introduction(runs: &[Prepared]) {
    let mut printed = Vec::new();
    for description in runs.iter().flat_map(|run| run.setup.descriptions()) {
        if !printed.contains(&description) {
            layout::print_item(&description);
            printed.push(description);
        }
    }
    println!();
    layout::print_item(&world(&runs[0].experiment));
}

/// Describes the simulated environment.
fn world(experiment: &Experiment) -> String {
    let Experiment { nodes, seed, loss_ppm, crash, churn_ppm, cut, latency, .. } = experiment;
    let mut words =
        vec![format!("{nodes} nodes"), format!("{} of messages lost", Share(*loss_ppm))];
    words.extend(crash.map(|crash| match crash {
        Crash::Root { ppm } => format!("the origin crashes after {} of its copies", Share(ppm)),
        Crash::Nodes { ppm, after } => format!("{} crash after cycle {after}", Share(ppm)),
    }));
    words.extend((*churn_ppm > 0).then(|| format!("{} churn per cycle", Share(*churn_ppm))));
    words.extend(cut.map(|cut| format!("partitioned in cycles {cut}")));
    words.extend(latency.map(|latency| format!("latency {latency}")));
    words.push(format!("seed {seed}"));
    words.join(", ")
}

/// Prints a run cycle by cycle.
#[derive(Default)]
pub(crate) struct Steps {
    /// The width of the bar, once the header has been printed.
    bar_width: Option<usize>,
}

impl Steps {
    /// Prints one cycle. A timed run also has the trace hash so far.
    pub(crate) fn show(&mut self, round: &Round, hash: Option<u64>, format: Format) {
        let cycle = CycleReport { round, hash: hash.map(hex) };
        format.print(&cycle, || self.print(&cycle));
    }

    /// Prints a cycle's counts, with a bar of the removed, infective and susceptible nodes.
    fn print(&mut self, CycleReport { round, hash }: &CycleReport<'_>) {
        let Round { cycle, susceptible, infective, removed, messages, error } = **round;
        let error = error.map_or(String::new(), |error| format!(" {:>10}", percent(error, DIGITS)));
        let hash = hash.as_ref().map_or(String::new(), |hash| format!("  {hash}"));
        let counts =
            format!("{susceptible:>12} {infective:>10} {removed:>8} {messages:>9}{error}{hash}");
        let width = *self.bar_width.get_or_insert_with(|| {
            let room = layout::width().saturating_sub("cycle   ".len() + counts.len());
            let width = room.clamp("nodes".len(), BAR_WIDTH);
            layout::print_paragraph(STATES_LEGEND);
            println!(
                "\ncycle  {:width$}  susceptible  infective  removed  messages{}{}",
                "nodes",
                if error.is_empty() { "" } else { "      error" },
                if hash.is_empty() { "" } else { "  hash" }
            );
            width
        });
        let cells = |nodes: u32| nodes as usize * width / round.live() as usize;
        let bar =
            "=".repeat(cells(removed)) + &"#".repeat(cells(round.informed()) - cells(removed));
        println!("{cycle:>5}  {bar:.<width$} {counts}");
    }
}

/// Prints a table with one row per run, its legend, and the remarks on each run.
pub(super) fn print_results(names: &[String], runs: &[Prepared], reports: &[Report]) {
    let has_waste = reports.iter().any(|report| report.outcome.wasted >= MIN_WASTE);
    let row = |(name, report): (&String, &Report)| Row {
        label: name.clone(),
        cells: cells(&report.outcome, has_waste),
    };
    let rows: Vec<Row> = names.iter().zip(reports).map(row).collect();
    print_lines(&layout::table(&HEADER, &rows));
    println!();
    layout::print_paragraph(LEGEND);
    if has_waste {
        layout::print_paragraph(
            "wasted: messages sent to nodes that had crashed or left, per node.",
        );
    }
    if omits_new_nodes(reports) {
        layout::print_paragraph(CHURN_LEGEND);
    }
    if runs.iter().any(|run| run.runnable.estimates()) {
        layout::print_paragraph(AVERAGING_LEGEND);
    }
    let mut graph = String::new();
    for ((name, run), report) in names.iter().zip(runs).zip(reports) {
        if let Some(topology) = &report.topology {
            if graph != topology.graph() {
                graph = topology.graph();
                layout::print_item(&graph);
            }
            layout::print_item(&format!("{name}: {}", topology.traffic()));
            topology.print_links();
        }
        for remark in remarks(run, &report.outcome) {
            layout::print_item(&format!("{name}: {remark}"));
        }
    }
}

fn omits_new_nodes(reports: &[Report]) -> bool {
    reports.iter().any(|report| report.outcome.final_residue.is_some())
}

/// Prints how many runs reached every node. If none did, it names the best.
pub(super) fn print_count(names: &[String], reports: &[Report]) {
    let residues = || reports.iter().map(|report| report.outcome.residue);
    let complete = residues().filter(|residue| *residue == 0.0).count();
    let kind = if omits_new_nodes(reports) { "counted" } else { "live" };
    let mut text = format!("{complete} of {} protocols reached every {kind} node", reports.len());
    let least = residues().fold(1.0, f64::min);
    let best: Vec<_> =
        names.iter().zip(residues()).filter(|(_, residue)| *residue == least).collect();
    if complete == 0
        && reports.len() > 1
        && let [(name, _)] = best[..]
    {
        text += &format!("; {name} came closest, with {}", percent(1.0 - least, DIGITS));
    }
    layout::print_item(&text);
}

/// Formats the results in the order of [`HEADER`].
fn cells(outcome: &Outcome, with_waste: bool) -> Vec<String> {
    let time = |cycles: Option<f64>| {
        cycles.map_or("never".into(), |cycles| number((cycles * 1e3).round() / 1e3, DIGITS))
    };
    vec![
        percent(outcome.residue, 2),
        format!("{:.2}", outcome.traffic),
        format!("{:.2}", outcome.messages),
        outcome.bytes.map(|bytes| number(bytes.round(), DIGITS)).unwrap_or_default(),
        if with_waste { format!("{:.2}", outcome.wasted) } else { String::new() },
        time(outcome.t50),
        time(outcome.t99),
        time(Some(outcome.last)),
        number(outcome.cycles as f64, DIGITS),
        outcome.error.map(|error| format!("{:.4}%", error * 100.0)).unwrap_or_default(),
    ]
}

fn remarks(run: &Prepared, outcome: &Outcome) -> Vec<String> {
    let mut remarks = Vec::new();
    if let Some(copies) = outcome.origin_copies {
        remarks.push(format!("the origin sent {} of {} copies", copies.sent, copies.planned));
    }
    if outcome.found > 0.0 {
        remarks.push(format!("anti-entropy reached {} of the nodes", percent(outcome.found, 2)));
    }
    if let Some(residue) = outcome.final_residue {
        let share = percent(residue, 2);
        remarks.push(format!("{share} lack the item at the end, if new nodes count too"));
    }
    remarks.extend(caveats(&run.runnable, &run.experiment, outcome));
    remarks.extend(cut_off_note(outcome));
    remarks
}

/// Returns the reasons why an outcome is easy to misinterpret.
pub(crate) fn caveats(
    runnable: &Runnable,
    experiment: &Experiment,
    outcome: &Outcome,
) -> Vec<String> {
    let cycles = outcome.cycles;
    let untested = |fault| {
        format!("the run ended in cycle {cycles}, so its results do not include the {fault}")
    };
    let mut caveats = Vec::new();
    if let Some(Crash::Nodes { after, .. }) = experiment.crash
        && cycles < after
    {
        caveats.push(untested(format!("crash after cycle {after}")));
    }
    if let Some(cut) = experiment.cut
        && cycles < cut.from
    {
        caveats.push(untested(format!("partition from cycle {}", cut.from)));
    }
    caveats.extend(runnable.caveat(experiment).map(String::from));
    caveats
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
