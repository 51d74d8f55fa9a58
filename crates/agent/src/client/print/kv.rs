//! Text output of `bruit kv`.

use super::{as_text, sanitize, timestamp};
use bruit_daemon::kv::value_of;
use indicatif::BinaryBytes;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// The maximum number of characters of a value in one-line output.
const PREVIEW_CHARS: usize = 80;

/// Prints a value unchanged, since a program may read it. On a terminal, escapes control characters and omits binary values.
pub(in crate::client) fn value(entry: &Value, trace: bool) -> io::Result<()> {
    let value = value_of(entry);
    let mut out = io::stdout().lock();
    let is_terminal = out.is_terminal();
    match std::str::from_utf8(&value) {
        Ok(text) if is_terminal => {
            let text: Vec<String> =
                text.split('\n').map(|line| line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t")).collect();
            out.write_all(text.join("\n").as_bytes())?;
        }
        Err(_) if is_terminal => write!(out, "{}; redirect with `> FILE` to save it", binary(value.len()))?,
        _ => out.write_all(&value)?,
    }
    if (is_terminal || trace) && value.last() != Some(&b'\n') {
        writeln!(out)?;
    }
    if trace {
        writeln!(out, "written    {} by {}", timestamp(&entry["at_ms"]), sanitize(as_text(&entry["by"])))?;
        writeln!(out, "version    {}", as_text(&entry["version"]))?;
        writeln!(out, "source     {}", entry["via"].as_str().map_or_else(|| "this node, or its disk".into(), sanitize))?;
        if let Some(left) = entry["left_ms"].as_u64() {
            writeln!(out, "expires in {}", humantime::format_duration(Duration::from_millis(left)))?;
        }
    }
    out.flush()
}

fn binary(size: usize) -> String {
    format!("(binary, {size} bytes)")
}

/// Formats a key and its value as one line.
pub(in crate::client) fn line(entry: &Value) -> String {
    let size = entry["size"].as_u64().unwrap_or_default() as usize;
    let value = entry["value"].as_str().map_or_else(
        || binary(size),
        |text| {
            let preview: String = text.chars().take(PREVIEW_CHARS).collect();
            if preview.len() < size { format!("{}... ({size} bytes)", sanitize(&preview)) } else { sanitize(&preview) }
        },
    );
    format!("{}  {value}", sanitize(as_text(&entry["key"])))
}

/// Describes where a write is stored.
fn storage_summary(reply: &Value) -> String {
    let count = |name: &str| reply[name].as_u64().unwrap_or_default();
    let disks = |n| format!("on {n} disk{}", if n == 1 { "" } else { "s" });
    let memories = |n| format!("in the memory of {n} node{}", if n == 1 { "" } else { "s" });
    match (count("disks"), count("memories")) {
        (1, 0) => "on this node's disk".into(),
        (0, 1) => "in this node's memory".into(),
        (n, 0) => disks(n),
        (0, n) => memories(n),
        (n, m) => format!("{} and {}", disks(n), memories(m)),
    }
}

pub(in crate::client) fn written(reply: &Value) {
    println!(
        "wrote {} at version {}, stored {}",
        sanitize(as_text(&reply["key"])),
        as_text(&reply["version"]),
        storage_summary(reply)
    );
}

pub(in crate::client) fn deleted(key: &str, reply: &Value) {
    println!("deleted {}, tombstone stored {}", sanitize(key), storage_summary(reply));
}

pub(in crate::client) fn merged(reply: &Value) {
    match reply["with"].as_array() {
        Some(with) if with.is_empty() => println!("this agent's copy is accepted as complete"),
        _ => println!("merged with the database of {}", names(&reply["with"])),
    }
}

/// Formats a watch event as one line.
pub(in crate::client) fn change(change: &Value) -> String {
    match as_text(&change["kind"]) {
        "put" => format!("put {}", line(change)),
        "gone" => format!("gone {}", sanitize(as_text(&change["key"]))),
        "gap" => "gap: earlier changes are no longer available; a snapshot of all keys follows".into(),
        "caught" => "caught up: the snapshot is complete, and live changes follow".into(),
        kind => sanitize(kind),
    }
}

pub(in crate::client) fn status(status: &Value) {
    let bytes = |name: &str| BinaryBytes(status[name].as_u64().unwrap_or_default());
    // Older agents report only the stage.
    println!("{:<12} {}", "state", status["state"].as_str().unwrap_or_else(|| as_text(&status["stage"])));
    if let Some(reason) = status["reason"].as_str() {
        println!("{:<12} {}", "reason", sanitize(reason.split_once(": ").map_or(reason, |(_, reason)| reason)));
    }
    if let Some(lag) = status["lag"].as_u64() {
        let ago = |ms: u64| format!("{} ago", humantime::format_duration(Duration::from_secs(ms / 1000)));
        println!("{:<12} {}", "last sync", status["last_comparison_ms"].as_u64().map_or_else(|| "never".into(), ago));
        println!("{:<12} {lag}", "lag");
    }
    println!("{:<12} {}", "keys", status["keys"]);
    println!("{:<12} {}", "tombstones", status["deleted"]);
    println!("{:<12} {} of {}", "size", bytes("bytes"), bytes("max"));
    let failing = if status["failing"] == true { "; disk writes are failing" } else { "" };
    println!("{:<12} {}{failing}", "unsaved", status["unsaved"]);
    println!("{:<12} {}", "replicas", names(&status["members"]));
    if status["apart"].as_array().is_some_and(|all| !all.is_empty()) {
        println!(
            "{:<12} {}: their database was created independently; see `bruit kv merge`",
            "conflicting",
            names(&status["apart"])
        );
    }
}

fn names(list: &Value) -> String {
    let names: Vec<String> = list.as_array().into_iter().flatten().map(|name| sanitize(as_text(name))).collect();
    if names.is_empty() { "-".into() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn entries_are_escaped_and_truncated_to_one_line() {
        let entry = |value: &str| json!({ "key": "a\u{1b}", "value": value, "size": value.len() });
        assert_eq!(line(&entry("1\n2")), "a\\u{1b}  1\\n2");
        assert_eq!(line(&entry(&"é".repeat(100))), format!("a\\u{{1b}}  {}... (200 bytes)", "é".repeat(80)));
        assert_eq!(line(&json!({ "key": "b", "value_base64": "/w==", "size": 900 })), "b  (binary, 900 bytes)");
    }

    #[test]
    fn storage_summary_counts_disks_and_memory() {
        for (disks, memories, expected) in [
            (1, 0, "on this node's disk"),
            (0, 1, "in this node's memory"),
            (2, 0, "on 2 disks"),
            (0, 3, "in the memory of 3 nodes"),
            (1, 1, "on 1 disk and in the memory of 1 node"),
        ] {
            assert_eq!(storage_summary(&json!({ "disks": disks, "memories": memories })), expected);
        }
    }
}
