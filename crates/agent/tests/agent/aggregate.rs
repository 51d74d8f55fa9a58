//! Numbers that agents say, and what they add up to.

use crate::http::get;
use crate::machine::{Agent, Machine, ends, text, three_with};
use crate::wait::Deadline;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Stdio};

/// Three agents with `x` 1, 2 and 3, that know of each other's.
fn counting(machine: &Machine, more: &[&str]) -> [Agent; 3] {
    let agents = three_with(machine, more);
    for (name, value) in [("a", "1"), ("b", "2"), ("c", "3")] {
        ends(&machine.bruit(&["agg", "set", "x", value, "--agent", name]), 0);
    }
    for name in ["a", "b", "c"] {
        until(machine, name, &[], |all| all["answered"] == 3 && all["sum"] == 6.0);
    }
    agents
}

/// What this agent finds of `x`, until it is right: some may be missing meanwhile.
#[track_caller]
fn until(machine: &Machine, agent: &str, more: &[&str], right: impl Fn(&Value) -> bool) -> Value {
    let deadline = Deadline::new();
    loop {
        let out = machine.bruit(&[&["agg", "get", "x", "-o", "json", "--agent", agent], more].concat());
        let answer: Value = serde_json::from_slice(&out.stdout).unwrap_or_default();
        if right(&answer) {
            return answer;
        }
        deadline.pause(format_args!("{answer} {}", text(&out.stderr)));
    }
}

#[test]
fn one_asks_and_all_answer() {
    let machine = Machine::new();
    let _agents = counting(&machine, &[]);
    let told = |args: &[&str]| {
        let out = machine.bruit(&[args, &["--wait", "20s", "--agent", "b"]].concat());
        ends(&out, 0);
        text(&out.stdout)
    };
    let shown = "average  2\nsum      6\ncount    3\nmin      1  a\nmax      3  c\n3 of 3 answered\n";
    assert_eq!(told(&["agg", "get", "x"]), shown);
    for (figure, line) in [
        ("avg", "2  (3 of 3 answered)\n"),
        ("p0", "1  ("),
        ("max", "3  (3 of 3 answered)\n"),
        ("count", "3  (3 of 3 answered)\n"),
        ("top:2", "3 c  2 b  (3 of 3 answered)\n"),
    ] {
        assert!(told(&["agg", "get", "x", "--fn", figure]).starts_with(line), "{figure}");
    }
    let p95 = machine.json(&["agg", "get", "x", "--fn", "p95", "--wait", "20s", "--agent", "c"])["value"].as_f64();
    assert!(p95.is_some_and(|found| (2.97..=3.0).contains(&found)), "{p95:?}");
    assert_eq!(told(&["agg", "get", "x", "--fn", "sum", "--tag", "role=w*"]), "2  (1 of 1 answered)\n");
    assert_eq!(told(&["agg", "get", "x", "--fn", "sum", "--node", "?"]), "6  (3 of 3 answered)\n");
}

#[test]
fn numbers_are_listed_and_taken_back() {
    let machine = Machine::new();
    let _agents = counting(&machine, &[]);
    let nodes = |name: &str| {
        let all = machine.json(&["agg", "ls", "--wait", "20s", "--agent", "a"]);
        let all = all["numbers"].as_array().cloned().unwrap_or_default();
        all.iter().find(|one| one["name"] == name).map(|one| one["nodes"].clone())
    };
    assert_eq!(nodes("x"), Some(json!(3)));
    #[cfg(target_os = "linux")]
    for name in ["load1", "memory_used"] {
        assert_eq!(nodes(name), Some(json!(3)), "{name}");
        assert!(machine.json(&["agg", "get", name, "--wait", "20s", "--agent", "a"])["max"]["value"].is_number());
    }
    let out = machine.bruit(&["agg", "rm", "x", "--agent", "b"]);
    assert_eq!(text(&out.stdout), "x is removed\n");
    assert_eq!(nodes("x"), Some(json!(2)));
    ends(&machine.bruit(&["agg", "rm", "x", "--agent", "b"]), 6);
    assert_eq!(text(&machine.bruit(&["agg", "set", "x", "-5", "--agent", "b"]).stdout), "x=-5\n");
    assert_eq!(machine.json(&["agg", "get", "x", "--wait", "20s", "--agent", "c"])["min"], json!({ "value": -5.0, "node": "b" }));
    let unknown = machine.bruit(&["agg", "get", "y", "--wait", "20s", "--agent", "a"]);
    ends(&unknown, 6);
    assert!(text(&unknown.stderr).contains("there are: ") && text(&unknown.stderr).contains("x"), "{}", text(&unknown.stderr));
    ends(&machine.bruit(&["agg", "watch", "y", "--wait", "20s", "--agent", "a"]), 6);
    ends(&machine.bruit(&["agg", "get", "x", "--node", "nobody", "--agent", "a"]), 6);
}

