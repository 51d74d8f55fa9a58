//! What the campaign knows independently of the nodes: which processes run, what they hold, and
//! which can reach each other.
//!
//! Nodes and addresses are numbered separately, because a fleet gives the address of one node to
//! another.

use super::excuses::Excuse;
use super::scenario::{Block, Fault, SeedList};
use super::writes::Write;
use crate::case::Transports;
use bruit_swim::{self as swim, Profile};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// The settings that all nodes of a run share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) seeds: SeedList,
    /// The number of addresses in [`SeedList::All`], which are the first ones.
    pub(super) seed_count: u32,
    pub(super) bootstrap_expect: u32,
    /// Whether only the operator creates a cluster. Nodes then wait like those that expect two.
    pub(super) is_manual: bool,
    /// The number of addresses in the network.
    pub(super) addresses: u32,
    /// How long nodes remember absent members and their state, if not as long as an agent does.
    pub(super) retention: Option<Duration>,
    pub(super) agents: Agents,
}

/// The settings of agents that only some fleets have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Agents {
    /// The number of zones, or 0. Address `i` is in zone `i % zones`.
    pub(super) zones: u32,
    /// Whether `profile` is `wan`.
    pub(super) wan: bool,
    /// Whether `state.detector` is `phi`.
    pub(super) phi: bool,
    /// The addresses without UDP.
    pub(super) transports: Transports,
}

impl Agents {
    pub(super) fn is_default(&self) -> bool {
        *self == Agents::default()
    }

    pub(super) fn profile(self) -> Profile {
        if self.wan { Profile::Wan } else { Profile::Lan }
    }
}

impl Setup {
    /// Returns whether the run is a fleet's life. Only those shorten the retention.
    pub(super) fn is_fleet(self) -> bool {
        self.retention.is_some()
    }

    /// Returns how long something takes that takes `on_lan` with the default profile, and depends
    /// on the interval between probes.
    pub(super) fn paced(self, on_lan: Duration) -> Duration {
        on_lan * swim::Config::of(self.agents.profile()).probe_every.as_secs() as u32
    }
}

/// What is on the disk with which a process starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    #[default]
    Empty,
    /// The data of the node's last process.
    Kept,
    /// A backup from before the latest writes, of this node or another.
    OldCopy,
    /// The current data of another node.
    Clone,
    /// A machine image, with a database of its own that has no values.
    Image,
    /// A machine image, with a database of its own that has a value.
    Stray,
}

/// What a lookup of the seed name returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Dns {
    /// The addresses of the running nodes.
    Current,
    /// The addresses of the nodes that ran at an earlier time.
    Stale(Vec<u32>),
    /// Lookups have failed since this time.
    Down(Duration),
}

/// A running node.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub(super) started: Duration,
    pub(super) address: u32,
    pub(super) origin: Origin,
    /// Whether it runs without a data directory.
    pub(super) is_diskless: bool,
    /// Whether its last handover had to end on a disk: it has one, and was asked by a command.
    pub(super) needs_disk: bool,
    /// Whether it is about to be stopped, so that no handover can rely on it.
    pub(super) will_stop: bool,
    /// The port of its service, which no earlier process or registration had.
    pub(super) port: u16,
    pub(super) bootstrap_expect: u32,
    /// The seeds that the operator has configured in place of the common ones.
    pub(super) edited_seeds: Option<Vec<u32>>,
    /// The result of its last lookup that succeeded.
    pub(super) resolved_seeds: Vec<u32>,
    /// When it was told to leave.
    pub(super) leaving_since: Option<Duration>,
    /// Whether the operator lets it keep running if its handover fails.
    pub(super) may_stay: bool,
    /// Whether it has accepted the event of a job, which must reach another node.
    pub(super) has_job_event: bool,
    /// Whether it has gone on from its handover to the leave itself.
    pub(super) has_ended_handover: bool,
    /// When it began to announce its leave.
    pub(super) announced_at: Option<Duration>,
    /// Whether it has been in contact with another node.
    pub(super) has_met_peer: bool,
    /// When it was first ready.
    pub(super) ready_since: Option<Duration>,
    /// When another side found its own, which knew no way there, while it was not ready yet.
    pub(super) found_while_joining: Option<Duration>,
    /// Whether it has served a database that was created after the established one.
    pub(super) has_second_database: bool,
    /// Whether it has been in contact with an outdated replica while it fetched its data.
    pub(super) has_old_donor: bool,
    /// Whether the operator has told it to proceed without its cluster.
    pub(super) is_overridden: bool,
    /// Whether the operator has run `force-leave` on it, which also ends its wait for silent seeds.
    pub(super) has_given_up: bool,
}

