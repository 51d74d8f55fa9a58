//! The systemd template for handlers.

use super::{Process, send};
use crate::debian::require_root;
use crate::machine::{Machine, assert_exit};
use crate::permissions::copy_binary;
use crate::systemd::HANDLER_UNIT;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

/// The id of the group `bruit-handlers`.
const HANDLERS: u32 = 2002;

/// Runs the unit's command as systemd would: as another user, with the group of the handlers'
/// socket as a supplementary group.
#[test]
#[ignore = "needs root"]
fn unit_reaches_the_socket_but_not_the_key() {
    require_root();
    let machine = Machine::new();
    let unit = fs::read_to_string(HANDLER_UNIT)
        .unwrap()
        .replace("%i", "web")
        .replace("%S", &machine.path("state"));
    let unit = unit
        .replace("/etc/bruit", &machine.path(""))
        .replace("/run/bruit-handlers", &machine.path("handler-socket"));
    let value =
        |name: &str| unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    assert_eq!(
        (value("SupplementaryGroups"), value("DynamicUser"), value("LoadCredential")),
        (Some("bruit-handlers"), Some("yes"), None)
    );
    assert_eq!(value("RestartPreventExitStatus"), Some("78"));
    let (variable, socket) = value("Environment").unwrap().split_once('=').unwrap();
    let as_user = || {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", "1002", "--regid", "1002", "--groups", &HANDLERS.to_string()]);
        command.env("XDG_RUNTIME_DIR", &machine.0).env(variable, socket);
        command
    };
    let state = machine.0.join("state").join(value("StateDirectory").unwrap());
    fs::create_dir_all(&state).unwrap();
    chown(&state, Some(1002), Some(1002)).unwrap();
    fs::create_dir(machine.path("handlers")).unwrap();
    let file = "handlers.key = { filter = 'user', command = ['cat', 'cluster.key'] }";
    machine.write("handlers/web.toml", file);
    let directory = machine.path("handler-socket");
    fs::create_dir(&directory).unwrap();
    chown(&directory, None, Some(HANDLERS)).unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o2750)).unwrap();
    fs::set_permissions(&machine.0, fs::Permissions::from_mode(0o755)).unwrap();
    let _a = machine
        .start("a", &["--key-file", &machine.key("cluster.key"), "--handler-socket", socket]);
    let arguments = value("ExecStart").unwrap().split(' ').skip(1);
    let mut handler = Process::spawn(
        &machine,
        "handle",
        as_user().arg(copy_binary(&machine)).args(arguments).env("LC_ALL", "C"),
    );
    handler.wait_for_log("ready on agent a");
    send(&machine, "a", "deploy");
    handler.wait_for_output("cluster.key: Permission denied");
    handler.stop();
    for line in ["keys rotate", "leave", "members --agent a"] {
        assert_exit(
            &as_user().arg(machine.path("bruit-copy")).args(line.split(' ')).output().unwrap(),
            4,
        );
    }
    assert!(state.join("key.cursor").exists());
}
