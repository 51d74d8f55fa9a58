//! The hosts of a case or fleet that have no UDP.

use bruit_cluster::Cluster;
use bruit_proto::{PeerId, Rng};
use bruit_sim::Direction;
use bruit_stacks::Transport;
use serde::{Deserialize, Serialize};

/// The hosts whose packets travel over TCP, and those behind a sidecar. Bit `i % 64` of each set
/// stands for host `i`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Transports {
    /// The hosts with `transport = "tcp"`. Their UDP is blocked throughout.
    tcp: u64,
    /// The hosts whose connections a local proxy accepts at once.
    sidecars: u64,
}

impl Transports {
    /// Gives one run in eight no UDP at all, and as many none on about half of their hosts. Half of
    /// those runs have sidecars.
    pub(crate) fn draw(seed: u64) -> Transports {
        let mut rng = Rng::named(seed, PeerId::NONE, "transports");
        let tcp = match rng.below(8) {
            0 => u64::MAX,
            1 => rng.bits(),
            _ => 0,
        };
        Transports { tcp, sidecars: if rng.below(2) == 0 { tcp } else { 0 } }
    }

    pub(crate) fn uses_tcp(self) -> bool {
        self.tcp != 0
    }

    pub(crate) fn of(self, host: u32) -> Transport {
        if contains(self.tcp, host) { Transport::Tcp } else { Transport::Udp }
    }

    /// Sets up the firewalls and sidecars. Call it again after the network has healed.
    pub(crate) fn apply(self, cluster: &mut Cluster) {
        for host in 0..cluster.len() {
            if contains(self.tcp, host) {
                cluster.block_udp(host, Direction::Both);
            }
            if contains(self.sidecars, host) {
                cluster.add_sidecar(host);
            }
        }
    }
}

fn contains(hosts: u64, host: u32) -> bool {
    hosts >> (host % u64::BITS) & 1 == 1
}
