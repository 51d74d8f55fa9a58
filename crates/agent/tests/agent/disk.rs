//! Data directories that are full, do not support fsync, or were written by a later version.

use crate::debian::run;
use crate::http::get;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr};
use crate::wait::{self, poll};
use serde_json::Value;
use std::fs;
use std::process::Command;

/// Sets the agent's file size limit and returns whether that succeeded. With a limit of 0 every
/// write fails, as on a full disk.
fn set_file_size_limit(agent: &Agent, bytes: &str) -> bool {
    let args = ["--pid", &agent.child.id().to_string(), &format!("--fsize={bytes}:unlimited")];
    Command::new("prlimit").args(args).status().is_ok_and(|status| status.success())
}

#[test]
fn write_failure_and_recovery_are_reported() {
    let machine = Machine::new();
    let dir = machine.path("data");
    // Ignore SIGXFSZ, which would kill the agent when it writes beyond the limit.
    let mut command = Command::new("sh");
    let script = "trap '' XFSZ; exec \"$0\" agent --node a --bind 127.0.0.1:0 --data-dir \"$1\"";
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_bruit"), &dir])
        .env("XDG_RUNTIME_DIR", &machine.0);
    let agent = Agent::spawn(&mut command);
    assert_exit(&machine.bruit(&["state", "set", "shared/answer", "42"]), 0);
    assert_eq!(
        poll("the agent is healthy", || machine.health(&[]), |health| health["ok"] == true)["disk"],
        Value::Null
    );
    assert!(set_file_size_limit(&agent, "0"));
    assert_exit(&machine.bruit(&["state", "set", "shared/other", "1"]), 5);
    assert_exit(&machine.bruit(&["state", "set", "shared/third", "1"]), 7);
    assert_exit(&machine.bruit(&["state", "rm", "shared/answer"]), 5);
    // `bruit health` exits 1 when the agent is unhealthy.
    let out = poll(
        "the agent is unhealthy",
        || machine.bruit(&["health", "-o", "json"]),
        |out| out.status.code() == Some(1),
    );
    let health: Value = serde_json::from_slice(&out.stdout).expect("JSON");
    assert!(health["disk"].as_str().is_some_and(|why| why.contains("File too large")), "{health}");
    assert_eq!((&health["checks"]["stored"], &health["ready"]), (&false.into(), &true.into()));
    let shown = machine.stdout(&["health"]);
    assert!(shown.contains("cannot be written: File too large"), "{shown}");
    assert!(shown.contains("the free space and permissions of /"), "{shown}");
    // No write is reported as durable: the first fails to reach the disk, and later ones are
    // rejected.
    let put = || machine.bruit(&["kv", "put", "k", "v"]).status.code();
    assert!([Some(5), Some(7)].contains(&put()) && put() == Some(7));
    let page = get(&machine, "/metrics").1;
    assert!(
        page.contains("\nbruit_storage_failing 1\n")
            && !page.contains("\nbruit_storage_lost_total 0\n"),
        "{page}"
    );
    assert!(set_file_size_limit(&agent, "unlimited"));
    wait::until("writes succeed again", || {
        machine.bruit(&["health"]).status.success() && put() == Some(0)
    });
    assert!(get(&machine, "/metrics").1.contains("\nbruit_storage_failing 0\n"));
    let log = agent.stop("-TERM").1;
    let position = |what: &str| log.find(what).unwrap_or_else(|| panic!("{what}: {log}"));
    assert!(
        position("the data directory cannot be written") < position("can be written again"),
        "{log}"
    );
}

#[test]
fn data_directory_of_later_version_is_rejected_and_left_unchanged() {
    let machine = Machine::new();
    let dir = machine.path("data");
    fs::create_dir(&dir).expect("a directory");
    machine.write("data/table", b"bruit 3\nrows");
    let out = machine.bruit(&["agent", "--node", "a", "--bind", "127.0.0.1:0", "--data-dir", &dir]);
    assert_stderr(
        &out,
        78,
        &[
            "later version than this one (0.",
            "table has format 3",
            "reads up to format 2",
            "another directory",
        ],
    );
    let entries: Vec<_> = fs::read_dir(&dir)
        .expect("the path exists")
        .map(|entry| entry.expect("an entry").file_name())
        .collect();
    assert_eq!(entries, ["table"]);
}

/// On some file systems, such as VirtualBox's shared folders, fsync(2) on a directory fails with
/// EINVAL.
#[test]
fn first_start_works_without_directory_fsync() {
    let machine = Machine::new();
    let (source, shim) = (machine.path("fsync.c"), machine.path("fsync.so"));
    let program = "#define _GNU_SOURCE\n#include <errno.h>\n#include <sys/stat.h>\n#include \
                   <sys/syscall.h>\n#include <unistd.h>\nint fsync(int fd) { struct stat s; if \
                   (!fstat(fd, &s) && S_ISDIR(s.st_mode)) { errno = EINVAL; return -1; }\nreturn \
                   syscall(SYS_fsync, fd); }\n";
    fs::write(&source, program).expect("a file");
    run(Command::new("cc").args(["-shared", "-fPIC", "-o", &shim, &source]))
        .expect("the shim compiles");
    let dir = machine.path("above/data");
    let mut command =
        machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0", "--data-dir", &dir]);
    let agent = Agent::spawn(command.env("LD_PRELOAD", &shim));
    assert_eq!(machine.health(&[])["disk"], Value::Null);
    drop(agent);
}
