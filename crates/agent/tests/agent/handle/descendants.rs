//! The end of a run's descendants, for every command that runs processes, and bruit as process 1.

use super::{Process, has_exited, read, send};
use crate::debian::require_root;
use crate::machine::{Agent, Machine, kill, start_one};
use crate::wait;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const COMMANDS: [&str; 4] =
    ["handle member-join", "handle query", "watch members", "service check job"];

/// Starts descendants in the command's group, in another group, in another session, and as a
/// daemon that keeps neither its parent nor its environment.
const ESCAPE: &str = r#"
    worker='echo $$ >> pids; exec sleep 600'
    sh -c "$worker" &
    timeout 600 sh -c "$worker" &
    setsid sh -c "$worker" &
    (setsid env -i sh -c "$1 $worker" &)
    wait
"#;

fn start_with_check() -> (Machine, Agent) {
    let machine = Machine::new();
    let config = machine.write("bruit.toml", "services.job = { port = 80, check_ttl = '1h' }");
    let (agent, _) = machine.start("a", &["-c", &config]);
    (machine, agent)
}

/// Starts a command in its own process group, as an interactive shell does.
fn spawn(machine: &Machine, line: &str, script: &[&str]) -> Process {
    let mut command = machine.command(&line.split(' ').collect::<Vec<_>>());
    Process::spawn(
        machine,
        "client",
        command.args(["--", "sh", "-c"]).args(script).process_group(0),
    )
}

/// Signals the group of a command during a run, as a terminal does. Returns the run's descendants
/// once the command has exited. The daemon among them first runs `prelude`.
fn interrupt(machine: &Machine, line: &str, signal: &str, prelude: &str) -> String {
    let pids = machine.write("pids", "");
    let mut process = spawn(machine, line, &[ESCAPE, "sh", prelude]);
    let _query = line.ends_with("query").then(|| {
        process.wait_for_log("ready");
        Process::spawn(machine, "query", &mut machine.command(&["query", "q", "--timeout", "5m"]))
    });
    wait::until("the descendants run", || read(&pids).lines().count() == 4);
    assert!(kill(signal, format!("-{}", process.child.id())));
    assert_eq!(process.exit_code(), (signal != "-KILL").then_some(0), "{line}");
    read(&pids)
}

#[test]
fn ctrl_c_ends_all_descendants_before_the_command_exits() {
    let (machine, _a) = start_with_check();
    for line in COMMANDS {
        assert!(interrupt(&machine, line, "-INT", "").lines().all(has_exited), "{line}");
    }
}

#[test]
fn output_that_a_filter_writes_after_the_exit_is_captured() {
    let (machine, _a) = start_with_check();
    let script = "(sleep 0.1; echo filtered) &";
    let mut process = spawn(&machine, "service check job --interval 100ms", &[script]);
    wait::until("the check has the output", || {
        let listed = machine.command(&["service", "ls", "--checks"]).output().unwrap();
        String::from_utf8_lossy(&listed.stdout).contains("filtered")
    });
    process.stop();
}

#[test]
fn daemon_that_ignores_sigterm_is_killed() {
    let (machine, _a) = start_one(&[]);
    assert!(interrupt(&machine, "watch members", "-TERM", "trap '' TERM;").lines().all(has_exited));
}

#[test]
fn sigkill_ends_all_descendants() {
    let (machine, _a) = start_with_check();
    for line in COMMANDS {
        let pids = interrupt(&machine, line, "-KILL", "trap '' TERM;");
        wait::until(line, || pids.lines().all(has_exited));
    }
}

#[test]
fn run_that_times_out_does_not_overlap_with_the_next() {
    for line in ["watch members", "service check job --interval 100ms"] {
        let (machine, _a) = start_with_check();
        let pids = machine.write("pids", "");
        let script =
            format!("for p in $(cat pids); do kill -0 $p && echo $p >> alive; done{ESCAPE}");
        let mut process = spawn(&machine, &format!("{line} --timeout 1s"), &[&script]);
        wait::until("a second run has started", || read(&pids).lines().count() > 4);
        process.stop();
        assert_eq!(read(&machine.path("alive")), "", "{line}");
    }
}

