//! The layout and the episodes of a round with mirrors.

use super::{HOUR, Script, Step, YEAR};
use crate::faults::Fault::{self, *};
use crate::node::{Node, NodeSet};
use crate::plan::{Episode, Layout, Plan};
use crate::sites::{Mirror, Route, Site};
use fastrand::Rng;

const EPISODES_PER_ROUND: usize = 5;
/// Offsets at which copies stay exact, because they are within 20 hours.
const NEAR_OFFSETS: [i64; 3] = [3 * HOUR, -3 * HOUR, 19 * HOUR];
const FAR_OFFSETS: [i64; 5] = [21 * HOUR, 21 * HOUR, YEAR, -21 * HOUR, -YEAR];

const CLOCKS: &str = "mirror-clocks";
const PURGE: &str = "mirror-purge";

struct Scenario {
    name: &'static str,
    /// It is given the hosts of the mirrors.
    script: fn(&mut Script<'_>, NodeSet),
}

static SCENARIOS: [Scenario; 9] = [
    Scenario { name: "mirror-crash", script: crash },
    Scenario { name: "mirror-outage", script: outage },
    Scenario { name: "mirror-failover", script: failover },
    Scenario { name: "mirror-silence", script: silence },
    Scenario { name: "mirror-loop", script: one_sided_loop },
    Scenario { name: "mirror-edits", script: edits },
    Scenario { name: "mirror-restore", script: restore },
    Scenario { name: CLOCKS, script: clocks },
    Scenario { name: PURGE, script: purge },
];

pub(in crate::plan) fn names() -> impl Iterator<Item = &'static str> {
    SCENARIOS.iter().map(|scenario| scenario.name)
}

/// Draws a round from the `selected` kinds of episode.
pub(in crate::plan) fn plan(rng: &mut Rng, selected: &[&str]) -> Plan {
    let nodes = Site::Office.first(rng.usize(3..=4)).union(Site::Shop.first(rng.usize(2..=3)));
    // A second mirror can offer older values, but it also hides what the first one omits.
    let hosts = Site::Shop.first([1, 2, 2][rng.usize(..3)]);
    let mut scenarios = Vec::from_iter(SCENARIOS.iter().filter(|one| selected.contains(&one.name)));
    rng.shuffle(&mut scenarios);
    scenarios.truncate(EPISODES_PER_ROUND);
    // A tombstone from the future cannot be purged.
    let position = |name| scenarios.iter().position(|scenario| scenario.name == name);
    let clocks = position(CLOCKS);
    let purge = position(PURGE);
    if let Some((clocks, purge)) = clocks.zip(purge)
        && clocks < purge
    {
        scenarios.swap(clocks, purge);
    }
    let episode = |scenario: &Scenario| Episode {
        name: scenario.name,
        steps: Script::build(rng, nodes, nodes, |script| (scenario.script)(script, hosts)),
    };
    let episodes = scenarios.into_iter().map(episode).collect();
    let layout = Layout {
        nodes,
        disks: nodes,
        skewed: if clocks.is_some() { nodes } else { NodeSet::EMPTY },
        fake_clocks: if clocks.or(purge).is_some() { nodes } else { NodeSet::EMPTY },
        on_ext4: NodeSet::EMPTY,
        encrypted: true,
        has_zones: false,
        without_udp: false,
        has_counters: false,
        ring_crash: None,
        mirror_hosts: hosts,
    };
    Plan { layout, simultaneous_start: false, episodes }
}

/// Kills mirrors, of which some lose their cursors, and then agents at both sites.
fn crash(script: &mut Script<'_>, hosts: NodeSet) {
    let mirrors = script.some_mirrors(hosts);
    script.each_mirror(&mirrors, KillMirror);
    script.wait(500..3000);
    // Elsewhere, a first run may rightly refuse to overwrite an edit.
    for mirror in mirrors.iter().filter(|mirror| mirror.route.is_in_loop()) {
        if script.rng.bool() {
            script.inject(LoseCursor(*mirror));
        }
    }
    script.each_mirror(&mirrors, StartMirror);
    script.wait(1000..2000);
    let victims = script.subset();
    script.each(victims, Kill);
    script.wait(100..3000);
    script.each(victims, Start);
    script.wait(2000..4000);
}

