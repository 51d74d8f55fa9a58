//! `bruit lab run hyparview`, `plumtree` and `cyclon`: partial views under mass failure.

use crate::cli::Format;
use crate::lab::layout::{self, DIGITS, number, percent};
use crate::lab::memory::{self, Growth};
use crate::output;
use crate::text::Table;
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
            layout::print_item(description(setup.protocol));
            println!();
            layout::print_item(&format!(
                "{} nodes, of which {} fail at once; the survivors then broadcast {} items",
                setup.nodes,
                Share(setup.fail_ppm),
                setup.items
            ));
            let mut table = Table::of_figures();
            for (label, value) in [
                ("survivors", number(live.into(), DIGITS)),
                ("  connected to each other at the end", number(largest.into(), DIGITS)),
                ("  reached by the first item", percent(first, DIGITS)),
                ("  reached by the last item", percent(last, DIGITS)),
                ("  reached on average", percent(outcome.reached(), DIGITS)),
                ("neighbours per node", number(degree, DIGITS)),
                ("copies per node and item", number(copies, DIGITS)),
                ("other messages per node and item", number(control, DIGITS)),
                ("most hops of an item", hops.to_string()),
            ] {
                table.row([label.into(), value]);
            }
            table.print();
            println!();
            layout::print_command(&command(setup));
        }
    }
    Ok(output::exit_code(largest == live))
}

fn description(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::HyParView { .. } => {
            "HyParView: instead of tracking all members, each node links to a few neighbours, \
             and forwards each item to them. The links form an overlay network. A node replaces \
             failed neighbours from a list of spare peers, which gossip keeps fresh."
        }
        Protocol::Plumtree { .. } => {
            "Plumtree: each node links to a few neighbours. Items travel along a tree of these \
             links, and the other links carry only announcements, which repair the tree."
        }
        Protocol::Cyclon => {
            "Cyclon: each node keeps a random sample of the members, and forwards each item to a \
             few of them. Nodes swap parts of their samples, but do not monitor their peers."
        }
    }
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