#[test]
fn daemon_of_a_finished_run_survives_the_interruption_of_the_next() {
    let (machine, _a) = start_one(&[]);
    let script = "(setsid env -i sleep 600 & echo $! > $SERF_USER_EVENT); [ $SERF_USER_EVENT = \
                  ends ] || sleep 600";
    let mut handler = Process::handle(&machine, &["user"], &["--", "sh", "-c", script]);
    let [finished, interrupted] = ["ends", "runs"].map(|event| {
        send(&machine, "a", event);
        handler.wait_for_file(&machine.path(event), "\n");
        read(&machine.path(event))
    });
    handler.stop();
    assert!(has_exited(&interrupted) && !has_exited(&finished));
    kill("-TERM", finished.trim());
}

#[test]
fn run_whose_supervisor_is_killed_is_interrupted() {
    let (machine, _a) = start_one(&[]);
    // The supervisor reports the start before it writes the input.
    let script = "cat; kill -KILL $PPID; sleep 600";
    let handler = Process::handle(&machine, &["user"], &["--", "sh", "-c", script]);
    send(&machine, "a", "any");
    handler.wait_for_log("was interrupted");
}

#[test]
fn supervisor_is_kept_until_it_is_killed_or_a_run_leaves_a_process_behind() {
    let (machine, _a) = start_one(&[]);
    let script = "[ $SERF_USER_EVENT = daemon ] && (setsid sleep 600 >&- 2>&- & echo $! > pid); \
                  echo $PPID > $SERF_USER_EVENT; echo $SERF_USER_EVENT";
    let handler = Process::handle(&machine, &["user"], &["--", "sh", "-c", script]);
    let supervisor_of = |event| {
        send(&machine, "a", event);
        // The output is printed when the run is over.
        handler.wait_for_output(event);
        read(&machine.path(event))
    };
    let [first, daemon, next] = ["first", "daemon", "next"].map(supervisor_of);
    assert!(first == daemon && daemon != next);
    assert!(kill("-KILL", next.trim()));
    wait::until("it is reaped", || !Path::new("/proc").join(next.trim()).exists());
    assert_ne!(supervisor_of("last"), next);
    kill("-TERM", read(&machine.path("pid")).trim());
}

#[test]
#[ignore = "needs root"]
fn process_1_reaps_orphans() {
    require_root();
    let (machine, _a) = start_with_check();
    // `/proc` is that of the test, so the orphan finds there the id by which the test knows it.
    machine.write("orphan", "read id rest < /proc/self/stat; echo $id > pid; exec sleep 600");
    machine.write("run", "[ -s pid ] || sh orphan &");
    for script in [
        "exec $0 handle member-join -- sh run",
        "exec $0 watch members -- sh run",
        "exec $0 service check job -- sh run",
        "sh run; exec $0 agent --node b --bind 127.0.0.1:0",
    ] {
        let file = machine.write("pid", "");
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child", "sh", "-c", script, env!("CARGO_BIN_EXE_bruit")]);
        command.env("XDG_RUNTIME_DIR", &machine.0).current_dir(&machine.0);
        let _namespace = Agent::spawn_silent(&mut command);
        wait::until(script, || read(&file).ends_with('\n'));
        let orphan = read(&file).trim().to_owned();
        wait::until("process 1 is the parent", || {
            status(&status(&orphan, "PPid:"), "NSpid:") == "1"
        });
        assert!(kill("-KILL", &orphan));
        wait::until(script, || !Path::new("/proc").join(&orphan).exists());
    }
}

/// Returns the last word of a field in the status of a process.
fn status(pid: &str, field: &str) -> String {
    let text = read(&format!("/proc/{pid}/status"));
    let word = text.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().last());
    word.unwrap_or_default().to_owned()
}
