//! Who may ask: processes by their credentials, the network by its address.

use crate::debian::run;
use crate::machine::{Agent, Machine, ends, skipped, text};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

/// Nobody's user and group on Debian.
const NOBODY: &str = "65534";

/// A copy of the binary, which may lie where others cannot go.
fn for_all(machine: &Machine) -> PathBuf {
    let bruit = machine.0.join("bruit-copy");
    // Written by this process, it would be open for writing in any child that another test spawns, and could not be executed.
    run(Command::new("cp").arg(env!("CARGO_BIN_EXE_bruit")).arg(&bruit)).expect("copied");
    bruit
}

#[test]
fn a_stranger_is_denied_even_if_the_socket_is_open_to_all() {
    let machine = Machine::new();
    let setpriv = ["setpriv", "--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"];
    if !Command::new(setpriv[0]).args(&setpriv[1..]).arg("true").status().is_ok_and(|s| s.success()) {
        return skipped("another user", "this needs root and setpriv");
    }
    let (_a, _) = machine.named("a", &[]);
    let socket = machine.0.join("bruit/a.sock");
    for (path, mode) in [(machine.0.clone(), 0o755), (machine.0.join("bruit"), 0o755), (socket.clone(), 0o666)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("ours");
    }
    let bruit = for_all(&machine);
    let ask = |groups: &[&str]| {
        let mut command = Command::new(setpriv[0]);
        command.args(["--reuid", NOBODY, "--regid", NOBODY]).args(groups).arg(&bruit).args(["members", "--agent"]);
        command.arg(&socket).output().expect("it runs")
    };
    let out = ask(&["--clear-groups"]);
    ends(&out, 4);
    assert!(text(&out.stderr).contains("user 65534 may not"), "{}", text(&out.stderr));
    // Of the socket's group, be it the last of many.
    ends(&ask(&["--groups", "7,0"]), 0);
}

/// `hidepid=2`, as `ProtectProc=invisible` of a unit: the agent cannot look up the groups of a process of another user.
#[test]
fn an_operator_of_the_sockets_group_is_answered_where_proc_is_hidden() {
    const HIDDEN: &str = "mount -t proc -o hidepid=2 proc /proc && exec setpriv --reuid 1001 --regid 2000 --clear-groups \"$@\"";
    let hidden = |words: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", HIDDEN, "sh"]).args(words);
        command
    };
    if !hidden(&["true"]).output().is_ok_and(|out| out.status.success()) {
        return skipped("a hidden /proc", "this needs root, unshare and setpriv");
    }
    let machine = Machine::new();
    let (bruit, socket) = (for_all(&machine), machine.0.join("bruit/a.sock"));
    std::os::unix::fs::chown(&machine.0, Some(1001), Some(2000)).expect("we are root");
    let words = [bruit.to_str().expect("UTF-8"), "agent", "--node", "a", "--bind", "127.0.0.1:0"];
    let _a = Agent::of(hidden(&words).env("XDG_RUNTIME_DIR", &machine.0));
    let ask = |groups: &[&str]| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", "1002", "--regid", "1002"]).args(groups).arg(&bruit).args(["members", "--agent"]);
        command.arg(&socket).output().expect("it runs")
    };
    ends(&ask(&["--groups", "7,2000"]), 0);
    // Open to all, the socket says nothing of who comes.
    for (path, mode) in [(machine.0.join("bruit"), 0o755), (socket.clone(), 0o666)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("we are root");
    }
    ends(&ask(&["--clear-groups"]), 4);
}

/// Who may not see the sockets, or not use one, is told that, and not that nobody runs.
#[test]
fn a_want_of_permission_is_not_taken_for_a_want_of_agents() {
    let machine = Machine::new();
    let (_a, _) = machine.named("a", &[]);
    let (bruit, folder) = (for_all(&machine), machine.0.join("bruit"));
    let mode = |path: &PathBuf, mode| std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("ours");
    mode(&machine.0, 0o755);
    let ask = |args: &[&str]| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"]).arg(&bruit).args(args);
        command.env("XDG_RUNTIME_DIR", &machine.0).env_remove("BRUIT_AGENT").output()
    };
    if !ask(&["version"]).is_ok_and(|out| out.status.success()) {
        return skipped("another user", "this needs root and setpriv");
    }
    for (of_folder, what) in [(0o750, "look for agents in"), (0o755, "reach the agent at")] {
        mode(&folder, of_folder);
        for args in [&["health"][..], &["health", "--agent", "a"]] {
            let out = ask(args).expect("it runs");
            ends(&out, 4);
            let told = text(&out.stderr);
            assert!(told.contains(what) && told.contains("ermission denied") && told.contains("sudo"), "{told}");
        }
    }
}

#[test]
fn over_tcp_one_looks_and_on_loopback_one_changes() {
    let machine = Machine::new();
    let log = machine.agent(&["--node", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let at = machine.json(&["info"])["http"].as_str().expect("an address").to_owned();
    ends(&machine.bruit(&["members", "--agent", &at]), 0);
    ends(&machine.bruit(&["tags", "--set", "k=v", "--agent", &at]), 0);
    log.signal("-TERM");
    assert_eq!(log.end().0.code(), Some(0));

    let (_b, _) = machine.named("b", &["--http", "0.0.0.0:0"]);
    let at = machine.json(&["info"])["http"].as_str().expect("an address").replace("0.0.0.0", "127.0.0.1");
    ends(&machine.bruit(&["members", "--agent", &at]), 0);
    for change in [&["tags", "--set", "k=v"][..], &["leave"], &["event", "e"], &["reload"], &["log", "off"]] {
        let out = machine.bruit(&[change, &["--agent", &at]].concat());
        ends(&out, 4);
        assert!(text(&out.stderr).contains("can be looked at, not changed"), "{}", text(&out.stderr));
    }
}
