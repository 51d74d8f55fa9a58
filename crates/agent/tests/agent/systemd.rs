//! systemd integration: `sd_notify` messages and the unit file.

use crate::debian::have;
use crate::machine::{Agent, Machine, skipped};
use crate::wait::TIMEOUT;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// A mock service manager that receives notifications.
struct Manager(UnixDatagram);

impl Manager {
    fn listen(machine: &Machine) -> Manager {
        let socket = UnixDatagram::bind(machine.0.join("notify")).expect("a socket");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Manager(socket)
    }

    /// Waits for a notification with a line that starts with `prefix`.
    fn wait_for(&self, prefix: &str) {
        let mut buffer = [0; 1024];
        loop {
            let n = self.0.recv(&mut buffer).unwrap_or_else(|e| panic!("{prefix}: {e}"));
            if String::from_utf8_lossy(&buffer[..n]).lines().any(|line| line.starts_with(prefix)) {
                return;
            }
        }
    }
}

#[test]
fn service_manager_is_notified() {
    let machine = Machine::new();
    let manager = Manager::listen(&machine);
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    let agent = Agent::spawn(command.env("NOTIFY_SOCKET", machine.0.join("notify")).env("WATCHDOG_USEC", "300000"));
    manager.wait_for("READY=1");
    manager.wait_for("STATUS=1 alive");
    manager.wait_for("WATCHDOG=1");
    manager.wait_for("WATCHDOG=1");
    agent.signal("-HUP");
    manager.wait_for("RELOADING=1");
    manager.wait_for("READY=1");
    agent.signal("-TERM");
    manager.wait_for("STOPPING=1");
    assert_eq!(agent.wait().0.code(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn the_notification_socket_may_be_abstract() {
    use std::os::linux::net::SocketAddrExt;
    let machine = Machine::new();
    let name = machine.path("notify");
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).expect("an address");
    let manager = Manager(UnixDatagram::bind_addr(&address).expect("a socket"));
    manager.0.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let _agent = Agent::spawn(
        machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]).env("NOTIFY_SOCKET", format!("@{name}")),
    );
    manager.wait_for("READY=1");
}

/// By default systemd gives up after five starts within 10 s.
#[test]
fn the_unit_never_reaches_the_start_limit_and_may_list_interfaces() {
    let unit = std::fs::read_to_string(UNIT).expect("the unit");
    let value = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    assert!(value("RestartSec=").trim_end_matches('s').parse::<u32>().expect("seconds") * 4 > 10);
    assert!(value("RestrictAddressFamilies=").contains("AF_NETLINK"));
}

const UNIT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit.service");
pub(crate) const HANDLER_UNIT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit-handle@.service");

/// Only its owner can read the key file, and that is never the unit's user, so systemd passes a copy as a credential.
#[test]
fn unit_passes_key_as_credential() {
    let machine = Machine::new();
    let unit = std::fs::read_to_string(UNIT).expect("the unit").replace("/etc/bruit", &machine.path(""));
    let all = |name: &str| unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect::<Vec<_>>();
    let credentials = machine.path("credentials");
    std::fs::create_dir(&credentials).expect("a directory");
    machine.key("cluster.key");
    for (name, from) in all("LoadCredential").into_iter().filter_map(|line| line.split_once(':')) {
        std::fs::copy(from, format!("{credentials}/{name}")).expect("the file is copied");
    }
    std::fs::remove_file(machine.path("cluster.key")).expect("the original key is removed");
    machine.write("bruit.toml", "node = \"a\"\nbind = \"0.0.0.0:0\"\nadvertise = [\"127.0.0.1\"]\n");
    let start = all("ExecStart")[0].replace("${CREDENTIALS_DIRECTORY}", &credentials).replace("%S", &machine.path("state"));
    let _agent = machine.agent(&start.split(' ').skip(2).collect::<Vec<_>>());
    assert_eq!(machine.json(&["keys", "ls"])["encrypt"], "require");
    // Restart= considers only the exit code of the main process, so that process must validate the settings.
    assert_eq!((all("RestartPreventExitStatus"), all("ExecStartPre").len()), (vec!["78"], 0));
}

#[test]
fn units_pass_systemd_analyze() {
    if let Err(why) = have(&[("systemd", "systemd-analyze")]) {
        return skipped("systemd-analyze verify", &why);
    }
    let machine = Machine::new();
    let paths = [(UNIT, "bruit.service"), (HANDLER_UNIT, "bruit-handle@deploy.service")].map(|(unit, name)| {
        let text = std::fs::read_to_string(unit).expect("the unit");
        // Point the unit at the binary under test, because systemd-analyze checks that the program exists.
        let patched = text.replace("/usr/bin/bruit", env!("CARGO_BIN_EXE_bruit"));
        assert_ne!(text, patched);
        std::fs::write(machine.0.join(name), patched).expect("a file");
        machine.0.join(name)
    });
    let out = Command::new("systemd-analyze").args(["verify", "--man=no"]).args(paths).output().expect("the command runs");
    let stderr = String::from_utf8_lossy(&out.stderr);
    let relevant: Vec<&str> = stderr.lines().filter(|line| line.contains("bruit")).collect();
    assert!(out.status.success() && relevant.is_empty(), "{stderr}");
}
