//! `bruit lab run state`: the exchange of endpoint state, round by round.

use crate::cli::{Format, RunStateOptions};
use crate::lab::layout;
use crate::lab::memory::{self, Growth};
use crate::output;
use anyhow::{Context, Result};
use bruit_lab::rounds::{self, RoundRecord};
use std::process::ExitCode;

/// The largest cluster for which every exchange is listed. More would not fit on a screen.
const MAX_LISTED_NODES: u32 = 16;

/// Runs `lab run state`.
pub(crate) fn run(options: &RunStateOptions, format: Format) -> Result<ExitCode> {
    let RunStateOptions { peers, nodes, seed } = *options;
    let simulate = |nodes| rounds::run(rounds::Options { nodes, peers, seed });
    memory::ensure_simulation_fits(nodes, Growth::Quadratic, &|nodes| _ = simulate(nodes));
    let seen = simulate(nodes).context("the simulated cluster did not converge")?;
    if format == Format::Text {
        println!("{nodes} nodes, {peers} random peers per round; node 0 sets a value");
    }
    for round in &seen {
        match format {
            Format::Json => output::json(round),
            Format::Text => layout::print_item(&format!(
                "round {:>2}: {:>4} of {nodes} have it; {}",
                round.round,
                round.know,
                picks(round, nodes)
            )),
        }
    }
    let all = seen.last().is_some_and(|last| last.know == nodes);
    Ok(output::exit_code(all))
}

/// Lists the round's exchanges, or in a large cluster counts the nodes that were contacted.
fn picks(seen: &RoundRecord, nodes: u32) -> String {
    if nodes <= MAX_LISTED_NODES {
        let pairs: Vec<String> =
            seen.picks.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        return pairs.join(" ");
    }
    let mut times = vec![0; nodes as usize];
    for (_, to) in seen.picks.iter() {
        times[*to as usize] += 1;
    }
    let picked = times.iter().filter(|times| **times > 0).count();
    format!(
        "{picked} nodes were contacted, at most {} times each",
        times.iter().max().copied().unwrap_or(0)
    )
}
