//! Formats the agent's responses as text.

mod aggregate;
mod event;
pub(super) mod kv;
mod ring;
mod state;
mod why;

use crate::cli::{Client, EventCommand};
pub(super) use aggregate::line as aggregate_line;
use bruit_daemon::settings::listing;
use serde_json::Value;
use state::key;
pub(super) use state::rebuilt;
use std::time::{Duration, UNIX_EPOCH};

/// Prints the agent's response to a command.
pub(super) fn text(command: &Client, value: &Value) {
    match command {
        Client::Members { .. } => members(value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)),
        Client::Peers => peers(value),
        Client::Tags { .. } => tags(value).into_iter().for_each(|tag| println!("{tag}")),
        Client::Info => info(value),
        Client::Health => health(value),
        Client::Join { .. } => println!("joined: {} live members", value["live"]),
        Client::Leave { .. } => println!("left"),
        Client::ForceLeave { name, prune, .. } => println!("{name} has left{}", if *prune { " and was pruned" } else { "" }),
        Client::Event { subcommand: None, options } if options.wait.is_none() => {
            println!("sent event {}", options.name.as_deref().unwrap_or_default())
        }
        Client::Event { subcommand: None, .. } => event::coverage(value),
        Client::Event { subcommand: Some(EventCommand::Ls { tree: None }), .. } => event::recent(value),
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(_) }), .. } => event::tree(value),
        Client::Ping { name } => println!("{name} responded in {}", micros(&value["rtt_us"])),
        Client::Reachability => reachability(value),
        Client::Reload => reload(value),
        Client::History => history(value),
        Client::Keys => keys(value),
        Client::Config { origin } => print!("{}", listing::to_toml(value, *origin)),
        Client::Log { .. } => println!("{}", as_text(&value["filter"])),
        Client::Why { .. } => why::text(value),
        Client::State(command) => state::text(command, value),
        Client::Aggregate(command) => aggregate::text(command, value),
        Client::Ring(command) => ring::text(command, value),
        Client::Monitor => println!("{}", stream_line(value)),
    }
}

/// Formats an event of `/v1/stream` as one line.
pub(super) fn stream_line(event: &Value) -> String {
    let (kind, name) = (as_text(&event["kind"]), as_text(&event["name"]));
    let member = || format!("{} {}", as_text(&event["member"]["name"]), as_text(&event["member"]["addresses"][0]));
    match kind {
        "event" => {
            let payload = event["payload"].as_str().or_else(|| event["payload_base64"].as_str()).unwrap_or_default();
            format!("event {name} from {}: {}", as_text(&event["from"]), sanitize(payload))
        }
        "infection" => format!("infection {} {}", as_text(&event["id"]), as_text(&event["state"])),
        "state" => match event["namespace"].as_str() {
            Some(_) => {
                format!("state {}={} by {}", key(event), sanitize(as_text(&event["value"])), sanitize(as_text(&event["node"])))
            }
            None => format!("state {} {}={}", sanitize(as_text(&event["node"])), key(event), sanitize(as_text(&event["value"]))),
        },
        "state-removed" if event["namespace"].is_string() => {
            format!("state {} removed by {}", key(event), sanitize(as_text(&event["node"])))
        }
        "state-removed" => format!("state {} {} removed", sanitize(as_text(&event["node"])), key(event)),
        "suspect" => format!("suspect {} by {}", member(), as_text(&event["by"])),
        "up" | "refuted" | "dead" | "left" | "changed" => format!("{kind} {}", member()),
        "missed" => format!("missed: {} events never reached this agent", event["missed"]),
        "lagged" if event["restarted"] == true => "lagged: the agent was restarted".into(),
        "lagged" => format!("lagged: {} missed", event["missed"]),
        "ring-differs" => format!("ring-differs {}: {}", sanitize(name), as_text(&event["why"])),
        "mismatch" => format!("mismatch: {} {}", as_text(&event["address"]), as_text(&event["why"])),
        "join-failed" => {
            let through = [&event["address"], &event["seed"]].map(as_text).join(" ");
            format!("join-failed: {} {}", through.trim(), as_text(&event["why"]))
        }
        _ => format!("{kind} {name}").trim_end().into(),
    }
}

fn members(all: &[Value]) {
    let header = ["NAME", "STATUS", "ADDRESS", "INCARNATION", "SINCE", "TAGS"].map(str::to_owned);
    let rows = all.iter().map(|m| {
        let since = Duration::from_secs(m["since_ms"].as_u64().unwrap_or_default() / 1000);
        [
            sanitize(as_text(&m["name"])),
            as_text(&m["status"]).into(),
            as_text(&m["addresses"][0]).into(),
            m["incarnation"].to_string(),
            humantime::format_duration(since).to_string(),
            tags(&m["tags"]).join(","),
        ]
    });
    table(header, rows);
}

fn peers(value: &Value) {
    let rows = |which: &'static str| {
        let all = value[which].as_array().into_iter().flatten();
        all.map(move |peer| {
            [sanitize(as_text(&peer["name"])), as_text(&peer["addresses"][0]).into(), which.trim_end_matches('s').into()]
        })
    };
    table(["NAME", "ADDRESS", "ROLE"].map(str::to_owned), rows("neighbours").chain(rows("reserve")));
    println!("about {} nodes in the cluster", value["size"]);
    if let Some(name) = value["full"].as_str() {
        println!("{} uses full membership: to join its cluster, this agent needs `membership = \"both\"`", sanitize(name));
    }
}