/// Cuts the link between the sites. A restart meanwhile makes a pass meet the backlog.
fn outage(script: &mut Script<'_>, _: NodeSet) {
    script.inject(Partition(Site::Office.among(script.nodes), Site::Shop.among(script.nodes)));
    script.wait(2000..4000);
    let node = script.pick(script.nodes);
    script.restart(node);
    script.wait(1000..3000);
    script.inject(Heal);
    script.wait(2000..4000);
}

/// Splits the office, and often the shop. The halves of the office then fail in turn, so that the
/// mirrors move to agents that lack the latest writes.
fn failover(script: &mut Script<'_>, _: NodeSet) {
    let halves = script.halve(Site::Office);
    if script.rng.bool() {
        script.halve(Site::Shop);
    }
    for half in halves {
        script.wait(2000..3000);
        script.each(half, Kill);
        script.wait(3000..5000);
        script.each(half, Start);
    }
    script.wait(1000..2000);
}

/// Silently drops what the shop exchanges with one office agent, which the first host tries first.
/// The sides must become equal before that ends.
fn silence(script: &mut Script<'_>, hosts: NodeSet) {
    script.inject(Partition(Site::Office.first(1), hosts));
    script.wait(2000..4000);
    script.steps.push(Step::Settle);
}

/// Stops the sending half of the loop for longer than the 10 s after which edits are undone.
fn one_sided_loop(script: &mut Script<'_>, hosts: NodeSet) {
    let senders = Vec::from_iter(Mirror::all(hosts).filter(|one| one.route == Route::North));
    script.each_mirror(&senders, KillMirror);
    script.wait(11_000..13_000);
    script.each_mirror(&senders, StartMirror);
    script.wait(500..1500);
}

/// Edits keys at both destinations, sometimes in a split cluster or while mirrors are down.
fn edits(script: &mut Script<'_>, hosts: NodeSet) {
    let stopped = if script.rng.bool() { script.some_mirrors(hosts) } else { Vec::new() };
    script.each_mirror(&stopped, KillMirror);
    if script.rng.bool() {
        let site = script.site();
        script.halve(site);
    }
    for site in [Site::ALL, Site::ALL].concat() {
        let node = script.pick(site.among(script.nodes));
        script.steps.push(Step::Churn(node));
        script.wait(200..1000);
    }
    script.each_mirror(&stopped, StartMirror);
    script.wait(1000..3000);
}

/// Takes all agents of a site back to a backup. Each site is a source and a destination.
fn restore(script: &mut Script<'_>, _: NodeSet) {
    let site = script.site();
    script.while_stopped(site, Backup);
    script.wait(3000..5000);
    script.while_stopped(site, Restore);
    script.wait(2000..4000);
}

/// Sets the clocks of a site or of one agent wrong, by less than 20 hours and then by more. Agents
/// with such clocks sometimes make edits, and a restore sometimes forgets their writes.
fn clocks(script: &mut Script<'_>, _: NodeSet) {
    let site = script.site();
    let is_restored = script.rng.u8(..3) == 0;
    if is_restored {
        script.while_stopped(site, Backup);
    }
    for offsets in [&NEAR_OFFSETS[..], &FAR_OFFSETS] {
        let seconds = offsets[script.rng.usize(..offsets.len())];
        let node = script.pick(site.among(script.nodes));
        let victims = if script.rng.bool() { site.among(script.nodes) } else { NodeSet::of(node) };
        script.step_clocks(victims, seconds);
        if script.rng.u8(..3) == 0 {
            script.steps.push(Step::Churn(node));
        }
        script.wait(1000..2000);
        script.step_clocks(victims, 0);
    }
    if is_restored {
        script.while_stopped(site, Restore);
        script.wait(2000..3000);
    }
}

