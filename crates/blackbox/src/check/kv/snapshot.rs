//! The rules that compare replicas with each other and with their watches.

use super::LATE_EXPIRY;
use crate::check::{Rule, Verdict, evidence};
use crate::history::kv::{Event, Listing, Replica, Snapshot, Stored};
use crate::history::{Entry, History};
use std::time::Duration;

pub(super) fn check(history: &History, entry: &Entry, snapshot: &Snapshot, verdict: &mut Verdict) {
    let mut findings = disagreements(&snapshot.replicas, entry.span.end);
    if findings.is_empty() && !snapshot.flushed {
        findings.push((
            Rule::Convergence,
            "the replicas agree, but do not all acknowledge a new write".into(),
        ));
    }
    verdict.require(Rule::Convergence, entry, true, String::new);
    for (rule, finding) in findings {
        verdict.require(rule, entry, false, || evidence(finding, [entry]));
    }
    for replica in &snapshot.replicas {
        let Some(keys) = &replica.keys else { continue };
        let notifications = history.kv_events().filter_map(|(_, event)| match event {
            Event::Watch(node, notification) if *node == replica.node => Some(notification),
            _ => None,
        });
        let mut view = Listing::new();
        for notification in notifications.take(replica.notifications) {
            notification.apply(&mut view);
        }
        let mismatch = watch_mismatch(&view, keys);
        verdict.require(Rule::WatchReplay, entry, mismatch.is_none(), || {
            evidence(format!("at {}, {}", replica.node, mismatch.unwrap_or_default()), [entry])
        });
    }
}

/// The data that all replicas have stored, if they agree.
pub(super) fn converged_state<'a>(entry: &Entry, snapshot: &'a Snapshot) -> Option<&'a Listing> {
    let is_converged =
        snapshot.flushed && disagreements(&snapshot.replicas, entry.span.end).is_empty();
    if is_converged { snapshot.replicas.first()?.keys.as_ref() } else { None }
}

/// Lists the reasons why the replicas have not converged, `elapsed` into the round.
pub(crate) fn disagreements(replicas: &[Replica], elapsed: Duration) -> Vec<(Rule, String)> {
    let mut findings = Vec::new();
    let Some(first) = replicas.first() else { return findings };
    for replica in replicas {
        let node = replica.node;
        if !replica.ready || replica.keys.is_none() || replica.peers + 1 != replicas.len() {
            findings.push((
                Rule::Convergence,
                format!("{node} is not ready, does not list its keys, or lacks a peer"),
            ));
        }
        let (Some(expected), Some(keys)) = (&first.keys, &replica.keys) else { continue };
        let before = findings.len();
        for (key, a, b) in pairs(expected, keys) {
            let left_a = a.and_then(|stored| stored.ttl_left);
            let left_b = b.and_then(|stored| stored.ttl_left);
            // No delay can be longer than the round, so only a wrong clock can separate two expiry
            // times by more.
            let expire_together = match (left_a, left_b) {
                (Some(a), Some(b)) => a.abs_diff(b) <= elapsed + LATE_EXPIRY,
                (a, b) => a == b,
            };
            if !is_same(a, b) || !expire_together {
                let rule = if left_a.or(left_b).is_some() { Rule::Ttl } else { Rule::Convergence };
                findings.push((
                    rule,
                    format!(
                        "{key} is {} at {} and {} at {node}",
                        describe(a),
                        first.node,
                        describe(b)
                    ),
                ));
            }
        }
        if findings.len() == before && replica.checksum != first.checksum {
            findings.push((
                Rule::Convergence,
                format!(
                    "{} and {node} list the same keys but have different checksums",
                    first.node
                ),
            ));
        }
    }
    findings
}

/// Describes the first difference between the replay of a watch and the listing of its node.
pub(crate) fn watch_mismatch(replayed: &Listing, listed: &Listing) -> Option<String> {
    let (key, replayed, listed) = pairs(replayed, listed).find(|(_, a, b)| !is_same(*a, *b))?;
    Some(format!(
        "{key} is {} in the watch and {} in the listing",
        describe(replayed),
        describe(listed)
    ))
}

/// Every key of either listing, with its value in each.
fn pairs<'a>(
    a: &'a Listing,
    b: &'a Listing,
) -> impl Iterator<Item = (&'a String, Option<&'a Stored>, Option<&'a Stored>)> {
    let only_in_b = b
        .iter()
        .filter(|(key, _)| !a.contains_key(*key))
        .map(|(key, stored)| (key, None, Some(stored)));
    a.iter().map(|(key, stored)| (key, Some(stored), b.get(key))).chain(only_in_b)
}

fn is_same(a: Option<&Stored>, b: Option<&Stored>) -> bool {
    a.map(|stored| (stored.value, stored.version)) == b.map(|stored| (stored.value, stored.version))
}

fn describe(stored: Option<&Stored>) -> String {
    stored.map_or_else(|| "absent".into(), Stored::to_string)
}
