use crate::{Message, Swim, Timer, Update};
use bruit_data_structures::{Offered, RetransmitQueue, spaced};
use bruit_proto::{Context, Duration, PeerId, Room, Time, mutant};

/// The maximum number of queued updates. The queue holds at most one update per member.
pub(crate) const MAX_BROADCASTS: usize = 4096;
/// The number of updates that fit in one packet. A longer backlog is left mainly to delta sync.
const BULK_THRESHOLD: usize = 24;
/// Gossip rounds are at least the gossip interval divided by this apart, so that updates in quick
/// succession are batched.
const ROUND_INTERVAL_DIVISOR: u32 = 10;

/// A queued update and the peer that it came from, which is not sent a copy.
#[derive(Clone, Debug)]
pub(crate) struct Broadcast {
    update: Update,
    from: Option<PeerId>,
}

/// Membership updates waiting to be disseminated.
pub(crate) struct BroadcastQueue {
    backlog: RetransmitQueue<PeerId, Broadcast>,
    last_round: Option<Time>,
    /// For each target of the last gossip round, the subject of the update that starts its packet.
    /// Piggybacking skips that update, so that it is not in the packet twice.
    leading_updates: Vec<(PeerId, PeerId)>,
    next_round: Option<Time>,
    /// When a member's state last changed locally. Views are expected to differ shortly after a
    /// change.
    pub(crate) last_change: Time,
}

bruit_data_structures::idle!(BroadcastQueue {
    backlog: RetransmitQueue::new(MAX_BROADCASTS),
    last_round: None,
    leading_updates: Vec::new(),
    next_round: None,
    last_change: Time::ZERO
});

impl BroadcastQueue {
    /// Discards all queued updates.
    pub(crate) fn clear(&mut self) {
        self.backlog = RetransmitQueue::new(MAX_BROADCASTS);
    }

    fn put(&mut self, update: Update, from: Option<PeerId>) {
        let about = update.about();
        self.leading_updates.retain(|(_, leading_subject)| *leading_subject != about);
        self.backlog.put(about, Broadcast { update, from });
    }

    /// Returns the subject of the update that starts the packet for `peer`, if a gossip round is
    /// running at `now`.
    fn leading_subject(&self, peer: PeerId, now: Time) -> Option<PeerId> {
        let (_, about) = self.leading_updates.iter().find(|(to, _)| *to == peer)?;
        (self.last_round == Some(now)).then_some(*about)
    }
}

impl Swim {
    /// Queues an update and schedules a gossip round: immediately, or after a short delay if the
    /// last round was recent.
    ///
    /// With [`Config::gossip`](crate::Config::gossip) off, the update is only piggybacked on other
    /// packets.
    pub(crate) fn broadcast(
        &mut self,
        cx: &mut Context<'_, Self>,
        update: Update,
        from: Option<PeerId>,
    ) {
        let interval = self.batch_interval(&update);
        self.active.broadcasts.last_change = cx.now;
        self.active.broadcasts.put(update, from);
        let dropped = self.active.broadcasts.backlog.dropped();
        if dropped > self.active.counters.news_dropped {
            self.active.counters.news_dropped = dropped;
        }
        if self.config.gossip {
            self.schedule_round(cx, interval);
        }
    }

    /// Returns how long after the last round `update` may wait for the next.
    ///
    /// In a large cluster, joins and suspicions wait longer. They come in bursts, and no member is
    /// declared dead because they are late. Joins are the least urgent, so their wait grows twice
    /// as fast with the cluster, up to the same limit.
    fn batch_interval(&self, update: &Update) -> Duration {
        let usual = self.config.gossip_every / ROUND_INTERVAL_DIVISOR;
        let batched = spaced(usual, self.members.count());
        let longest = match update {
            _ if !self.native() => usual,
            Update::Alive { incarnation: 0, .. } => {
                (batched * 2 - usual).min(spaced(usual, u32::MAX))
            }
            Update::Suspect { .. } => batched,
            _ => usual,
        };
        longest.max(self.round_interval())
    }

    /// Makes sure that a round runs no later than `interval` after the last one.
    fn schedule_round(&mut self, cx: &mut Context<'_, Self>, interval: Duration) {
        let queue = &mut self.active.broadcasts;
        let due = queue.last_round.map_or(cx.now, |last_round| cx.now.max(last_round + interval));
        if queue.next_round.is_none_or(|next_round| due < next_round) {
            queue.next_round = Some(due);
            cx.set(Timer::Gossip, due.since(cx.now));
        }
    }

