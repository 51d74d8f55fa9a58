//! Text output of `bruit event`: delivery coverage, recent events and dissemination trees.

use super::{plain, sanitize, sanitize_all, seconds, table};
use bruit_api::events::{Branch, InfectionState, RecentEvent, SentEvent, Tree};
use std::collections::BTreeMap;

/// The maximum number of missing members that are listed by name. The rest are counted.
const MAX_MISSING: usize = 20;

pub(super) fn sent(SentEvent { name, warning, .. }: &SentEvent) {
    let Some(warning) = warning else { return println!("sent event {name}") };
    println!("queued event {name}");
    eprintln!("bruit: warning: {}", sanitize(warning));
}

pub(super) fn coverage(event: &SentEvent) {
    println!("{}{}", coverage_line(event), event.left_out.suffix());
}

fn coverage_line(event: &SentEvent) -> String {
    let covered = event.covered.unwrap_or_default();
    let addressed = event.addressed.unwrap_or_default();
    let seconds = event.took_ms.unwrap_or_default() as f64 / 1_000.0;
    let agents = if addressed == 1 { "agent" } else { "agents" };
    let line = format!("delivered to {covered} of {addressed} {agents} in {seconds:.1} s");
    let missing =
        event.missing.iter().flatten().flat_map(|names| sanitize_all(names)).collect::<Vec<_>>();
    match missing.len().saturating_sub(MAX_MISSING) {
        _ if missing.is_empty() => line,
        0 => format!("{line}; missing: {}", missing.join(", ")),
        more => format!("{line}; missing: {} and {more} more", missing[..MAX_MISSING].join(", ")),
    }
}

pub(super) fn recent(events: &[RecentEvent]) {
    let header = ["ID", "NAME", "FROM", "AGE", "STATE", "HOP", "VIA"].map(str::to_owned);
    let row = |event: &RecentEvent| {
        let state = match event.state {
            InfectionState::Susceptible => "S".into(),
            InfectionState::Infective => event
                .sends_left
                .flatten()
                .map_or_else(|| "I".into(), |left| format!("I ({left} left)")),
            _ => "R".into(),
        };
        let age = plain(&event.age_ms.map(seconds));
        let via = plain(&event.via.clone().flatten());
        [
            plain(&event.id),
            plain(&event.name),
            plain(&event.from),
            age,
            state,
            plain(&event.hop),
            via,
        ]
    };
    table(header, events.iter().map(row));
}

pub(super) fn tree(tree: &Tree) {
    for line in lines(tree).iter() {
        println!("{line}");
    }
}

/// Nodes, grouped by the name of the node from which they received the event.
type Children<'a> = BTreeMap<&'a str, Vec<&'a Branch>>;

/// Draws the tree with one node per line, below the node that sent it the event. Times are relative
/// to the origin.
fn lines(Tree { id, name, nodes, lacking, silent }: &Tree) -> Vec<String> {
    // Ages are sent in whole milliseconds, so a child's time can be earlier than the origin's.
    let origin = nodes.iter().filter(|node| node.via.is_none()).map(|node| node.at_ms).min();
    let first = origin.or_else(|| nodes.iter().map(|node| node.at_ms).min()).unwrap_or_default();
    let mut children = Children::new();
    for (via, node) in nodes.iter().filter_map(|node| Some((node.via.as_deref()?, node))) {
        children.entry(via).or_default().push(node);
    }
    let mut out = vec![format!("{} {}", plain(name), sanitize(id))];
    let has_parent =
        |child: &Branch| nodes.iter().any(|node| Some(&node.node) == child.via.as_ref());
    // The roots are the origin and any node whose parent did not respond.
    for root in nodes.iter().filter(|node| !has_parent(node)) {
        let via = root
            .via
            .as_ref()
            .map(|via| format!("  (via {}, which is not listed)", sanitize(via)))
            .unwrap_or_default();
        out.push(format!("{}{via}", label(root, first)));
        draw_subtree(&root.node, "", first, &mut children, &mut out);
    }
    // The remaining nodes form cycles, which correct nodes cannot report.
    let cycle = children.into_values().flatten().filter(|node| has_parent(node));
    out.extend(
        cycle.map(|node| format!("{}  (via {}, in a cycle)", label(node, first), plain(&node.via))),
    );
    for (heading, names) in [("not received", lacking), ("no response", silent)] {
        out.extend(names.iter().map(|name| format!("{heading}: {}", sanitize(name))));
    }
    out
}

/// Draws the subtree below `parent`. Each list of children is removed when visited, so cycles
/// terminate. The depth is limited to 255, the maximum hop count.
fn draw_subtree(
    parent: &str,
    indent: &str,
    first: u64,
    children: &mut Children<'_>,
    out: &mut Vec<String>,
) {
    let list = children.remove(parent).unwrap_or_default();
    for (i, node) in list.iter().enumerate() {
        let (branch, deeper) =
            if i + 1 == list.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
        out.push(format!("{indent}{branch}{}", label(node, first)));
        if indent.chars().count() < 3 * 255 {
            draw_subtree(&node.node, &format!("{indent}{deeper}"), first, children, out);
        }
    }
}

fn label(node: &Branch, first: u64) -> String {
    format!("{} +{} ms", sanitize(&node.node), node.at_ms.saturating_sub(first))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tree_shows_branches_orphans_and_cycles() {
        let node = |name: &str, via: Option<&str>, at: u64| {
            json!({
                "node": name,
                "via": via,
                "hop": 1,
                "at_ms": at,
            })
        };
        let nodes = [
            node("a", None, 100),
            node("b", Some("a"), 101),
            node("c", Some("a"), 101),
            node("d", Some("b"), 103),
            node("e", Some("gone"), 104),
            node("x", Some("y"), 105),
            node("y", Some("x"), 105),
        ];
        let value = json!({
            "name": "deploy",
            "id": "1.2",
            "nodes": nodes,
            "lacking": ["f"],
            "silent": ["gone"],
        });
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
        assert_eq!(lines(&serde_json::from_value(value).unwrap()), expected);
    }

    #[test]
    fn missing_members_are_listed() {
        let of = |missing: &[&str]| {
            let event = json!({
                "addressed": 31,
                "covered": 31 - missing.len(),
                "took_ms": 180,
                "missing": missing,
            });
            serde_json::from_value(event).unwrap()
        };
        assert_eq!(coverage_line(&of(&[])), "delivered to 31 of 31 agents in 0.2 s");
        assert_eq!(
            coverage_line(&of(&["a", "b"])),
            "delivered to 29 of 31 agents in 0.2 s; missing: a, b"
        );
        assert!(coverage_line(&of(&["n"; 25])).ends_with("n and 5 more"));
    }
}
