//! Text output of `bruit why`: the history of a member's latest suspicion.

use super::{or_empty, sanitize, seconds, timestamp};
use bruit_api::failure_detection::{Explanation, Outcome, ProbeAction, ProbeStep, Suspicion};

pub(super) fn text(why: &Explanation) {
    for line in lines(why).iter() {
        println!("{line}");
    }
}

fn lines(why: &Explanation) -> Vec<String> {
    let name = sanitize(&why.node);
    let mut lines = vec![match &why.status {
        Some(status) => {
            format!("{name} is {status} (for {})", seconds(why.since_ms.unwrap_or_default()))
        }
        None => format!("{name} is no longer in the member list"),
    }];
    let Some(case) = &why.case else {
        lines.push("this agent has no record of a suspicion".into());
        return lines;
    };
    if !case.accusers.is_empty() {
        let source = case.heard_from.as_ref().map_or_else(
            || "detected locally".into(),
            |from| format!("reported by {}", sanitize(from)),
        );
        lines.push(format!(
            "suspected {} in incarnation {}: {source}",
            timestamp(case.at_ms),
            case.incarnation
        ));
        let mut evidence = Vec::new();
        for (i, accuser) in case.accusers.iter().enumerate() {
            let entry = if i == 0 { "raised the suspicion" } else { "confirmed it" };
            evidence.push((accuser.at_ms, format!("{} {entry}", sanitize(&accuser.node))));
        }
        let accepted = "its host accepted a TCP connection: it counts as paused until that \
                        closes, at most for pause_tolerance";
        evidence.extend(case.accepted_at_ms.map(|at| (at, accepted.into())));
        evidence.sort_by_key(|(at, _)| *at);
        for (at, entry) in evidence {
            lines.push(format!("  {:<9} {entry}", offset(at, case.at_ms)));
        }
        lines.extend(probe(&case.own_probe, case.at_ms));
        lines.push(format!(
            "local health score at the time: {} (0 is healthy, 7 the worst){}",
            case.own_health,
            phi(why, case)
        ));
    }
    lines.push(end(case));
    lines
}

/// Formats the steps of the local probe, with times relative to the start of the suspicion.
/// Simultaneous steps share a line.
fn probe(steps: &[ProbeStep], begin: u64) -> Vec<String> {
    if steps.is_empty() {
        return vec!["local probe: none before the suspicion".into()];
    }
    let mut lines = vec!["local probe:".to_owned()];
    for same in steps.chunk_by(|a, b| a.at_ms == b.at_ms) {
        let mut actions: Vec<String> = Vec::new();
        for alike in same.chunk_by(|a, b| a.what == b.what) {
            let helpers: Vec<String> =
                alike.iter().map(|step| sanitize(or_empty(&step.helper))).collect();
            actions.push(match alike[0].what {
                ProbeAction::Ping => "direct ping".into(),
                ProbeAction::AskHelper => format!("indirect ping via {}", helpers.join(", ")),
                ProbeAction::Stream => "TCP ping".into(),
                ProbeAction::StreamFailed => "TCP ping failed".into(),
                ProbeAction::Nack => format!("nack from {}", helpers.join(", ")),
                _ => "no ack: probe failed".into(),
            });
        }
        lines.push(format!("  {:<9} {}", offset(same[0].at_ms, begin), actions.join("; ")));
    }
    lines
}

fn phi(why: &Explanation, case: &Suspicion) -> String {
    let one = |when: &str, phi: Option<f64>| phi.map(|phi| format!("{when} {phi:.2}"));
    let both: Vec<String> =
        [one("then", case.phi), one("now", why.phi)].into_iter().flatten().collect();
    if both.is_empty() { String::new() } else { format!("; phi {}", both.join(", ")) }
}

