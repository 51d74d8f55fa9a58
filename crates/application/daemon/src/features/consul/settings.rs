//! The settings of Consul's API.

use crate::features::access::{is_read_only, requires_token};
use crate::settings::Shape::{List, Text, Word};
use crate::settings::value::{choice, first_text};
use crate::settings::{
    Fault, Invalid, Setting, Settings, Values, fault, invalid, is_beyond_loopback, read,
};
use bruit::Membership;
use bruit::service::Address;
use ipnet::IpNet;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("consul.address", Text, |s, v| {
        read::host_port(v).map(|x| s.edit::<ConsulSettings>().address = Some(x))
    })
    .flag("--consul", "HOST:PORT")
    .takes("`host:port`")
    .serves_api()
    .help(
        "Serve a subset of Consul's HTTP API on this address, such as 127.0.0.1:8500, with the TLS \
         and tokens of --http",
    ),
    Setting::new("consul.datacenter", Text, |s, v| {
        parse_datacenter(v).map(|x| s.edit::<ConsulSettings>().datacenter = x)
    })
    .flag("--consul-datacenter", "NAME")
    .default("dc1")
    .takes("up to 63 letters, digits, hyphens and underscores")
    .help("Name of the cluster in Consul's API, which may also precede the domain in DNS names"),
    Setting::new("consul.key_indexes", Word, |s, v| {
        choice(v, &[("counter", false), ("hash", true)])
            .map(|x| s.edit::<ConsulSettings>().hashes_keys = x)
    })
    .default("counter")
    .takes("`counter`, `hash`")
    .help(
        "Whether the index of a key rises with each write, or is a hash that is equal on all \
         agents, which watchers behind a load balancer need",
    ),
    Setting::new("consul.host_names", List, |s, v| {
        host_names(v).map(|x| edit_trust(s).host_names = x)
    })
    .flag("--consul-host-name", "NAME")
    .takes("any number of host names, such as `consul`")
    .reloads(|s, new| edit_trust(s).host_names = trust(new).host_names)
    .help(
        "Name by which clients without a token may address --consul and --http, besides localhost, \
         IP addresses and the node's name. Can be repeated",
    ),
    Setting::new("consul.trusted_networks", List, |s, v| {
        read::networks(v).map(|x| edit_trust(s).networks = x)
    })
    .flag("--consul-trusted-network", "ADDR/BITS")
    .takes("any number of networks, such as `172.17.0.0/16`")
    .reloads(|s, new| edit_trust(s).networks = trust(new).networks)
    .help(
        "Network whose clients may read and write on --consul while it requires no token, such as a \
         container bridge. Other hosts are then refused. Can be repeated",
    ),
];

const MAX_DATACENTER: usize = 63;

#[derive(Clone, Debug, Default)]
pub(super) struct ConsulSettings {
    /// The address to listen on. Without one, the API is not served.
    pub(super) address: Option<String>,
    datacenter: String,
    pub(super) hashes_keys: bool,
    trust: Trust,
}

/// The host names and networks that are accepted from clients without a token.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Trust {
    pub(crate) host_names: Vec<String>,
    pub(crate) networks: Vec<IpNet>,
}

pub(crate) fn trust(settings: &Settings) -> Trust {
    settings.get::<ConsulSettings>().trust.clone()
}

pub(crate) fn address(settings: &Settings) -> Option<String> {
    settings.get::<ConsulSettings>().address.clone()
}

fn edit_trust(settings: &mut Settings) -> &mut Trust {
    &mut settings.edit::<ConsulSettings>().trust
}

fn host_names(texts: &mut [String]) -> Result<Vec<String>, Invalid> {
    for text in &mut *texts {
        let Ok(Address::Name(name)) = text.parse() else {
            let help = "give a name without a port or wildcard, as in consul; IP addresses are \
                        always accepted";
            let message = format!("`{text}` is not a host name");
            return Err(Invalid { message, help: Some(help.into()) });
        };
        *text = name;
    }
    Ok(texts.to_vec())
}

/// Returns the name of the datacenter, in lower case.
pub(crate) fn datacenter(settings: &Settings) -> String {
    settings.get::<ConsulSettings>().datacenter.clone()
}

fn parse_datacenter(texts: &mut Vec<String>) -> Result<String, Invalid> {
    let name = first_text(texts).trim().to_ascii_lowercase();
    if !(1..=MAX_DATACENTER).contains(&name.len())
        || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    {
        return Err(invalid(format!(
            "`{name}` is not a name of 1 to {MAX_DATACENTER} letters, digits, hyphens and \
             underscores"
        )));
    }
    *texts = vec![name.clone()];
    Ok(name)
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused = settings.get::<ConsulSettings>().address.is_some()
        && settings.membership == Membership::Partial;
    let message = "Consul's API requires full membership, but membership is `partial`, which has \
                   neither services nor keys";
    let help = "remove the address, or set membership to `full`";
    let partial = is_refused.then(|| fault(values, "consul.address", message, help));
    partial.into_iter().chain(undecided_writers(settings, values)).collect()
}

/// `read-only` is usually chosen for the dashboard, and would silently stop local registrations.
fn undecided_writers(settings: &Settings, values: &Values) -> Option<Fault> {
    let address = address(settings)?;
    let is_decided = values.iter().any(|(setting, _)| setting.name == "consul.trusted_networks");
    let is_affected =
        is_read_only(settings) && !requires_token(settings) && !is_beyond_loopback(&address);
    let message = "`http_auth = \"read-only\"` also stops local clients from registering services and \
                   writing keys through Consul's API";
    let help = "to let them, add `consul.trusted_networks = [\"127.0.0.1\", \"::1\"]` \
                (--consul-trusted-network 127.0.0.1); if they only read, add \
                `consul.trusted_networks = []` (--consul-trusted-network ''); in a table [consul], \
                omit `consul.`";
    (is_affected && !is_decided).then(|| fault(values, "consul.address", message, help))
}

pub(super) fn warnings(settings: &Settings, values: &Values) -> Vec<Fault> {
    let consul = settings.get::<ConsulSettings>();
    let networks = &consul.trust.networks;
    if consul.address.is_none() || networks.is_empty() {
        return Vec::new();
    }
    let warning =
        |message: &str, help| vec![fault(values, "consul.trusted_networks", message, help)];
    if requires_token(settings) {
        warning(
            "the trusted networks have no effect while --consul requires a token of every client",
            "give their clients a token, and remove the networks",
        )
    } else if networks.iter().any(|network| network.prefix_len() == 0) {
        warning(
            "every address is trusted: anyone who can reach --consul can change services and keys",
            "list only the networks of your containers",
        )
    } else {
        Vec::new()
    }
}
