//! `bruit agg`: gauges, queries over them, watches and standing queries.

use crate::http::get;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_three_on, text};
use crate::metrics::wait_for_metrics;
use crate::wait::poll;
use serde_json::{Value, json};
use std::process::Output;

/// Starts three agents with the gauge `x` set to 1, 2 and 3, and waits until a query on each of
/// them covers all three.
fn start_with_gauges(machine: &Machine, extra_args: &[&str]) -> [Agent; 3] {
    let agents = start_three_on(machine, extra_args);
    for (name, value) in [("a", "1"), ("b", "2"), ("c", "3")] {
        assert_exit(&machine.bruit(&["agg", "set", "x", value, "--agent", name]), 0);
    }
    for name in ["a", "b", "c"] {
        until(machine, name, &[], |all| all["answered"] == 3 && all["sum"] == 6.0);
    }
    agents
}

/// Queries `x` on `agent` until the result satisfies `predicate`. Earlier queries may fail or be
/// incomplete.
#[track_caller]
fn until(
    machine: &Machine,
    agent: &str,
    extra_args: &[&str],
    predicate: impl Fn(&Value) -> bool,
) -> Value {
    let args = [&["agg", "get", "x", "-o", "json", "--agent", agent], extra_args].concat();
    let parse = |out: &Output| serde_json::from_slice::<Value>(&out.stdout).unwrap_or_default();
    parse(&poll("the query", || machine.bruit(&args), |out| predicate(&parse(out))))
}

#[test]
fn query_aggregates_all_members() {
    let machine = Machine::new();
    let _agents = start_with_gauges(&machine, &[]);
    let run_ok = |args: &[&str]| {
        let out = machine.bruit(&[args, &["--wait", "20s", "--agent", "b"]].concat());
        assert_exit(&out, 0);
        text(&out.stdout)
    };
    let shown =
        "average  2\nsum      6\ncount    3\nmin      1  a\nmax      3  c\n3 of 3 responded\n";
    assert_eq!(run_ok(&["agg", "get", "x"]), shown);
    for (function, line) in [
        ("avg", "2  (3 of 3 responded, 3 with a value)\n"),
        ("p0", "1  ("),
        ("max", "3  (3 of 3 responded, 3 with a value)\n"),
        ("count", "3  (3 of 3 responded, 3 with a value)\n"),
        ("top:2", "3 c  2 b  (3 of 3 responded, 3 with a value)\n"),
    ] {
        assert!(run_ok(&["agg", "get", "x", "--fn", function]).starts_with(line), "{function}");
    }
    let p95 =
        machine.json(&["agg", "get", "x", "--fn", "p95", "--wait", "20s", "--agent", "c"])["value"]
            .as_f64();
    assert!(p95.is_some_and(|found| (2.97..=3.0).contains(&found)), "{p95:?}");
    assert_eq!(
        run_ok(&["agg", "get", "x", "--fn", "sum", "--tag", "role=w*"]),
        "2  (1 of 1 responded, 1 with a value)\n"
    );
    assert_eq!(
        run_ok(&["agg", "get", "x", "--fn", "sum", "--node", "?"]),
        "6  (3 of 3 responded, 3 with a value)\n"
    );
}

#[test]
fn gauges_are_listed_and_removed() {
    let machine = Machine::new();
    let _agents = start_with_gauges(&machine, &[]);
    let nodes = |name: &str| {
        let all = machine.json(&["agg", "ls", "--wait", "20s", "--agent", "a"]);
        let all = all["numbers"].as_array().cloned().unwrap_or_default();
        all.iter().find(|one| one["name"] == name).map(|one| one["nodes"].clone())
    };
    assert_eq!(nodes("x"), Some(json!(3)));
    for name in ["load1", "memory_used"] {
        assert_eq!(nodes(name), Some(json!(3)), "{name}");
        assert!(
            machine.json(&["agg", "get", name, "--wait", "20s", "--agent", "a"])["max"]["value"]
                .is_number()
        );
    }
    let out = machine.bruit(&["agg", "rm", "x", "--agent", "b"]);
    assert_eq!(text(&out.stdout), "removed x\n");
    assert_eq!(nodes("x"), Some(json!(2)));
    assert_exit(&machine.bruit(&["agg", "rm", "x", "--agent", "b"]), 6);
    assert_eq!(machine.stdout(&["agg", "set", "x", "-5", "--agent", "b"]), "x=-5\n");
    assert_eq!(
        machine.json(&["agg", "get", "x", "--wait", "20s", "--agent", "c"])["min"],
        json!({ "value": -5.0, "node": "b" })
    );
    assert_stderr(
        &machine.bruit(&["agg", "get", "y", "--wait", "20s", "--agent", "a"]),
        6,
        &["existing gauges: ", "x"],
    );
    assert_exit(&machine.bruit(&["agg", "watch", "y", "--wait", "20s", "--agent", "a"]), 6);
    assert_exit(&machine.bruit(&["agg", "get", "x", "--node", "nobody", "--agent", "a"]), 6);
}