fn end(case: &Suspicion) -> String {
    let Some(end) = &case.end else { return "still suspected: the member can still refute".into() };
    let from = end.heard_from.as_deref().map(sanitize);
    let suspected = !case.accusers.is_empty();
    let when = if suspected { offset(end.at_ms, case.at_ms) } else { timestamp(end.at_ms) };
    let description = match (&end.how, from) {
        (Outcome::Refuted, Some(from)) => format!("refuted, reported by {from}"),
        (Outcome::Refuted, None) => "refuted by this agent, which was the suspect".into(),
        (Outcome::Dead, Some(from)) => format!("dead, reported by {from}"),
        (Outcome::Dead, None) if case.accepted_at_ms.is_some() => {
            "dead: the process ended, or its pause was too long".into()
        }
        (Outcome::Dead, None) => "dead: the suspicion timed out on this agent".into(),
        (_, Some(from)) => format!("left, reported by {from}"),
        (_, None) => "left: requested on this agent".into(),
    };
    format!("{}{when} {description}", if suspected { "ended " } else { "" })
}

/// Formats the signed offset of `at` from `begin`, the start of the suspicion.
fn offset(at: u64, begin: u64) -> String {
    let sign = if at < begin { "-" } else { "+" };
    format!("{sign}{} ms", at.abs_diff(begin))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn lines_of(why: Value) -> Vec<String> {
        lines(&serde_json::from_value(why).unwrap())
    }

    fn step(at_ms: u64, entry: &str, helper: Option<&str>) -> Value {
        json!({ "at_ms": at_ms, "what": entry, "helper": helper })
    }

    #[test]
    fn suspicion_is_shown_from_probe_to_outcome() {
        let probe = [
            step(99_000, "ping", None),
            step(99_200, "ping", None),
            step(99_200, "ask-helper", Some("b")),
            step(99_200, "ask-helper", Some("d")),
            step(99_200, "stream", None),
            step(99_201, "stream-failed", None),
            step(99_360, "nack", Some("b")),
            step(100_000, "silence", None),
        ];
        let case = json!({
            "at_ms": 100_000, "incarnation": 2, "heard_from": null, "own_health": 0, "phi": 1.5,
            "accusers": [{ "node": "a", "at_ms": 100_000 }, { "node": "b", "at_ms": 100_400 }],
            "own_probe": probe, "accepted_at_ms": 101_330,
            "end": { "at_ms": 101_630, "how": "dead", "heard_from": null },
        });
        let output = lines_of(
            json!({ "node": "c", "status": "dead", "since_ms": 3500, "phi": 9.25, "case": case }),
        );
        let expected = [
            "c is dead (for 3s)",
            "suspected 1970-01-01T00:01:40Z in incarnation 2: detected locally",
            "  +0 ms     a raised the suspicion",
            "  +400 ms   b confirmed it",
            "  +1330 ms  its host accepted a TCP connection: it counts as paused until that \
             closes, at most for pause_tolerance",
            "local probe:",
            "  -1000 ms  direct ping",
            "  -800 ms   direct ping; indirect ping via b, d; TCP ping",
            "  -799 ms   TCP ping failed",
            "  -640 ms   nack from b",
            "  +0 ms     no ack: probe failed",
            "local health score at the time: 0 (0 is healthy, 7 the worst); phi then 1.50, now \
             9.25",
            "ended +1630 ms dead: the process ended, or its pause was too long",
        ];
        assert_eq!(output, expected);
    }

    #[test]
    fn status_without_a_suspicion_shows_its_source_and_age() {
        let end = json!({ "at_ms": 5_000, "how": "left", "heard_from": "b\u{1b}" });
        let case = json!({ "at_ms": 5_000, "accusers": [], "own_probe": [], "end": end });
        let output =
            lines_of(json!({ "node": "c", "status": "left", "since_ms": 0, "case": case }));
        assert_eq!(
            output,
            ["c is left (for 0s)", "1970-01-01T00:00:05Z left, reported by b\\u{1b}"]
        );
        let output =
            lines_of(json!({ "node": "c", "status": "alive", "since_ms": 61_000, "case": null }));
        assert_eq!(output, ["c is alive (for 1m 1s)", "this agent has no record of a suspicion"]);
    }
}
