//! What the campaign knows independently of the nodes: which processes run, what they hold, and which can reach each other.

use super::scenario::{Block, Fault, Scenario, SeedList, Storage};
use super::writes::Write;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A running node.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) started: Duration,
    /// The disk that it started with. That of a first start is [`Storage::Wiped`].
    pub(super) storage: Storage,
    /// The port of its service, which no earlier process or registration had.
    pub(super) port: u16,
    pub(super) bootstrap_expect: u32,
    /// The seeds that the operator has configured in place of the scenario's.
    pub(super) edited_seeds: Option<Vec<u32>>,
    /// The result of its last lookup that succeeded.
    pub(super) resolved_seeds: Vec<u32>,
    /// When it was told to leave.
    pub(super) leaving_since: Option<Duration>,
    /// Whether it has gone on from its handover to the leave itself.
    pub(super) has_ended_handover: bool,
    /// When it began to announce its leave.
    pub(super) announced_at: Option<Duration>,
    /// When it was first ready.
    pub(super) ready_since: Option<Duration>,
    /// Whether it has served a database that was created after the established one.
    pub(super) has_second_database: bool,
    /// Whether the operator has told it to proceed without its cluster.
    pub(super) is_overridden: bool,
}

impl Process {
    pub(super) fn is_blank(&self) -> bool {
        matches!(self.storage, Storage::Wiped | Storage::None)
    }
}

/// A host, and what outlasts its process if the disk is kept.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    pub(super) process: Option<Process>,
    /// The nodes that it has shared a cluster with, except those whose leave or removal could reach it.
    pub(super) members: BTreeSet<u32>,
    /// The writes that its replica has had.
    pub(super) writes: BTreeSet<Write>,
    /// Whether its last process left after other replicas had taken over its writes.
    pub(super) has_handed_over: bool,
    /// Whether it has been in contact with another node since the network fault began.
    pub(super) has_had_witness: bool,
}

pub(super) struct Truth<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) hosts: Vec<Host>,
    /// The fault that the network has now.
    pub(super) fault: Option<Fault>,
    /// When lookups began to fail, if they still do.
    pub(super) dns_down_since: Option<Duration>,
    /// The writes that have been accepted.
    pub(super) writes: Vec<Write>,
    /// The nodes that the operator has removed somewhere.
    pub(super) removed: BTreeSet<u32>,
    /// Whether the operator has merged two databases.
    pub(super) is_merged_by_operator: bool,
    /// Since when each ordered pair of processes has been in contact.
    contacts: BTreeMap<(u32, u32), Duration>,
}

