//! The database for people.

use super::{moment, shown, word};
use bruit_daemon::kv::value_of;
use indicatif::BinaryBytes;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// Characters of a value that a line shows.
const SHOWN: usize = 80;

/// A value as it is: whoever reads it may be a program. On a terminal it is a text, in which nothing moves the cursor.
pub(in crate::client) fn value(entry: &Value, trace: bool) -> io::Result<()> {
    let value = value_of(entry);
    let mut out = io::stdout().lock();
    let people = out.is_terminal();
    match std::str::from_utf8(&value) {
        Ok(text) if people => {
            let text: Vec<String> =
                text.split('\n').map(|line| line.split('\t').map(shown).collect::<Vec<_>>().join("\t")).collect();
            out.write_all(text.join("\n").as_bytes())?;
        }
        Err(_) if people => write!(out, "{}; `> FILE` keeps it", binary(value.len()))?,
        _ => out.write_all(&value)?,
    }
    if (people || trace) && value.last() != Some(&b'\n') {
        writeln!(out)?;
    }
    if trace {
        writeln!(out, "written    {} by {}", moment(&entry["at_ms"]), shown(word(&entry["by"])))?;
        writeln!(out, "version    {}", word(&entry["version"]))?;
        writeln!(out, "came from  {}", entry["via"].as_str().map_or_else(|| "this node, or its disk".into(), shown))?;
        if let Some(left) = entry["left_ms"].as_u64() {
            writeln!(out, "gone in    {}", humantime::format_duration(Duration::from_millis(left)))?;
        }
    }
    out.flush()
}

fn binary(size: usize) -> String {
    format!("(binary, {size} bytes)")
}

/// A key and its value in one line.
pub(in crate::client) fn line(entry: &Value) -> String {
    let size = entry["size"].as_u64().unwrap_or_default() as usize;
    let value = entry["value"].as_str().map_or_else(
        || binary(size),
        |text| {
            let begin: String = text.chars().take(SHOWN).collect();
            if begin.len() < size { format!("{}... ({size} bytes)", shown(&begin)) } else { shown(&begin) }
        },
    );
    format!("{}  {value}", shown(word(&entry["key"])))
}

/// Where a write is safe.
fn safe(done: &Value) -> String {
    let count = |name: &str| done[name].as_u64().unwrap_or_default();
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

pub(in crate::client) fn written(done: &Value) {
    println!("{} is {}, in version {}", shown(word(&done["key"])), safe(done), word(&done["version"]));
}

pub(in crate::client) fn deleted(key: &str, done: &Value) {
    println!("{} is deleted {}", shown(key), safe(done));
}

pub(in crate::client) fn merged(done: &Value) {
    match done["with"].as_array() {
        Some(with) if with.is_empty() => println!("this agent's copy is accepted as complete"),
        _ => println!("one database with {}", names(&done["with"])),
    }
}

/// One line for one change.
pub(in crate::client) fn change(change: &Value) -> String {
    match word(&change["kind"]) {
        "put" => format!("put {}", line(change)),
        "gone" => format!("gone {}", shown(word(&change["key"]))),
        "gap" => "gap: what changed before is not known here any more; all that there is follows".into(),
        "caught" => "caught up: that was all, and changes follow".into(),
        kind => shown(kind),
    }
}

pub(in crate::client) fn status(status: &Value) {
    let bytes = |name: &str| BinaryBytes(status[name].as_u64().unwrap_or_default());
    // Older agents report only the stage.
    println!("{:<12} {}", "state", status["state"].as_str().unwrap_or_else(|| word(&status["stage"])));
    if let Some(reason) = status["reason"].as_str() {
        println!("{:<12} {}", "reason", shown(reason.split_once(": ").map_or(reason, |(_, reason)| reason)));
    }
    if let Some(lag) = status["lag"].as_u64() {
        let ago = |ms: u64| format!("{} ago", humantime::format_duration(Duration::from_secs(ms / 1000)));
        println!("{:<12} {}", "compared", status["last_comparison_ms"].as_u64().map_or_else(|| "never".into(), ago));
        println!("{:<12} {lag}", "lag");
    }
    println!("{:<12} {}", "keys", status["keys"]);
    println!("{:<12} {}", "deleted", status["deleted"]);
    println!("{:<12} {} of {}", "size", bytes("bytes"), bytes("max"));
    let failing = if status["failing"] == true { "; the disk does not take what is written" } else { "" };
    println!("{:<12} {}{failing}", "unsaved", status["unsaved"]);
    println!("{:<12} {}", "also at", names(&status["members"]));
    if status["apart"].as_array().is_some_and(|all| !all.is_empty()) {
        println!(
            "{:<12} {}: they have a database that was written apart; see `bruit kv merge`",
            "apart",
            names(&status["apart"])
        );
    }
}

fn names(list: &Value) -> String {
    let names: Vec<String> = list.as_array().into_iter().flatten().map(|name| shown(word(name))).collect();
    if names.is_empty() { "-".into() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_is_a_line() {
        let entry = |value: &str| json!({ "key": "a\u{1b}", "value": value, "size": value.len() });
        assert_eq!(line(&entry("1\n2")), "a\\u{1b}  1\\n2");
        assert_eq!(line(&entry(&"é".repeat(100))), format!("a\\u{{1b}}  {}... (200 bytes)", "é".repeat(80)));
        assert_eq!(line(&json!({ "key": "b", "value_base64": "/w==", "size": 900 })), "b  (binary, 900 bytes)");
    }

    #[test]
    fn it_is_said_where_a_write_is_safe() {
        for (disks, memories, is) in [
            (1, 0, "on this node's disk"),
            (0, 1, "in this node's memory"),
            (2, 0, "on 2 disks"),
            (0, 3, "in the memory of 3 nodes"),
            (1, 1, "on 1 disk and in the memory of 1 node"),
        ] {
            assert_eq!(safe(&json!({ "disks": disks, "memories": memories })), is);
        }
    }
}
