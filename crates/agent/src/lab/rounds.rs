//! `bruit lab run state`: the exchange of endpoint state, round by round.

use crate::cli::{Format, RunStateOptions};
use crate::output;
use anyhow::{Context, Result};
use bruit_lab::rounds::{self, Seen};
use std::process::ExitCode;

/// Picks of more nodes do not fit a screen.
const SHOWN: u32 = 16;

/// `lab run state`.
pub(crate) fn run(options: &RunStateOptions, format: Format) -> Result<ExitCode> {
    let RunStateOptions { peers, nodes, seed } = *options;
    let seen = rounds::run(rounds::Options { nodes, peers, seed }).context("the nodes never knew each other")?;
    if format == Format::Text {
        println!("{nodes} nodes, {peers} random peers a round; node 0 says something");
    }
    for round in &seen {
        match format {
            Format::Json => output::json(round),
            Format::Text => println!("round {:>2}: {:>4} of {nodes} know it; {}", round.round, round.know, picks(round, nodes)),
        }
    }
    let all = seen.last().is_some_and(|last| last.know == nodes);
    Ok(output::exit_code(all))
}

/// Who talked to whom, or how many were talked to.
fn picks(seen: &Seen, nodes: u32) -> String {
    if nodes <= SHOWN {
        let pairs: Vec<String> = seen.picks.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        return pairs.join(" ");
    }
    let mut times = vec![0; nodes as usize];
    seen.picks.iter().for_each(|(_, to)| times[*to as usize] += 1);
    let picked = times.iter().filter(|times| **times > 0).count();
    format!("{picked} were picked, one {} times", times.iter().max().copied().unwrap_or(0))
}