#[test]
fn invalid_gauges_are_rejected() {
    let machine = Machine::new();
    let config = machine.path("bruit.toml");
    let schema = |max: u32| {
        std::fs::write(
            &config,
            format!("[aggregate.schema.load]\ntype = \"f64\"\nmin = 0\nmax = {max}\n"),
        )
    };
    schema(100).expect("a file");
    let (_a, _) = machine.start("a", &["-c", &config]);
    let assert_rejected = |name: &str, value: &str, parts: &[&str]| {
        let out = machine.bruit(&["agg", "set", name, value]);
        assert_stderr(&out, 7, parts);
    };
    assert_rejected("load", "101", &["load = 101", "outside the range 0 to 100"]);
    assert_rejected("load", "1,5", &["`1,5` is not a number", "1.5"]);
    assert_rejected("load", "", &["is not a number"]);
    assert_rejected("x", "nan", &["must be a finite number"]);
    assert_rejected("x", "1e999", &["x = 1e999", "must be a finite number"]);
    assert_rejected("two words", "1", &["64 bytes without spaces"]);
    assert_rejected(&"n".repeat(65), "1", &["64 bytes without spaces"]);
    for value in ["1e2", " 5 ", "0x10", "1_0", "+.5"] {
        assert_exit(&machine.bruit(&["agg", "set", "load", value]), 0);
    }
    let existing = machine.json(&["agg", "ls"])["numbers"].as_array().map_or(0, Vec::len);
    (existing..64)
        .for_each(|i| assert_exit(&machine.bruit(&["agg", "set", &format!("n{i}"), "1"]), 0));
    assert_rejected("more", "1", &["64 gauges"]);
    schema(200).expect("a file");
    assert_eq!(machine.json(&["reload"])["changed"], json!(["aggregate.schema"]));
    assert_exit(&machine.bruit(&["agg", "set", "load", "150"]), 0);
    let shown = machine.stdout(&["config", "show", "--agent", "a"]);
    assert!(shown.contains("[aggregate.schema.\"load\"]\ntype = \"f64\"\n"), "{shown}");
}

/// An unresponsive member is reported as missing. A dead member is not expected to respond.
#[test]
fn query_reports_paused_member_as_missing_and_ignores_dead_member() {
    let machine = Machine::new();
    // In this profile the paused agent stays a member for longer than the query waits.
    let [_a, b, c] = start_with_gauges(&machine, &["--profile", "wan"]);
    c.signal("-STOP");
    let out = machine.bruit(&["agg", "get", "x", "--fn", "sum", "--wait", "4s", "--agent", "a"]);
    c.signal("-CONT");
    assert_exit(&out, 5);
    assert_eq!(text(&out.stdout), "3  (2 of 3 responded, 2 with a value; missing: c)\n");
    until(&machine, "a", &[], |all| all["answered"] == 3);
    drop(b);
    machine.wait_for_status("a", "b", "dead");
    let rest = until(&machine, "a", &["--wait", "20s"], |all| all["of"] == 2);
    assert_eq!(
        (&rest["answered"], &rest["missing"], &rest["sum"]),
        (&json!(2), &json!([]), &json!(4.0))
    );
}

/// One agent runs the query on behalf of all watchers. If it crashes, another takes over.
#[test]
fn watch_survives_crash_of_querying_agent() {
    let machine = Machine::new();
    let [a, _b, c] = start_with_gauges(&machine, &[]);
    let mut watches = ["a", "b", "c"]
        .map(|name| machine.follow(&["agg", "watch", "x", "--fn", "sum", "--agent", name]));
    let mut tops = machine.follow(&["agg", "watch", "x", "--fn", "top:1", "--agent", "b"]);
    for watch in &mut watches {
        watch.wait_for_line("6  (3 of 3 responded, 3 with a value)");
    }
    tops.wait_for_line("3 c  (3 of 3 responded, 3 with a value)");
    assert_exit(&machine.bruit(&["agg", "set", "x", "10", "--agent", "a"]), 0);
    for watch in &mut watches {
        watch.wait_for_line("15  (3 of 3 responded, 3 with a value)");
    }
    // Two of the three agents crash in turn. The querying agent is either one of them or the
    // survivor.
    let [_, watch_b, watch_c] = &mut watches;
    drop(a);
    watch_b.wait_for_line("5  (2 of 2 responded, 2 with a value; 1 dead and not asked: a)");
    watch_c.wait_for_line("5  (2 of 2 responded, 2 with a value; 1 dead and not asked: a)");
    drop(c);
    watch_b.wait_for_line("2  (1 of 1 responded, 1 with a value; 2 dead and not asked: a, c)");
    tops.wait_for_line("2 b  (1 of 1 responded, 1 with a value; 2 dead and not asked: a, c)");
}

/// A standing query from `aggregate.keep` is exported as metrics, survives peer crashes, and is
/// removed with the setting.
#[test]
fn standing_query_is_exported_as_metrics() {
    let machine = Machine::new();
    let config = machine.write("bruit.toml", "[aggregate]\nkeep = [\"x\"]\n");
    let [_a, b, c] = start_with_gauges(&machine, &["-c", &config]);
    let stat =
        |stat: &str, value: u32| format!("bruit_aggregate{{name=\"x\",stat=\"{stat}\"}} {value}");
    let all =
        [stat("count", 3), stat("sum", 6), stat("average", 2), stat("min", 1), stat("max", 3)];
    let page = wait_for_metrics(&machine, &all.each_ref().map(String::as_str));
    assert!(page.contains("\nbruit_aggregate_age_seconds{name=\"x\"} "), "{page}");
    let wait_for_survivors = |count: u32, sum: u32| {
        let [answered, members] = ["answered", "members"]
            .map(|metric| format!("bruit_aggregate_{metric}{{name=\"x\"}} {count}"));
        wait_for_metrics(&machine, &[&stat("sum", sum), &answered, &members]);
    };
    drop(c);
    wait_for_survivors(2, 3);
    drop(b);
    wait_for_survivors(1, 1);
    std::fs::write(&config, "# nothing\n").expect("a file");
    assert_eq!(machine.json(&["reload"])["changed"], json!(["aggregate.keep"]));
    assert!(!get(&machine, "/metrics").1.contains("bruit_aggregate"));
}
