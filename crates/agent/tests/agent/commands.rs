//! Output and exit codes of the commands that need no running agent: `demo`, `bench`, `lab` and
//! others.

mod lab;

use crate::machine::{assert_contains_all, assert_exit, assert_stderr, json_lines, text};
use crate::share::low_priority;
use serde_json::Value;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

fn bruit(args: &[&str]) -> Output {
    let program = env!("CARGO_BIN_EXE_bruit");
    let simulates = args.first() == Some(&"lab") || args.contains(&"--virtual");
    let mut command = if simulates { low_priority(program) } else { Command::new(program) };
    command.args(args).current_dir(scratch()).output().expect("the command runs")
}

/// Returns a directory for files that tests create.
fn scratch() -> PathBuf {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(&folder).expect("a directory");
    folder
}

/// Runs a command with `-o json`, asserts that it succeeds, and returns its lines.
#[track_caller]
fn json(args: &[&str]) -> Vec<Value> {
    let out = bruit(&[args, &["-o", "json"]].concat());
    assert_exit(&out, 0);
    json_lines(&out)
}

#[test]
fn demo_script_completes_every_scene() {
    assert_demo_plays(
        &[],
        "start join event exchange average kill restart pause resume cut heal write leave stop",
    );
}

#[test]
fn demo_script_completes_every_scene_with_partial_membership() {
    assert_demo_plays(&["--membership", "partial"], "start meet event average halve refill stop");
}

/// Asserts that every scene reaches its goal and that its verdict matches its time bound. Meeting
/// the bound is not required here; that is checked when `demo --script` runs as a benchmark.
#[track_caller]
fn assert_demo_plays(options: &[&str], scenes: &str) {
    let out = bruit(&[&["demo", "--script", "--nodes", "8", "-o", "json"], options].concat());
    let steps = json_lines(&out);
    assert_exit(&out, steps.iter().any(|step| step["ok"] == false).into());
    let names: Vec<&str> = steps.iter().filter_map(|s| s["step"].as_str()).collect();
    assert_eq!(names.join(" "), scenes);
    for step in &steps {
        assert_eq!(step["done"], true, "{step}");
        assert!(
            step["ok"] == (step["ms"].as_u64() <= step["bound"].as_u64()) && step["bytes"].is_u64(),
            "{step}"
        );
        assert!(
            step["seen"].is_string() && step["claim"].is_string() && step["goal"].is_string(),
            "{step}"
        );
    }
}

#[test]
fn demo_script_prints_one_line_for_each_scene() {
    let out = bruit(&["demo", "--script", "--nodes", "3"]);
    let printed = text(&out.stdout);
    let verdict =
        |line: &str| line.split_whitespace().nth(1).map(str::to_owned).unwrap_or_default();
    assert_exit(&out, printed.lines().any(|line| verdict(line) == "LATE").into());
    let write = printed.lines().find(|line| line.starts_with("write ")).expect(&printed);
    assert!(
        write.contains("2 of 2 survivors read it")
            && write.ends_with("n3 restarted empty and has it again"),
        "{write}"
    );
    assert!(
        printed.lines().all(|line| line.contains("s until ") && line.contains(" (limit ")),
        "{printed}"
    );
    assert!(printed.lines().all(|line| ["ok", "LATE"].contains(&&*verdict(line))), "{printed}");
}

#[test]
fn port_in_use_is_reported_with_remedy() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port().to_string();
    let out = bruit(&["demo", "--script", "--port", &port]);
    assert_exit(&out, 1);
    let error = text(&out.stderr);
    assert_contains_all(&error, &[&format!("127.0.0.1:{port} is in use"), "bind another port"]);
}

#[test]
fn usage_error_exits_2() {
    for invalid in
        [&["demo", "--nodes", "1"][..], &["bench", "cluster", "--loss", "5"], &["nonsense"], &[]]
    {
        let out = bruit(invalid);
        assert_exit(&out, 2);
        assert!(!out.stderr.is_empty(), "{invalid:?}");
    }
}

#[test]
fn empty_key_or_name_is_a_usage_error() {
    for command in [["kv", "get"], ["state", "get"], ["agg", "get"], ["ring", "lookup"]] {
        assert_stderr(&bruit(&[command[0], command[1], ""]), 2, &["a value is required"]);
    }
}

