//! The dissemination of membership updates (SWIM section 4.1): piggybacked on other packets, and
//! in gossip rounds of their own.

use super::members::{LivePeers, Members};
use crate::{Config, Cx, Message, Timer, Update};
use bruit_data_structures::{Offered, RetransmitQueue, spaced};
use bruit_proto::{Duration, PeerId, Rng, Room, Time, mutant};

/// The maximum number of queued updates. The queue holds at most one update per member.
const MAX_BROADCASTS: usize = 4096;
/// The number of updates that fit in one packet. A longer backlog is left mainly to delta sync.
const BULK_THRESHOLD: usize = 24;
/// Gossip rounds are at least the gossip interval divided by this apart, so that updates in quick
/// succession are batched.
const ROUND_INTERVAL_DIVISOR: u32 = 10;

/// A queued update and the peer that it came from, which is not sent a copy.
#[derive(Clone, Debug)]
struct Broadcast {
    update: Update,
    from: Option<PeerId>,
}

/// To whom updates go, and how fast.
#[derive(Clone, Copy)]
pub(super) struct Audience<'a> {
    pub(super) config: &'a Config,
    pub(super) members: &'a Members,
    /// The time that slow round trips add to the gossip interval.
    pub(super) delay: Duration,
}

impl Audience<'_> {
    /// Returns how long after the last round `update` may wait for the next.
    ///
    /// In a large cluster, joins and suspicions wait longer. They come in bursts, and no member is
    /// declared dead because they are late. Joins are the least urgent, so their wait grows twice
    /// as fast with the cluster, up to the same limit.
    fn batch_interval(&self, update: &Update) -> Duration {
        let usual = self.config.gossip_every / ROUND_INTERVAL_DIVISOR;
        let batched = spaced(usual, self.members.count());
        let longest = match update {
            _ if !self.config.is_native() => usual,
            Update::Alive { incarnation: 0, .. } => {
                (batched * 2 - usual).min(spaced(usual, u32::MAX))
            }
            Update::Suspect { .. } => batched,
            _ => usual,
        };
        longest.max(self.round_interval())
    }

    /// Returns the minimum time between two gossip rounds.
    fn round_interval(&self) -> Duration {
        self.config.gossip_every / if self.config.is_native() { ROUND_INTERVAL_DIVISOR } else { 1 }
            + self.delay
    }
}

/// Membership updates waiting to be disseminated.
pub(crate) struct Broadcasts {
    backlog: RetransmitQueue<PeerId, Broadcast>,
    last_round: Option<Time>,
    /// For each target of the last gossip round, the subject of the update that starts its packet.
    /// Piggybacking skips that update, so that it is not in the packet twice.
    leading_updates: Vec<(PeerId, PeerId)>,
    next_round: Option<Time>,
    /// When a member's state last changed locally. Views are expected to differ shortly after a
    /// change.
    last_change: Time,
    /// The highest count of dropped updates that the queue had when it was cleared.
    dropped: u64,
}

bruit_data_structures::idle!(Broadcasts {
    backlog: RetransmitQueue::new(MAX_BROADCASTS),
    last_round: None,
    leading_updates: Vec::new(),
    next_round: None,
    last_change: Time::ZERO,
    dropped: 0,
});

impl Broadcasts {
    /// Queues an update and schedules a gossip round: immediately, or after a short delay if the
    /// last round was recent.
    ///
    /// With [`Config::gossip`] off, the update is only piggybacked on other packets.
    pub(super) fn add(
        &mut self,
        cx: Cx,
        audience: Audience<'_>,
        update: Update,
        from: Option<PeerId>,
    ) {
        let interval = audience.batch_interval(&update);
        let about = update.about();
        self.last_change = cx.now;
        self.leading_updates.retain(|(_, leading_subject)| *leading_subject != about);
        self.backlog.put(about, Broadcast { update, from });
        if audience.config.gossip {
            self.schedule_round(cx, interval);
        }
    }

    /// Makes sure that a round runs no later than `interval` after the last one.
    fn schedule_round(&mut self, cx: Cx, interval: Duration) {
        let due = self.last_round.map_or(cx.now, |last_round| cx.now.max(last_round + interval));
        if self.next_round.is_none_or(|next_round| due < next_round) {
            self.next_round = Some(due);
            cx.set(Timer::Gossip, due.since(cx.now));
        }
    }

    /// Runs a gossip round: sends the least-transmitted update to each target.
    /// [`piggyback`](Broadcasts::piggyback) then adds as many more as fit.
    pub(super) fn run_round(&mut self, cx: Cx, audience: Audience<'_>) {
        self.next_round = None;
        self.last_round = Some(cx.now);
        self.leading_updates.clear();
        // If the only peer is the source of every queued update, nothing can be sent. The updates
        // then stay queued for a future member, without rearming the timer.
        let mut has_recipient = audience.members.live_count() > 1;
        for peer in self.targets(cx.rng, audience) {
            if let Some(first) = self.next_update(audience, peer) {
                has_recipient = true;
                self.leading_updates.push((peer, first.about()));
                cx.send(peer, Message::Update(first));
            }
        }
        let has_more =
            if audience.config.is_native() { self.backlog.has_unsent() } else { !self.is_empty() };
        if has_more && has_recipient {
            self.schedule_round(cx, audience.round_interval());
        }
    }