impl<'a> Truth<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Truth<'a> {
        Truth {
            scenario,
            hosts: vec![Host::default(); scenario.hosts() as usize],
            fault: None,
            dns_down_since: None,
            writes: Vec::new(),
            removed: BTreeSet::new(),
            is_merged_by_operator: false,
            contacts: BTreeMap::new(),
        }
    }

    pub(super) fn host(&self, node: u32) -> &Host {
        &self.hosts[node as usize]
    }

    pub(super) fn host_mut(&mut self, node: u32) -> &mut Host {
        &mut self.hosts[node as usize]
    }

    pub(super) fn process(&self, node: u32) -> &Process {
        self.host(node).process.as_ref().expect("the node is running")
    }

    pub(super) fn process_mut(&mut self, node: u32) -> &mut Process {
        self.host_mut(node).process.as_mut().expect("the node is running")
    }

    pub(super) fn is_running(&self, node: u32) -> bool {
        self.host(node).process.is_some()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = u32> + Clone {
        (0..self.scenario.hosts()).filter(|node| self.is_running(*node))
    }

    /// Returns whether a node has been ready and is not leaving, so that answers about the cluster must include it.
    pub(super) fn is_in_service(&self, node: u32) -> bool {
        self.host(node).process.as_ref().is_some_and(|process| process.ready_since.is_some() && process.leaving_since.is_none())
    }

    pub(super) fn is_faulty(&self, node: u32) -> bool {
        self.fault.is_some_and(|fault| fault.node == node)
    }

    pub(super) fn holds(&self, node: u32, write: Write) -> bool {
        self.host(node).writes.contains(&write)
    }

    /// Returns the hosts that a node's seeds stand for now, or `None` if it has never resolved them.
    pub(super) fn seeds(&self, node: u32) -> Option<Vec<u32>> {
        if let Some(seeds) = &self.process(node).edited_seeds {
            return Some(seeds.clone());
        }
        let founders = (0..self.scenario.size()).collect();
        match (self.scenario.seeds, self.dns_down_since) {
            (SeedList::None, _) if node == 0 => Some(Vec::new()),
            (SeedList::None | SeedList::First, _) => Some(vec![0]),
            (SeedList::All, _) => Some(founders),
            (SeedList::Name, None) => Some(self.running().collect()),
            (SeedList::Name, Some(since)) => (self.process(node).started < since).then_some(founders),
        }
    }

    pub(super) fn has_seeds(&self, node: u32) -> bool {
        match &self.process(node).edited_seeds {
            Some(seeds) => !seeds.is_empty(),
            None => node != 0 || self.scenario.seeds != SeedList::None,
        }
    }

    /// Returns since when two processes have been in contact: at least one transport works between them, and a chain of seeds and
    /// known members leads from one to the other.
    pub(super) fn contact_since(&self, a: u32, b: u32) -> Option<Duration> {
        self.contacts.get(&(a, b)).copied()
    }

    /// Returns the other nodes that a node is in contact with.
    pub(super) fn contacts(&self, node: u32) -> impl Iterator<Item = u32> + Clone {
        self.contacts.range((node, 0)..(node + 1, 0)).map(|((_, other), _)| *other)
    }

    /// Returns a node and its contacts.
    pub(super) fn side(&self, node: u32) -> impl Iterator<Item = u32> + Clone {
        std::iter::once(node).chain(self.contacts(node))
    }

    /// Returns whether a node calls another while that is absent. Calls to dead members are datagrams, except from a node that
    /// is returning.
    fn calls(&self, node: u32, other: u32) -> bool {
        let lacks_udp = self.fault.is_some_and(|fault| fault.block == Block::Udp && [node, other].contains(&fault.node));
        self.process(node).resolved_seeds.contains(&other)
            || (self.host(node).members.contains(&other) && !(lacks_udp && self.is_in_service(node)))
    }

    /// Returns `node` and the running nodes that a chain of links leads to, in either direction.
    fn linked(&self, node: u32, is_link: impl Fn(u32, u32) -> bool) -> Vec<u32> {
        let mut side = vec![node];
        while let Some(next) =
            self.running().find(|a| !side.contains(a) && side.iter().any(|b| is_link(*a, *b) || is_link(*b, *a)))
        {
            side.push(next);
        }
        side
    }

    /// Returns the nodes without a network fault on the side of a node. Member lists travel over TCP, so a node without it
    /// introduces nobody.
    pub(super) fn healthy_side(&self, node: u32) -> Vec<u32> {
        if self.fault.is_some_and(|fault| fault.block == Block::Tcp) {
            return self.linked(node, |a, b| !self.is_faulty(a) && !self.is_faulty(b) && self.calls(a, b));
        }
        self.side(node).filter(|other| !self.is_faulty(*other)).collect()
    }

    /// Recomputes the contacts after a process, a lookup or the network has changed.
    pub(super) fn update_contacts(&mut self, now: Duration) {
        let is_cut = |node| self.fault == Some(Fault { block: Block::All, node });
        let is_link = |a, b| !is_cut(a) && !is_cut(b) && (self.calls(a, b) || self.contact_since(a, b).is_some());
        let mut contacts = BTreeMap::new();
        for node in self.running() {
            for &other in &self.linked(node, is_link)[1..] {
                contacts.insert((node, other), self.contact_since(node, other).unwrap_or(now));
            }
        }
        for (node, _) in contacts.keys() {
            self.hosts[*node as usize].has_had_witness = true;
        }
        self.contacts = contacts;
    }

    /// Records a contact that nothing obliged the nodes to make. A returning node also tries the members that have left.
    pub(super) fn add_contact(&mut self, a: u32, b: u32, now: Duration) {
        if self.contact_since(a, b).is_none() {
            self.contacts.insert((a, b), now);
            self.update_contacts(now);
        }
    }

    /// Records that the nodes in service that are in contact with this one are members of its cluster.
    pub(super) fn add_members(&mut self, node: u32) {
        for other in 0..self.scenario.hosts() {
            if self.is_in_service(node) && self.is_in_service(other) && self.contact_since(node, other).is_some() {
                self.host_mut(node).members.insert(other);
            }
        }
    }

    /// Records that `member` has left or was removed, as `source` announces to its contacts.
    pub(super) fn remove_member(&mut self, source: u32, member: u32) {
        for node in self.side(source).collect::<Vec<_>>() {
            self.host_mut(node).members.remove(&member);
        }
    }
}
