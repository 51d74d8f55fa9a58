//! The situations that a node cannot tell from another one, in which its answer would be right, and
//! the limits in the manual. Nothing else excuses an answer.
//!
//! `docs/reference/lifecycle.md` lists the former, and this crate's `INVARIANTS.md` the latter.

use super::truth::{Origin, Truth};
use super::writes::Write;
use std::time::Duration;

/// How long nodes that served apart may take to notice each other. They call absent members and
/// seeds every few seconds.
const REUNION_TIME: Duration = Duration::from_secs(10);

/// How long a node that has just become reachable may take to call a seed over both transports.
const CALL_TIME: Duration = Duration::from_millis(750);

/// A reason for which a wrong answer is no violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excuse {
    /// Nodes without data reach all their seeds, as many nodes as they expect, and no node that has
    /// the data.
    FirstStart,
    /// The operator has told a node to proceed without its cluster, has merged two databases, or
    /// has removed a running member.
    Override,
    /// A replica was restored from a backup, or copied from such a replica, and has not reached one
    /// with the later writes.
    OldCopy,
    /// A member is unreachable, and another node confirms that or it was the only peer.
    PartitionSide,
    /// A member is unreachable or has yet to call, and joined or returned without this node's
    /// knowledge.
    UnknownMember,
    /// Nodes that served apart have been in contact for less than ten seconds.
    Reunion,
    /// A node leaves as the last member, or as the last live one with writes on its disk that every
    /// absent member has had.
    LastReplica,
    /// A node joins one side of a partition while the sides reunite.
    JoinDuringReunion,
    /// A node that was cut off keeps serving a ring, which lacks the members that it has lost.
    CutOffRing,
    /// A node that is not ready serves the database of its image.
    StrayDatabase,
    /// A second database lacks the writes of the first until the two are merged.
    Unmerged,
    /// A merge or a purge has discarded a write, and a node has saved it.
    DiscardedWrite,
    /// Another create-only put of the key went to the same database.
    ConcurrentWrite,
    /// The last replica of a write was destroyed without a handover.
    LostDisk,
    /// A node crashed before it could store or replicate a write.
    UnacknowledgedWrite,
    /// A ready node refuses a request to all members while one is unreachable.
    MissingMember,
    /// A node has been cut off for longer than `services_stale_for`.
    ExpiredCatalog,
    /// A replica cannot catch up with or hand over to one from which it has diverged.
    Diverged,
    /// A deleted value has returned, because the operator has merged diverged replicas.
    Reunited,
    /// A purge waits for failed replicas, which a sole survivor detects one at a time.
    SoleSurvivor,
}

impl Excuse {
    /// Returns the name in the manual and in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Excuse::FirstStart => "first-start",
            Excuse::Override => "override",
            Excuse::OldCopy => "old-copy",
            Excuse::PartitionSide => "partition-side",
            Excuse::UnknownMember => "unknown-member",
            Excuse::Reunion => "reunion",
            Excuse::LastReplica => "last-replica",
            Excuse::JoinDuringReunion => "join-during-reunion",
            Excuse::CutOffRing => "cut-off-ring",
            Excuse::StrayDatabase => "stray-database",
            Excuse::Unmerged => "unmerged",
            Excuse::DiscardedWrite => "discarded-write",
            Excuse::ConcurrentWrite => "concurrent-write",
            Excuse::LostDisk => "lost-disk",
            Excuse::UnacknowledgedWrite => "unacknowledged-write",
            Excuse::MissingMember => "missing-member",
            Excuse::ExpiredCatalog => "expired-catalog",
            Excuse::Diverged => "diverged",
            Excuse::Reunited => "reunited",
            Excuse::SoleSurvivor => "sole-survivor",
        }
    }
}

impl Truth {
    fn reunion_time(&self) -> Duration {
        self.setup.paced(REUNION_TIME)
    }

    /// Returns whether a node that knows only of the nodes in `side` cannot tell its situation from
    /// the first start of a cluster.
    pub(super) fn looks_like_first_start(&self, node: u32, side: &[u32]) -> bool {
        !self.setup.is_manual
            && side.iter().all(|other| {
                self.process(*other).is_blank() && !self.holds(*other, Write::Original)
            })
            && self.has_all_seeds_among(node, side)
            && side.len() >= self.process(node).bootstrap_expect as usize
    }