#[test]
fn virtual_cluster_bench_prints_results() {
    let figures = &json(&["bench", "cluster", "--nodes", "8", "--virtual", "--trials", "2"])[0];
    assert_eq!((&figures["nodes"], &figures["trials"]), (&8.into(), &2.into()));
    for figure in
        ["join_all_ms", "idle_bytes_per_node_s", "event_all_ms", "crash_all_ms", "delta_bytes"]
    {
        assert!(figures[figure]["median"].is_f64(), "{figure}: {figures}");
    }
    assert_eq!(figures["event_missed"]["max"], 0.0);
}

#[test]
fn events_bench_counts_sent_and_delivered_events() {
    let run = ["bench", "events", "--agents", "3", "--rate", "60", "--for", "2s"];
    let out = bruit(&[&run[..], &["-o", "json"]].concat());
    assert_exit(&out, 0);
    let report = &json_lines(&out)[0];
    let (sent, each) =
        (report["sent"].as_u64().expect("a number"), report["each"].as_array().expect("a list"));
    assert!(sent > 0 && report["missed"] == 0 && each.len() == 3, "{report}");
    assert!(
        each.iter()
            .all(|row| row["delivered"] == sent && row["missed"] == 0 && row["repeated"] == 0),
        "{report}"
    );
    assert_eq!(each.iter().filter_map(|row| row["sent"].as_u64()).sum::<u64>(), sent);
    let warnings: Vec<String> = text(&out.stderr).lines().map(str::to_owned).collect();
    assert!(
        warnings.iter().all(|line| line.contains("not optimised")),
        "progress must not be written to a pipe: {warnings:?}"
    );
    assert_eq!(warnings.len(), usize::from(cfg!(debug_assertions)));
}

#[test]
fn agent_bench_reports_members_and_missed_bounds() {
    let out = bruit(&["bench", "agent", "--members", "20", "--idle", "100ms", "--asked", "100ms"]);
    let output = text(&out.stdout);
    assert_exit(&out, output.contains("MISSED").into());
    assert!(
        output.lines().any(|line| line.split_whitespace().eq(["members", "20.00"])),
        "{output}"
    );
    assert_eq!(output.matches("anonymous MiB of an idle agent").count(), 1, "{output}");
}

#[test]
fn state_bench_prints_results() {
    let report = &json(&[
        "bench",
        "state",
        "--nodes",
        "12",
        "--virtual",
        "--detector",
        "phi",
        "--alone",
        "3",
    ])[0];
    let settings = report["settings"].as_array().expect("a list");
    assert_eq!(settings.len(), 2);
    for setting in settings {
        for figure in ["join_all_ms", "idle_bytes_per_node_s", "set_all_ms", "largest_packet"] {
            assert!(setting[figure]["median"].is_f64(), "{figure}: {setting}");
        }
    }
    assert_eq!(report["bounds"][0]["kept"], true);
    let settings = &json(&["bench", "state", "--nodes", "8", "--virtual", "--detector", "swim"])[0]
        ["settings"];
    assert!(
        settings[0]["idle_added_bytes_per_node_s"]["median"]
            .as_f64()
            .is_some_and(|added| added > 0.0),
        "{settings}"
    );
}

#[test]
fn soak_counts_false_deaths() {
    let report = &json(&[
        "bench",
        "cluster",
        "--nodes",
        "8",
        "--virtual",
        "--udp-loss",
        "5",
        "--soak",
        "10m",
    ])[0];
    assert_eq!(report["false_deaths"], 0.0);
}

/// As with `| head -1`, a closed pipe ends the command with exit code 141 and no message.
#[test]
fn broken_pipe_exits_silently() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_bruit"));
    let child = command
        .args(["lab", "paper", "cassandra-wiki"])
        .stdout(writer)
        .stderr(Stdio::piped())
        .spawn();
    let out = child.expect("the process starts").wait_with_output().expect("the process exits");
    assert_eq!((out.status.code(), text(&out.stderr).as_str()), (Some(141), ""));
}

#[test]
fn leave_with_a_name_points_to_both_alternatives() {
    let out = bruit(&["leave", "web-2"]);
    let error = text(&out.stderr);
    assert!(
        out.status.code() == Some(2)
            && error.contains("--agent web-2")
            && error.contains("force-leave web-2"),
        "{error}"
    );
}

#[test]
fn version_and_completion() {
    let version = format!("bruit {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(text(&bruit(&["version"]).stdout), version);
    assert_eq!(
        json_lines(&bruit(&["version", "-o", "json"]))[0]["version"],
        env!("CARGO_PKG_VERSION")
    );
    for shell in ["bash", "zsh", "fish"] {
        let out = bruit(&["completion", shell]);
        assert_exit(&out, 0);
        assert!(text(&out.stdout).contains("bruit"), "{shell}");
    }
}
