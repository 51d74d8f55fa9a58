//! Describes a store that is full or nearly full, with the remedy that suits its contents.

use super::health::names;
use axum::http::StatusCode;
use bruit::kv::{Durability, Refused};
use bruit::stacks::Stack;
use bruit::{CallError, Filter, Node};
use bruit_dashboard::left_out;
use bruit_http::{Problem, ProblemCode};

/// Describes the failure of the check `space`.
pub(super) fn problem(bytes: u64, tombstone_bytes: u64, limit: u64) -> String {
    format!(
        "the key-value store uses {} % of its limit of {limit} bytes; {}",
        percent(bytes, limit),
        remedy(bytes, tombstone_bytes)
    )
}

/// Converts the error of a write. That of a full store gains the tombstones' share, and one that
/// lacks the acknowledgements of other nodes gains the dead members and the missing disks.
pub(crate) async fn write_problem(node: &Node, error: CallError) -> Problem {
    if let CallError::Kv(Refused::Full(bytes)) = error
        && let Ok(tombstones) = node.kv().tombstones().await
    {
        let remedy = remedy(bytes, tombstones.bytes.min(bytes));
        let detail = format!("the key-value store is full at {bytes} bytes: {remedy}");
        return Problem::new(StatusCode::INSUFFICIENT_STORAGE, ProblemCode::Full, detail);
    }
    if let CallError::TooFewAcks { wanted, written } = error
        && let Ok(dead) = left_out(node, &Filter::all(), &[]).await
        && let Ok(disks) = node
            .handle()
            .inspect(move |stack| missing_disks(stack, wanted, written.durability))
            .await
    {
        if let Some(detail) = disks {
            let status = StatusCode::GATEWAY_TIMEOUT;
            return Problem::new(status, ProblemCode::TooFewAcks, detail).with_left_out(dead);
        } else if wanted > 1 {
            return Problem::from(error).with_left_out(dead);
        }
    }
    error.into()
}

/// Describes a write of an agent without a disk that too few of the cluster's disks have stored.
fn missing_disks(stack: &Stack, wanted: u32, copies: Durability) -> Option<String> {
    let kv = stack.kv()?;
    let needed =
        Some(kv.links().disks().disks_needed(wanted)).filter(|needed| copies.disks < *needed)?;
    Some(format!(
        "write applied, but only {} of the {needed} disks that it needs acknowledged it, and it is \
         not rolled back; the members with a data directory are {}: start them, check the network, or \
         remove those that are gone for good with `bruit force-leave NAME --prune`",
        copies.disks,
        names(stack, kv.links().disks().members_with_disk())?
    ))
}

fn remedy(bytes: u64, tombstone_bytes: u64) -> String {
    const RAISE: &str = "raise kv.max or the memory limit on all nodes";
    let share = format!("tombstones take {} % of it", percent(tombstone_bytes, bytes));
    if tombstone_bytes > bytes / 2 {
        format!("{share}; remove the old ones with `bruit kv purge`, or {RAISE}")
    } else if tombstone_bytes == 0 {
        format!("{RAISE}, or delete values; there are no tombstones for `bruit kv purge` to remove")
    } else {
        format!("{RAISE}, or delete values; {share}, and `bruit kv purge` removes old ones")
    }
}

fn percent(part: u64, total: u64) -> u64 {
    part.saturating_mul(100) / total.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_for_tombstones_does_not_suggest_deleting() {
        let text = problem(900, 100, 1000);
        for part in ["uses 90 %", "delete values", "tombstones take 11 %", "bruit kv purge"] {
            assert!(text.contains(part), "{text}");
        }
        let text = problem(950, 900, 1000);
        for part in ["tombstones take 94 %", "bruit kv purge", "raise kv.max"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("delete"), "{text}");
    }
}
