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
        [&["demo", "--nodes", "1"][..], &["bench", "query", "--seed", "5"], &["nonsense"], &[]]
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
fn bench_prints_its_report_and_no_progress_to_a_pipe() {
    let out = bruit(&["bench", "query", "--virtual", "--nodes", "3", "-o", "json"]);
    assert_exit(&out, 0);
    assert_eq!(json_lines(&out)[0]["nodes"], 3);
    let warnings: Vec<String> = text(&out.stderr).lines().map(str::to_owned).collect();
    assert!(warnings.iter().all(|line| line.contains("not optimised")), "{warnings:?}");
    assert_eq!(warnings.len(), usize::from(cfg!(debug_assertions)));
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
