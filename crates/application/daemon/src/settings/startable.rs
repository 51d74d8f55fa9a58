//! Finds settings that are each valid, but with which an agent cannot start.

use super::fault::Fault;
use super::{Settings, Values, address};
use crate::features::FEATURES;
use crate::{control, socket_path};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;

/// The first port that needs no privilege.
const UNPRIVILEGED: u16 = 1024;

/// A TCP listener's setting name, host and port. Port 0 means that the agent picks one.
type Listener = (&'static str, String, u16);

/// Returns the agent's listeners, starting with `bind`.
fn listeners(settings: &Settings, values: &Values) -> Vec<Listener> {
    let bind = settings.bind.clone().unwrap_or((Ipv4Addr::LOCALHOST.to_string(), None));
    let others = values.iter().filter(|(setting, _)| setting.is_listener);
    let others =
        others.flat_map(|(setting, value)| value.texts.iter().map(|at| (setting.name, at)));
    let others = others.filter_map(|(name, at)| Some((name, address::parse(at).ok()?)));
    [("bind", bind)]
        .into_iter()
        .chain(others)
        .map(|(name, (host, port))| (name, host, port.unwrap_or(0)))
        .collect()
}

/// Returns the address of a host, if it is known without a DNS lookup.
fn ip(host: &str) -> Option<IpAddr> {
    address::ip(host)
        .map(|ip| ip.to_canonical())
        .or((host == "localhost").then_some(Ipv4Addr::LOCALHOST.into()))
}

/// Returns whether two sockets cannot both be bound. `[::]` covers both address families.
fn overlap((a, a_port): (&str, u16), (b, b_port): (&str, u16)) -> bool {
    let covers =
        |a: IpAddr, b: IpAddr| a == b || a.is_unspecified() && (a.is_ipv6() || b.is_ipv4());
    a_port != 0
        && a_port == b_port
        && (a == b || ip(a).zip(ip(b)).is_some_and(|(a, b)| covers(a, b) || covers(b, a)))
}

/// Returns the errors that would occur on any machine and for any user.
pub(super) fn conflicts(settings: &Settings, values: &Values) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut add = |name: &str, message: String, help: &str| {
        faults.push(super::fault(values, name, message, help))
    };
    let listeners = listeners(settings, values);
    for (i, (name, host, port)) in listeners.iter().enumerate() {
        if let Some((other, ..)) =
            listeners[..i].iter().find(|other| overlap((host, *port), (&other.1, other.2)))
        {
            if name == other {
                add(
                    name,
                    format!("two addresses of {name} overlap on port {port}"),
                    "remove one; [::] includes all others",
                );
            } else {
                add(
                    name,
                    format!("{name} and {other} both listen on TCP port {port}"),
                    "give each a different port",
                );
            }
        }
        if ip(host).is_some_and(|ip| ip.is_multicast()) {
            add(
                name,
                format!("{host} is a multicast group, on which TCP cannot listen"),
                "give an address of this machine",
            );
        }
    }
    let (_, host, port) = &listeners[0];
    if settings.membership != bruit::Membership::Full && settings.transport == bruit::Transport::Tcp
    {
        let message = "the transport tcp requires full membership".to_owned();
        add("transport", message, "set transport to `udp`, or membership to `full`");
    }
    if settings.multicast.is_some() && settings.transport == bruit::Transport::Tcp {
        let message = "IP multicast needs UDP, but the transport is tcp".to_owned();
        add("multicast", message, "remove one of the two settings");
    } else if let (Some(group), Some(bound)) = (settings.multicast, ip(host)) {
        if group.is_ipv4() != bound.is_ipv4() && !(bound.is_ipv6() && bound.is_unspecified()) {
            let message = format!(
                "the group {group} and the bound address {host} are of different IP versions"
            );
            add("multicast", message, "choose a group of the bound address's version");
        } else if bound.is_unspecified() && group.port() == *port {
            add(
                "multicast",
                format!("the group and bind both use UDP port {port}"),
                "give the group another port",
            );
        }
    }
    if let Some(file) =
        settings.data_dir.as_deref().map(existing_ancestor).filter(|path| !path.is_dir())
    {
        add(
            "data_dir",
            format!("{} is not a directory", file.display()),
            "give a directory, or a path where one can be created",
        );
    }
    faults
}

