//! The choices that an operator must make beyond loopback, where a guess could lose or leak data.
//! On loopback, an agent needs no setting.

use super::address::Advertise;
use super::fault::{Fault, Location};
use super::value::first_text;
use super::{Loaded, Origin, Setting, Settings, Values, address, fault};
use crate::features::FEATURES;
use bruit::{Encrypt, Membership};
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

const ADD_KEY: &str = "create a key with `bruit keys generate --out cluster.key`, copy it to every \
                       host, and add `key_file = \"cluster.key\"` (--key-file cluster.key); if you \
                       trust every host on the network, add `encrypt = \"off\"` (--encrypt off)";
const ADD_DATA_DIR: &str = "add `data_dir = \"/var/lib/bruit\"` (--data-dir /var/lib/bruit); to \
                            keep everything in memory, add `data_dir = \"none\"` (--data-dir none), \
                            which needs no `bootstrap`";
const ADD_BOOTSTRAP: &str = "add `bootstrap = \"manual\"` (--bootstrap manual); in a new cluster, \
                             give each agent the others' addresses in `join` (--join HOST), and \
                             then run `bruit init` once; for a fleet whose disks are not kept, add \
                             `bootstrap = \"auto\"` (--bootstrap auto) instead";
const ADD_ADDRESS: &str = "add this host's network, as in `advertise = [\"10.8.0.0/24\"]` \
                           (--advertise 10.8.0.0/24), or the other agents' addresses in `join` \
                           (--join HOST)";

/// A setting whose address is not on loopback, and that address.
type Exposed = (&'static str, String);

/// Returns an error for each choice that the settings still lack. On a reload, `running` describes
/// the running agent.
pub(super) fn missing_choices(
    settings: &Settings,
    values: &Values,
    running: Option<&Running>,
    has_empty_key_file: bool,
) -> Vec<Fault> {
    let is_set = |name| values.iter().any(|x| x.0.name == name && x.1.origin != Origin::Default);
    let exposed = exposed_gossip(settings, values, running);
    let mut faults = Vec::new();
    if !is_set("key_file") && settings.encrypt != Some(Encrypt::Off) {
        let missing = has_empty_key_file.then(empty_key_file);
        faults.extend(missing.or_else(|| missing_key(settings, values, running, exposed.as_ref())));
    }
    if let Some((setting, address)) = exposed {
        let mut require = |lack: &str, help| {
            let message = format!("{address} is not a loopback address, and {lack}");
            faults.push(fault(values, setting, message, help));
        };
        if !is_set("data_dir") && settings.membership != Membership::Partial {
            let lack = "no data directory is set: all keys would be lost once the agents have \
                        stopped together";
            require(lack, ADD_DATA_DIR);
        }
        let keeps_no_disk = is_set("data_dir") && settings.data_dir.is_none();
        let has_bootstrap = is_set("bootstrap") || settings.bootstrap_expect > 1;
        if settings.membership == Membership::Full && !keeps_no_disk && !has_bootstrap {
            let lack = "`bootstrap` is not set, nor `bootstrap_expect` above 1: an empty agent that \
                        reaches no other would create a second cluster";
            require(lack, ADD_BOOTSTRAP);
        }
        let mut bound = settings.bind.iter().flat_map(|(host, _)| resolve(host));
        let is_wildcard = bound.any(|ip| ip.is_unspecified());
        if is_wildcard && settings.join.is_empty() && settings.advertise.is_empty() {
            let lack = "neither `advertise` nor `join` is set: the agent would guess which of its \
                        addresses the others can reach";
            require(lack, ADD_ADDRESS);
        }
    }
    for (listener, value) in values.iter().filter(|(setting, _)| setting.is_api) {
        let address = first_text(&value.texts);
        let has_rules = FEATURES.iter().any(|it| it.has_access_rules(settings, listener));
        if !has_rules && is_beyond_loopback(address) {
            faults.push(open_api(values, listener, address));
        }
    }
    faults
}

/// Returns a gossip address that is not on loopback: the configured, the bound or an advertised one.
fn exposed_gossip(
    settings: &Settings,
    values: &Values,
    running: Option<&Running>,
) -> Option<Exposed> {
    if settings.bind.as_ref().is_some_and(|(host, _)| !is_loopback(host)) {
        let (_, value) = values.iter().find(|x| x.0.name == "bind")?;
        return Some(("bind", first_text(&value.texts).into()));
    }
    let is_outside = |ip: IpAddr| !ip.to_canonical().is_loopback();
    let bound = running.map(|running| running.bound).filter(|bound| is_outside(bound.ip()));
    let advertised = settings.advertise.iter().find(|entry| match entry {
        Advertise::Address(address) => is_outside(address.ip()),
        Advertise::Network(network) => is_outside(network.network()),
    });
    let advertised = advertised.map(|entry| ("advertise", entry.to_string()));
    bound.map(|bound| ("bind", bound.to_string())).or(advertised)
}

/// An empty variable counts as unset, but this one usually comes from a failed template and must
/// not turn encryption off.
fn empty_key_file() -> Fault {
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

/// Returns an error if settings without a key request encryption, the running agent encrypts, or
/// its gossip is `exposed`.
fn missing_key(
    settings: &Settings,
    values: &Values,
    running: Option<&Running>,
    exposed: Option<&Exposed>,
) -> Option<Fault> {
    if settings.encrypt.is_some() {
        let message = "encryption is enabled, but no key file is set";
        return Some(fault(values, "encrypt", message, ADD_KEY));
    }
    if running.is_some_and(|running| running.settings.encrypt_mode() != Encrypt::Off) {
        let message =
            "the running agent encrypts its traffic, but the new settings have no key file";
        let help = "set key_file again, or set `encrypt = \"off\"` to switch to plaintext";
        return Some(fault(values, "key_file", message, help));
    }
    let (setting, address) = exposed?;
    let message = format!(
        "{address} is not a loopback address, and no encryption key is set: any host that can reach \
         it could read all data, join the cluster, forge members and report them as failed"
    );
    Some(fault(values, setting, message, ADD_KEY))
}

fn open_api(values: &Values, listener: &Setting, address: &str) -> Fault {
    let message = format!(
        "{address} is not a loopback address, and `{}` has no access rules: any host that can \
         reach it could read all keys and services",
        listener.name
    );
    let networks = match listener.name {
        "http" => "",
        _ => {
            "add `consul.trusted_networks = [\"172.17.0.0/16\"]` (--consul-trusted-network) with \
             the networks of its clients, or "
        }
    };
    let help = format!(
        "{networks}add a token from `bruit tokens generate`, with `http_auth = \"require\"`, \
         `tls_cert` and `tls_key`; to let every host read, add `http_auth = \"read-only\"` \
         (--http-auth read-only)"
    );
    fault(values, listener.name, message, &help)
}

/// Returns whether a listener at `address`, a `host:port`, can be reached from other hosts.
pub(crate) fn is_beyond_loopback(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, _)| !is_loopback(host))
}

