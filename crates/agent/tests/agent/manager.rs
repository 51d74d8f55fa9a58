//! The service manager: what it is told, and the unit for it.

use crate::debian::have;
use crate::machine::{Agent, Machine, skipped};
use crate::wait::TIMEOUT;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// A service manager that listens.
struct Manager(UnixDatagram);

impl Manager {
    fn listen(machine: &Machine) -> Manager {
        let socket = UnixDatagram::bind(machine.0.join("notify")).expect("a socket");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Manager(socket)
    }

    /// Waits until it is told this.
    fn hears(&self, what: &str) {
        let mut buffer = [0; 1024];
        loop {
            let n = self.0.recv(&mut buffer).unwrap_or_else(|e| panic!("{what}: {e}"));
            if String::from_utf8_lossy(&buffer[..n]).lines().any(|line| line.starts_with(what)) {
                return;
            }
        }
    }
}

#[test]
fn the_service_manager_is_told() {
    let machine = Machine::new();
    let manager = Manager::listen(&machine);
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    let agent = Agent::of(command.env("NOTIFY_SOCKET", machine.0.join("notify")).env("WATCHDOG_USEC", "300000"));
    manager.hears("READY=1");
    manager.hears("STATUS=1 alive");
    manager.hears("WATCHDOG=1");
    manager.hears("WATCHDOG=1");
    agent.signal("-HUP");
    manager.hears("RELOADING=1");
    manager.hears("READY=1");
    agent.signal("-TERM");
    manager.hears("STOPPING=1");
    assert_eq!(agent.end().0.code(), Some(0));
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
    let _agent =
        Agent::of(machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]).env("NOTIFY_SOCKET", format!("@{name}")));
    manager.hears("READY=1");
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

/// The key is one that only its owner can read, and the unit's user never is: systemd copies it for the agent.
#[test]
fn the_unit_hands_over_the_key() {
    let machine = Machine::new();
    let unit = std::fs::read_to_string(UNIT).expect("the unit").replace("/etc/bruit", &machine.path(""));
    let all = |name: &str| unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect::<Vec<_>>();
    let credentials = machine.path("credentials");
    std::fs::create_dir(&credentials).expect("a folder");
    machine.key("cluster.key");
    for (name, from) in all("LoadCredential").into_iter().filter_map(|said| said.split_once(':')) {
        std::fs::copy(from, format!("{credentials}/{name}")).expect("it is copied");
    }
    std::fs::remove_file(machine.path("cluster.key")).expect("it cannot be read from now on");
    std::fs::write(machine.path("bruit.toml"), "node = \"a\"\nbind = \"0.0.0.0:0\"\nadvertise = [\"127.0.0.1\"]\n")
        .expect("a file");
    let start = all("ExecStart")[0].replace("${CREDENTIALS_DIRECTORY}", &credentials).replace("%S", &machine.path("state"));
    let _agent = machine.agent(&start.split(' ').skip(2).collect::<Vec<_>>());
    assert_eq!(machine.json(&["keys", "ls"])["encrypt"], "require");
    // Restart= minds the exit code of the main process alone, so that is what must judge the settings.
    assert_eq!((all("RestartPreventExitStatus"), all("ExecStartPre").len()), (vec!["78"], 0));
}

#[test]
fn the_unit_is_sound() {
    if let Err(why) = have(&[("systemd", "systemd-analyze")]) {
        return skipped("systemd-analyze verify", &why);
    }
    let machine = Machine::new();
    let text = std::fs::read_to_string(UNIT).expect("the unit");
    // It is verified with the binary that there is.
    let here = text.replace("/usr/bin/bruit", env!("CARGO_BIN_EXE_bruit"));
    assert_ne!(text, here);
    let path = machine.0.join("bruit.service");
    std::fs::write(&path, here).expect("a file");
    let out = Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&path).output().expect("it runs");
    let said = String::from_utf8_lossy(&out.stderr);
    let ours: Vec<&str> = said.lines().filter(|line| line.contains("bruit")).collect();
    assert!(out.status.success() && ours.is_empty(), "{said}");
}
