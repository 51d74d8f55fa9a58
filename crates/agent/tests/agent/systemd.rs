//! systemd integration: `sd_notify` messages and the unit file.

use crate::debian::require;
use crate::machine::{Agent, Machine, assert_exit};
use crate::repository::root;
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
    let agent = Agent::spawn(
        command.env("NOTIFY_SOCKET", machine.0.join("notify")).env("WATCHDOG_USEC", "300000"),
    );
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
fn the_notification_socket_may_be_abstract() {
    use std::os::linux::net::SocketAddrExt;
    let machine = Machine::new();
    let name = machine.path("notify");
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).expect("an address");
    let manager = Manager(UnixDatagram::bind_addr(&address).expect("a socket"));
    manager.0.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let _agent = Agent::spawn(
        machine
            .command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"])
            .env("NOTIFY_SOCKET", format!("@{name}")),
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
pub(crate) const HANDLER_UNIT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit-handle@.service");
const CHECK_UNIT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit-check@.service");
const MIRROR_UNIT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit-mirror@.service");
const WATCH_UNIT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/systemd/bruit-watch@.service");

fn dns_page() -> String {
    std::fs::read_to_string(root().join("docs/dns.md")).expect("the page")
}

/// Returns the values of a unit's setting.
fn values<'a>(unit: &'a str, name: &str) -> Vec<&'a str> {
    unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect()
}

/// A copy of the key, such as a credential, would keep a leaked key in use after a reload.
#[test]
fn reloading_the_unit_applies_a_new_key() {
    let machine = Machine::new();
    let unit =
        std::fs::read_to_string(UNIT).expect("the unit").replace("/etc/bruit/", &machine.path(""));
    let unit = unit.replace("%S", &machine.path("state"));
    let key = machine.key("cluster.key");
    machine.write(
        "bruit.toml",
        "node = \"a\"\nbind = \"0.0.0.0:0\"\nadvertise = [\"127.0.0.1\"]\nbootstrap = \"auto\"\n",
    );
    let _agent =
        machine.agent(&values(&unit, "ExecStart")[0].split(' ').skip(2).collect::<Vec<_>>());
    assert_eq!(machine.json(&["keys", "ls"])["encrypt"], "require");
    let old = machine.json(&["keys", "ls"])["keys"].clone();

    std::fs::rename(machine.key("new.key"), &key).expect("the key is replaced");
    let give_key = format!("-+/bin/chown bruit {key}");
    assert_eq!(values(&unit, "ExecReload"), [&give_key, "/usr/bin/bruit reload"]);
    assert_exit(&machine.run("reload"), 0);
    let new = machine.json(&["keys", "ls"])["keys"].clone();
    assert_eq!(new, machine.json(&["keys", "ls", &key])["keys"]);
    assert_ne!(new, old);

    let preparations = values(&unit, "ExecStartPre");
    assert!(preparations.contains(&give_key.as_str()));
    // Restart= considers only the exit code of the main process, so that process must validate the
    // settings.
    assert!(
        preparations.iter().all(|command| !command.contains("/usr/bin/bruit")),
        "{preparations:?}"
    );
    assert_eq!(values(&unit, "RestartPreventExitStatus"), ["78"]);
    // systemd 247 cannot run the privileged preparations beside a credential.
    assert!(values(&unit, "LoadCredential").is_empty());
}

#[test]
fn the_handler_unit_has_only_the_handler_socket() {
    let [agent, handler] =
        [UNIT, HANDLER_UNIT].map(|path| std::fs::read_to_string(path).expect("the unit"));
    let socket = values(&agent, "Environment=BRUIT_HANDLER_SOCKET");
    assert_eq!(values(&handler, "Environment=BRUIT_AGENT"), socket);
    assert_eq!(values(&handler, "SupplementaryGroups"), ["bruit-handlers"]);
    let (directory, _) = socket[0].rsplit_once('/').expect("a path");
    assert!(agent.contains(&format!(" -g bruit-handlers -m 2750 {directory}\n")));
}

#[test]
fn the_handler_unit_neither_starts_the_agent_nor_stops_with_it() {
    let unit = std::fs::read_to_string(HANDLER_UNIT).expect("the unit");
    for dependency in ["Wants", "Requires", "Requisite", "BindsTo", "PartOf", "Upholds"] {
        assert_eq!(values(&unit, dependency), [""; 0], "{dependency}");
    }
    assert_eq!(values(&unit, "After"), ["bruit.service"]);
}

/// An ambient capability takes effect only if it is also in the bounding set, which the unit
/// empties.
#[test]
fn the_drop_in_for_port_53_grants_the_capability() {
    let unit = std::fs::read_to_string(UNIT).expect("the unit") + &dns_page();
    assert_eq!(values(&unit, "CapabilityBoundingSet"), ["", "CAP_NET_BIND_SERVICE"]);
    assert_eq!(values(&unit, "AmbientCapabilities"), ["CAP_NET_BIND_SERVICE"]);
    // In a user namespace, the capability would not cover the host's ports.
    assert_eq!(values(&unit, "PrivateUsers"), [""; 0]);
}

/// Each `DNS=` adds to the list, and only an empty one clears it.
#[test]
fn the_drop_in_for_resolved_clears_other_global_servers() {
    assert_eq!(values(&dns_page(), "DNS"), ["", "127.0.0.1:8600"]);
}

#[test]
#[ignore = "needs systemd-analyze"]
fn units_pass_systemd_analyze() {
    require(&[("systemd", "systemd-analyze")]);
    let machine = Machine::new();
    let paths = [
        (UNIT, "bruit.service"),
        (HANDLER_UNIT, "bruit-handle@deploy.service"),
        (CHECK_UNIT, "bruit-check@disk.service"),
        (WATCH_UNIT, "bruit-watch@colour.service"),
        (MIRROR_UNIT, "bruit-mirror@prices.service"),
    ]
    .map(|(unit, name)| {
        let text = std::fs::read_to_string(unit).expect("the unit");
        // Point the unit at the binary under test, because systemd-analyze checks that the
        // program exists.
        let patched = text.replace("/usr/bin/bruit", env!("CARGO_BIN_EXE_bruit"));
        assert_ne!(text, patched);
        std::fs::write(machine.0.join(name), patched).expect("a file");
        machine.0.join(name)
    });
    let out = Command::new("systemd-analyze")
        .args(["verify", "--man=no"])
        .args(paths)
        .output()
        .expect("the command runs");
    let stderr = String::from_utf8_lossy(&out.stderr);
    let relevant: Vec<&str> = stderr.lines().filter(|line| line.contains("bruit")).collect();
    assert!(out.status.success() && relevant.is_empty(), "{stderr}");
}
