//! Text output of `bruit event`: delivery coverage, recent events and dissemination trees.

use super::{as_text, plain, sanitize, table};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of missing members that are listed by name. The rest are counted.
const MAX_MISSING: usize = 20;

pub(super) fn coverage(value: &Value) {
    println!("{}", coverage_line(value));
}

fn coverage_line(value: &Value) -> String {
    let (covered, addressed) = (&value["covered"], &value["addressed"]);
    let seconds = value["took_ms"].as_u64().unwrap_or_default() as f64 / 1_000.0;
    let line = format!("{covered}/{addressed} in {seconds:.1} s");
    let missing: Vec<String> = value["missing"].as_array().into_iter().flatten().map(|name| sanitize(as_text(name))).collect();
    match missing.len().saturating_sub(MAX_MISSING) {
        _ if missing.is_empty() => line,
        0 => format!("{line}; missing: {}", missing.join(", ")),
        more => format!("{line}; missing: {} and {more} more", missing[..MAX_MISSING].join(", ")),
    }
}

pub(super) fn recent(value: &Value) {
    let header = ["ID", "NAME", "FROM", "AGE", "STATE", "HOP", "VIA"].map(str::to_owned);
    let row = |event: &Value| {
        let state = match as_text(&event["state"]) {
            "susceptible" => "S".into(),
            "infective" => event["sends_left"].as_u64().map_or_else(|| "I".into(), |left| format!("I ({left} left)")),
            _ => "R".into(),
        };
        let age = event["age_ms"].as_u64().map(Duration::from_millis);
        let age =
            age.map_or_else(|| "-".into(), |age| humantime::format_duration(Duration::from_secs(age.as_secs())).to_string());
        [
            plain(&event["id"]),
            plain(&event["name"]),
            plain(&event["from"]),
            age,
            state,
            plain(&event["hop"]),
            plain(&event["via"]),
        ]
    };
    table(header, value.as_array().into_iter().flatten().map(row));
}

pub(super) fn tree(value: &Value) {
    lines(value).iter().for_each(|line| println!("{line}"));
}

/// Nodes, grouped by the name of the node from which they received the event.
type Children<'a> = BTreeMap<&'a str, Vec<&'a Value>>;

/// Draws the tree with one node per line, below the node that sent it the event. Times are relative to the origin.
fn lines(value: &Value) -> Vec<String> {
    let nodes: Vec<&Value> = value["nodes"].as_array().into_iter().flatten().collect();
    // Ages are sent in whole milliseconds, so a child's time can be earlier than the origin's.
    let times = |predicate: fn(&&&Value) -> bool| nodes.iter().filter(predicate).filter_map(|node| node["at_ms"].as_u64()).min();
    let first = times(|node| node["via"].is_null()).or_else(|| times(|_| true)).unwrap_or_default();
    let mut children = Children::new();
    for node in nodes.iter().filter(|node| node["via"].is_string()) {
        children.entry(as_text(&node["via"])).or_default().push(node);
    }
    let mut out = vec![format!("{} {}", plain(&value["name"]), plain(&value["id"]))];
    let known = |name: &str| nodes.iter().any(|node| as_text(&node["node"]) == name);
    // The roots are the origin and any node whose parent did not respond.
    let roots = nodes.iter().filter(|node| !known(as_text(&node["via"])));
    for root in roots {
        let via = root["via"].as_str().map(|via| format!("  (via {}, which is not listed)", sanitize(via))).unwrap_or_default();
        out.push(format!("{}{via}", label(root, first)));
        draw_subtree(as_text(&root["node"]), "", first, &mut children, &mut out);
    }
    // The remaining nodes form cycles, which correct nodes cannot report.
    let cycle: Vec<&Value> =
        std::mem::take(&mut children).into_values().flatten().filter(|n| known(as_text(&n["via"]))).collect();
    out.extend(cycle.iter().map(|node| format!("{}  (via {}, in a cycle)", label(node, first), plain(&node["via"]))));
    for (heading, list) in [("not received", &value["lacking"]), ("no response", &value["silent"])] {
        out.extend(list.as_array().into_iter().flatten().map(|name| format!("{heading}: {}", sanitize(as_text(name)))));
    }
    out
}

/// Draws the subtree below `parent`. Each list of children is removed when visited, so cycles terminate. The depth is limited to
/// 255, the maximum hop count.
fn draw_subtree(parent: &str, indent: &str, first: u64, children: &mut Children<'_>, out: &mut Vec<String>) {
    let list = children.remove(parent).unwrap_or_default();
    for (i, node) in list.iter().enumerate() {
        let (branch, deeper) = if i + 1 == list.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
        out.push(format!("{indent}{branch}{}", label(node, first)));
        if indent.chars().count() < 3 * 255 {
            draw_subtree(as_text(&node["node"]), &format!("{indent}{deeper}"), first, children, out);
        }
    }
}

fn label(node: &Value, first: u64) -> String {
    let after = node["at_ms"].as_u64().unwrap_or_default().saturating_sub(first);
    format!("{} +{after} ms", sanitize(as_text(&node["node"])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tree_shows_branches_orphans_and_cycles() {
        let node = |name: &str, via: Option<&str>, at: u64| json!({ "node": name, "via": via, "hop": 1, "at_ms": at });
        let nodes = [
            node("a", None, 100),
            node("b", Some("a"), 101),
            node("c", Some("a"), 101),
            node("d", Some("b"), 103),
            node("e", Some("gone"), 104),
            node("x", Some("y"), 105),
            node("y", Some("x"), 105),
        ];
        let value = json!({ "name": "deploy", "id": "1.2", "nodes": nodes, "lacking": ["f"], "silent": ["gone"] });
        let expected = [
            "deploy 1.2",
            "a +0 ms",
            "├─ b +1 ms",
            "│  └─ d +3 ms",
            "└─ c +1 ms",
            "e +4 ms  (via gone, which is not listed)",
            "y +5 ms  (via x, in a cycle)",
            "x +5 ms  (via y, in a cycle)",
            "not received: f",
            "no response: gone",
        ];
        assert_eq!(lines(&value), expected);
    }

    #[test]
    fn missing_members_are_listed() {
        let of = |missing: &[&str]| json!({ "addressed": 31, "covered": 31 - missing.len(), "took_ms": 180, "missing": missing });
        assert_eq!(coverage_line(&of(&[])), "31/31 in 0.2 s");
        assert_eq!(coverage_line(&of(&["a", "b"])), "29/31 in 0.2 s; missing: a, b");
        assert!(coverage_line(&of(&["n"; 25])).ends_with("n and 5 more"));
    }
}
