//! What a listener without tokens accepts from clients that are not on its host.

use ipnet::IpNet;
use std::net::IpAddr;

/// The exceptions to the rules of a listener without tokens. They apply to a request that has an
/// `Arc<Trust>` among its extensions, and never let a web page make changes.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    /// The names by which clients may address the listener, besides `localhost`. They have no final
    /// dot.
    pub host_names: Vec<String>,
    /// The networks whose clients may make changes although the listener is not on loopback.
    pub networks: Vec<IpNet>,
}

impl Trust {
    pub(super) fn has_name(&self, name: &str) -> bool {
        let name = name.strip_suffix('.').unwrap_or(name);
        self.host_names.iter().any(|listed| listed.eq_ignore_ascii_case(name))
    }

    pub(super) fn has_client(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.contains(&address.to_canonical()))
    }
}