    /// Excuses a node that begins to serve a database other than the established one.
    pub(super) fn excuse_second_database(&self, node: u32, now: Duration) -> Option<Excuse> {
        let is_founder = |founder: u32| {
            let has_just_appeared = |other: u32| {
                let is_recent = |since: Duration| {
                    since > self.process(founder).started && now < since + CALL_TIME
                };
                self.holds(other, Write::Original)
                    && self.contact_since(founder, other).is_some_and(is_recent)
            };
            let side: Vec<u32> =
                self.side(founder).filter(|other| !has_just_appeared(*other)).collect();
            self.looks_like_first_start(founder, &side)
        };
        if !self.process(node).is_blank() || self.holds(node, Write::Original) {
            None
        } else if self.side(node).any(|other| self.process(other).is_overridden) {
            Some(Excuse::Override)
        } else {
            // A node may also copy the database of a peer that was excused.
            self.side(node)
                .any(|other| is_founder(other) || self.process(other).has_second_database)
                .then_some(Excuse::FirstStart)
        }
    }

    /// Excuses a node that serves the established database without a write that all founders had.
    pub(super) fn excuse_outdated(
        &self,
        node: u32,
        write: Write,
        is_ready: bool,
    ) -> Option<Excuse> {
        let process = self.process(node);
        let could_catch_up = |other: u32| {
            self.holds(other, write)
                && !self.process(other).is_blank()
                && self.contact_since(node, other) == Some(self.process(node).started)
        };
        let is_own_copy =
            !(process.is_blank() || (is_ready && self.contacts(node).any(could_catch_up)));
        (process.has_old_donor || is_own_copy).then_some(Excuse::OldCopy)
    }

    /// Notes the nodes that may now be copying, or catching up with, a replica that lacks a write
    /// which all founders had.
    pub(super) fn record_old_donors(&mut self) {
        let is_old = |node: &u32| {
            let lacks = |write| self.writes.contains(&write) && !self.holds(*node, write);
            self.holds(*node, Write::Original) && (lacks(Write::Delete) || lacks(Write::Recent))
        };
        let is_copying = |node: &u32| {
            self.process(*node).ready_since.is_none() || !self.holds(*node, Write::Original)
        };
        let contacts = self.running().filter(is_old).flat_map(|donor| self.contacts(donor));
        for node in contacts.filter(is_copying).collect::<Vec<_>>() {
            self.process_mut(node).has_old_donor = true;
        }
    }

    /// Excuses a node whose answer about the cluster lacks `member`, which is in service.
    pub(super) fn excuse_omission(&self, node: u32, member: u32, now: Duration) -> Option<Excuse> {
        if self.contact_since(node, member).is_some() {
            // The node that brought the removal may have stopped since.
            let is_reunion = self.reunited_at.is_some_and(|at| now < at + self.reunion_time());
            if self.removed.contains(&member)
                && (is_reunion
                    || self.has_new_contact(node, now, |other| self.is_in_service(other)))
            {
                return Some(Excuse::Override);
            }
            // A clone's disk does not list its source, so the source has to call.
            let awaits_call = self.process(node).origin == Origin::Clone
                && self.has_new_contact(node, now, |other| other == member)
                && !self.side(node).any(|other| other != member && self.calls(other, member));
            let unknown = awaits_call.then_some(Excuse::UnknownMember);
            return self.excuse_reunion(node, member, now).or(unknown);
        }
        let host = self.host(node);
        let was_only_peer = host.members.len() == 1 && self.process(node).is_blank();
        // A backup may be older than its record of a member, which `force-leave` then cannot name.
        let is_restored_alone =
            self.process(node).origin == Origin::OldCopy && self.process(node).has_given_up;
        if self.process(node).is_overridden || is_restored_alone {
            Some(Excuse::Override)
        } else if !host.members.contains_key(&member) {
            (!self.must_await_seeds(node)).then_some(Excuse::UnknownMember)
        } else {
            let had_witness_earlier = host.earlier_suspects.contains(&member)
                || (host.witnessed.contains(&member) && !self.must_await_seeds(node));
            (host.has_had_witness || had_witness_earlier || was_only_peer)
                .then_some(Excuse::PartitionSide)
        }
    }

