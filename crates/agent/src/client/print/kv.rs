//! Text output of `bruit kv`.

use super::{millis, or_empty, sanitize, sanitize_all, seconds, timestamp};
use bruit_api::kv::{Entry, Merged, ReplicaStatus, WatchEvent, WatchKind, Written};
use indicatif::BinaryBytes;
use std::io::{self, IsTerminal, Write};

/// The maximum number of characters of a value in one-line output.
const PREVIEW_CHARS: usize = 80;
/// Prints a value unchanged, since a program may read it. On a terminal, escapes control characters
/// and omits binary values.
pub(in crate::client) fn value(entry: &Entry, trace: bool) -> io::Result<()> {
    let value = entry.bytes();
    let mut out = io::stdout().lock();
    let is_terminal = out.is_terminal();
    match std::str::from_utf8(&value) {
        Ok(text) if is_terminal => {
            let text: Vec<String> = text
                .split('\n')
                .map(|line| line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t"))
                .collect();
            out.write_all(text.join("\n").as_bytes())?;
        }
        Err(_) if is_terminal => {
            write!(out, "{}; redirect with `> FILE` to save it", binary(value.len()))?
        }
        _ => out.write_all(&value)?,
    }
    if (is_terminal || trace) && value.last() != Some(&b'\n') {
        writeln!(out)?;
    }
    if trace {
        writeln!(out, "written    {} by {}", timestamp(entry.at_ms), sanitize(&entry.by))?;
        writeln!(out, "version    {}", entry.version)?;
        writeln!(
            out,
            "source     {}",
            entry.via.as_deref().map_or_else(|| "this node, or its disk".into(), sanitize)
        )?;
        if let Some(left) = entry.left_ms {
            writeln!(out, "expires in {}", millis(left))?;
        }
    }
    out.flush()
}

fn binary(size: usize) -> String {
    format!("(binary, {size} bytes)")
}

/// Formats a key and its value as one line.
pub(in crate::client) fn line(entry: &Entry) -> String {
    preview(&entry.key, entry.value.as_deref(), entry.size)
}

/// Formats a key and the start of its value, which is `None` if it is binary.
fn preview(key: &str, text: Option<&str>, size: usize) -> String {
    let value = text.map_or_else(
        || binary(size),
        |text| {
            let end = text.char_indices().nth(PREVIEW_CHARS).map_or(text.len(), |(at, _)| at);
            let preview = &text[..end];
            if preview.len() < size {
                format!("{}... ({size} bytes)", sanitize(preview))
            } else {
                sanitize(preview)
            }
        },
    );
    format!("{}  {value}", sanitize(key))
}

/// Describes where a write is stored.
fn storage_summary(reply: &Written) -> String {
    let disks = |n| format!("on {n} disk{}", if n == 1 { "" } else { "s" });
    let memories = |n| format!("in the memory of {n} node{}", if n == 1 { "" } else { "s" });
    match (reply.disks, reply.memories) {
        (1, 0) => "on this node's disk".into(),
        (0, 1) => "in this node's memory".into(),
        (n, 0) => disks(n),
        (0, n) => memories(n),
        (n, m) => format!("{} and {}", disks(n), memories(m)),
    }
}

pub(in crate::client) fn written(reply: &Written) {
    println!(
        "wrote {} at version {}, stored {}",
        sanitize(or_empty(&reply.key)),
        reply.version,
        storage_summary(reply)
    );
}

pub(in crate::client) fn deleted(keys: &[String], reply: &Written) {
    for key in keys.iter() {
        println!("deleted {}, tombstone stored {}", sanitize(key), storage_summary(reply));
    }
}

pub(in crate::client) fn merged(Merged { with, diverged, purged, .. }: &Merged) {
    if with.is_empty() {
        println!("this agent's copy is accepted as complete");
    } else if !diverged.is_empty() {
        println!(
            "merging with {}, which `bruit kv status` lists until that is done",
            names(diverged)
        );
        eprintln!("bruit: warning: the keys of both sides are kept, so deleted keys may return");
    } else if *purged {
        println!(
            "merging with the database of {}, which `bruit kv status` lists as conflicting until \
             it is copied; keys that were purged here are kept if it has them",
            names(with)
        );
    } else {
        println!("merging with the database of {}", names(with));
    }
    if with.len() > 1 {
        println!(
            "if there are several other sides, this merges one: repeat the command while `bruit kv \
             status` lists conflicting or diverged members"
        );
    }
}

/// Formats a watch event as one line.
pub(in crate::client) fn change(event: &WatchEvent) -> String {
    let key = or_empty(&event.key);
    match &event.kind {
        WatchKind::Put => {
            format!("put {}", preview(key, event.value.as_deref(), event.size.unwrap_or_default()))
        }
        WatchKind::Gone => format!("gone {}", sanitize(key)),
        WatchKind::Gap => {
            "gap: earlier changes are no longer available; a snapshot of all keys follows".into()
        }
        WatchKind::CaughtUp => {
            "caught up: the snapshot is complete, and live changes follow".into()
        }
        kind @ (WatchKind::Replica | WatchKind::Other(_)) => sanitize(kind.as_str()),
    }
}

pub(in crate::client) fn status(status: &ReplicaStatus) {
    println!("{:<12} {}", "state", status.state);
    if let Some(reason) = status.reason.as_deref() {
        println!(
            "{:<12} {}",
            "reason",
            sanitize(reason.split_once(": ").map_or(reason, |(_, reason)| reason))
        );
    } else if let Some(cause) = &status.stale {
        println!("{:<12} {}", "stale", sanitize(cause));
    }
    println!(
        "{:<12} {}",
        "last sync",
        status.last_comparison_ms.map_or_else(|| "never".into(), |ms| seconds(ms) + " ago")
    );
    println!("{:<12} {}", "lag", status.lag);
    println!("{:<12} {}", "keys", status.keys);
    println!("{:<12} {}", "tombstones", tombstones(status));
    if let Some(horizon) = status.horizon_ms {
        println!(
            "{:<12} {} (tombstones up to this time are purged)",
            "horizon",
            timestamp(horizon)
        );
    }
    println!("{:<12} {} of {}", "size", BinaryBytes(status.bytes), BinaryBytes(status.max));
    let failing = if status.failing { "; disk writes are failing" } else { "" };
    println!("{:<12} {}{failing}", "unsaved", status.unsaved);
    println!("{:<12} {}", "replicas", names(&status.members));
    let mut mergeable = status.apart.clone();
    mergeable.retain(|name| !status.diverged.contains(name));
    let print_members = |label: &str, members: &[String], remedy: &str| {
        if !members.is_empty() {
            println!("{label:<12} {}: {remedy}", names(members));
        }
    };
    print_members(
        "conflicting",
        &mergeable,
        "their database was created independently; see `bruit kv merge`",
    );
    print_members(
        "diverged",
        &status.diverged,
        "either side may be stale, so replace no machine; see `bruit health`",
    );
    print_members("outdated", &status.outdated, "not known to have followed the purge");
}

/// Formats the number of tombstones, and their share of the size.
fn tombstones(status: &ReplicaStatus) -> String {
    if status.tombstone_bytes == 0 {
        return status.deleted.to_string();
    }
    format!(
        "{} ({}, {} % of the size); {}",
        status.deleted,
        BinaryBytes(status.tombstone_bytes),
        status.tombstone_bytes.saturating_mul(100) / status.bytes.max(1),
        if status.purging { "a purge is in progress" } else { "`bruit kv purge` removes old ones" }
    )
}

fn names(names: &[String]) -> String {
    if names.is_empty() { "-".into() } else { sanitize_all(names).join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_escaped_and_truncated_to_one_line() {
        let entry = |value: &str| Entry {
            key: "a\u{1b}".into(),
            value: Some(value.into()),
            size: value.len(),
            ..Entry::default()
        };
        assert_eq!(line(&entry("1\n2")), "a\\u{1b}  1\\n2");
        assert_eq!(
            line(&entry(&"é".repeat(100))),
            format!("a\\u{{1b}}  {}... (200 bytes)", "é".repeat(80))
        );
        assert_eq!(
            line(&Entry {
                key: "b".into(),
                value_base64: Some("/w==".into()),
                size: 900,
                ..Entry::default()
            }),
            "b  (binary, 900 bytes)"
        );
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
            assert_eq!(
                storage_summary(&Written { disks, memories, ..Written::default() }),
                expected
            );
        }
    }
}
