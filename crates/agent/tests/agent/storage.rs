//! The database's log: corruption, a full disk, and what a restart costs.

#![cfg(target_os = "linux")]

use crate::http::get;
use crate::kv::{has, lacks};
use crate::kv_faults::Disk;
use crate::machine::{Agent, Machine, ends, skipped, text};
use crate::wait::until;
use std::fs::{self, File};
use std::io::Write;
use std::process::Command;

/// Writes a file for `kv import` with this many keys and values of this size, and returns its path.
fn rows(machine: &Machine, keys: usize, size: usize) -> String {
    let (path, value) = (machine.path("rows.jsonl"), "x".repeat(size));
    fs::write(&path, (0..keys).map(|i| format!("{{\"key\":\"k/{i:07}\",\"value\":\"{value}\"}}\n")).collect::<String>()).unwrap();
    path
}

/// A field of the agent's `/proc/PID/status`, in KiB.
fn memory(agent: &Agent, field: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{}/status", agent.child.id())).unwrap();
    status.lines().find_map(|line| line.strip_prefix(field)?.trim_end_matches("kB").trim().parse().ok()).unwrap()
}

#[test]
fn deleting_some_keys_frees_a_disk_without_one_free_byte() {
    let machine = Machine::new();
    let disk = match Disk::new(machine.path("disk")) {
        Ok(disk) => disk,
        Err(why) => return skipped("a full disk", &why),
    };
    let args = ["--data-dir", &format!("{}/data", disk.0)];
    let (agent, _) = machine.named("a", &args);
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
    let _agent = machine.named("a", &args);
    lacks(&machine, "a", "k0");
    ["k1", "k20", "new2"].iter().for_each(|key| has(&machine, "a", key, value.as_bytes()));
}

#[test]
fn a_restart_needs_no_more_memory_than_the_running_agent() {
    let machine = Machine::new();
    let args = ["--data-dir", &machine.path("data")];
    let (agent, _) = machine.named("a", &args);
    let rows = rows(&machine, 3_000, 20_000);
    ends(&machine.bruit(&["kv", "import", &rows]), 0);
    let running = memory(&agent, "VmRSS:");
    // Obsolete records must not cost memory either.
    ends(&machine.bruit(&["kv", "import", &rows]), 0);
    drop(agent);
    let (agent, _) = machine.named("a", &args);
    assert_eq!(machine.json(&["kv", "status"])["keys"], 3_000);
    let peak = memory(&agent, "VmHWM:");
    assert!(peak < 1.15 * running, "{peak} KiB at the start, {running} KiB while running");
}

#[test]
fn probes_are_answered_while_the_log_loads() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    // Opening a named pipe blocks until it has a writer.
    let log = machine.path("data/kv");
    assert!(Command::new("mkfifo").arg(&log).status().unwrap().success());
    let args = ["agent", "--node", "a", "--bind", "127.0.0.1:0", "--data-dir", &machine.path("data")];
    let agent = Agent::silent(&mut machine.command(&args));
    until("it listens", || std::os::unix::net::UnixStream::connect(machine.path("bruit/a.sock")).is_ok());
    assert_eq!(get(&machine, "/livez"), (200, "ok\n".into()));
    let (status, problem) = get(&machine, "/readyz");
    assert!(status == 503 && problem.contains("has not loaded its data directory"), "{status} {problem}");
    let health = machine.bruit(&["health"]);
    ends(&health, 1);
    assert!(text(&health.stderr).contains("the agent is starting"), "{}", text(&health.stderr));
    // A pipe cannot be read as a log, so the start fails.
    drop(File::options().write(true).open(&log).unwrap());
    assert_eq!(agent.end().0.code(), Some(1));
    assert!(!fs::exists(machine.path("bruit/a.sock")).unwrap());
}