impl Process {
    /// Returns whether it started without any data of its cluster.
    pub(super) fn is_blank(&self) -> bool {
        matches!(self.origin, Origin::Empty | Origin::Image | Origin::Stray)
    }
}

/// A host, and what outlasts its process if the disk is kept.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    pub(super) process: Option<Process>,
    /// The nodes that it has shared a cluster with, except those whose leave or removal could reach
    /// it, and the address that each had then.
    pub(super) members: BTreeMap<u32, u32>,
    /// The missing members of peers that have left. It has received them in their lists, even if it
    /// has never met them.
    pub(super) inherited: BTreeSet<u32>,
    /// The members that it could not reach while it was in service together with another node.
    pub(super) witnessed: BTreeSet<u32>,
    /// The members that it already suspected when the last partition began.
    pub(super) earlier_suspects: BTreeSet<u32>,
    /// The writes that its replica has had.
    pub(super) writes: BTreeSet<Write>,
    /// Those that were on its disk when a purge began.
    pub(super) stored_writes: BTreeSet<Write>,
    /// The first writes that its disk has never had, because it is a backup from before them.
    pub(super) missed_writes: Vec<Write>,
    /// Whether one of its processes has left, so that some nodes may list it as left.
    pub(super) has_left: bool,
    /// Whether its last process left after other replicas had taken over its writes.
    pub(super) has_handed_over: bool,
    /// Whether it has been in contact with another node since the network fault began, or had at
    /// most one peer to lose.
    pub(super) has_had_witness: bool,
    /// Whether the machine and its disk are gone for good.
    pub(super) is_destroyed: bool,
}

pub(super) struct Truth {
    pub(super) setup: Setup,
    pub(super) hosts: Vec<Host>,
    /// The fault that the network has at one node now.
    pub(super) fault: Option<Fault>,
    /// The addresses on one side of the partition, if there is one.
    pub(super) partition: Vec<u32>,
    pub(super) dns: Dns,
    /// The writes that have been accepted, except those of sessions.
    pub(super) writes: Vec<Write>,
    /// The writes whose last copy a crash has destroyed.
    pub(super) forfeited: BTreeMap<Write, Excuse>,
    /// The key of each session, and when it expires.
    pub(super) sessions: Vec<(String, Duration)>,
    /// The nodes that the operator has removed somewhere.
    pub(super) removed: BTreeSet<u32>,
    /// Whether the operator has merged two databases.
    pub(super) is_merged_by_operator: bool,
    /// When two nodes that had both been ready last came into contact.
    pub(super) reunited_at: Option<Duration>,
    /// Since when each ordered pair of processes has been in contact.
    contacts: BTreeMap<(u32, u32), Duration>,
}

