//! Text output of `bruit state`.

use super::{Failure, decode, millis, plain, sanitize, seconds, table, timestamp};
use crate::cli::StateCommand;
use crate::client::reset::Rebuilt;
use bruit_api::state::{
    Detector, Disagreement, Endpoint, Exchange, NodePhi, PhiReport, Removed, StateValue,
};
use bruit_dashboard::unix_ms;
use serde_json::Value;
use std::time::SystemTime;

pub(super) fn text(command: &StateCommand, body: &Value) -> Result<(), Failure> {
    match command {
        StateCommand::Set { .. } => {
            let value: StateValue = decode(body)?;
            println!("{} at version {}", assignment(&value), value.version);
        }
        StateCommand::Get { .. } => println!("{}", sanitize(&decode::<StateValue>(body)?.value)),
        StateCommand::Rm { .. } => removed(&decode(body)?),
        StateCommand::Ls { phi: true, .. } => phi_table(&decode(body)?),
        StateCommand::Ls { .. } => {
            for listed in &decode::<Vec<Endpoint>>(body)? {
                endpoint(listed);
            }
        }
        StateCommand::Trace => exchange(decode(body)?),
        // These commands print their own output, because they have no single response.
        StateCommand::Reset { .. } | StateCommand::Watch => {}
    }
    Ok(())
}

fn exchange(Exchange { with, syn, ack, ack2, at_ms, on_demand, .. }: Exchange) {
    let date = at_ms.map(|at_ms| {
        let age = unix_ms(SystemTime::now()).saturating_sub(at_ms);
        format!(" at {}, {} ago", timestamp(at_ms), seconds(age))
    });
    println!("with {}{}", sanitize(&with), date.unwrap_or_default());
    for (step, items) in [("syn", syn), ("ack", ack), ("ack2", ack2)] {
        println!("{step:<4} {}", sanitize(&items.join(" ")));
    }
    if on_demand {
        eprintln!(
            "bruit: this agent pushes writes, and starts an exchange only if checksums differ\n\
             bruit: to see one every second, start all agents with `--state-detector phi`"
        );
    }
}

/// Formats a key as `[NS/]KEY`, the form that the command line accepts.
pub(super) fn key(namespace: &Option<String>, name: &str) -> String {
    sanitize(
        &namespace.as_ref().map_or_else(|| name.into(), |namespace| format!("{namespace}/{name}")),
    )
}

fn assignment(value: &StateValue) -> String {
    format!("{}={}", key(&value.namespace, &value.key), sanitize(&value.value))
}

fn removed(removed: &Removed) {
    let key = key(&removed.namespace, &removed.key);
    let Some(remaining) = &removed.holds else { return println!("removed {key}") };
    let [node, by, later] =
        [&removed.node, &remaining.node, &remaining.value].map(|text| sanitize(text));
    println!(
        "removed the value that {node} wrote to {key}; the later value {later} from {by} remains"
    );
}

fn endpoint(Endpoint { node, alive, generation, version, values }: &Endpoint) {
    println!(
        "{} {generation}:{version}{}",
        sanitize(node),
        if *alive { "" } else { " unreachable" }
    );
    for value in values.iter() {
        println!("  {}:{}", assignment(value), value.version);
    }
}

/// Prints each node's phi, and its status according to each failure detector.
fn phi_table(PhiReport { detector, threshold, nodes, disagreements }: &PhiReport) {
    let decides = if *detector == Detector::Both {
        "swim decides, phi is only reported"
    } else {
        "phi decides"
    };
    println!("detector {detector}: {decides}; a node is unreachable above phi {threshold:?}");
    let header =
        ["NODE", "PHI", "MEAN GAP", "SAMPLES", "LAST", "BY PHI", "BY SWIM"].map(str::to_owned);
    let row = |node: &NodePhi| {
        [
            sanitize(&node.node),
            plain(&node.phi.map(|phi| format!("{phi:.2}"))),
            plain(&node.mean_ms.map(millis)),
            node.samples.to_string(),
            plain(&node.last_ms.map(millis)),
            plain(&node.by_phi),
            plain(&node.by_swim),
        ]
    };
    table(header, nodes.iter().map(row));
    for Disagreement { node, at_ms, by_swim, by_phi, phi } in disagreements {
        println!(
            "{}  detectors disagreed on {}: swim {by_swim}, phi {by_phi} at {phi:?}",
            timestamp(*at_ms),
            sanitize(node)
        );
    }
}

/// Prints the result of `state reset`.
pub(in crate::client) fn rebuilt(
    Rebuilt { namespace, writers, keys_before, keys, took_ms }: &Rebuilt<'_>,
) {
    println!(
        "rebuilt {}: {keys} keys from {writers} writers in {}",
        sanitize(namespace),
        millis(*took_ms)
    );
    let missing = keys_before.saturating_sub(*keys);
    if missing > 0 {
        println!(
            "{missing} keys were not restored: no peer has them, or they violate their schema \
             (bruit_state_refused_total)"
        );
    }
}