/// Purges one site or both. Mirrors that are down meanwhile have a backlog below the horizon of
/// their destination, and miss deletes that their source purges.
fn purge(script: &mut Script<'_>, hosts: NodeSet) {
    let routes = Vec::from_iter(Route::ALL.into_iter().filter(|_| script.rng.u8(..3) > 0));
    let stopped = Vec::from_iter(Mirror::all(hosts).filter(|one| routes.contains(&one.route)));
    script.each_mirror(&stopped, KillMirror);
    script.wait(2000..3000);
    script.inject(AdvanceClocks);
    // A running agent sees the new time within two seconds.
    script.wait(2000..2500);
    let mut sites = Site::ALL;
    script.rng.shuffle(&mut sites);
    for site in &sites[..script.rng.usize(1..=2)] {
        let node = script.pick(site.among(script.nodes));
        script.steps.push(Step::Purge { node, force: false });
    }
    script.each_mirror(&stopped, StartMirror);
    script.wait(1500..3000);
}

impl Script<'_> {
    fn site(&mut self) -> Site {
        Site::ALL[self.rng.usize(..Site::ALL.len())]
    }

    fn some_mirrors(&mut self, hosts: NodeSet) -> Vec<Mirror> {
        Mirror::all(hosts).filter(|_| self.rng.u8(..3) > 0).collect()
    }

    fn each_mirror(&mut self, mirrors: &[Mirror], fault: fn(Mirror) -> Fault) {
        self.steps.extend(mirrors.iter().map(|mirror| Step::Inject(fault(*mirror))));
    }

    /// Partitions a site so that the first two agents, which the two hosts use, are apart.
    fn halve(&mut self, site: Site) -> [NodeSet; 2] {
        let nodes = site.among(self.nodes);
        let half: NodeSet = nodes.iter().step_by(2).collect();
        let rest = nodes.difference(half);
        self.inject(Partition(half, rest));
        [half, rest]
    }

    /// Kills all agents of a site, applies a fault to each, and starts them again.
    fn while_stopped(&mut self, site: Site, fault: fn(Node) -> Fault) {
        for fault in [Kill, fault, Start] {
            self.each(site.among(self.nodes), fault);
        }
    }

    /// Returns once the agents have seen the new time.
    fn step_clocks(&mut self, nodes: NodeSet, seconds: i64) {
        self.steps.extend(nodes.iter().map(|node| Step::Inject(StepClock { node, seconds })));
        self.wait(2000..2500);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn draw(seed: u64) -> Plan {
        plan(&mut Rng::with_seed(seed), &Vec::from_iter(names()))
    }

    #[test]
    fn the_long_rounds_of_ci_cover_every_episode_with_two_mirrors() {
        let plans = (1..=6).map(draw).filter(|plan| plan.layout.mirror_hosts.len() == 2);
        let drawn = plans.flat_map(|plan| plan.episodes).map(|episode| episode.name);
        assert_eq!(BTreeSet::from_iter(drawn), names().collect());
    }

    #[test]
    fn every_episode_starts_exactly_what_it_has_killed() {
        for episode in (0..200).flat_map(|seed| draw(seed).episodes) {
            let mut agents = BTreeSet::new();
            let mut mirrors = BTreeSet::new();
            for fault in episode.faults() {
                let is_possible = match fault {
                    Kill(node) => agents.insert(node),
                    Backup(node) | Restore(node) => agents.contains(&node),
                    Start(node) => agents.remove(&node),
                    KillMirror(mirror) => mirrors.insert(mirror),
                    LoseCursor(mirror) => mirrors.contains(&mirror),
                    StartMirror(mirror) => mirrors.remove(&mirror),
                    _ => true,
                };
                assert!(is_possible, "{fault:?} in {episode:?}");
            }
            assert!(agents.is_empty() && mirrors.is_empty(), "{episode:?}");
        }
    }
}
