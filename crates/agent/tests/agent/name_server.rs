//! A mock name server for the zone `cluster.local`, whose upstream resolver fails, and commands
//! that use only this server.

use crate::debian::require_root;
use crate::machine::{Machine, text};
use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// The only name that has addresses.
pub(crate) const SERVICE: &str = "bruit.default.svc.cluster.local";
const ZONE: &str = ".cluster.local";
/// A shell script that runs a program with private name resolution. Arguments: resolv.conf,
/// nsswitch.conf, command line.
const WITH_PRIVATE_RESOLVER: &str = r#"mount --bind "$1" /etc/resolv.conf && mount --bind "$2" /etc/nsswitch.conf && shift 2 && exec "$@""#;
/// How long the server's thread may outlive its owner.
const STOP_INTERVAL: Duration = Duration::from_millis(200);
const HEADER_LEN: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;

#[derive(Default)]
struct Zone {
    addresses: Vec<Ipv4Addr>,
    /// The names outside the zone that clients have asked for.
    outside_queries: Vec<String>,
}

pub(crate) struct NameServer {
    zone: Arc<Mutex<Zone>>,
    /// The paths of resolv.conf and nsswitch.conf.
    files: [String; 2],
}

impl NameServer {
    /// Starts a server on a loopback address. Port 53 and mount namespaces need root.
    pub(crate) fn start(machine: &Machine, address: Ipv4Addr) -> NameServer {
        require_root();
        let socket = UdpSocket::bind((address, 53)).expect("port 53");
        socket.set_read_timeout(Some(STOP_INTERVAL)).expect("a timeout");
        let server = NameServer {
            zone: Arc::default(),
            files: ["resolv.conf", "nsswitch.conf"].map(|name| machine.path(name)),
        };
        // The settings that Kubernetes gives a pod, with one search domain of its host.
        let search = "default.svc.cluster.local svc.cluster.local cluster.local example.test";
        std::fs::write(
            &server.files[0],
            format!("nameserver {address}\nsearch {search}\noptions ndots:5\n"),
        )
        .expect("a file");
        std::fs::write(&server.files[1], "hosts: dns\n").expect("a file");
        let zone = Arc::downgrade(&server.zone);
        std::thread::spawn(move || serve(&socket, &zone));
        server
    }

    /// Sets the addresses of [`SERVICE`]. Without any, that name does not exist.
    pub(crate) fn publish(&self, addresses: Vec<Ipv4Addr>) {
        self.zone.lock().expect("no panic").addresses = addresses;
    }

    pub(crate) fn outside_queries(&self) -> Vec<String> {
        self.zone.lock().expect("no panic").outside_queries.clone()
    }

    /// Returns a command that runs `inner` with this server as its only source of addresses.
    pub(crate) fn wrap(&self, inner: &Command) -> Command {
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", WITH_PRIVATE_RESOLVER, "sh"]).args(&self.files);
        command.arg(inner.get_program()).args(inner.get_args());
        command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }
}

fn serve(socket: &UdpSocket, zone: &Weak<Mutex<Zone>>) {
    let mut query = [0; 512];
    while let Some(zone) = zone.upgrade() {
        if let Ok((len, client)) = socket.recv_from(&mut query)
            && let Some(response) = respond(&query[..len], &mut zone.lock().expect("no panic"))
        {
            _ = socket.send_to(&response, client);
        }
    }
}

/// Builds the response to a query (RFC 1035, section 4.1).
fn respond(query: &[u8], zone: &mut Zone) -> Option<Vec<u8>> {
    let mut labels = Vec::new();
    let mut at = HEADER_LEN;
    while let len @ 1.. = usize::from(*query.get(at)?) {
        labels.push(text(query.get(at + 1..=at + len)?).to_lowercase());
        at += len + 1;
    }
    let name = labels.join(".");
    let question = query.get(HEADER_LEN..at + 5)?;
    let code = if !name.ends_with(ZONE) {
        zone.outside_queries.push(name);
        SERVFAIL
    } else if name == SERVICE && !zone.addresses.is_empty() {
        0
    } else {
        NXDOMAIN
    };
    let answers =
        if code == 0 && query[at + 1..at + 3] == TYPE_A { &zone.addresses[..] } else { &[] };
    let mut response =
        [&query[..2], &[0x85, 0x80 | code, 0, 1, 0, answers.len() as u8, 0, 0, 0, 0], question]
            .concat();
    for address in answers {
        // A pointer to the name in the question, the type A, the class IN, a TTL of 1 s, and the
        // length of the address.
        response.extend([0xC0, HEADER_LEN as u8, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}