    /// Excuses two nodes that served apart, and may not have noticed each other at the time `at`.
    pub(super) fn excuse_reunion(&self, a: u32, b: u32, at: Duration) -> Option<Excuse> {
        let since = self.contact_since(a, b).filter(|since| at < *since + self.reunion_time())?;
        let pair = [self.process(a), self.process(b)];
        let is_ready_before =
            pair.iter().all(|process| process.ready_since.is_some_and(|ready| ready <= since));
        let served_apart = is_ready_before
            || pair.iter().any(|process| process.has_second_database && process.started < since);
        // An autoscaler also starts nodes during a reunion, which join one of its sides.
        let joins_a_side = self.setup.is_fleet()
            && self.reunited_at.is_some_and(|reunion| {
                at < reunion + self.reunion_time()
                    && pair.iter().any(|process| process.started + self.reunion_time() > reunion)
            });
        // An older joiner must call the members that its side misses, so it is excused only if that
        // side has to wait for a call.
        let is_found = pair.iter().any(|process| process.found_while_joining == Some(since));
        served_apart
            .then_some(Excuse::Reunion)
            .or((joins_a_side || is_found).then_some(Excuse::JoinDuringReunion))
    }

    /// Returns whether a returning node that expects others has met nobody, although it has seeds
    /// that could answer.
    fn must_await_seeds(&self, node: u32) -> bool {
        let process = self.process(node);
        let has_other_seeds = self.seeds(node).is_none()
            || process.resolved_seeds.iter().any(|seed| *seed != process.address);
        let expects_others = process.bootstrap_expect > 1 && !process.has_given_up;
        !process.is_blank() && expects_others && has_other_seeds && !process.has_met_peer
    }

    /// Excuses a node that stops serving because it merges with the cluster that it had taken for
    /// absent.
    pub(super) fn excuse_interruption(&self, node: u32, now: Duration) -> Option<Excuse> {
        let has_database =
            |other: u32| !self.process(other).is_blank() || self.is_in_service(other);
        (self.process(node).has_second_database && self.has_new_contact(node, now, has_database))
            .then_some(Excuse::Reunion)
    }

    fn has_new_contact(&self, node: u32, now: Duration, counts: impl Fn(u32) -> bool) -> bool {
        let is_new = |other: u32| {
            self.contact_since(node, other).is_some_and(|since| now < since + self.reunion_time())
        };
        self.contacts(node).any(|other| counts(other) && is_new(other))
    }

    /// Excuses a node whose ring lacks `member`. A ring cannot be marked as stale, and each side of
    /// a partition has its own.
    pub(super) fn excuse_missing_owner(
        &self,
        node: u32,
        member: u32,
        now: Duration,
    ) -> Option<Excuse> {
        let is_partitioned = self.contact_since(node, member).is_none_or(|since| {
            since > self.process(node).started && now < since + self.reunion_time()
        });
        // In a fleet, a node is also cut off long after it has joined with an empty disk.
        let has_had_ring = self.setup.is_fleet() && self.process(node).ready_since.is_some();
        let has_restarted = !self.process(node).is_blank();
        self.excuse_omission(node, member, now)
            .or((is_partitioned && has_restarted).then_some(Excuse::PartitionSide))
            .or((is_partitioned && has_had_ring).then_some(Excuse::CutOffRing))
    }

    /// Excuses a node that leaves successfully although no other replica has one of its writes.
    pub(super) fn excuse_lost_write(&self, node: u32, write: Write) -> Option<Excuse> {
        let is_leaving = |other: u32| {
            self.contact_since(node, other).is_some() && self.process(other).leaving_since.is_some()
        };
        let has_had_it = |other: u32| self.holds(other, write) && !self.process(node).is_diskless;
        let needs_no_copy = |other: &u32| {
            is_leaving(*other) || self.host(*other).is_destroyed || has_had_it(*other)
        };
        let has_successor = self.contacts(node).any(|other| self.is_in_service(other));
        (!has_successor && self.host(node).members.keys().all(needs_no_copy))
            .then_some(Excuse::LastReplica)
    }

    /// Returns whether a request to all members of a node cannot succeed now, or could not a moment
    /// ago.
    pub(super) fn is_member_missing(&self, node: u32, now: Duration) -> bool {
        let is_missing = |member: &u32| {
            self.contact_since(node, *member).is_none_or(|since| now < since + self.reunion_time())
        };
        let host = self.host(node);
        // A peer in service would be a witness that the inherited members are missing.
        let is_alone = !self.contacts(node).any(|other| self.is_in_service(other));
        host.members.keys().any(is_missing) || (is_alone && host.inherited.iter().any(is_missing))
    }
}