    fn targets(&self, rng: &mut Rng, audience: Audience<'_>) -> Vec<PeerId> {
        let Audience { config, members, .. } = audience;
        if self.has_bulk_backlog(config) {
            members.pick_live(rng, 1, |_| false)
        } else if config.is_native() {
            let me = members.me().id();
            let mut out = Vec::new();
            let peers = LivePeers(members);
            bruit_data_structures::targets(&peers, rng, me, config.relay, None, &mut out);
            out
        } else {
            members.pick_live(rng, 3, |_| false)
        }
    }

    /// Returns whether so many updates are queued that gossiping each to every member would cost
    /// more than delta syncs.
    fn has_bulk_backlog(&self, config: &Config) -> bool {
        config.is_native() && self.backlog.len() > BULK_THRESHOLD
    }

    /// Returns how many times one update is transmitted (SWIM section 4.1: lambda log n).
    fn retransmit_limit(&self, audience: Audience<'_>) -> u32 {
        if mutant("transmit limit zero") {
            return 0;
        }
        if self.has_bulk_backlog(audience.config) {
            return 1;
        }
        bruit_data_structures::transmit_limit(audience.config.retransmit, audience.members.count())
    }

    fn next_update(&mut self, audience: Audience<'_>, peer: PeerId) -> Option<Update> {
        let mut taken = None;
        let limit = self.retransmit_limit(audience);
        self.backlog.offer(limit, |queued| match queued {
            queued if queued.from == Some(peer) => Offered::Skipped,
            _ if taken.is_some() => Offered::Full,
            queued => {
                taken = Some(queued.update.clone());
                Offered::Taken
            }
        });
        taken
    }

    /// Fills the spare room of a packet with the least-transmitted updates that did not come from
    /// `peer`.
    pub(super) fn piggyback(
        &mut self,
        now: Time,
        audience: Audience<'_>,
        peer: PeerId,
        room: &mut Room<'_, Message>,
    ) {
        let limit = self.retransmit_limit(audience);
        let leading_subject = self.leading_subject(peer, now);
        self.backlog.offer(limit, |queued| {
            if queued.from == Some(peer) || leading_subject == Some(queued.update.about()) {
                Offered::Skipped
            } else if room.offer(Message::Update(queued.update.clone())).is_ok() {
                Offered::Taken
            } else {
                Offered::Full
            }
        });
    }

    /// Returns the subject of the update that starts the packet for `peer`, if a gossip round is
    /// running at `now`.
    fn leading_subject(&self, peer: PeerId, now: Time) -> Option<PeerId> {
        let (_, about) = self.leading_updates.iter().find(|(to, _)| *to == peer)?;
        (self.last_round == Some(now)).then_some(*about)
    }

    /// Counts a received duplicate of the update about `peer` as one transmission (feedback, Demers
    /// et al. 1987, section 1.4).
    pub(super) fn on_duplicate(&mut self, audience: Audience<'_>, peer: PeerId) {
        if audience.config.is_native() {
            self.backlog.count(&peer, 1, self.retransmit_limit(audience));
        }
    }

    /// Discards the update about `peer`.
    pub(super) fn cancel(&mut self, peer: PeerId) {
        self.backlog.remove(&peer);
    }

    /// Discards all updates.
    pub(super) fn clear(&mut self) {
        self.dropped = self.dropped();
        self.backlog = RetransmitQueue::new(MAX_BROADCASTS);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.backlog.is_empty()
    }

    /// Returns whether an update about `peer` is queued.
    pub(crate) fn contains(&self, peer: PeerId) -> bool {
        self.backlog.get(&peer).is_some()
    }

    pub(crate) fn last_change(&self) -> Time {
        self.last_change
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped.max(self.backlog.dropped())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, n};

    #[test]
    fn update_goes_to_other_peers_than_its_source_and_the_next_one_is_batched() {
        let mut rig = Rig::new(2);
        let update = Update::Dead { peer: n(9), incarnation: 0, by: n(1) };
        rig.at(0, |cx, view, _| view.broadcast(cx, update.clone(), Some(n(1))));
        assert_eq!(rig.due(Timer::Gossip), Some(0));
        rig.at(0, |cx, view, _| view.run_gossip_round(cx));
        assert_eq!(rig.sent(), ["n2: dead n9:0 by n1"]);
        rig.at(5, |cx, view, _| view.broadcast(cx, update, None));
        assert_eq!(rig.due(Timer::Gossip), Some(20));
    }
}
