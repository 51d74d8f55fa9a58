//! Prevents accidental plaintext traffic. An agent that binds a non-loopback address, or that
//! currently encrypts, needs either a key or an explicit `encrypt = "off"`.

use super::fault::{Fault, Location};
use super::{Loaded, Origin, Settings, Values, address};
use bruit::Encrypt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

/// The state of a running agent that is needed to validate a reload.
#[derive(Clone, Debug)]
pub struct Running {
    /// The address that the agent has bound, which may differ from the reloaded settings.
    bound: SocketAddr,
    pub(super) settings: Settings,
    /// Whether any of the current settings come from the configuration file.
    pub(super) has_file_settings: bool,
}

impl Running {
    pub(crate) fn of(loaded: &Loaded, bound: SocketAddr) -> Running {
        let values = loaded.values.iter().map(|x| &x.1.origin);
        let mut origins = values.chain(loaded.tags.values()).chain(loaded.tables.values());
        let has_file_settings = origins.any(|origin| matches!(origin, Origin::File { .. }));
        Running { bound, settings: loaded.settings.clone(), has_file_settings }
    }
}

const HELP: &str = "create a key with `bruit keys generate --out cluster.key` and use it with \
                    `bruit agent --key-file cluster.key` (key_file, BRUIT_KEY_FILE); if you trust \
                    every host on the network, pass `--encrypt off`";

/// An empty variable counts as unset, but this one usually comes from a failed template and must
/// not turn encryption off.
pub(super) fn empty_key_file() -> Fault {
    Fault {
        message: "the variable is empty and no other setting names a key file, so traffic would \
                  not be encrypted"
            .into(),
        at: Location::Argument(format!("{}=", super::KEY_FILE)),
        help: Some(
            "set it to the key file's path, or pass `--encrypt off` to run without encryption"
                .into(),
        ),
    }
}

/// Checks settings that have no key. Returns an error if they request encryption, the running agent
/// encrypts, or the address is not loopback, unless encryption is explicitly off.
pub(super) fn check_plaintext(
    settings: &Settings,
    values: &Values,
    running: Option<&Running>,
) -> Option<Fault> {
    match settings.encrypt {
        Some(Encrypt::Off) => return None,
        Some(Encrypt::Permissive | Encrypt::Require) => {
            return Some(super::fault(
                values,
                "encrypt",
                "encryption is enabled, but no key file is set",
                HELP,
            ));
        }
        None => {}
    }
    if running.is_some_and(|running| running.settings.encrypt_mode() != Encrypt::Off) {
        let message =
            "the running agent encrypts its traffic, but the new settings have no key file".into();
        let help = "set key_file again, or set `encrypt = \"off\"` to switch to plaintext".into();
        return Some(Fault {
            message,
            at: Location::Argument("key_file".into()),
            help: Some(help),
        });
    }
    let configured = settings.bind.as_ref().filter(|(host, _)| !is_loopback(host)).map(|_| {
        let bind = values.iter().find(|x| x.0.name == "bind").and_then(|x| x.1.texts.first());
        bind.cloned().unwrap_or_default()
    });
    let bound = running
        .map(|running| running.bound)
        .filter(|bound| !bound.ip().to_canonical().is_loopback());
    let exposed = configured.or_else(|| bound.map(|bound| bound.to_string()))?;
    let message = format!(
        "{exposed} is not a loopback address and no encryption key is set: any host that can \
         reach it could read all data, join the cluster, forge members and report them as failed"
    );
    Some(super::fault(values, "bind", message, HELP))
}

/// Returns whether `host` resolves only to loopback addresses. An unresolvable host passes, because
/// binding it fails anyway.
pub(crate) fn is_loopback(host: &str) -> bool {
    let loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    let all = || format!("{host}:0").to_socket_addrs();
    address::ip(host)
        .map_or_else(|| all().map_or(true, |mut all| all.all(|at| loopback(at.ip()))), loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_are_recognised() {
        for (host, expected) in [
            ("127.0.0.1", true),
            ("[::1]", true),
            ("0.0.0.0", false),
            ("[::]", false),
            ("[fe80::1%eth0]", false),
        ] {
            assert_eq!(is_loopback(host), expected, "{host}");
        }
    }
}
