//! The output of `bruit query`. Control characters from other nodes are escaped in both formats.

use super::{millis, sanitize, sanitize_all};
use crate::text::sanitize_json;
use bruit_api::left_out::LeftOut;
use bruit_api::query::{Cause, Outcome, OutcomeCounts, QueryResult, QueryStart};
use serde_json::Value;
use std::collections::BTreeSet;

/// The number of members that the progress line names.
const WAITING_NAMES: usize = 5;

pub(crate) fn start(start: &QueryStart) -> String {
    if start.down.is_empty() {
        String::new()
    } else {
        format!("dead, not asked: {}\n", sanitize_all(&start.down).join(", "))
    }
}

/// Formats a member's outcome, followed by its output. The output is indented, so that it cannot
/// pass for another outcome.
pub(crate) fn result(result: &QueryResult) -> String {
    let elapsed = millis(result.elapsed_ms);
    let status = match (&result.outcome, result.exit_code) {
        (Outcome::Ok, _) => format!("ok in {elapsed}"),
        (Outcome::Failed, Some(code)) => format!("failed with exit code {code} in {elapsed}"),
        (Outcome::Failed, None) => format!("failed in {elapsed}"),
        (Outcome::Silent, _) => match &result.cause {
            Some(Cause::Restarted) => {
                format!("silent; restarted after {elapsed}; the query may have run")
            }
            Some(Cause::Left) => {
                format!("silent for {elapsed}; left after it was asked; the query may have run")
            }
            _ => format!("silent for {elapsed}; the query may have run"),
        },
        (Outcome::Skipped, _) => match &result.cause {
            Some(Cause::Left) => {
                format!("skipped; left and did not return within {elapsed}; never asked")
            }
            Some(cause) => format!("skipped; {cause} for {elapsed}; never asked"),
            None => "skipped".into(),
        },
        (Outcome::Busy, _) => "busy; the query did not run".into(),
        (Outcome::Unsupported, _) => "too old; its version does not support queries".into(),
        (outcome, _) => label(outcome).into(),
    };
    let reason = result.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    let mut text = sanitize(&format!("{}: {status}{reason}", result.node)) + "\n";
    let output = result.output().unwrap_or_default();
    for line in String::from_utf8_lossy(&output).lines() {
        text += &format!("  {}\n", line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t"));
    }
    if result.truncated {
        text += &format!("  [output cut after {} bytes]\n", output.len());
    }
    text
}

pub(crate) fn summary(start: &QueryStart, counts: &OutcomeCounts) -> String {
    let mut text = format!("{} of {} succeeded", counts.ok, start.nodes.len());
    for (outcome, count) in
        counts.entries().iter().filter(|(outcome, count)| *outcome != Outcome::Ok && *count > 0)
    {
        text += &format!(", {count} {}", label(outcome));
    }
    text + &LeftOut::new(start.down.clone()).suffix() + "\n"
}

fn label(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::NoHandler => "no handler",
        Outcome::Unsupported => "too old",
        _ => outcome.as_str(),
    }
}

/// Formats the message of the progress line.
pub(crate) fn waiting(pending: &BTreeSet<String>) -> String {
    let names: Vec<String> =
        pending.iter().take(WAITING_NAMES).map(|name| sanitize(name)).collect();
    format!(
        "waiting for {}{}",
        names.join(", "),
        if pending.len() > WAITING_NAMES { ", ..." } else { "" }
    )
}

/// Describes the members that have no result when the command ends early.
pub(crate) fn unknown(pending: &BTreeSet<String>, parallel: Option<u32>) -> String {
    if pending.is_empty() {
        return "every addressed member has a result".into();
    }
    let names: Vec<String> = pending.iter().map(|name| sanitize(name)).collect();
    // The agent may have started more members than the results that have arrived imply, so none is
    // reported as skipped.
    let order = parallel
        .map(|count| format!(" (they start in this order, {count} at a time)"))
        .unwrap_or_default();
    format!(
        "the query may have run, or may still be running, on these members without a \
         result{order}: {}",
        names.join(", ")
    )
}

/// Formats an event as one line of JSON.
pub(crate) fn json_line(event: &Value) -> String {
    sanitize_json(&event.to_string()) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn remote_text_cannot_inject_escapes_or_outcomes() {
        let event = json!({
            "node": "a\u{1b}[2J",
            "outcome": "failed",
            "exit_code": 3,
            "error": "x\nb: ok",
            "elapsed_ms": 12,
            "output": "one\ttwo\r\n\u{9b}1m\rb: ok\u{7}",
            "truncated": true,
        });
        let expected = "a\\u{1b}[2J: failed with exit code 3 in 12ms: x\\nb: ok\n  one\ttwo\n  \
                        \\u{9b}1m\\rb: ok\\u{7}\n  [output cut after 20 bytes]\n";
        assert_eq!(result(&serde_json::from_value(event.clone()).unwrap()), expected);
        let line = json_line(&event);
        assert!(!line.trim_end().contains(char::is_control), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), event);
    }

    #[test]
    fn direction_controls_are_escaped_in_both_formats() {
        let event = json!({
            "node": "a\u{200f}",
            "outcome": "ok",
            "elapsed_ms": 1,
            "output": "\u{202e}ko\u{61c}",
        });
        assert_eq!(
            result(&serde_json::from_value(event.clone()).unwrap()),
            "a\\u{200f}: ok in 1ms\n  \\u{202e}ko\\u{61c}\n"
        );
        let line = json_line(&event);
        assert!(line.is_ascii(), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), event);
    }

    #[test]
    fn result_names_the_cause_and_whether_the_query_may_have_run() {
        for (outcome, cause, expected) in [
            ("skipped", None, "a: skipped\n"),
            ("skipped", Some("unreachable"), "a: skipped; unreachable for 2s; never asked\n"),
            (
                "skipped",
                Some("left"),
                "a: skipped; left and did not return within 2s; never asked\n",
            ),
            ("silent", None, "a: silent for 2s; the query may have run\n"),
            (
                "silent",
                Some("left"),
                "a: silent for 2s; left after it was asked; the query may have run\n",
            ),
            (
                "silent",
                Some("restarted"),
                "a: silent; restarted after 2s; the query may have run\n",
            ),
        ] {
            let event =
                json!({ "node": "a", "outcome": outcome, "cause": cause, "elapsed_ms": 2_000 });
            assert_eq!(result(&serde_json::from_value(event).unwrap()), expected);
        }
    }

    #[test]
    fn summary_counts_each_outcome_and_the_members_that_are_dead() {
        let start = QueryStart {
            nodes: ["a", "b", "c"].map(String::from).into(),
            down: vec!["d".into()],
            ..QueryStart::default()
        };
        let counts =
            OutcomeCounts { ok: 1, unsupported: 1, no_handler: 1, ..OutcomeCounts::default() };
        assert_eq!(
            summary(&start, &counts),
            "1 of 3 succeeded, 1 no handler, 1 too old; 1 dead and not asked: d\n"
        );
    }
}
