//! Pings the seeds more often than [`Config::seeds_every`](crate::Config::seeds_every) while one may be in a separate cluster.
//!
//! * A seed that has left may restart without stored members, and then cannot find the cluster itself.
//! * A node that others join before it has reached a seed stops joining, because it has peers.
//!
//! A dead seed needs nothing here, because all dead members are pinged.

use crate::{Message, Status, Swim};
use bruit_proto::{Context, Duration, PeerId, Time};

/// How long the additional pings last. It covers a reboot, and ends the traffic to a seed that is gone for good.
const WATCH_DURATION: Duration = Duration::from_secs(600);
/// About this many members ping a seed that has left in each interval, whatever the size of the cluster.
const PINGERS: u32 = 8;
/// The maximum number of seeds that a node pings in one interval.
const MAX_PINGS_PER_INTERVAL: usize = 4;

pub(crate) struct SeedWatch {
    /// The current seeds, the one whose last ping is oldest first.
    seeds: Vec<Seed>,
    /// When another node joined this one before it had any peer. Cleared once it has reached its own cluster.
    joined_early_at: Option<Time>,
}

bruit_kit::idle!(SeedWatch { seeds: Vec::new(), joined_early_at: None });

struct Seed {
    contact: PeerId,
    /// The node that last answered at this address.
    member: Option<PeerId>,
    /// The sequence number of the last ping.
    ping: Option<u32>,
}

impl SeedWatch {
    pub(crate) fn set_seeds(&mut self, contacts: &[PeerId]) {
        self.seeds.retain(|seed| contacts.contains(&seed.contact));
        for &contact in contacts {
            if !self.seeds.iter().any(|seed| seed.contact == contact) {
                self.seeds.push(Seed { contact, member: None, ping: None });
            }
        }
    }

    /// Records that `member` answered at the address of `contact`.
    pub(crate) fn identify(&mut self, contact: PeerId, member: PeerId) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.contact == contact) {
            seed.member = Some(member);
        }
    }

    /// Records a ping to `contact`, and moves it to the end of the queue.
    pub(crate) fn on_ping_sent(&mut self, contact: PeerId, seq: u32) {
        if let Some(i) = self.seeds.iter().position(|seed| seed.contact == contact) {
            self.seeds[i].ping = Some(seq);
            self.seeds[i..].rotate_left(1);
        }
    }

    pub(crate) fn on_cluster_reached(&mut self) {
        self.joined_early_at = None;
    }
}

impl Swim {
    /// Returns when another node joined this one, if that was its first peer and no seed has confirmed its member list since. If
    /// the seeds lead to a cluster, this node and its peers may be separate from it.
    pub fn awaiting_seeds_since(&self) -> Option<Time> {
        self.active.seed_watch.joined_early_at
    }

    /// Notes a join request from `peer`, before it is added to the table.
    pub(crate) fn note_joiner(&mut self, peer: PeerId, now: Time) {
        if self.members.len() == 1 && self.member(peer).is_none() && !self.active.join.has_explicit_contacts() {
            self.active.seed_watch.joined_early_at = Some(now);
        }
    }

    /// Handles an ack from `peer`, if it answers a ping to a seed.
    pub(crate) fn on_seed_ack(&mut self, peer: PeerId, seq: u32, digest: u32) {
        let Some(contact) = self.active.seed_watch.seeds.iter().find(|seed| seed.ping == Some(seq)).map(|seed| seed.contact)
        else {
            return;
        };
        self.active.seed_watch.identify(contact, peer);
        if peer != self.id() && digest == self.members.digest() {
            self.active.seed_watch.on_cluster_reached();
        }
    }

    /// Pings the seeds that may be in a separate cluster. A node without live peers joins through them instead.
    pub(crate) fn ping_missing_seeds(&mut self, cx: &mut Context<'_, Self>) {
        let (watch, now) = (&self.active.seed_watch, cx.now);
        if self.members.live_count() == 0 {
            return;
        }
        let is_recent = |since: Time| now.since(since) < WATCH_DURATION;
        let is_awaiting = watch.joined_early_at.is_some_and(is_recent);
        let has_left = |seed: &Seed| {
            let member = seed.member.and_then(|peer| self.member(peer));
            member.is_some_and(|member| member.status == Status::Left && is_recent(member.since))
        };
        let missing = watch.seeds.iter().filter(|seed| is_awaiting || has_left(seed));
        let missing: Vec<PeerId> = missing.take(MAX_PINGS_PER_INTERVAL).map(|seed| seed.contact).collect();
        for contact in missing {
            if is_awaiting || cx.rng.below(self.members.live_count()) < PINGERS {
                let seq = self.next_seq();
                self.active.seed_watch.on_ping_sent(contact, seq);
                cx.send(contact, Message::Ping { seq, digest: self.members.digest() });
            }
        }
    }
}
