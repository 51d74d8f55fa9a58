//! Finds the replicas that have a disk.
//!
//! A node with a disk counts only disks, for [acknowledgements](crate::acks) and for its
//! [handover](crate::handover). A node without one needs acknowledgements from the members that
//! have announced a disk, even if they have stopped. A joiner does not get the announcements of
//! members that stopped long ago, so its peers report those.
//!
//! 0.8.0 announces none, but each acknowledgement says whether its sender has one. Once a node with
//! a disk has met a replica without one, it therefore asks the others in large batches, because
//! three servers among a thousand workers would otherwise not be found in time.

use crate::Message;
use crate::replicas::choose;
use bruit_proto::{Duration, PeerId, Peers, Rng, Time, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The number of replicas that are asked at once, and the minimum time between two batches. A
/// thousand are asked within half a second, with one small packet each.
const BATCH_SIZE: usize = 256;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of stopped members with a disk that a node reports, and keeps from reports.
const MAX_REPORTED: usize = 32;
/// The minimum time between two searches for the reported members, which read the whole history.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);

/// Which members have a disk.
#[derive(Debug, Default)]
pub struct Disks {
    /// Whether this node has one.
    has_disk: bool,
    /// The members that have announced a disk, whether or not they are live.
    announced: BTreeSet<PeerId>,
    /// The members that have one according to a peer, and whether they are still listed.
    reported: BTreeMap<PeerId, bool>,
    next_review: Time,
    /// The live replicas whose last acknowledgement came from a disk, and from memory.
    with_disk: BTreeSet<PeerId>,
    without_disk: BTreeSet<PeerId>,
    next_batch: Time,
}

impl Disks {
    pub(super) fn new(has_disk: bool) -> Disks {
        Disks { has_disk, ..Disks::default() }
    }

    /// Returns `true` if this replica has a disk.
    pub fn has_disk(&self) -> bool {
        self.has_disk
    }

    /// Sets whether another member runs the store with a disk. That holds until it is pruned or
    /// forgotten.
    pub fn set_has_disk(&mut self, member: PeerId, has_disk: bool) {
        self.reported.remove(&member);
        if has_disk {
            self.announced.insert(member);
        } else {
            self.announced.remove(&member);
        }
    }

    /// Returns `true` if `member` has announced a disk.
    pub(crate) fn is_announced(&self, member: PeerId) -> bool {
        self.announced.contains(&member)
    }

    /// Returns the other members that [have a disk](Disks::set_has_disk).
    pub fn members_with_disk(&self) -> impl Iterator<Item = PeerId> {
        let listed = self.reported.iter().filter(|(_, is_listed)| **is_listed);
        self.announced.iter().chain(listed.map(|(member, _)| member)).copied()
    }

    /// Returns `true` if [`set_stopped_members`](Disks::set_stopped_members) should precede a
    /// write.
    pub fn needs_stopped_members(&self, now: Time) -> bool {
        !self.reported.is_empty() && now >= self.next_review
    }

    /// Sets which members are listed as dead or left. A peer's report of a disk counts only for those.
    pub fn set_stopped_members(&mut self, now: Time, stopped: &BTreeSet<PeerId>) {
        self.next_review = now + REVIEW_INTERVAL;
        for (member, is_listed) in &mut self.reported {
            *is_listed = stopped.contains(member);
        }
    }

    pub(crate) fn on_ack(&mut self, peer: PeerId, is_on_disk: bool) {
        self.forget(peer);
        if is_on_disk { &mut self.with_disk } else { &mut self.without_disk }.insert(peer);
    }

    pub(super) fn forget(&mut self, peer: PeerId) {
        self.with_disk.remove(&peer);
        self.without_disk.remove(&peer);
    }

    pub(super) fn lacks_disk(&self, peer: PeerId) -> bool {
        self.without_disk.contains(&peer)
    }

    fn is_known(&self, peer: PeerId) -> bool {
        self.with_disk.contains(&peer) || self.lacks_disk(peer)
    }

    /// Returns the message that tells a peer without a replica of the stopped members with a disk.
    pub(super) fn stopped_report(&self, peers: &dyn Peers) -> Option<Message> {
        let Disks { announced, reported, .. } = self;
        if self.has_disk || mutant("joiner forgets stopped disks") {
            return None;
        }
        let stopped = announced.iter().chain(reported.keys()).filter(|it| !peers.is_member(**it));
        let members: Vec<PeerId> = stopped.copied().take(MAX_REPORTED).collect();
        (!members.is_empty()).then_some(Message::StoppedDisks { members })
    }

    pub(crate) fn on_stopped_report(&mut self, now: Time, members: &[PeerId]) {
        let Disks { announced, reported, next_review, has_disk, .. } = self;
        for member in members.iter().filter(|it| !*has_disk && !announced.contains(it)) {
            if reported.len() < MAX_REPORTED {
                reported.entry(*member).or_default();
            }
        }
        *next_review = now;
    }

    /// Returns how many of `nodes` acknowledgements must come from the disks of other members, in
    /// place of the local one.
    pub fn disks_needed(&self, nodes: u32) -> u32 {
        if self.has_disk || mutant("memory counts while disks are down") {
            return 0;
        }
        self.members_with_disk().take(nodes as usize).count() as u32
    }

    /// Returns `true` if this node has a disk, and knows of a replica that has none.
    fn must_find_disks(&self) -> bool {
        self.has_disk && !self.without_disk.is_empty()
    }

    /// Returns those of the `peers` that this node should ask before the others.
    pub(crate) fn preferred_disks(&self, peers: &[PeerId]) -> Vec<PeerId> {
        let Disks { announced, with_disk, .. } = self;
        if !self.must_find_disks() && (self.has_disk || announced.is_empty()) {
            return Vec::new();
        }
        let has_disk = |peer: &PeerId| with_disk.contains(peer) || announced.contains(peer);
        peers.iter().copied().filter(has_disk).collect()
    }

    /// Returns those of the `replicas` to ask now whether they have a disk, if a search is due.
    pub(super) fn next_batch(
        &mut self,
        now: Time,
        rng: &mut Rng,
        replicas: &[PeerId],
    ) -> Option<Vec<PeerId>> {
        if !self.must_find_disks() || now < self.next_batch {
            return None;
        }
        self.next_batch = now + BATCH_INTERVAL;
        Some(choose(rng, replicas, BATCH_SIZE, |peer| self.is_known(peer)))
    }
}
