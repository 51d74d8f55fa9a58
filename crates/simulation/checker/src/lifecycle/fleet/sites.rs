//! The episode in which one site loses power, and has to catch up with the others.

use super::actions::Fleet;
use super::plan::Action;
use crate::case::Drops;
use crate::check::Invariant::{N3, N4};
use crate::lifecycle::run::{Run, Step};
use crate::lifecycle::scenario::{Block, Fault, Stop};
use crate::lifecycle::writes::Write;
use bruit_cluster::id;
use bruit_sim::Bandwidth;

/// The link to a site, with a queue of 200 ms.
const SLOW_LINK: Bandwidth = Bandwidth { kbit: 2_000, queue: 50_000 };

impl Fleet<'_> {
    /// Restarts a site of the first machines, whose addresses are their numbers. Its link may be
    /// slow, and one of its hosts may have broken paths to the other machines.
    pub(super) fn restart_site(&mut self) -> Step {
        let site = self.choose_site();
        let others: Vec<u32> = (0..self.size).filter(|node| !site.contains(node)).collect();
        self.act(Action::Note(format!("the site {site:?} loses power")))?;
        for &node in &site {
            self.shut_down(node, Stop::PowerCut)?;
        }
        self.pause()?;
        let writer = self.run.choose(&others);
        self.act(Action::Put(writer))?;
        self.act(Action::PutLarge(writer))?;
        self.act(Action::WaitMs(3_000))?;
        if self.one_in(2) {
            self.act(Action::SlowLink(site.clone()))?;
        }
        let mut healthy = site.clone();
        if site.len() > 1 && self.one_in(2) {
            // The lowest id is the zone's gateway.
            healthy.sort_by_key(|node| id(*node));
            let drops = self.choose_drops(&[Drops::Tcp, Drops::LargePackets]);
            self.act(Action::BreakPaths { node: healthy.remove(0), peers: others, drops })?;
        }
        for node in site {
            self.act(Action::Restart { node, address: node })?;
        }
        self.act(Action::ExpectCatchUp(healthy))?;
        self.act(Action::Repair)?;
        self.act(Action::ExpectRecovery)
    }

    /// Returns a zone, or else most of the machines.
    fn choose_site(&mut self) -> Vec<u32> {
        let zones = self.run.truth.setup.agents.zones;
        if zones == 0 {
            let survivors = self.run.choose(&[1, 2]);
            return self.victims(self.size - survivors);
        }
        let zone = self.run.rng.below(zones);
        (0..self.size).filter(|node| node % zones == zone).collect()
    }

    pub(super) fn slow_down(&mut self, addresses: &[u32]) {
        self.run.hosts.cluster.set_site_link(addresses, Some(SLOW_LINK));
        self.run.log(|| format!("the addresses {addresses:?} are behind a slow link"));
    }

    pub(super) fn break_paths(&mut self, node: u32, peers: &[u32], drops: Drops) {
        let hosts = &mut self.run.hosts;
        let addresses: Vec<u32> = peers.iter().map(|peer| hosts.address(*peer)).collect();
        let address = hosts.address(node);
        hosts.cluster.break_paths(address, &addresses, drops.into());
        self.run.truth.fault = Some(Fault { block: Block::Tcp, node });
        self.run
            .record_change(|| format!("the paths between n{node} and {peers:?} drop {drops:?}"));
    }

    pub(super) fn expect_catch_up(&mut self, nodes: &[u32]) -> Step {
        let truth = &self.run.truth;
        let serving = || truth.running().filter(|node| truth.is_in_service(*node));
        let is_owed = |write: &Write| {
            let holds = |node| truth.holds(node, *write);
            (serving().next().is_some() && serving().all(holds)) || nodes.iter().copied().any(holds)
        };
        let owed: Vec<Write> =
            truth.writes.iter().copied().filter(|it| it.is_final() && is_owed(it)).collect();
        let early = |run: &Run| {
            let mut ready = nodes.iter().filter(|node| run.truth.is_in_service(**node));
            ready.find_map(|&node| {
                let write = owed.iter().find(|write| !run.truth.holds(node, **write))?;
                Some(run.violation(N4, node, format!("is ready without the write {write:?}")))
            })
        };
        self.run.eventually(|run| {
            match nodes.iter().find(|node| !run.truth.is_in_service(**node)) {
                Some(&node) if early(run).is_none() => {
                    let message = format!("has not caught up: {}", run.hosts.cause(node));
                    Err(run.violation(N3, node, message))
                }
                _ => Ok(()),
            }
        })?;
        early(self.run).map_or(Ok(()), Err)
    }
}
