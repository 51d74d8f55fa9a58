//! Text output of `bruit state`.

use super::{as_text, plain, sanitize, table, timestamp};
use crate::cli::StateCommand;
use serde_json::Value;
use std::time::Duration;

pub(super) fn text(command: &StateCommand, value: &Value) {
    match command {
        StateCommand::Set { .. } | StateCommand::Watch => {
            println!("{}={} at version {}", key(value), sanitize(as_text(&value["value"])), value["version"])
        }
        StateCommand::Get { .. } => println!("{}", sanitize(as_text(&value["value"]))),
        StateCommand::Rm { .. } => match &value["holds"] {
            Value::Null => println!("removed {}", key(value)),
            remaining => {
                let (by, later) = (sanitize(as_text(&remaining["node"])), sanitize(as_text(&remaining["value"])));
                println!(
                    "removed the value that {} wrote to {}; the later value {later} from {by} remains",
                    sanitize(as_text(&value["node"])),
                    key(value)
                );
            }
        },
        StateCommand::Ls { phi: true, .. } => phi_table(value),
        StateCommand::Ls { .. } => value.as_array().into_iter().flatten().for_each(|node| {
            let missing = if node["alive"] == false { " unreachable" } else { "" };
            println!("{} {}:{}{missing}", sanitize(as_text(&node["node"])), node["generation"], node["version"]);
            for item in node["values"].as_array().into_iter().flatten() {
                println!("  {}={}:{}", key(item), sanitize(as_text(&item["value"])), item["version"]);
            }
        }),
        StateCommand::Reset { .. } => rebuilt(value),
        StateCommand::Trace => {
            println!("with {}", sanitize(as_text(&value["with"])));
            for step in ["syn", "ack", "ack2"] {
                let item: Vec<&str> = value[step].as_array().into_iter().flatten().map(as_text).collect();
                println!("{step:<4} {}", sanitize(&item.join(" ")));
            }
        }
    }
}

/// Formats a key as `[NS/]KEY`, the form that the command line accepts.
pub(super) fn key(value: &Value) -> String {
    let namespace = value["namespace"].as_str().map(|namespace| format!("{namespace}/")).unwrap_or_default();
    sanitize(&format!("{namespace}{}", as_text(&value["key"])))
}

/// Prints each node's phi, and its status according to each failure detector.
fn phi_table(value: &Value) {
    let decides = if value["detector"] == "both" { "swim decides, phi is only reported" } else { "phi decides" };
    println!("detector {}: {decides}; a node is unreachable above phi {}", as_text(&value["detector"]), value["threshold"]);
    let header = ["NODE", "PHI", "MEAN GAP", "SAMPLES", "LAST", "BY PHI", "BY SWIM"].map(str::to_owned);
    let rows = value["nodes"].as_array().into_iter().flatten().map(|entry| {
        [
            sanitize(as_text(&entry["node"])),
            entry["phi"].as_f64().map_or_else(|| "-".into(), |phi| format!("{phi:.2}")),
            millis(&entry["mean_ms"]),
            entry["samples"].to_string(),
            millis(&entry["last_ms"]),
            plain(&entry["by_phi"]),
            plain(&entry["by_swim"]),
        ]
    });
    table(header, rows);
    for d in value["disagreements"].as_array().into_iter().flatten() {
        let item = format!("swim {}, phi {} at {}", as_text(&d["by_swim"]), as_text(&d["by_phi"]), d["phi"]);
        println!("{}  detectors disagreed on {}: {item}", timestamp(&d["at_ms"]), sanitize(as_text(&d["node"])));
    }
}

fn millis(value: &Value) -> String {
    value.as_u64().map_or_else(|| "-".into(), |ms| humantime::format_duration(Duration::from_millis(ms)).to_string())
}

/// Prints the result of `state reset`.
pub(in crate::client) fn rebuilt(value: &Value) {
    let count = |name: &str| value[name].as_u64().unwrap_or_default();
    let (name, took) = (sanitize(as_text(&value["namespace"])), millis(&value["took_ms"]));
    println!("rebuilt {name}: {} keys from {} writers in {took}", count("keys"), count("writers"));
    match count("keys_before").saturating_sub(count("keys")) {
        0 => {}
        missing => {
            println!(
                "{missing} keys were not restored: no peer has them, or they violate their schema (bruit_state_refused_total)"
            )
        }
    }
}