/// Returns whether `host` resolves only to loopback addresses. An unresolvable host passes, because
/// binding it fails anyway.
fn is_loopback(host: &str) -> bool {
    resolve(host).iter().all(IpAddr::is_loopback)
}

fn resolve(host: &str) -> Vec<IpAddr> {
    let resolved = || format!("{host}:0").to_socket_addrs().into_iter().flatten();
    match address::ip(host) {
        Some(ip) => vec![ip.to_canonical()],
        None => resolved().map(|at| at.ip().to_canonical()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the messages and remedies of the errors in settings such as `bind=0.0.0.0`.
    fn errors(settings: &str) -> Vec<String> {
        let pairs = settings.split_whitespace().filter_map(|pair| pair.split_once('='));
        let variables = pairs.map(|(name, text)| (format!("BRUIT_{name}"), text.into())).collect();
        let faults = super::super::load_with(&Default::default(), None, variables).err();
        faults.iter().flat_map(|faults| faults.iter()).map(ToString::to_string).collect()
    }

    #[test]
    fn every_missing_choice_is_named_at_once_with_its_line() {
        const PUBLIC: &str = "bind=0.0.0.0 encrypt=off join=10.0.0.1";
        for (first, rest, lines) in [
            ("", "http=127.0.0.1:1 consul_address=[::1]:2", &[][..]),
            (
                "bind=0.0.0.0",
                "http=0.0.0.0:1 consul_address=[::]:2",
                &[
                    "`key_file =",
                    "`data_dir =",
                    "`bootstrap =",
                    "`advertise =",
                    "`http_auth =",
                    "_networks =",
                ],
            ),
            (PUBLIC, "data_dir=d", &["`bootstrap = \"manual\"`"]),
            (PUBLIC, "bootstrap=auto", &["`data_dir ="]),
            (PUBLIC, "membership=both", &["`data_dir ="]),
            (PUBLIC, "membership=partial", &[]),
            (PUBLIC, "data_dir=none", &[]),
            (PUBLIC, "data_dir=d bootstrap=auto", &[]),
            (PUBLIC, "data_dir=d bootstrap_expect=1", &["`bootstrap ="]),
            (PUBLIC, "data_dir=d bootstrap_expect=2", &[]),
            ("bind=[::] encrypt=off", "data_dir=none advertise=10.0.0.0/8", &[]),
            ("bind=10.0.0.1 encrypt=off", "data_dir=none", &[]),
            ("advertise=10.0.0.1", "", &["`key_file =", "`data_dir =", "`bootstrap ="]),
            ("advertise=127.0.0.2", "", &[]),
            ("advertise=0.0.0.0:7946", "", &["not an address that other nodes can reach"]),
            ("bind=0:7946 encrypt=off", "data_dir=none", &["`advertise ="]),
            ("consul_address=127.0.0.1:2", "http_auth=read-only", &["_networks = []`"]),
            ("consul_address=[::1]:2 http_auth=read-only", "consul_trusted_networks=::1", &[]),
            ("http=0.0.0.0:1 consul_address=0.0.0.0:2", "http_auth=read-only", &[]),
            ("http=0.0.0.0:1 consul_address=0.0.0.0:2", "http_auth=off", &[]),
            ("consul_address=0.0.0.0:2", "consul_trusted_networks=10.0.0.0/8", &[]),
            ("http=0.0.0.0:1", "consul_trusted_networks=10.0.0.0/8", &["`http_auth ="]),
        ] {
            let errors = errors(&format!("{first} {rest}"));
            let has_lines = errors.iter().zip(lines).all(|(error, line)| error.contains(line));
            assert!(errors.len() == lines.len() && has_lines, "{first} {rest}: {errors:#?}");
        }
    }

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
