//! Access control: by peer credentials on the control socket, and by bind address over TCP.

use crate::debian::{require_root, run};
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_one};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The user and group id of `nobody` on Debian.
const NOBODY: &str = "65534";

/// Copies the binary to where other users can execute it. The build directory may be inaccessible
/// to them.
pub(crate) fn copy_binary(machine: &Machine) -> PathBuf {
    let bruit = machine.0.join("bruit-copy");
    // If this process wrote the file, a child of another test could inherit the open descriptor and
    // execution would fail.
    run(Command::new("cp").arg(env!("CARGO_BIN_EXE_bruit")).arg(&bruit)).expect("copied");
    bruit
}

/// Returns a command that runs `program` with `id` as its user and group. `groups` are the options
/// of `setpriv` for the supplementary groups.
fn as_user(program: &Path, id: &str, groups: &[&str]) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--reuid", id, "--regid", id]).args(groups).arg(program);
    command
}

fn list_members(mut bruit: Command, socket: &Path) -> Output {
    bruit.args(["members", "--agent"]).arg(socket).output().expect("the command runs")
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
        .expect("the mode is changed");
}

#[test]
#[ignore = "needs root"]
fn other_user_is_denied_even_if_socket_is_world_writable() {
    require_root();
    let machine = Machine::new();
    let (_a, _) = machine.start("a", &[]);
    let socket = machine.0.join("bruit/a.sock");
    for (path, mode) in
        [(machine.0.clone(), 0o755), (machine.0.join("bruit"), 0o755), (socket.clone(), 0o666)]
    {
        set_mode(&path, mode);
    }
    let bruit = copy_binary(&machine);
    let run_as = |groups: &[&str]| list_members(as_user(&bruit, NOBODY, groups), &socket);
    assert_stderr(&run_as(&["--clear-groups"]), 4, &["user 65534 is not allowed"]);
    // Membership of the socket's group is enough, even as the last of several supplementary groups.
    assert_exit(&run_as(&["--groups", "7,0"]), 0);
}

/// With `hidepid=2`, as set by systemd's `ProtectProc=invisible`, the agent cannot look up the
/// groups of another user's process.
#[test]
#[ignore = "needs root"]
fn member_of_socket_group_is_allowed_when_proc_is_hidden() {
    require_root();
    const HIDDEN: &str = "mount -t proc -o hidepid=2 proc /proc && exec setpriv --reuid 1001 \
                          --regid 2000 --clear-groups \"$@\"";
    let hidden = |words: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", HIDDEN, "sh"]).args(words);
        command
    };
    let machine = Machine::new();
    let (bruit, socket) = (copy_binary(&machine), machine.0.join("bruit/a.sock"));
    std::os::unix::fs::chown(&machine.0, Some(1001), Some(2000)).expect("the test runs as root");
    let words = [bruit.to_str().expect("UTF-8"), "agent", "--node", "a", "--bind", "127.0.0.1:0"];
    let _a = Agent::spawn(hidden(&words).env("XDG_RUNTIME_DIR", &machine.0));
    let run_as = |groups: &[&str]| list_members(as_user(&bruit, "1002", groups), &socket);
    assert_exit(&run_as(&["--groups", "7,2000"]), 0);
    // If the socket is world-writable, being able to connect does not prove group membership.
    for (path, mode) in [(machine.0.join("bruit"), 0o755), (socket.clone(), 0o666)] {
        set_mode(&path, mode);
    }
    assert_exit(&run_as(&["--clear-groups"]), 4);
}