#[test]
fn what_cannot_be_added_up_is_refused() {
    let machine = Machine::new();
    let config = machine.path("bruit.toml");
    let schema = |max: u32| std::fs::write(&config, format!("[aggregate.schema.load]\ntype = \"f64\"\nmin = 0\nmax = {max}\n"));
    schema(100).expect("a file");
    let (_a, _) = machine.named("a", &["-c", &config]);
    let refused = |name: &str, value: &str, parts: &[&str]| {
        let out = machine.bruit(&["agg", "set", name, value]);
        ends(&out, 7);
        let told = text(&out.stderr);
        parts.iter().for_each(|part| assert!(told.contains(part), "{name} {value}: {told}"));
    };
    refused("load", "101", &["load = 101", "outside of 0 to 100"]);
    refused("load", "1,5", &["`1,5` is no number", "1.5"]);
    refused("load", "", &["no number"]);
    refused("x", "nan", &["no number"]);
    refused("x", "1e999", &["x = 1e999", "no number"]);
    refused("two words", "1", &["64 bytes without spaces"]);
    refused(&"n".repeat(65), "1", &["64 bytes without spaces"]);
    for value in ["1e2", " 5 ", "0x10", "1_0", "+.5"] {
        ends(&machine.bruit(&["agg", "set", "load", value]), 0);
    }
    let held = machine.json(&["agg", "ls"])["numbers"].as_array().map_or(0, Vec::len);
    (held..64).for_each(|i| ends(&machine.bruit(&["agg", "set", &format!("n{i}"), "1"]), 0));
    refused("more", "1", &["64 numbers"]);
    schema(200).expect("a file");
    assert_eq!(machine.json(&["reload"])["changed"], json!(["aggregate.schema"]));
    ends(&machine.bruit(&["agg", "set", "load", "150"]), 0);
    let shown = text(&machine.bruit(&["config", "show", "--agent", "a"]).stdout);
    assert!(shown.contains("[aggregate.schema.\"load\"]\ntype = \"f64\"\n"), "{shown}");
}

/// Whoever is silent is named; who is known to be dead is missed by nobody.
#[test]
fn the_paused_and_the_killed() {
    let machine = Machine::new();
    // In this profile the paused agent stays a member for longer than the query waits.
    let [_a, b, c] = counting(&machine, &["--profile", "wan"]);
    c.signal("-STOP");
    let out = machine.bruit(&["agg", "get", "x", "--fn", "sum", "--wait", "4s", "--agent", "a"]);
    c.signal("-CONT");
    ends(&out, 5);
    assert_eq!(text(&out.stdout), "3  (2 of 3 answered; missing: c)\n");
    until(&machine, "a", &[], |all| all["answered"] == 3);
    drop(b);
    machine.sees("a", "b", "dead");
    let rest = until(&machine, "a", &[], |all| all["of"] == 2);
    assert_eq!((&rest["answered"], &rest["missing"], &rest["sum"]), (&json!(2), &json!([]), &json!(4.0)));
}

/// A command that prints for as long as it runs.
struct Watching {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Watching {
    fn of(machine: &Machine, args: &[&str]) -> Watching {
        let mut child = machine.command(args).stdout(Stdio::piped()).spawn().expect("it runs");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        Watching { child, lines }
    }

    /// Reads on until a line is as it should be.
    #[track_caller]
    fn until(&mut self, right: impl Fn(&str) -> bool) {
        let deadline = Deadline::new();
        loop {
            let line = self.lines.next().expect("it goes on").expect("text");
            if right(&line) {
                return;
            }
            deadline.check(line);
        }
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// One agent asks for all who watch. Whichever it is, the others go on when it is gone.
#[test]
fn a_watch_outlives_whoever_asks() {
    let machine = Machine::new();
    let [a, _b, c] = counting(&machine, &[]);
    let mut watches = ["a", "b", "c"].map(|name| Watching::of(&machine, &["agg", "watch", "x", "--fn", "sum", "--agent", name]));
    let mut tops = Watching::of(&machine, &["agg", "watch", "x", "--fn", "top:1", "--agent", "b"]);
    watches.iter_mut().for_each(|watch| watch.until(|line| line == "6  (3 of 3 answered)"));
    tops.until(|line| line == "3 c  (3 of 3 answered)");
    ends(&machine.bruit(&["agg", "set", "x", "10", "--agent", "a"]), 0);
    watches.iter_mut().for_each(|watch| watch.until(|line| line == "15  (3 of 3 answered)"));
    // Two of three die, one after the other: whoever asked is among them, or it is the one that is left.
    let [_, of_b, of_c] = &mut watches;
    drop(a);
    of_b.until(|line| line == "5  (2 of 2 answered)");
    of_c.until(|line| line == "5  (2 of 2 answered)");
    drop(c);
    of_b.until(|line| line == "2  (1 of 1 answered)");
    tops.until(|line| line == "2 b  (1 of 1 answered)");
}

/// What the settings keep is in the metrics, outlives the agent that asks, and goes with the setting.
#[test]
fn what_is_kept_is_in_the_metrics() {
    let machine = Machine::new();
    let config = machine.path("bruit.toml");
    std::fs::write(&config, "[aggregate]\nkeep = [\"x\"]\n").expect("a file");
    let [_a, b, c] = counting(&machine, &["-c", &config]);
    let shows = |lines: &[&str]| {
        let deadline = Deadline::new();
        loop {
            let page = get(&machine, "/metrics").1;
            if lines.iter().all(|line| page.contains(&format!("\n{line}\n"))) {
                return page;
            }
            deadline.pause(format_args!("{page}"));
        }
    };
    let stat = |stat: &str, value: u32| format!("bruit_aggregate{{name=\"x\",stat=\"{stat}\"}} {value}");
    let all = [stat("count", 3), stat("sum", 6), stat("average", 2), stat("min", 1), stat("max", 3)];
    let page = shows(&all.each_ref().map(String::as_str));
    assert!(page.contains("\nbruit_aggregate_age_seconds{name=\"x\"} "), "{page}");
    drop(c);
    shows(&[&stat("sum", 3), "bruit_aggregate_answered{name=\"x\"} 2", "bruit_aggregate_members{name=\"x\"} 2"]);
    drop(b);
    shows(&[&stat("sum", 1), "bruit_aggregate_answered{name=\"x\"} 1", "bruit_aggregate_members{name=\"x\"} 1"]);
    std::fs::write(&config, "# nothing\n").expect("a file");
    assert_eq!(machine.json(&["reload"])["changed"], json!(["aggregate.keep"]));
    assert!(!get(&machine, "/metrics").1.contains("bruit_aggregate"));
}
