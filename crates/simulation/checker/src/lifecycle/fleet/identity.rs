//! The episodes of fleets with manual bootstrap, in which any other fleet may lose its database.

use super::MIN_SIZE;
use super::actions::Fleet;
use super::plan::Action;
use crate::check::Invariant::{N1, N2, N3};
use crate::check::Violation;
use crate::lifecycle::run::{Run, Step};
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::{Dns, Origin};
use crate::lifecycle::writes::Write;
use bruit_stacks::Stack;
use bruit_stacks::events::Filter;
use std::sync::mpsc::channel;
use std::time::Duration;

/// For this many seconds, a second cluster runs beside the fleet.
const COEXISTENCE_S: u32 = 20;
const FOREIGN_EVENT: &str = "foreign";

impl Run {
    /// Runs `bruit init` on all seeds at once. Exactly one call must succeed.
    pub(super) fn init_everywhere(&mut self) -> Step {
        let (sender, outcomes) = channel();
        for node in 0..MIN_SIZE {
            let sender = sender.clone();
            let listener = Box::new(move |outcome| _ = sender.send(outcome));
            self.hosts.command(node, |stack, cx| stack.init(cx, false, listener));
        }
        self.wait(self.truth.setup.paced(Duration::from_secs(8)))?;
        let outcomes: Vec<_> = outcomes.try_iter().collect();
        match outcomes.iter().filter(|outcome| outcome.is_ok()).count() {
            1 => Ok(()),
            0 if self.truth.is_in_service(0) => {
                Err(self.violation(N2, 0, "is ready without init".into()))
            }
            0 => Err(self.violation(N3, 0, format!("creates no cluster: {outcomes:?}"))),
            _ => Err(self.violation(N1, 0, "is in one of several new clusters".into())),
        }
    }
}

impl Fleet<'_> {
    pub(super) fn tempt_to_guess(&mut self) -> Step {
        match self.run.rng.below(3) {
            0 if self.run.truth.setup.seeds == SeedList::Name => self.flip_seed_name(),
            1 => self.add_second_cluster(),
            _ => self.start_blank_machines_first(),
        }
    }

    fn launch_blank(&mut self, addresses: Vec<u32>) -> Result<bool, Violation> {
        let origin = self.run.choose(&[Origin::Empty, Origin::Image]);
        let mut nodes = Vec::new();
        for address in addresses {
            nodes.push(self.launch_at(address, origin)?);
        }
        self.await_ready(&nodes)
    }

    fn take_addresses(&mut self) -> Vec<u32> {
        (0..MIN_SIZE).map(|_| self.take_address()).collect()
    }

    /// Points the seed name at new machines, and retires the old ones if those become ready.
    fn flip_seed_name(&mut self) -> Step {
        let old = self.running();
        let addresses = self.take_addresses();
        self.act(Action::PointDns(addresses.clone()))?;
        if self.launch_blank(addresses)? { self.retire(&old) } else { Ok(()) }
    }

    /// Stops all machines, and starts new ones before they return.
    fn start_blank_machines_first(&mut self) -> Step {
        let mut rebuilt = self.victims(self.size);
        rebuilt.retain(|node| self.run.hosts.address(*node) < MIN_SIZE);
        self.crash(&rebuilt)?;
        let stop = self.run.choose(&[Stop::Leave, Stop::PowerCut]);
        for node in self.running() {
            self.shut_down(node, stop)?;
        }
        let addresses = self.take_addresses();
        self.launch_blank(addresses)?;
        self.bring_back()
    }

    /// Starts a cluster with the same key and names. One node also takes over the address of its
    /// namesake, which has just crashed.
    pub(super) fn add_second_cluster(&mut self) -> Step {
        let victims = self.victims(1);
        let mut nodes: Vec<_> =
            victims.iter().map(|node| (*node, self.run.hosts.address(*node))).collect();
        let others = self.running().into_iter().filter(|node| !victims.contains(node));
        nodes.extend(others.zip(self.free.iter().rev().copied()).take(2));
        self.crash(&victims)?;
        self.act(Action::SecondCluster(nodes))
    }

    pub(super) fn run_second_cluster(&mut self, nodes: &[(u32, u32)]) -> Step {
        self.run.log(|| format!("a second cluster starts, with the names and addresses {nodes:?}"));
        let foreign: Vec<u32> = nodes.iter().map(|(_, address)| *address).collect();
        let all = [self.run.truth.running_addresses(), foreign.clone()].concat();
        let dns = std::mem::replace(&mut self.run.truth.dns, Dns::Stale(all.clone()));
        let disk = self.image(&[Write::SmokeTest]).disk;
        for &(node, address) in nodes {
            *self.run.hosts.cluster.disk(address) = disk.clone();
            self.run.hosts.start_foreign(node, address, &all);
        }
        for _ in 0..COEXISTENCE_S {
            _ = self.run.hosts.cluster.command(foreign[0], |stack, cx| {
                stack.event(cx, FOREIGN_EVENT, &[], Filter::default())
            });
            self.run.wait(Duration::from_secs(1))?;
            for node in self.run.truth.running() {
                let mut others = foreign.iter().map(|at| self.run.hosts.cluster.protocol(*at));
                if let Some(leak) = others.find_map(|other| leak(self.run.hosts.stack(node), other))
                {
                    return Err(self.run.violation(
                        N2,
                        node,
                        format!("shares {leak} with another cluster"),
                    ));
                }
            }
        }
        for address in foreign {
            self.run.hosts.cluster.unplug(address);
        }
        self.run.truth.dns = dns;
        Ok(())
    }
}

/// Returns what has passed between two nodes of different clusters, if anything.
fn leak(ours: &Stack, theirs: &Stack) -> Option<&'static str> {
    let lists = |a: &Stack, b: &Stack| {
        a.swim().members().any(|member| member.record.session() == b.swim().me().record.session())
    };
    let leaks = [
        ("a member", lists(ours, theirs) || lists(theirs, ours)),
        ("a name", ours.swim().has_lost_name() || theirs.swim().has_lost_name()),
        ("an event", ours.events().store().iter().any(|event| &*event.name == FOREIGN_EVENT)),
        ("its id", ours.lifecycle().cluster_id() == theirs.lifecycle().cluster_id()),
        ("a key", theirs.kv().is_some_and(|kv| Write::Original.is_in(kv.table()))),
    ];
    leaks.into_iter().find_map(|(what, has_leaked)| has_leaked.then_some(what))
}