/// A user who cannot list the sockets or connect to one gets a permission error, not a report that
/// no agent is running.
#[test]
#[ignore = "needs root"]
fn permission_error_is_not_reported_as_missing_agent() {
    require_root();
    let (machine, _a) = start_one(&[]);
    let (bruit, folder) = (copy_binary(&machine), machine.0.join("bruit"));
    set_mode(&machine.0, 0o755);
    let run_as = |args: &[&str]| {
        let mut command = as_user(&bruit, NOBODY, &["--clear-groups"]);
        command.args(args).env("XDG_RUNTIME_DIR", &machine.0).env_remove("BRUIT_AGENT").output()
    };
    for (folder_mode, action) in [(0o750, "look for agents in"), (0o755, "reach the agent at")] {
        set_mode(&folder, folder_mode);
        for args in [&["health"][..], &["health", "--agent", "a"]] {
            assert_stderr(
                &run_as(args).expect("the command runs"),
                4,
                &[action, "ermission denied", "sudo"],
            );
        }
    }
}

#[test]
fn a_client_without_a_token_administers_only_with_http_auth_off_on_loopback() {
    let lines = ["members", "kv put a b", "event e", "tags --set k=v", "config show", "reload"];
    for (flags, codes, refusal) in [
        ("--http 127.0.0.1:0", [0, 0, 0, 4, 4, 4], "needs the scope `admin`"),
        ("--http 127.0.0.1:0 --http-auth off", [0; 6], ""),
        ("--http 0.0.0.0:0 --http-auth off", [0, 4, 4, 4, 4, 4], "can only read"),
    ] {
        let (machine, agent) = start_one(&Vec::from_iter(flags.split(' ')));
        machine.wait_until_ready(&["a"]);
        let at = machine.json(&["info"])["http"]
            .as_str()
            .expect("an address")
            .replace("0.0.0.0", "127.0.0.1");
        for (line, code) in lines.into_iter().zip(codes) {
            let cause = if code == 0 { "" } else { refusal };
            assert_stderr(&machine.run(&format!("{line} --agent {at}")), code, &[cause]);
        }
        let log = agent.terminate();
        let warnings = log.lines().filter(|line| line.contains("API request refused"));
        let warnings: Vec<_> = warnings.map(|line| line.contains(refusal)).collect();
        assert_eq!(warnings, vec![true; usize::from(!refusal.is_empty())], "{log}");
    }
}

