//! `bruit lab run hyparview`, `plumtree` and `cyclon`: partial views under mass failure.

use crate::cli::Format;
use crate::lab::memory::{self, Growth};
use crate::output;
use anyhow::Result;
use bruit_lab::experiment::Share;
use bruit_lab::overlay::{self, Outcome, Protocol, Setup};
use serde_json::json;
use std::process::ExitCode;

/// Runs the experiment. Exits 1 if the surviving nodes end up partitioned.
pub(crate) fn run(setup: &Setup, format: Format) -> Result<ExitCode> {
    memory::ensure_simulation_fits(setup.nodes, Growth::Linear, &|nodes| {
        _ = overlay::run(&Setup { nodes, ..setup.clone() })
    });
    let outcome = overlay::run(setup);
    let Outcome { live, ref items, copies, control, degree, largest } = outcome;
    let [first, last] =
        [items.first(), items.last()].map(|item| item.map_or(0.0, |item| item.reached));
    let hops = items.iter().map(|item| item.hops).max().unwrap_or(0);
    // Normalise per receiver: an item goes to every live node except its sender.
    let [copies, control] = [copies, control].map(|messages| messages / f64::from(live.max(2) - 1));
    match format {
        Format::Json => output::json(&json!({
            "live": live,
            "reached": outcome.reached(),
            "first": first,
            "last": last,
            "copies": copies,
            "control": control,
            "hops": hops,
            "degree": degree,
            "largest_island": largest,
            "seed": setup.seed,
            "replay": command(setup),
        })),
        Format::Text => {
            let percent = |share: f64| format!("{:.2}%", share * 100.0);
            println!(
                "{live} of {} nodes survived, {largest} of them in the largest connected component",
                setup.nodes
            );
            println!(
                "items reached {} of them: the first {}, the last {}",
                percent(outcome.reached()),
                percent(first),
                percent(last)
            );
            println!(
                "copies {copies:.3}  other messages {control:.3} per node and item  at most \
                 {hops} hops  {degree:.3} neighbours"
            );
            println!("{}", command(setup));
        }
    }
    Ok(output::exit_code(largest == live))
}

/// Returns the command line that reproduces the run.
fn command(setup: &Setup) -> String {
    let Setup { protocol, nodes, settle, fail_ppm, items, loss_ppm, seed, .. } = *setup;
    let protocol = match protocol {
        Protocol::HyParView { passive } => format!("hyparview --passive {passive}"),
        Protocol::Plumtree { passive } => format!("plumtree --passive {passive}"),
        Protocol::Cyclon => "cyclon".into(),
    };
    let fail = Share(fail_ppm);
    let loss = Share(loss_ppm);
    format!(
        "bruit lab run {protocol} --nodes {nodes} --fail {fail} --items {items} --loss {loss} \
         --cycles {settle} --seed {seed}"
    )
}