/// Prints a table in which each column is as wide as its widest cell.
fn table<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) {
    let rows: Vec<[String; N]> = [header].into_iter().chain(rows).collect();
    let widths: Vec<usize> = (0..N).map(|i| rows.iter().map(|r| r[i].chars().count()).max().unwrap_or_default()).collect();
    for row in rows {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        println!("{}", cells.join("  ").trim_end());
    }
}

fn info(value: &Value) {
    for key in ["name", "version", "pid", "phase", "bound", "http", "membership", "profile", "label", "encrypt", "data_dir"] {
        println!("{key:<12} {}", plain(&value[key]));
    }
    let listed = |list: &Value| list.as_array().into_iter().flatten().map(as_text).collect::<Vec<_>>().join(", ");
    println!("{:<12} {}", "advertised", listed(&value["advertised"]));
    let uptime = Duration::from_secs(value["uptime_ms"].as_u64().unwrap_or_default() / 1000);
    println!("{:<12} {}", "uptime", humantime::format_duration(uptime));
    println!("{:<12} {}", "tags", tags(&value["tags"]).join(","));
    let counts = value["members"].as_object().into_iter().flatten().map(|(state, n)| format!("{n} {state}"));
    println!("{:<12} {}", "members", counts.collect::<Vec<_>>().join(", "));
}

fn health(value: &Value) {
    println!("{}", if value["ok"] == true { "healthy" } else { "unhealthy" });
    for (check, passes) in value["checks"].as_object().into_iter().flatten() {
        println!("{check:<12} {}", if *passes == true { "yes" } else { "NO" });
    }
    let problems = value["problems"].as_object().into_iter().flatten();
    let other = problems.filter(|(check, _)| !["space", "stored", "united", "whole"].contains(&check.as_str()));
    other.for_each(|(_, problem)| println!("{}", sanitize(as_text(problem))));
    // Agents of earlier releases have no `problems`, so these two fields are printed instead of their checks' entries.
    if let Some(why) = value["disk"].as_str() {
        println!("the data directory cannot be written: {}", sanitize(why));
    }
    if let Some(why) = value["database"].as_str() {
        println!("{}", sanitize(why));
    }
}

fn history(value: &Value) {
    for entry in value.as_array().into_iter().flatten() {
        let at = timestamp(&entry["at_ms"]);
        println!(
            "{at}  {:<11}  {}  by {}",
            as_text(&entry["what"]),
            sanitize(as_text(&entry["node"])),
            sanitize(as_text(&entry["by"]))
        );
    }
}

fn keys(value: &Value) {
    println!("encrypt = {}", as_text(&value["encrypt"]));
    crate::keys::print(value["keys"].as_array().into_iter().flatten().map(as_text));
}

/// Formats Unix milliseconds as an RFC 3339 timestamp, to the second.
fn timestamp(at_ms: &Value) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(at_ms.as_u64().unwrap_or_default());
    humantime::format_rfc3339_seconds(at).to_string()
}

fn micros(value: &Value) -> String {
    humantime::format_duration(Duration::from_micros(value.as_u64().unwrap_or_default())).to_string()
}

fn reachability(value: &Value) {
    println!("{} of {} members responded", value["answered"], value["asked"]);
    if !value["rtt_us"]["median"].is_null() {
        println!("round trip: median {}, max {}", micros(&value["rtt_us"]["median"]), micros(&value["rtt_us"]["max"]));
    }
    value["silent"].as_array().into_iter().flatten().for_each(|name| println!("no response: {}", sanitize(as_text(name))));
}

fn reload(value: &Value) {
    let names = |list: &Value| list.as_array().into_iter().flatten().map(as_text).collect::<Vec<_>>().join(", ");
    match (names(&value["changed"]), names(&value["restart"])) {
        (now, later) if now.is_empty() && later.is_empty() => println!("no settings changed"),
        (now, later) => {
            [("changed", now), ("needs a restart", later)]
                .iter()
                .filter(|x| !x.1.is_empty())
                .for_each(|(label, names)| println!("{label}: {names}"));
        }
    }
}

fn tags(value: &Value) -> Vec<String> {
    value.as_object().into_iter().flatten().map(|(k, v)| sanitize(&format!("{k}={}", as_text(v)))).collect()
}

/// Formats a JSON value for a table cell, with a dash for null.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => sanitize(text),
        Value::Null => "-".into(),
        other => other.to_string(),
    }
}

fn as_text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Escapes control characters, so that text from other nodes cannot inject terminal escape sequences.
pub(super) fn sanitize(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn stream_events_are_formatted_as_single_lines() {
        let event = json!({ "kind": "event", "name": "deploy", "from": "a", "payload": "v2\n\u{1b}[2J" });
        assert_eq!(stream_line(&event), "event deploy from a: v2\\n\\u{1b}[2J");
        let up = json!({ "kind": "up", "member": { "name": "b", "addresses": ["127.0.0.1:1"] } });
        assert_eq!(stream_line(&up), "up b 127.0.0.1:1");
        assert_eq!(stream_line(&json!({ "kind": "isolated" })), "isolated");
        let own = json!({ "kind": "state", "node": "b", "key": "load", "value": "1" });
        assert_eq!(stream_line(&own), "state b load=1");
        let shared = json!({ "kind": "state", "node": "b", "namespace": "bucket", "key": "n_val", "value": "3" });
        assert_eq!(stream_line(&shared), "state bucket/n_val=3 by b");
    }
}
