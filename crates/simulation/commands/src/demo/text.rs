//! Formats scene results for the terminal.

use bruit_api::demo::SceneResult;

/// The maximum number of nodes that one message lists by name.
const MAX_LISTED_NODES: usize = 6;

/// Lists the first few names, and counts the rest.
pub(super) fn names(names: &[String]) -> String {
    match names.split_at_checked(MAX_LISTED_NODES) {
        Some((listed, rest)) if !rest.is_empty() => {
            format!("{} and {} more", listed.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Formats milliseconds with the precision and rounding of the page, so that both show the same
/// figure.
pub(super) fn duration(ms: f64) -> String {
    match ms {
        0.0 => "0 ms".into(),
        ..1.0 => format!("{} µs", (ms * 1_000.0).round()),
        ..10.0 => format!("{:.1} ms", (ms * 10.0).round() / 10.0),
        ..1_000.0 => format!("{} ms", ms.round()),
        _ => format!("{:.1} s", ms / 1_000.0),
    }
}

/// Returns the label for a scene's result.
fn verdict(scene: &SceneResult) -> &'static str {
    match (scene.ok, scene.done) {
        (true, _) => "ok",
        (false, true) => "LATE",
        (false, false) => "FAIL",
    }
}

/// Describes what a scene's timer measures, and its limit.
fn goal(goal: &str, bound_ms: u64) -> String {
    format!("until {goal} (limit {} s)", bound_ms as f64 / 1_000.0)
}

/// Formats a scene's duration together with what it measures.
fn timing(scene: &SceneResult) -> String {
    let waited = if scene.done { "" } else { " spent waiting" };
    format!("{} ms{waited} {}", scene.ms, goal(&scene.goal, scene.bound))
}

/// Formats the result of a scene as one line.
pub(super) fn result_line(scene: &SceneResult) -> String {
    let padding = " ".repeat(5usize.saturating_sub(scene.ms.to_string().len()));
    format!(
        "{:<8} {:<4} {padding}{}, {} B sent: {}",
        scene.step,
        verdict(scene),
        timing(scene),
        scene.bytes,
        scene.seen
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_as_on_the_page() {
        assert_eq!(
            [0.0, 0.4126, 4.25, 174.5, 4_120.0].map(duration),
            ["0 ms", "413 µs", "4.3 ms", "175 ms", "4.1 s"]
        );
    }
}
