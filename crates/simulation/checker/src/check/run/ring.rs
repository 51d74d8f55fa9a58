//! The invariants of the hash ring: R1 to R4.

use super::Run;
use crate::case::CrashPolicy;
use crate::check::violation::{Invariant, Violation};
use bruit_cluster::id;
use bruit_proto::PeerId;
use bruit_ring::SLOTS;
use bruit_ring::agreement::OnCrash;
use bruit_ring::control::Lifetime;
use bruit_stacks::parts::RingPart;
use bruit_stacks::ring_membership::{Config, Hop, RingMember, RingSnapshot, RingStatus, Route};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a node may still receive requests after it has left the ring.
const HANDOVER_GRACE: Duration = Duration::from_millis(500);

/// The ring state that the checker tracks during a run.
pub(super) struct Rings {
    config: Config,
    /// The latest snapshot of each host. It is cached because computing one takes milliseconds.
    snapshots: BTreeMap<u32, RingSnapshot>,
    /// The version of every ring computed so far, keyed by its owners and their zones.
    versions: BTreeMap<Vec<(PeerId, Option<String>)>, u64>,
    /// The time of the latest status command on each host.
    last_command: BTreeMap<u32, Duration>,
}

fn config(slots: CrashPolicy) -> Config {
    let on_crash = if slots == CrashPolicy::Hold { OnCrash::Hold } else { OnCrash::Move };
    // Scripts change the tag `value`.
    Config { zone: "value".into(), on_crash, serves: None }
}

/// Returns the ring of an agent with `ring = "joining"`.
pub(super) fn part(slots: CrashPolicy) -> RingPart {
    RingPart {
        config: Arc::new(config(slots)),
        status: Some(RingStatus::Joining),
        listener: Box::new(|_| {}),
    }
}

impl Rings {
    pub(super) fn new(slots: CrashPolicy) -> Rings {
        Rings {
            config: config(slots),
            snapshots: BTreeMap::new(),
            versions: BTreeMap::new(),
            last_command: BTreeMap::new(),
        }
    }
}

