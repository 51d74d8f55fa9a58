//! The key-value store's log file: corruption, a full disk, and the cost of a restart.

use crate::debian::require_root;
use crate::effort;
use crate::http::get;
use crate::kv::{wait_for_absence, wait_for_value};
use crate::kv_faults::Disk;
use crate::machine::{Agent, Machine, assert_contains_all, assert_exit, assert_stderr, text};
use crate::wait::until;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::process::Command;

/// Writes a file for `kv import` with this many keys and values of this size, and returns its path.
fn rows(machine: &Machine, keys: usize, size: usize) -> String {
    let (path, value) = (machine.path("rows.jsonl"), "x".repeat(size));
    fs::write(
        &path,
        (0..keys)
            .map(|i| format!("{{\"key\":\"k/{i:07}\",\"value\":\"{value}\"}}\n"))
            .collect::<String>(),
    )
    .unwrap();
    path
}

#[test]
#[ignore = "needs root"]
fn deleting_some_keys_frees_a_disk_without_one_free_byte() {
    let machine = Machine::new();
    let disk = Disk::mount(&machine);
    let args = ["--data-dir", &format!("{}/data", disk.0)];
    let (agent, _) = machine.start("a", &args);
    let value = "x".repeat(100_000);
    let put = |key: &str| machine.bruit(&["kv", "put", key, &value]).status.success();
    let keys = (0..).take_while(|i| put(&format!("k{i}"))).count();
    assert!(keys > 20, "only {keys} values of 100 kB fit into 4 MiB");
    let mut filler = File::create(format!("{}/filler", disk.0)).unwrap();
    while filler.write_all(&[0; 512]).is_ok() {}
    // The remaining values are more than the reserve and the freed space can hold twice.
    for i in (0..keys).step_by(3) {
        let deleted = machine.bruit(&["kv", "del", &format!("k{i}")]);
        assert!([Some(0), Some(5)].contains(&deleted.status.code()), "{}", text(&deleted.stderr));
    }
    for i in 0..3 {
        until("writes work again", || put(&format!("new{i}")));
    }
    drop(agent);
    let _agent = machine.start("a", &args);
    wait_for_absence(&machine, "a", "k0");
    ["k1", "k20", "new2"]
        .iter()
        .for_each(|key| wait_for_value(&machine, "a", key, value.as_bytes()));
}

#[test]
fn a_restart_needs_no_more_memory_than_the_running_agent() {
    let machine = Machine::new();
    let args = ["--data-dir", &machine.path("data")];
    let (agent, _) = machine.start("a", &args);
    let keys = effort::sample_or(500, 3_000);
    let rows = rows(&machine, keys, 20_000);
    assert_exit(&machine.bruit(&["kv", "import", &rows]), 0);
    let running = agent.memory_kib("VmRSS") as f64;
    // Obsolete records must not cost memory either.
    assert_exit(&machine.bruit(&["kv", "import", &rows]), 0);
    drop(agent);
    let (agent, _) = machine.start("a", &args);
    assert_eq!(machine.json(&["kv", "status"])["keys"], keys);
    let peak = agent.memory_kib("VmHWM") as f64;
    assert!(peak < 1.15 * running, "{peak} KiB at the start, {running} KiB while running");
}

#[test]
fn probes_are_answered_while_the_log_loads() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    // Opening a named pipe blocks until it has a writer.
    let log = machine.path("data/kv");
    assert!(Command::new("mkfifo").arg(&log).status().unwrap().success());
    let args =
        ["agent", "--node", "a", "--bind", "127.0.0.1:0", "--data-dir", &machine.path("data")];
    let agent = Agent::spawn_silent(&mut machine.command(&args));
    until("the agent listens", || {
        std::os::unix::net::UnixStream::connect(machine.path("bruit/a.sock")).is_ok()
    });
    assert_eq!(get(&machine, "/livez"), (200, "ok\n".into()));
    let (status, problem) = get(&machine, "/readyz");
    assert!(
        status == 503 && problem.contains("has not loaded its data directory"),
        "{status} {problem}"
    );
    assert_stderr(&machine.bruit(&["health"]), 1, &["the agent is starting"]);
    // A pipe cannot be read as a log, so the start fails.
    drop(File::options().write(true).open(&log).unwrap());
    assert_eq!(agent.wait().0.code(), Some(1));
    assert!(!fs::exists(machine.path("bruit/a.sock")).unwrap());
}

#[test]
fn a_limit_that_no_machine_can_hold_is_reported() {
    let machine = Machine::new();
    let validated = machine.bruit(&["config", "validate", "--kv-max", "1000 TiB"]);
    assert_exit(&validated, 0);
    let (agent, _) = machine.start("a", &["--kv-max", "1000 TiB"]);
    agent.signal("-TERM");
    for warning in [text(&validated.stderr), agent.wait().1] {
        assert_contains_all(&warning, &["kv.max is 1000 TiB, but the", "give the agent"]);
    }
}