    /// Broadcasts the local node's record.
    pub(crate) fn broadcast_own_record(&mut self, cx: &mut Context<'_, Self>) {
        let update = self.local_update();
        self.broadcast(cx, update, None);
    }

    /// Returns the `Alive` update for the local node.
    pub(crate) fn local_update(&self) -> Update {
        self.me().alive()
    }

    /// Runs a gossip round: sends the least-transmitted update to each target. `fill` then adds as
    /// many more as fit.
    pub(crate) fn send_broadcasts(&mut self, cx: &mut Context<'_, Self>) {
        self.active.broadcasts.next_round = None;
        self.active.broadcasts.last_round = Some(cx.now);
        self.active.broadcasts.leading_updates.clear();
        // If the only peer is the source of every queued update, nothing can be sent. The updates
        // then stay queued for a future member, without rearming the timer.
        let mut has_recipient = self.members.live_count() > 1;
        for peer in self.targets(cx) {
            if let Some(first) = self.next_broadcast(peer) {
                has_recipient = true;
                self.active.broadcasts.leading_updates.push((peer, first.about()));
                cx.send(peer, Message::Update(first));
            }
        }
        let has_more = if self.native() {
            self.active.broadcasts.backlog.has_unsent()
        } else {
            !self.active.broadcasts.backlog.is_empty()
        };
        if has_more && has_recipient {
            self.schedule_round(cx, self.round_interval());
        }
    }

    /// Returns the minimum time between two gossip rounds.
    fn round_interval(&self) -> Duration {
        self.config.gossip_every / if self.native() { ROUND_INTERVAL_DIVISOR } else { 1 }
            + self.excess(self.config.gossip_every)
    }

    fn targets(&self, cx: &mut Context<'_, Self>) -> Vec<PeerId> {
        let me = self.id();
        if self.has_bulk_backlog() {
            crate::pick_live(&self.members, cx.rng, 1, |_| false)
        } else if self.native() {
            let mut out = Vec::new();
            bruit_data_structures::targets(self, cx.rng, me, self.config.relay, None, &mut out);
            out
        } else {
            crate::pick_live(&self.members, cx.rng, 3, |_| false)
        }
    }

    /// Returns whether so many updates are queued that gossiping each to every member would cost
    /// more than delta syncs.
    fn has_bulk_backlog(&self) -> bool {
        self.native() && self.active.broadcasts.backlog.len() > BULK_THRESHOLD
    }

    /// Returns how many times one update is transmitted (SWIM section 4.1: lambda log n).
    fn retransmit_limit(&self) -> u32 {
        if mutant("transmit limit zero") {
            return 0;
        }
        if self.has_bulk_backlog() {
            return 1;
        }
        bruit_data_structures::transmit_limit(self.config.retransmit, self.members.count())
    }

    fn next_broadcast(&mut self, peer: PeerId) -> Option<Update> {
        let mut taken = None;
        let limit = self.retransmit_limit();
        self.active.broadcasts.backlog.offer(limit, |queued| match queued {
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
    /// `peer` (SWIM section 4.1).
    pub(crate) fn piggyback(&mut self, now: Time, peer: PeerId, room: &mut Room<'_, Message>) {
        if let Some(leave_update) = self.leave_update()
            && room.offer(Message::Update(leave_update)).is_err()
        {
            return;
        }
        if self.active.broadcasts.backlog.is_empty() {
            return;
        }
        let limit = self.retransmit_limit();
        let leading_subject = self.active.broadcasts.leading_subject(peer, now);
        self.active.broadcasts.backlog.offer(limit, |queued| match queued {
            queued
                if queued.from == Some(peer) || leading_subject == Some(queued.update.about()) =>
            {
                Offered::Skipped
            }
            queued if room.offer(Message::Update(queued.update.clone())).is_ok() => Offered::Taken,
            _ => Offered::Full,
        });
    }

    /// Counts a received duplicate of the update about `peer` as one transmission (feedback, Demers
    /// et al. 1987, section 1.4).
    pub(crate) fn on_duplicate_update(&mut self, peer: PeerId) {
        if !self.active.broadcasts.backlog.is_empty() && self.native() {
            let limit = self.retransmit_limit();
            self.active.broadcasts.backlog.count(&peer, 1, limit);
        }
    }

    /// Returns whether an update about `peer` is still queued for dissemination.
    pub fn is_broadcasting(&self, peer: PeerId) -> bool {
        self.active.broadcasts.backlog.get(&peer).is_some()
    }

    pub(crate) fn cancel_broadcast(&mut self, peer: PeerId) {
        if self.active.broadcasts.backlog.is_empty() {
            return;
        }
        self.active.broadcasts.backlog.remove(&peer);
    }
}
