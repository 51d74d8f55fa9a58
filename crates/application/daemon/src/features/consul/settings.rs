//! The settings of Consul's API.

use crate::settings::Shape::Text;
use crate::settings::value::first_text;
use crate::settings::{Fault, Invalid, Setting, Settings, Values, fault, invalid, read};
use bruit::Membership;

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
];

const MAX_DATACENTER: usize = 63;

#[derive(Clone, Debug, Default)]
pub(super) struct ConsulSettings {
    /// The address to listen on. Without one, the API is not served.
    pub(super) address: Option<String>,
    datacenter: String,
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
    Vec::from_iter(is_refused.then(|| fault(values, "consul.address", message, help)))
}