/// Returns the longest prefix of `path` that exists.
fn existing_ancestor(path: &Path) -> &Path {
    path.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("."))
}

/// Returns the reasons that a start would fail on this machine as this user. A port in use is not
/// reported, because the agent being checked may already be running.
pub(super) fn local_obstacles(settings: &Settings, values: &Values) -> Vec<String> {
    let unbindable = |(name, host, port): Listener| {
        Some(format!("cannot bind {host} ({name}): {}", try_bind(&host, port).err()?))
    };
    let mut obstacles: Vec<String> =
        listeners(settings, values).into_iter().filter_map(unbindable).collect();
    if let Some(group) = settings.multicast
        && let Err(error) = try_bind(&Ipv4Addr::UNSPECIFIED.to_string(), group.port())
    {
        obstacles.push(format!("cannot bind the port of {group} (multicast): {error}"));
    }
    let name = settings.node.clone().unwrap_or_else(crate::hostname);
    obstacles.extend(unusable_socket(
        &socket_path::socket(&socket_path::folder(), &name),
        "XDG_RUNTIME_DIR",
    ));
    if let Some(directory) = &settings.data_dir {
        obstacles
            .extend(unwritable(directory, "data_dir").or_else(|| inaccessible_file(directory)));
    }
    obstacles.extend(FEATURES.iter().flat_map(|feature| feature.local_obstacles(settings)));
    obstacles
}

/// Returns why this user can neither write to a directory nor create it. `setting` is what has
/// chosen it.
fn unwritable(directory: &Path, setting: &str) -> Option<String> {
    let existing = existing_ancestor(directory);
    let checked = if existing.is_dir() {
        access(existing, Access::WRITE_OK | Access::EXEC_OK)
    } else {
        Err(Errno::NOTDIR)
    };
    Some(format!("cannot write to {} ({setting}): {}", existing.display(), checked.err()?))
}

/// Returns why this user cannot bind a Unix socket, even after any agent of theirs has released it.
pub(crate) fn unusable_socket(socket: &Path, setting: &str) -> Option<String> {
    let why = match access(socket, Access::WRITE_OK) {
        _ if socket.as_os_str().len() > socket_path::MAX_PATH => "the path is too long",
        _ if control::is_other_file(socket) => "it is not a socket",
        Err(Errno::ACCESS) if socket.exists() => "it belongs to another user",
        _ => return unwritable(socket.parent()?, setting),
    };
    Some(format!("cannot bind {} ({setting}): {why}", socket.display()))
}

/// Finds a file that the node needs and this user cannot open, such as one from a run with sudo.
/// The others are replaced.
fn inaccessible_file(directory: &Path) -> Option<String> {
    let needed = [
        ("lock", Access::READ_OK | Access::WRITE_OK),
        ("table", Access::READ_OK),
        ("kv", Access::READ_OK),
    ];
    needed.into_iter().find_map(|(name, mode)| {
        let path = directory.join(name);
        let checked = if path.is_dir() { Err(Errno::ISDIR) } else { access(&path, mode) };
        let error = checked.err().filter(|error| *error != Errno::NOENT)?;
        Some(format!("cannot use {} (data_dir): {error}", path.display()))
    })
}

/// Briefly binds a UDP socket. Uses the real port only if it is privileged, to avoid taking it from
/// an agent that is starting.
fn try_bind(host: &str, port: u16) -> io::Result<()> {
    let port = if port < UNPRIVILEGED { port } else { 0 };
    let addresses: Vec<SocketAddr> =
        (host.trim_matches(['[', ']']), port).to_socket_addrs()?.collect();
    match UdpSocket::bind(&addresses[..]) {
        Err(error) if error.kind() != ErrorKind::AddrInUse => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
