//! Text output of `bruit why`.

use super::sanitize;
use bruit_api::failure_detection::{Explanation, Report};

pub(super) fn text(why: &Explanation) {
    for line in lines(why.report.clone()) {
        println!("{line}");
    }
}

fn lines(report: Report) -> Vec<String> {
    let mut lines = vec![report.summary];
    lines.extend(report.findings.iter().map(|finding| format!("* {finding}")));
    lines.push(report.heading);
    for step in report.steps {
        let offset = format!("{:+} ms", step.offset_ms);
        lines.push(format!("  {offset:<9} {}", step.text));
    }
    lines.extend(report.notes);
    lines.iter().map(|line| sanitize(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn lines_of(why: Value) -> Vec<String> {
        lines(Report::of(&serde_json::from_value(why).unwrap()))
    }

    fn step(at_ms: u64, entry: &str, helper: Option<&str>) -> Value {
        json!({ "at_ms": at_ms, "what": entry, "helper": helper })
    }

    #[test]
    fn the_report_of_the_agent_is_shown_escaped() {
        let report = json!({
            "summary": "s", "findings": ["f\n"], "heading": "h", "notes": ["n"],
            "steps": [{ "offset_ms": -5, "text": "t" }],
        });
        let output = lines(serde_json::from_value(report).unwrap());
        assert_eq!(output, ["s", "* f\\n", "h", "  -5 ms     t", "n"]);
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
            "  -1000 ms  local probe: direct ping",
            "  -800 ms   local probe: direct ping; indirect ping via b, d; TCP ping",
            "  -799 ms   local probe: TCP ping failed",
            "  -640 ms   local probe: b got no ack either",
            "  +0 ms     local probe: failed without an ack",
            "  +0 ms     a raised the suspicion",
            "  +400 ms   b confirmed the suspicion",
            "  +1330 ms  its host accepted a TCP connection: it counts as paused until that \
             closes, at most for pause_tolerance",
            "  +1630 ms  dead: the process ended, or its pause was too long",
            "local health score at the time: 0 (0 is healthy, 7 the worst); phi then 1.50, now \
             9.25",
        ];
        assert_eq!(output, expected);
    }

    #[test]
    fn the_last_death_follows_a_later_suspicion() {
        let case = json!({ "at_ms": 900_000, "accusers": [{ "node": "d", "at_ms": 900_000 }] });
        let death = json!({
            "at_ms": 5_000, "returned_at_ms": 70_000, "accusers": ["a", "b"], "cause": "gone",
        });
        let output = lines_of(
            json!({ "node": "c", "status": "suspect", "case": case, "last_death": death }),
        );
        let expected = [
            "last declared dead 1970-01-01T00:00:05Z, suspected by a, b; it returned after 1m 5s",
            "diagnosis at that time: gone",
        ];
        assert_eq!(output[output.len() - 2..], expected);
    }

    #[test]
    fn the_messenger_is_told_apart_from_the_accuser() {
        let case = json!({ "heard_from": "b", "accusers": [{ "node": "a", "at_ms": 0 }] });
        let output = lines_of(json!({ "node": "c", "status": "suspect", "case": case }));
        assert!(output[1].ends_with("the news reached this agent through b"), "{output:?}");
        assert!(output[2].ends_with("a raised the suspicion"), "{output:?}");
    }

    #[test]
    fn status_without_a_suspicion_shows_its_source_and_age() {
        let end = json!({ "at_ms": 5_000, "how": "left", "heard_from": "b\u{1b}" });
        let case = json!({ "at_ms": 5_000, "accusers": [], "own_probe": [], "end": end });
        let output =
            lines_of(json!({ "node": "c", "status": "left", "since_ms": 0, "case": case }));
        assert_eq!(
            output,
            ["c has left (0s ago)", "1970-01-01T00:00:05Z left; the news came through b\\u{1b}"]
        );
        let output =
            lines_of(json!({ "node": "c", "status": "alive", "since_ms": 61_000, "case": null }));
        assert_eq!(output, ["c is alive (for 1m 1s)", "this agent has no record of a suspicion"]);
    }
}
