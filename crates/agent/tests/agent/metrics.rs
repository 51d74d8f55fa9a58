//! The Prometheus text format of `/metrics`.

use crate::debian::require;
use crate::http::get;
use crate::machine::{Machine, run_with_input, start_three};
use crate::wait::poll;
use std::process::Command;

/// Returns the value of a metric of the agent `a`. `name` includes the labels.
pub(crate) fn metric(machine: &Machine, name: &str) -> u64 {
    let page = get(machine, "/metrics").1;
    page.lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        .unwrap_or_else(|| panic!("{name}: {page}"))
}

/// Waits until the metrics of the agent `a` have all these lines, and returns them.
#[track_caller]
pub(crate) fn wait_for_metrics(machine: &Machine, lines: &[&str]) -> String {
    let has_lines = |page: &String| lines.iter().all(|line| page.contains(&format!("\n{line}\n")));
    poll(format_args!("{lines:?}"), || get(machine, "/metrics").1, has_lines)
}

#[test]
fn metrics_are_prometheus_text() {
    let (machine, _agents) = start_three(&[]);
    let lines = [
        "bruit_members{state=\"alive\"} 3",
        "bruit_state_nodes{state=\"alive\"} 3",
        "bruit_state_rebuilding 0",
    ];
    let page = wait_for_metrics(&machine, &lines);
    let mut family = "";
    for line in page.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a kind");
            assert_eq!(kind == "counter", name.ends_with("_total"), "{line}");
            family = name;
        } else if !line.starts_with("# HELP ") {
            assert!(line.starts_with(family) && !family.is_empty(), "{line}");
            assert!(line.rsplit(' ').next().is_some_and(|v| v.parse::<f64>().is_ok()), "{line}");
        }
    }
}

#[test]
#[ignore = "needs promtool"]
fn promtool_reports_no_problems() {
    require(&[("prometheus", "promtool")]);
    let (machine, _agents) = start_three(&[]);
    let (_, page) = get(&machine, "/metrics");
    let out = run_with_input(Command::new("promtool").args(["check", "metrics"]), page.as_bytes());
    let output =
        format!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    assert!(out.status.success() && output.trim().is_empty(), "{output}\n{page}");
}
