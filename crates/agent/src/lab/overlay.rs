//! `bruit lab run hyparview`, `plumtree` and `cyclon`: partial views of which a share fails.

use crate::cli::Format;
use crate::output;
use anyhow::Result;
use bruit_lab::experiment::Share;
use bruit_lab::overlay::{self, Outcome, Protocol, Setup};
use serde_json::json;
use std::process::ExitCode;

/// Runs it, and fails if the nodes that are left are not one island in the end.
pub(crate) fn run(setup: &Setup, format: Format) -> Result<ExitCode> {
    let outcome = overlay::run(setup);
    let Outcome { live, ref items, copies, control, degree, largest } = outcome;
    let [first, last] = [items.first(), items.last()].map(|item| item.map_or(0.0, |item| item.reached));
    let hops = items.iter().map(|item| item.hops).max().unwrap_or(0);
    // An item goes to all but who sends it.
    let [copies, control] = [copies, control].map(|messages| messages / f64::from(live.max(2) - 1));
    match format {
        Format::Json => output::json(&json!({
            "live": live, "reached": outcome.reached(), "first": first, "last": last, "copies": copies, "control": control,
            "hops": hops, "degree": degree, "largest_island": largest, "seed": setup.seed, "replay": command(setup),
        })),
        Format::Text => {
            let percent = |share: f64| format!("{:.2}%", share * 100.0);
            println!("{live} of {} nodes left, {largest} of them in the largest island", setup.nodes);
            println!(
                "items reached {} of them: the first {}, the last {}",
                percent(outcome.reached()),
                percent(first),
                percent(last)
            );
            println!(
                "copies {copies:.3}  other messages {control:.3} a node and item  at most {hops} hops  {degree:.3} neighbours"
            );
            println!("{}", command(setup));
        }
    }
    Ok(output::exit_code(largest == live))
}

/// The command that runs it again.
fn command(setup: &Setup) -> String {
    let Setup { protocol, nodes, settle, fail_ppm, items, loss_ppm, seed, .. } = *setup;
    let protocol = match protocol {
        Protocol::HyParView { passive } => format!("hyparview --passive {passive}"),
        Protocol::Plumtree { passive } => format!("plumtree --passive {passive}"),
        Protocol::Cyclon => "cyclon".into(),
    };
    let (fail, loss) = (Share(fail_ppm), Share(loss_ppm));
    format!(
        "bruit lab run {protocol} --nodes {nodes} --fail {fail} --items {items} --loss {loss} --cycles {settle} --seed {seed}"
    )
}
