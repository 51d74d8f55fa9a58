//! The Prometheus text format of `/metrics`.

use crate::debian::have;
use crate::http::get;
use crate::machine::{Machine, skipped, start_three};
use std::io::Write;
use std::process::{Command, Stdio};

#[test]
fn metrics_are_prometheus_text() {
    let machine = Machine::new();
    let _agents = start_three(&machine);
    let (_, page) = get(&machine, "/metrics");
    for line in ["bruit_members{state=\"alive\"} 3", "bruit_state_nodes{state=\"alive\"} 3", "bruit_state_rebuilding 0"] {
        assert!(page.contains(&format!("\n{line}\n")), "{line}: {page}");
    }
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
fn promtool_reports_no_problems() {
    if let Err(why) = have(&[("prometheus", "promtool")]) {
        return skipped("promtool", &why);
    }
    let machine = Machine::new();
    let _agents = start_three(&machine);
    let (_, page) = get(&machine, "/metrics");
    let mut check = Command::new("promtool");
    let mut check = check
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command runs");
    check.stdin.take().expect("piped").write_all(page.as_bytes()).expect("read");
    let out = check.wait_with_output().expect("the process exits");
    let output = format!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    assert!(out.status.success() && output.trim().is_empty(), "{output}\n{page}");
}
