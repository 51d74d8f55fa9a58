//! Snapshots of the output and exit code of each command, as text and as JSON.

use crate::machine::{Machine, text};
use crate::metrics::wait_for_metrics;
use crate::wait;

/// A machine whose agent `a` receives the commands, and the transcript so far.
struct Session {
    machine: Machine,
    transcript: String,
}

impl Session {
    /// Runs a command in each format.
    fn run_in_all_formats(&mut self, args: &[&str]) {
        for format in ["text", "json", "jsonl"] {
            self.run(&[args, &["-o", format]].concat());
        }
    }

    fn run(&mut self, args: &[&str]) {
        let out = self.machine.bruit(&[args, &["--agent", "a"]].concat());
        let code = out.status.code().expect("an exit code");
        self.transcript += &format!(
            "$ bruit {}\n{}{}[{code}]\n\n",
            args.join(" "),
            text(&out.stdout),
            text(&out.stderr)
        );
    }
}

/// Returns snapshot settings that replace values which vary between runs with placeholders.
fn settings(machine: &Machine) -> insta::Settings {
    let mut settings = insta::Settings::clone_current();
    settings.add_filter(&regex(machine), "[folder]");
    for (pattern, name) in [
        (r"127\.0\.0\.1:\d+", "[address]"),
        (r"user \d+, process \d+", "[caller]"),
        (
            r#""(age_ms|at_ms|started_ms|uptime_ms|since_ms|pid|median|max|rtt_us|ltime|generation|version|lag|last_comparison_ms)":\d+(\.\d+)?"#,
            r#""$1":[number]"#,
        ),
        (r"(?m)^(pid|lag) +\d+", "$1  [number]"),
        (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", "[moment]"),
        (r#""id":"[0-9a-f]+\.[0-9a-f]+""#, r#""id":"[id]""#),
        (r"user \d+", "[user]"),
        // This filter must precede the next, which would match the leading digits of a key-value
        // version.
        (r"\b[0-9a-f]{12,16}-[0-9a-f]{10,16}\b", "[version]"),
        (r"at version \d+", "at version [number]"),
        (r#""(id|sum|cluster)":"[0-9a-f]{16}""#, r#""$1":"[hash]""#),
        (r"(?m)^cluster +[0-9a-f]{16}", "cluster  [hash]"),
        (r"(?m)^a \d+:\d+$", "a [generation]:[number]"),
        (r"(=\S+):\d+\n", "$1:[number]\n"),
        (r"\b\d+(ns|us|ms|s|m)( \d+(ns|us|ms|s))*\b", "[time]"),
        (
            concat!(
                env!("CARGO_PKG_VERSION_MAJOR"),
                r"\.",
                env!("CARGO_PKG_VERSION_MINOR"),
                r"\.",
                env!("CARGO_PKG_VERSION_PATCH")
            ),
            "[version]",
        ),
        (r"  +", "  "),
    ] {
        settings.add_filter(pattern, name);
    }
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings
}

fn regex(machine: &Machine) -> String {
    machine.0.to_str().expect("UTF-8").replace('.', "\\.")
}

#[test]
fn every_command_in_every_format() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", "log = \"info\"\n[tags]\nrole = \"db\"\n");
    let (_a, at) = machine.start("a", &["-c", &file]);
    let (_b, other) = machine.start("b", &["--join", &at, "--tag", "role=web"]);
    machine.wait_for_members(&["a", "b"], 2);
    machine.until(&["history", "--agent", "a"], |all| {
        all.as_array().is_some_and(|all| all.len() == 1)
    });
    wait::until("all members answer", || {
        machine.bruit(&["agg", "ls", "--agent", "a"]).status.success()
    });
    machine.until(&["kv", "status", "--agent", "a"], |status| {
        status["members"] == serde_json::json!(["b"])
    });
    machine
        .until(&["kv", "status", "--agent", "a"], |status| !status["last_comparison_ms"].is_null());
    machine.until(&["info", "--agent", "a"], |info| info["cluster"].is_string());
    let settings = settings(&machine);
    let mut session = Session { machine, transcript: String::new() };
    for args in [
        &["members"][..],
        &["members", "b"],
        &["members", "nobody"],
        &["members", "--status", "left"],
        &["members", "--status", "odd"],
        &["info"],
        &["health"],
        &["join", &other],
        &["ping", "b"],
        &["ping", "a"],
        &["ping", "nobody"],
        &["reachability"],
        &["tags"],
        &["tags", "--set", "zone=eu", "--delete", "role"],
        &["tags", "--set", "nonsense"],
        &["event", "deploy", "v2"],
        &["event", ""],
        &["state", "set", "load", "0.7"],
        &["state", "set", "bucket/n_val", "3"],
        &["state", "set", &"k".repeat(65), "1"],
        &["state", "get", "load"],
        &["state", "get", "load", "--node", "nobody"],
        &["state", "get", "load", "--node", "b"],
        &["state", "get", "bucket/n_val"],
        &["state", "get", "bucket/w"],
        &["state", "ls", "a"],
        &["state", "ls", "nobody"],
        &["state", "ls", "--phi"],
        &["state", "reset", "nothing", "--from-peers"],
        &["agg", "set", "x", "1.5"],
        &["agg", "set", "x", "1,5"],
        &["agg", "get", "x"],
        &["agg", "get", "x", "--fn", "top:3"],
        &["agg", "get", "nothing"],
        &["agg", "ls"],
        &["agg", "rm", "x"],
        &["ring", "ls"],
        &["kv", "put", "bucket/photos", "n_val=3"],
        &["kv", "put", "bucket/photos", "n_val=4", "--if", "none"],
        &["kv", "put", "", "1"],
        &["kv", "get", "bucket/photos"],
        &["kv", "get", "bucket/photos", "--trace"],
        &["kv", "get", "nothing"],
        &["kv", "ls"],
        &["kv", "ls", "nothing"],
        &["kv", "export"],
        &["kv", "status"],
        &["kv", "merge", "--yes"],
        &["kv", "purge"],
        &["kv", "del", "nothing"],
        &["why", "b"],
        &["why", "nobody"],
        &["force-leave", "nobody"],
        &["history"],
        &["keys", "ls"],
        &["log"],
        &["log", "debug"],
        &["log", "loud"],
        &["reload"],
        &["config", "validate", "-c", &file],
        &["config", "show", "--origin", "-c", &file],
        &["version"],
    ] {
        session.run_in_all_formats(args);
    }
    std::fs::write(&file, "logg = \"info\"\nbind = \"here\"\nleave_within = \"soon\"\n")
        .expect("a file");
    session.run_in_all_formats(&["config", "validate", "-c", &file]);
    session.run_in_all_formats(&["reload"]);
    session.run(&["leave", "-o", "json"]);
    session.run(&["info"]);
    settings.bind(|| insta::assert_snapshot!("commands", session.transcript));
}

#[test]
fn monitor_output() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let monitors = ["text", "json", "jsonl"]
        .map(|format| machine.follow(&["monitor", "--agent", "a", "-o", format]));
    wait_for_metrics(&machine, &["bruit_control_streams 3"]);
    let (b, _) = machine.start("b", &["--join", &at, "--tag", "role=web"]);
    machine.wait_for_status("a", "b", "alive");
    let sent = machine.bruit(&["event", "deploy", "v2\u{1b}[2J", "--agent", "a"]);
    crate::machine::assert_exit(&sent, 0);
    drop(b);
    machine.wait_for_status("a", "b", "dead");
    let mut transcript = String::new();
    for monitor in monitors {
        for line in monitor {
            // The order of infection updates and protocol advertisements depends on which node
            // responds first.
            if ["\"infection\"", "aggregate", "kv"].iter().any(|word| line.contains(word)) {
                continue;
            }
            transcript += &format!("{line}\n");
            if line.contains("dead") {
                break;
            }
        }
        transcript += "\n";
    }
    settings(&machine).bind(|| insta::assert_snapshot!("monitor", transcript));
}