impl Truth {
    pub(super) fn new(setup: Setup) -> Truth {
        Truth {
            setup,
            hosts: Vec::new(),
            fault: None,
            partition: Vec::new(),
            dns: Dns::Current,
            writes: Vec::new(),
            forfeited: BTreeMap::new(),
            sessions: Vec::new(),
            removed: BTreeSet::new(),
            is_merged_by_operator: false,
            reunited_at: None,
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

    /// Returns all nodes that the run has had.
    pub(super) fn nodes(&self) -> Range<u32> {
        0..self.hosts.len() as u32
    }

    pub(super) fn running(&self) -> impl Iterator<Item = u32> + Clone {
        self.nodes().filter(|node| self.is_running(*node))
    }

    /// Returns whether a node has been ready and is not leaving, so that answers about the cluster
    /// must include it.
    pub(super) fn is_in_service(&self, node: u32) -> bool {
        self.host(node)
            .process
            .as_ref()
            .is_some_and(|process| process.ready_since.is_some() && process.leaving_since.is_none())
    }

    pub(super) fn is_faulty(&self, node: u32) -> bool {
        self.fault.is_some_and(|fault| fault.node == node)
    }

    pub(super) fn holds(&self, node: u32, write: Write) -> bool {
        self.host(node).writes.contains(&write)
    }

    /// Returns whether a node has a write on a disk that still exists.
    pub(super) fn keeps(&self, node: u32, write: Write) -> bool {
        self.holds(node, write) && !self.host(node).is_destroyed
    }

    /// Records that a machine is gone. Unless it has handed its writes over, those that only it had
    /// may be lost.
    pub(super) fn destroy(&mut self, node: u32) {
        self.host_mut(node).is_destroyed = true;
        if !self.host(node).has_handed_over {
            let is_last_copy = |write: &Write| !self.nodes().any(|other| self.keeps(other, *write));
            let lost: Vec<Write> =
                self.host(node).writes.iter().copied().filter(is_last_copy).collect();
            self.forfeited.extend(lost.into_iter().map(|write| (write, Excuse::LostDisk)));
        }
    }

    pub(super) fn running_addresses(&self) -> Vec<u32> {
        self.running().map(|node| self.process(node).address).collect()
    }

    /// Returns whether every seed of a node is the address of one of `nodes`.
    pub(super) fn has_all_seeds_among(&self, node: u32, nodes: &[u32]) -> bool {
        let is_among = |seed: &u32| nodes.iter().any(|other| self.process(*other).address == *seed);
        self.seeds(node).is_some_and(|seeds| seeds.iter().all(is_among))
    }

    /// Returns the addresses that a node's seeds stand for now, or `None` if it has never resolved
    /// them.
    pub(super) fn seeds(&self, node: u32) -> Option<Vec<u32>> {
        if let Some(seeds) = &self.process(node).edited_seeds {
            return Some(seeds.clone());
        }
        let founders = (0..self.setup.seed_count).collect();
        match (self.setup.seeds, &self.dns) {
            (SeedList::None, _) if node == 0 => Some(Vec::new()),
            (SeedList::None | SeedList::First, _) => Some(vec![0]),
            (SeedList::All, _) => Some(founders),
            (SeedList::Name, Dns::Current) => Some(self.running_addresses()),
            (SeedList::Name, Dns::Stale(addresses)) => Some(addresses.clone()),
            (SeedList::Name, Dns::Down(since)) => {
                (self.process(node).started < *since).then_some(founders)
            }
        }
    }

    pub(super) fn has_seeds(&self, node: u32) -> bool {
        match &self.process(node).edited_seeds {
            Some(seeds) => !seeds.is_empty(),
            None => node != 0 || self.setup.seeds != SeedList::None,
        }
    }

    /// Returns since when two processes have been in contact: at least one transport works between
    /// them, and a chain of seeds and known members leads from one to the other.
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

    /// Returns whether a node calls another while that is absent. Calls to dead members are
    /// datagrams, except from a node that is returning.
    pub(super) fn calls(&self, node: u32, other: u32) -> bool {
        let lacks_udp = self
            .fault
            .is_some_and(|fault| fault.block == Block::Udp && [node, other].contains(&fault.node));
        let address = self.process(other).address;
        self.process(node).resolved_seeds.contains(&address)
            || (self.host(node).members.get(&other) == Some(&address)
                && !(lacks_udp && self.is_in_service(node)))
    }

    /// Returns `node` and the running nodes that a chain of links leads to, in either direction.
    fn linked(&self, node: u32, is_link: impl Fn(u32, u32) -> bool) -> Vec<u32> {
        let mut side = vec![node];
        let mut rest: Vec<u32> = self.running().filter(|other| *other != node).collect();
        let mut visited = 0;
        while let Some(&a) = side.get(visited) {
            side.extend(rest.extract_if(.., |b| is_link(a, *b) || is_link(*b, a)));
            visited += 1;
        }
        side
    }

    /// Returns the nodes without a network fault on the side of a node. Member lists travel over
    /// TCP, so a node without it introduces nobody.
    pub(super) fn healthy_side(&self, node: u32) -> Vec<u32> {
        if self.fault.is_some_and(|fault| fault.block == Block::Tcp) {
            return self
                .linked(node, |a, b| !self.is_faulty(a) && !self.is_faulty(b) && self.calls(a, b));
        }
        self.side(node).filter(|other| !self.is_faulty(*other)).collect()
    }

    /// Returns whether the network drops everything between two running nodes.
    pub(super) fn are_separated(&self, a: u32, b: u32) -> bool {
        self.partition.contains(&self.process(a).address)
            != self.partition.contains(&self.process(b).address)
    }

    /// Starts to record which nodes have a witness for the losses that a new network fault causes.
    pub(super) fn forget_witnesses(&mut self) {
        for node in self.nodes() {
            self.host_mut(node).has_had_witness =
                self.is_in_service(node) && self.contacts(node).count() <= 1;
        }
    }

    /// Recomputes the contacts after a process, a lookup or the network has changed.
    pub(super) fn update_contacts(&mut self, now: Duration) {
        let is_link = |a, b| {
            !self.are_separated(a, b) && (self.contact_since(a, b).is_some() || self.calls(a, b))
        };
        let mut contacts = BTreeMap::new();
        let mut found = Vec::new();
        for node in self.running() {
            let linked = self.linked(node, is_link);
            for &other in &linked[1..] {
                contacts.insert((node, other), self.contact_since(node, other).unwrap_or(now));
            }
            if self.process(node).ready_since.is_none() && self.is_side_found(node, &linked) {
                found.push(node);
            }
        }
        for node in found {
            self.process_mut(node).found_while_joining = Some(now);
        }
        for (&(a, b), &since) in &contacts {
            self.host_mut(a).has_had_witness = true;
            self.process_mut(a).has_met_peer = true;
            if since == now && self.is_in_service(a) && self.is_in_service(b) {
                self.reunited_at = Some(now);
            }
        }
        self.contacts = contacts;
    }

    /// Returns whether the nodes that are now `linked` are two sides that both serve, and nobody on
    /// the side of `node` can call the other one.
    fn is_side_found(&self, node: u32, linked: &[u32]) -> bool {
        let is_own = |other: &u32| *other == node || self.contact_since(node, *other).is_some();
        let (own, others): (Vec<u32>, Vec<u32>) = linked.iter().copied().partition(is_own);
        let serves = |side: &[u32]| side.iter().any(|member| self.is_in_service(*member));
        let knows_way = |caller: &u32| others.iter().any(|other| self.calls(*caller, *other));
        serves(&own) && serves(&others) && !own.iter().any(knows_way)
    }

    /// Records a contact that nothing obliged the nodes to make. A returning node also tries the
    /// members that have left.
    pub(super) fn add_contact(&mut self, a: u32, b: u32, now: Duration) {
        self.contacts.insert((a, b), now);
        self.update_contacts(now);
    }

    /// Records that the nodes in service that are in contact with this one are members of its
    /// cluster.
    pub(super) fn add_members(&mut self, node: u32) {
        if !self.is_in_service(node) {
            return;
        }
        for other in
            self.contacts(node).filter(|other| self.is_in_service(*other)).collect::<Vec<_>>()
        {
            let address = self.process(other).address;
            self.host_mut(node).members.insert(other, address);
        }
        if self.contacts(node).next().is_some() {
            let members = self.host(node).members.keys().copied();
            let absent = members.filter(|other| self.contact_since(node, *other).is_none());
            self.host_mut(node).witnessed = absent.collect();
        }
    }

    /// Records that `member` has left or was removed, as `source` announces to its contacts.
    pub(super) fn remove_member(&mut self, source: u32, member: u32) {
        let side: Vec<u32> = self.side(source).collect();
        let Host { members, inherited, .. } = self.host(source);
        let missing: Vec<u32> = members
            .keys()
            .chain(inherited)
            .copied()
            .filter(|other| !side.contains(other))
            .collect();
        for node in side {
            let host = self.host_mut(node);
            if source == member {
                host.inherited.extend(&missing);
            }
            host.inherited.remove(&member);
            host.members.remove(&member);
        }
    }
}