#[test]
#[ignore = "needs root"]
fn socket_in_the_home_directory_does_not_admit_the_primary_group() {
    require_root();
    let machine = Machine::new();
    let bruit = copy_binary(&machine);
    std::os::unix::fs::chown(&machine.0, Some(1001), None).expect("the test runs as root");
    let mut command = as_user(&bruit, "1001", &["--clear-groups"]);
    command.args(["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    let _a = Agent::spawn(command.env("HOME", &machine.0).env_remove("XDG_RUNTIME_DIR"));
    let socket = machine.0.join(".cache/bruit/a.sock");
    assert_exit(&list_members(as_user(&bruit, "1001", &["--clear-groups"]), &socket), 0);
    assert_exit(&list_members(as_user(&bruit, "1002", &["--groups", "1001"]), &socket), 4);
}

#[test]
#[ignore = "needs root"]
fn member_of_socket_group_cannot_obtain_the_key() {
    require_root();
    let machine = Machine::new();
    let bruit = copy_binary(&machine);
    let run_as_member = |args: &[&str]| {
        let mut command = as_user(&bruit, NOBODY, &["--groups", "0"]);
        command.args(args).env("XDG_RUNTIME_DIR", &machine.0).env_remove("BRUIT_AGENT").output()
    };
    set_mode(&machine.0, 0o777);
    let _a = machine.start(
        "a",
        &["--key-file", &machine.key("cluster.key"), "--data-dir", &machine.path("data")],
    );
    let before = machine.json(&["keys", "ls"]);
    let out = run_as_member(&["keys", "rotate", "--out", &machine.path("new.key")])
        .expect("the command runs");
    assert_stderr(&out, 4, &["may not obtain a key", "sudo"]);
    assert_eq!(machine.json(&["keys", "ls"]), before, "no rotation must have begun");
    assert!(!machine.0.join("new.key").exists());
}

#[test]
fn handler_socket_allows_only_its_scopes() {
    let machine = Machine::new();
    let socket = machine.path("handlers/agent.sock");
    let run = |line: &str| machine.run(&format!("{line} --agent {socket}"));
    let (agent, _) = machine.start("a", &["--handler-socket", &socket]);
    assert_exit(&run("wait --ready --timeout 2m"), 0);
    assert_exit(&run("members"), 0);
    for line in [
        "leave",
        "reload",
        "keys rotate",
        "tags --set a=b",
        "event deploy",
        "kv put app/a 1",
        "config show",
    ] {
        assert_stderr(&run(line), 4, &["lacks the scope", "handler_scopes"]);
    }
    agent.terminate();
    assert!(!std::path::Path::new(&socket).exists());

    let _a =
        machine.start("a", &["--handler-socket", &socket, "--handler-scope", "read,write:kv:app/"]);
    assert_exit(&run("wait --ready --timeout 2m"), 0);
    assert_exit(&run("kv put app/a 1"), 0);
    assert_exit(&run("kv put other 1"), 4);
    assert_exit(&run("query ping"), 4);

    let file = machine.write("precious", "data");
    assert_stderr(&machine.bruit(&["agent", "--handler-socket", &file]), 78, &["is not a socket"]);
    assert_eq!(machine.read("precious"), "data");
}

#[test]
fn tags_have_a_scope_that_only_admin_includes() {
    for (scopes, tags_exit, reload_exit) in
        [("admin:tags", 0, 4), ("admin", 0, 0), ("read,write,execute", 4, 4)]
    {
        let machine = Machine::new();
        let socket = machine.path("handlers/agent.sock");
        let run = |line: &str| machine.run(&format!("{line} --agent {socket}"));
        let _a = machine.start("a", &["--handler-socket", &socket, "--handler-scope", scopes]);
        assert_exit(&run("tags --set role=db"), tags_exit);
        assert_exit(&run("reload"), reload_exit);
    }
}

#[test]
#[ignore = "needs root"]
fn validation_names_the_path_that_would_stop_the_agent() {
    require_root();
    let machine = Machine::new();
    for socket in ["bruit/a.sock", "data", "data/kv", "sockets/"] {
        let settings =
            ["--data-dir", &machine.path("data"), "--handler-socket", &machine.path(socket)];
        assert_exit(&machine.bruit(&[&["config", "validate"], &settings[..]].concat()), 78);
    }
    let bruit = copy_binary(&machine);
    let run_as_nobody = |args: &[&str]| {
        let mut command = as_user(&bruit, NOBODY, &["--clear-groups"]);
        command.args(args).env("XDG_RUNTIME_DIR", &machine.0).output()
    };
    let data = machine.path("data");
    std::fs::create_dir(&data).expect("a directory");
    std::os::unix::fs::chown(&data, NOBODY.parse().ok(), None).expect("the test runs as root");
    let lock = machine.write("data/lock", "");
    let out = run_as_nobody(&[
        "config",
        "validate",
        "--data-dir",
        &data,
        "--handler-socket",
        &machine.path("handlers/a.sock"),
    ]);
    assert_stderr(
        &out.expect("the command runs"),
        0,
        &["would not start", &lock, "(XDG_RUNTIME_DIR)", "(handler_socket)"],
    );

    std::fs::remove_file(lock).expect("the file is removed");
    machine.write("data/backup.tar", "");
    let stale = machine.path("stale.sock");
    drop(std::os::unix::net::UnixListener::bind(&stale).expect("a socket"));
    let out =
        run_as_nobody(&["config", "validate", "--data-dir", &data, "--handler-socket", &stale])
            .expect("the command runs");
    assert_stderr(&out, 0, &["(handler_socket): it belongs to another user"]);
    assert!(!crate::machine::text(&out.stderr).contains("(data_dir)"), "{out:?}");
}