/// The limit is a fixture that is mounted over `/proc/meminfo`, for this agent only.
#[test]
#[ignore = "needs root"]
fn writes_are_refused_before_memory_runs_out() {
    require_root();
    let machine = Machine::new();
    let meminfo = machine.write("meminfo", "MemTotal: 65536 kB\nMemAvailable: 65536 kB\n");
    let confined = |program: &[&str]| {
        let mut command = Command::new("unshare");
        command
            .args(["-m", "sh", "-c", "mount --bind \"$0\" /proc/meminfo && exec \"$@\"", &meminfo])
            .args(program);
        command.env("XDG_RUNTIME_DIR", &machine.0);
        command
    };
    let _agent = Agent::spawn(&mut confined(&[
        env!("CARGO_BIN_EXE_bruit"),
        "agent",
        "--node",
        "a",
        "--bind",
        "127.0.0.1:0",
    ]));
    assert_exit(&machine.bruit(&["kv", "import", &rows(&machine, 1_500, 20_000)]), 7);
    let bytes = machine.json(&["kv", "status"])["bytes"].as_u64().unwrap();
    assert!((16 << 20..=18 << 20).contains(&bytes), "{bytes} bytes");
    assert_exit(&machine.bruit(&["kv", "del", "k/0000000"]), 0);
}

fn flip(path: &str, at: u64) {
    let (log, mut byte) = (File::options().read(true).write(true).open(path).unwrap(), [0]);
    log.read_exact_at(&mut byte, at).unwrap();
    log.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

#[test]
fn a_corrupt_or_missing_log_is_not_served_until_a_peer_has_repaired_it() {
    let damages: [fn(&str); 3] = [
        |log| flip(log, fs::metadata(log).unwrap().len() / 2),
        |log| fs::write(log, b"").unwrap(),
        |log| fs::remove_file(log).unwrap(),
    ];
    for damage in damages {
        let machine = Machine::new();
        let (dir_a, dir_b) = (machine.path("a"), machine.path("b"));
        let (a, at) = machine.start("a", &["--data-dir", &dir_a]);
        let (b, at_b) = machine.start("b", &["--data-dir", &dir_b, "--join", &at]);
        machine.until(&["kv", "status", "--agent", "b"], |status| status["stage"] == "whole");
        let keys = ["k1", "k2", "k3", "k4", "k5"];
        for key in keys {
            assert_exit(
                &machine
                    .bruit(&["kv", "put", key, "1", "--ack", "2", "--wait", "50s", "--agent", "a"]),
                0,
            );
        }
        drop((a, b));
        damage(&machine.path("a/kv"));
        let restart = || machine.start_at("a", &at, &["--data-dir", &dir_a]).0;
        for _ in 0..2 {
            let _a = restart();
            assert_eq!(get(&machine, "/v1/kv/k1").0, 503);
        }
        let (_a, _b) = (restart(), machine.start_at("b", &at_b, &["--data-dir", &dir_b]));
        until("the log is repaired", || get(&machine, "/v1/kv/k1").0 == 200);
        keys.iter().for_each(|key| wait_for_value(&machine, "a", key, b"1"));
    }
}

#[test]
fn single_agent_recovers_from_torn_write() {
    let machine = Machine::new();
    let args = ["--data-dir", &machine.path("data")];
    let (agent, _) = machine.start("a", &args);
    assert_exit(&machine.bruit(&["kv", "put", "k", "1"]), 0);
    drop(agent);
    File::options()
        .append(true)
        .open(machine.path("data/kv"))
        .unwrap()
        .write_all(&[0; 4096])
        .unwrap();
    let _agent = machine.start("a", &args);
    wait_for_value(&machine, "a", "k", b"1");
}

#[test]
fn records_that_compaction_finds_damaged_are_written_again_from_memory() {
    let machine = Machine::new();
    let (args, log) = (["--data-dir", &machine.path("data")], machine.path("data/kv"));
    let (agent, _) = machine.start("a", &args);
    assert_exit(&machine.bruit(&["kv", "put", "revoked", "yes"]), 0);
    assert_exit(&machine.bruit(&["kv", "put", "limit", "old"]), 0);
    for change in [&["kv", "del", "revoked"][..], &["kv", "put", "limit", "new"]] {
        let before = fs::metadata(&log).unwrap().len();
        assert_exit(&machine.bruit(change), 0);
        flip(&log, (before + fs::metadata(&log).unwrap().len()) / 2);
    }
    assert_exit(&machine.bruit(&["kv", "import", &rows(&machine, 3, 100_000)]), 0);
    let is_replaced = || {
        fs::metadata(machine.path("data/kv.damaged"))
            .is_ok_and(|old| old.ino() != fs::metadata(&log).unwrap().ino())
    };
    // A second compaction drops the marker row together with its deletion.
    let is_marked = || {
        fs::read(&log)
            .unwrap()
            .windows(4)
            .rfind(|change| change[..3] == [2, 8, b'd'])
            .is_some_and(|change| change[3] != 0)
    };
    until("the marker is deleted", || is_replaced() && !is_marked());
    let logged = agent.stop("-TERM").1;
    assert!(logged.contains("compaction found damaged records"), "{logged}");
    let _agent = machine.start("a", &args);
    wait_for_value(&machine, "a", "limit", b"new");
    wait_for_absence(&machine, "a", "revoked");
}