impl Run<'_> {
    /// Returns the ring status that the process on a host publishes.
    fn published_status(&self, node: u32) -> Option<RingStatus> {
        if !self.cluster.is_up(node) {
            return None;
        }
        self.cluster.protocol(node).ring_member(id(node)).map(|me| me.standing)
    }

    /// Returns the ring status that the process on a host was last commanded to take.
    fn commanded_status(&self, node: u32) -> Option<RingStatus> {
        if !self.cluster.is_up(node) {
            return None;
        }
        self.cluster.protocol(node).ring_control().map(|control| control.role().wanted)
    }

    /// Checks that every member has its commanded ring status (R4).
    pub(super) fn check_ring_status(&mut self) -> Result<(), Violation> {
        let Some(node) = self
            .members()
            .map(|member| member.0)
            .find(|node| self.published_status(*node) != self.commanded_status(*node))
        else {
            return Ok(());
        };
        let message = format!(
            "has ring status {:?} instead of {:?}",
            self.published_status(node),
            self.commanded_status(node)
        );
        Err(self.violation(Invariant::R4, Some(node), message))
    }

    pub(super) fn advance_ring_status(&mut self, node: u32) {
        if !self.can_act(node) {
            return;
        }
        let status = self.commanded_status(node);
        let Some(rings) = &mut self.rings else { return };
        let next = match status {
            None | Some(RingStatus::Left) => RingStatus::Joining,
            Some(RingStatus::Joining) => RingStatus::Ready,
            Some(RingStatus::Ready) => RingStatus::Leaving,
            Some(RingStatus::Leaving) => RingStatus::Left,
        };
        rings.last_command.insert(node, self.cluster.now());
        // A node that is leaving the cluster refuses the command.
        _ = self
            .cluster
            .command(node, |stack, cx| stack.command_ring(cx, next, None, Lifetime::Stored));
    }

    /// Returns the ring snapshot of a running node, and checks that equal owners always produce the
    /// same ring (R1).
    fn snapshot(&mut self, node: u32) -> Result<RingSnapshot, Violation> {
        let Rings { config, snapshots, versions, .. } =
            self.rings.as_mut().expect("the case has a ring");
        let snapshot = snapshots.entry(node).or_insert_with(|| RingSnapshot::empty(id(node)));
        let sharers = self.cluster.protocol(node).ring_members(config);
        if snapshot.members() != sharers {
            *snapshot = snapshot.next(sharers, config);
        }
        let owner = |sharer: &RingMember| {
            (sharer.record.id(), sharer.record.tags().get(&config.zone).map(str::to_owned))
        };
        let owners = snapshot.members().iter().filter(|sharer| sharer.owns()).map(owner).collect();
        if *versions.entry(owners).or_insert(snapshot.version()) == snapshot.version() {
            return Ok(snapshot.clone());
        }
        Err(self.violation(
            Invariant::R1,
            Some(node),
            "computed a different ring from the same owners".into(),
        ))
    }

    /// Routes a request and checks that an owner serves it (R3). Forwarding takes no virtual time,
    /// so the request is exposed to any disagreement between the rings of the nodes.
    pub(super) fn request(&mut self, mut at: u32, key: u32) -> Result<(), Violation> {
        let Some(rings) = &self.rings else { return Ok(()) };
        if self.converged_after.is_none() || !self.can_act(at) {
            return Ok(());
        }
        let is_switching = |node: u32| {
            rings
                .last_command
                .get(&node)
                .is_some_and(|at| self.cluster.now() < *at + HANDOVER_GRACE)
        };
        let owns = |node: u32| self.published_status(node).is_some_and(RingStatus::owns);
        if !(0..self.case.nodes).any(|node| owns(node) && !is_switching(node)) {
            return Ok(());
        }
        let may_serve = |node: &u32| {
            owns(*node)
                || (self.published_status(*node) == Some(RingStatus::Left) && is_switching(*node))
        };
        let servers: Vec<u32> = (0..self.case.nodes).filter(may_serve).collect();
        let mut forwarded = 0;
        // Visit the first node and follow at most two forwards.
        for _ in 0..3 {
            let hops = self.snapshot(at)?.hops(key.to_be_bytes(), forwarded).unwrap_or_default();
            match hops.first() {
                Some(Hop { route: Route::Here, .. }) if servers.contains(&at) => return Ok(()),
                Some(Hop { route: Route::To(owner), forwards }) => {
                    let Some(next) = servers.iter().find(|node| id(**node) == owner.record.id())
                    else {
                        break;
                    };
                    at = *next;
                    forwarded = *forwards;
                }
                _ => break,
            }
        }
        Err(self.violation(
            Invariant::R3,
            Some(at),
            format!("a request for key {key} was lost after {forwarded} forwards"),
        ))
    }

    /// Checks that all members have the same ring and that exactly one running owner serves each
    /// slot (R2).
    pub(super) fn check_slot_ownership(&mut self) -> Result<(), Violation> {
        if self.rings.is_none() {
            return Ok(());
        }
        let members: Vec<u32> = self.members().map(|member| member.0).collect();
        let mut serving: Vec<PeerId> = members
            .iter()
            .filter(|node| self.published_status(**node).is_some_and(RingStatus::owns))
            .map(|node| id(*node))
            .collect();
        serving.sort_unstable();
        let mut server_counts = vec![0; SLOTS.into()];
        let mut version = None;
        for node in members {
            let snapshot = self.snapshot(node)?;
            let active_owners = snapshot
                .members()
                .iter()
                .filter(|sharer| sharer.owns() && !sharer.held)
                .map(|sharer| sharer.record.id());
            if !active_owners.eq(serving.iter().copied()) {
                return Err(self.violation(
                    Invariant::R2,
                    Some(node),
                    "its ring owners differ from the running owners".into(),
                ));
            }
            if *version.get_or_insert(snapshot.version()) != snapshot.version() {
                return Err(self.violation(
                    Invariant::R2,
                    Some(node),
                    "has a different ring than the first member".into(),
                ));
            }
            let (Ok(ring), me) = (snapshot.ring(), id(node)) else { continue };
            for (slot, count) in (0..SLOTS).zip(&mut server_counts) {
                *count += u32::from(
                    ring.owners(slot).find(|owner| serving.binary_search(owner).is_ok())
                        == Some(me),
                );
            }
        }
        if serving.is_empty() {
            return Ok(());
        }
        match server_counts.iter().position(|count| *count != 1) {
            Some(slot) => Err(self.violation(
                Invariant::R2,
                None,
                format!("{} nodes serve slot {slot}", server_counts[slot]),
            )),
            None => Ok(()),
        }
    }
}
