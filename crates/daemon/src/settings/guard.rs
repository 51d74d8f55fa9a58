//! What may not run in the open: an agent that others reach, and one that seals, unless that is said.

use super::fault::{Fault, Location};
use super::{Loaded, Origin, Setting, Settings, Value, address};
use bruit::Encrypt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

/// What holds of a running agent while its settings are read again.
#[derive(Clone, Debug)]
pub struct Running {
    /// Where it is bound, whatever the settings say by now.
    bound: SocketAddr,
    seals: bool,
    /// Whether it has settings from a file.
    pub(super) by_file: bool,
}

impl Running {
    pub(crate) fn of(loaded: &Loaded, bound: SocketAddr) -> Running {
        let values = loaded.values.iter().map(|x| &x.1.origin);
        let mut origins = values.chain(loaded.tags.values()).chain(loaded.schemas.values());
        let by_file = origins.any(|origin| matches!(origin, Origin::File { .. }));
        Running { bound, seals: loaded.settings.sealed() != Encrypt::Off, by_file }
    }
}

const HELP: &str = "`bruit keys generate --out cluster.key` makes a key, `bruit agent --key-file cluster.key` uses it (key_file, \
                    BRUIT_KEY_FILE); on a network whose every host you trust, say `--encrypt off`";

/// An empty variable counts as unset, but this one usually comes from a failed template and must not turn encryption off.
pub(super) fn empty_key_file() -> Fault {
    Fault {
        message: "the variable is empty and no other setting names a key file, so traffic would not be encrypted".into(),
        at: Location::Word(format!("{}=", super::KEY_FILE)),
        help: Some("set it to the key file's path, or pass `--encrypt off` to run without encryption".into()),
    }
}

/// Without a key: an address that others reach, the wish to seal, or an agent that does.
pub(super) fn unsealed(settings: &Settings, values: &[(&'static Setting, Value)], running: Option<&Running>) -> Option<Fault> {
    let at = |name: &str| values.iter().find(|x| x.0.name == name).map_or(Location::Word(name.into()), |x| x.1.at.clone());
    match settings.encrypt {
        Some(Encrypt::Off) => return None,
        Some(Encrypt::Permissive | Encrypt::Require) => {
            let message = "there is no key to seal with".into();
            return Some(Fault { message, at: at("encrypt"), help: Some(HELP.into()) });
        }
        None => {}
    }
    if running.is_some_and(|running| running.seals) {
        let message = "the agent seals, and the settings name no key any more".into();
        let help = "name its key_file again; to go on in the open, say `encrypt = \"off\"`".into();
        return Some(Fault { message, at: Location::Word("key_file".into()), help: Some(help) });
    }
    let said = settings.bind.as_ref().filter(|(host, _)| !is_loopback(host)).map(|_| {
        let bind = values.iter().find(|x| x.0.name == "bind").and_then(|x| x.1.texts.first());
        bind.cloned().unwrap_or_default()
    });
    let bound = running.map(|running| running.bound).filter(|bound| !bound.ip().to_canonical().is_loopback());
    let open = said.or_else(|| bound.map(|bound| bound.to_string()))?;
    let message = format!(
        "{open} is more than loopback, and there is no key: whoever can send to it could read everything, join, invent members \
         and accuse them"
    );
    Some(Fault { message, at: at("bind"), help: Some(HELP.into()) })
}

/// Whether all that this leads to is loopback. What leads nowhere is not refused here: it cannot be bound either.
fn is_loopback(host: &str) -> bool {
    let loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    let all = || format!("{host}:0").to_socket_addrs();
    address::ip(host).map_or_else(|| all().map_or(true, |mut all| all.all(|at| loopback(at.ip()))), loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_known() {
        for (host, is) in [("127.0.0.1", true), ("[::1]", true), ("0.0.0.0", false), ("[::]", false), ("[fe80::1%eth0]", false)] {
            assert_eq!(is_loopback(host), is, "{host}");
        }
    }
}
