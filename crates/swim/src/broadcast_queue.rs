use crate::{Message, Swim, Timer, Update};
use bruit_kit::{Backlog, Offered};
use bruit_proto::{Context, Duration, PeerId, Room, Time, mutant};

/// News that waits for spare room: one piece a member, 4,096 members at most.
pub(crate) const MAX_NEWS: usize = 4096;
/// Pieces of news that fit one packet; more of them at once are left to deltas.
const CROWD: usize = 24;
/// News that comes within this after some was told waits for company. A tenth of the gossip interval.
const GAP: u32 = 10;

/// A piece of news and who told it, who need not hear it back.
#[derive(Clone, Debug)]
pub(crate) struct Broadcast {
    update: Update,
    from: Option<PeerId>,
}

/// What is to be told, and when it last was.
pub(crate) struct BroadcastQueue {
    backlog: Backlog<PeerId, Broadcast>,
    told: Option<Time>,
    /// Whose packet then began with news about whom: it need not be in that packet twice.
    openers: Vec<(PeerId, PeerId)>,
    waiting: bool,
    /// When a member's state last changed here; while it does, views differ by nature.
    pub(crate) last: Time,
}

bruit_kit::idle!(BroadcastQueue {
    backlog: Backlog::new(MAX_NEWS),
    told: None,
    openers: Vec::new(),
    waiting: false,
    last: Time::ZERO
});

impl BroadcastQueue {
    /// What waited is no news any more.
    pub(crate) fn forget_all(&mut self) {
        self.backlog = Backlog::new(MAX_NEWS);
    }

    fn put(&mut self, update: Update, from: Option<PeerId>) {
        let about = update.about();
        self.openers.retain(|(_, opened)| *opened != about);
        self.backlog.put(about, Broadcast { update, from });
    }

    /// About whom is what the packet begins with that leaves for `peer` now.
    fn opened(&self, peer: PeerId, now: Time) -> Option<PeerId> {
        let (_, about) = self.openers.iter().find(|(to, _)| *to == peer)?;
        (self.told == Some(now)).then_some(*about)
    }
}

impl Swim {
    /// News: it is told at once, or, if some was told just now, after a short wait for company; or it waits for a ride.
    pub(crate) fn broadcast(&mut self, cx: &mut Context<'_, Self>, update: Update, from: Option<PeerId>) {
        self.active.news.last = cx.now;
        self.active.news.put(update, from);
        let dropped = self.active.news.backlog.dropped();
        if dropped > self.active.counters.news_dropped {
            self.active.counters.news_dropped = dropped;
        }
        if self.config.gossip && !std::mem::replace(&mut self.active.news.waiting, true) {
            let wait = self.active.news.told.map_or(Duration::ZERO, |told| self.gap().saturating_sub(cx.now.since(told)));
            cx.set(Timer::News, wait);
        }
    }

    /// This node's own record, to everybody.
    pub(crate) fn tell_of_me(&mut self, cx: &mut Context<'_, Self>) {
        let update = self.my_update();
        self.broadcast(cx, update, None);
    }

    /// What this node says of itself.
    pub(crate) fn my_update(&self) -> Update {
        self.me().alive()
    }

    /// Tells what is least told to the relay targets; `fill` adds as much as fits their packets.
    pub(crate) fn tell(&mut self, cx: &mut Context<'_, Self>) {
        self.active.news.waiting = false;
        self.active.news.told = Some(cx.now);
        self.active.news.openers.clear();
        // One other may have told all that waits here, and none hears it: it waits for whoever comes, and for no timer.
        let mut heard = self.members.live_count() > 1;
        for peer in self.targets(cx) {
            if let Some(first) = self.next_broadcast(peer) {
                heard = true;
                self.active.news.openers.push((peer, first.about()));
                cx.send(peer, Message::Update(first));
            }
        }
        let again = if self.native() { self.active.news.backlog.has_untold() } else { !self.active.news.backlog.is_empty() };
        if again && heard {
            self.active.news.waiting = true;
            cx.set(Timer::News, self.gap());
        }
    }

    /// How far apart two tellings are.
    fn gap(&self) -> Duration {
        self.config.gossip_every / if self.native() { GAP } else { 1 } + self.excess(self.config.gossip_every)
    }

    fn targets(&mut self, cx: &mut Context<'_, Self>) -> Vec<PeerId> {
        let me = self.id();
        if self.is_crowded() {
            crate::pick_live(&self.members, cx.rng, 1, |_| false)
        } else if self.native() {
            let mut out = Vec::new();
            bruit_kit::targets(&*self, cx.rng, me, self.config.relay, None, &mut out);
            out
        } else {
            crate::pick_live(&self.members, cx.rng, 3, |_| false)
        }
    }

    /// So much is news that views differ in bulk: a copy for everybody would cost more than the deltas that compare.
    fn is_crowded(&self) -> bool {
        self.native() && self.active.news.backlog.len() > CROWD
    }

    /// How often one piece is told (SWIM section 4.1: lambda log n).
    fn retransmit_limit(&self) -> u32 {
        if mutant("transmit limit zero") {
            return 0;
        }
        if self.is_crowded() {
            return 1;
        }
        bruit_kit::transmit_limit(self.config.retransmit, self.members.count())
    }

    fn next_broadcast(&mut self, peer: PeerId) -> Option<Update> {
        let mut taken = None;
        let limit = self.retransmit_limit();
        self.active.news.backlog.offer(limit, |piece| match piece {
            piece if piece.from == Some(peer) => Offered::Skipped,
            _ if taken.is_some() => Offered::Full,
            piece => {
                taken = Some(piece.update.clone());
                Offered::Taken
            }
        });
        taken
    }

    /// The spare room of a packet: the least told news that the receiver has not told us (SWIM section 4.1).
    pub(crate) fn piggyback(&mut self, now: Time, peer: PeerId, room: &mut Room<'_, Message>) {
        if let Some(goodbye) = self.goodbye()
            && room.offer(Message::Update(goodbye)).is_err()
        {
            return;
        }
        if self.active.news.backlog.is_empty() {
            return;
        }
        let limit = self.retransmit_limit();
        let opened = self.active.news.opened(peer, now);
        self.active.news.backlog.offer(limit, |piece| match piece {
            piece if piece.from == Some(peer) || opened == Some(piece.update.about()) => Offered::Skipped,
            piece if room.offer(Message::Update(piece.update.clone())).is_ok() => Offered::Taken,
            _ => Offered::Full,
        });
    }

    /// Somebody else tells the same: one telling less is needed (feedback, Demers et al. 1987, section 1.4).
    pub(crate) fn heard_again(&mut self, peer: PeerId) {
        if !self.active.news.backlog.is_empty() && self.native() {
            let limit = self.retransmit_limit();
            self.active.news.backlog.count(&peer, 1, limit);
        }
    }

    /// Whether this node still tells what it last heard of a member.
    pub fn tells(&self, peer: PeerId) -> bool {
        self.active.news.backlog.get(&peer).is_some()
    }

    pub(crate) fn forget_news(&mut self, peer: PeerId) {
        if self.active.news.backlog.is_empty() {
            return;
        }
        self.active.news.backlog.remove(&peer);
    }
}
