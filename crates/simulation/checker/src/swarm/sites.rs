//! Generates a site that needs bulk data while one of its hosts has a broken path.

use super::Generator;
use super::mtu::SPARE_KEY;
use crate::case::{Act, Drops};
use bruit_cluster::id;
use bruit_sim::Links;

impl Generator {
    /// Breaks the paths from one host of a site to all other sites, for minutes. Meanwhile the site
    /// is rebuilt or returns from a power cut, or another one restarts.
    pub(super) fn site_with_a_broken_path(&mut self, sites: u32, links: &Links) {
        let at = self.reserve_for_lasting_fault(links);
        let site = self.rng.below(sites);
        let (local, remote): (Vec<u32>, Vec<u32>) =
            (0..self.nodes).partition(|host| host % sites == site);
        let node = if self.rng.below(4) == 0 { self.one_of(&local) } else { gateway(&local) };
        let drops = if self.coin() { Drops::Tcp } else { Drops::LargePackets };
        self.push(at, Act::BreakPaths { node, peers: remote.clone(), drops });

        let writer = self.one_of(&remote);
        let (restarting, wipe, write_after) = match self.rng.below(3) {
            0 => (local, true, 12_000),
            1 => (local, false, 12_000),
            _ => (vec![gateway(&remote)], false, 17_000),
        };
        for node in restarting {
            self.push(at + 1_000, Act::Kill { node, unplug: true });
            let delay = self.between(15_000, 16_000);
            self.push(at + delay, Act::Start { node, wipe, moved: false });
        }
        let keys = SPARE_KEY + 10..SPARE_KEY + 11 + self.rng.below(20);
        let bytes = Some(2_000 + self.rng.below(10_000));
        self.push(at + write_after, Act::plain_write(writer, keys, bytes));
    }

    fn one_of(&mut self, hosts: &[u32]) -> u32 {
        hosts[self.rng.below(hosts.len() as u32) as usize]
    }
}

/// Returns the host that fetches for the others.
fn gateway(hosts: &[u32]) -> u32 {
    hosts.iter().copied().min_by_key(|host| id(*host)).expect("every site has a host")
}
