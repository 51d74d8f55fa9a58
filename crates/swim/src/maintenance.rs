use crate::active_state::ActiveState;
use crate::member::Status;
use crate::{Config, Event, Message, Swim};
use bruit_proto::{Context, Duration, Origin, PeerId, Time};

/// The dead and left that are remembered with their addresses.
const MAX_GONE: usize = 4096;
/// Periods without any answer after which a node says that it may be isolated.
const ISOLATED: u32 = 5;

/// What comes round by itself: looked after at the beginning of a period, so that it costs no wake-up of its own.
#[derive(Default)]
pub(crate) struct Maintenance {
    at: Time,
    seeds_at: Time,
}

/// What a node that is well has none of.
pub(crate) struct Isolation {
    pub(crate) isolated: bool,
    /// Since when what comes is a sign of life: not what had waited while this node slept for long.
    pub(crate) awake: Time,
    /// From waking until a ping of later is answered.
    asleep: Option<Backlog>,
    pub(crate) rival: Rival,
    mismatch: Mismatch,
}

bruit_kit::idle!(Isolation {
    isolated: false,
    awake: Time::ZERO,
    asleep: None,
    rival: Rival { session: 0, words: 0 },
    mismatch: Mismatch { contacts: 0, since: Time::ZERO }
});

/// What the socket kept for a node that slept.
#[derive(Clone, Copy)]
struct Backlog {
    /// This node's last ping before it woke.
    before: u32,
    /// Pings of others that it may still hold.
    pings: u16,
}

/// The last process that spoke under this node's name and has the better right to it.
pub(crate) struct Rival {
    pub(crate) session: u64,
    pub(crate) words: u32,
}

/// Contacts in a row whose view differs from ours.
struct Mismatch {
    contacts: u32,
    since: Time,
}

/// A view that changed this recently differs from others by nature.
const FRESH: Duration = Duration::from_millis(400);
/// Periods without a member's ping after which a node that slept is through with what its socket kept, even if nobody
/// answers it.
const DROWSY: u32 = 60;
/// Packets that the agent's socket keeps.
const MAX_BACKLOG: u16 = 1_000;
/// A mismatch this old is one, whatever changes meanwhile.
const OLD: Duration = Duration::from_secs(3);

impl Swim {
    pub(crate) fn start_maintenance(&mut self, cx: &mut Context<'_, Self>) {
        self.maintenance.at = cx.now + self.config.reconnect_every;
        self.maintenance.seeds_at = cx.now + self.config.seeds_every;
    }

    /// This node slept for so long that others may have forgotten who died meanwhile. It vouches for nobody whom it has not
    /// heard of anew. What its socket kept for it is over when a ping of now is answered, for the answer stood behind it.
    ///
    /// An eighth of the tombstone time, not half: word may wait in one sleeper after another, and all its waits together
    /// must stay below half.
    pub(crate) fn wake(&mut self, now: Time, lost: Duration) {
        if lost >= self.config.tombstone / 8 {
            self.active.isolation.awake = now + self.drowsy_for();
            self.active.isolation.asleep = Some(Backlog { before: self.last_seq(), pings: MAX_BACKLOG });
            self.active.news.forget_all();
        }
    }

    fn drowsy_for(&self) -> Duration {
        (self.config.probe_every * DROWSY).min(self.config.tombstone / 2)
    }

    /// A datagram brings a ping. While members are heard and none answers, the socket is not drained, however long that takes
    /// a slow processor. Only the live count: they are probed, so their answer ends it.
    pub(crate) fn pinged(&mut self, now: Time, by: PeerId) {
        let Some(backlog) = self.active.isolation.asleep else { return };
        if backlog.pings > 0 && self.is_drowsy(now) && self.members.status(by).is_some_and(Status::is_live) {
            self.active.isolation.awake = now + self.drowsy_for();
            self.active.isolation.asleep = Some(Backlog { pings: backlog.pings - 1, ..backlog });
        }
    }

    /// A datagram answers the ping of this number.
    pub(crate) fn answered(&mut self, now: Time, seq: u32) {
        let Some(Backlog { before, .. }) = self.active.isolation.asleep else { return };
        if (1..=self.last_seq().wrapping_sub(before)).contains(&seq.wrapping_sub(before)) {
            let isolation = &mut self.active.isolation;
            // What was heard at this very moment may have waited, too.
            (isolation.awake, isolation.asleep) = (isolation.awake.min(now + Duration::from_micros(1)), None);
        }
    }

    /// Whether what comes may have waited in a socket for longer than anybody remembers.
    pub(crate) fn is_drowsy(&self, now: Time) -> bool {
        now < self.active.isolation.awake
    }

    pub(crate) fn maintain(&mut self, cx: &mut Context<'_, Self>) {
        if cx.now < self.maintenance.at {
            return;
        }
        self.maintenance.at = cx.now + self.config.reconnect_every;
        self.forget_recalled(cx);
        self.call_the_dead(cx);
        self.rejoin_when_alone(cx);
        if let Some(seed) = self.seed_to_call(cx) {
            let seq = self.next_seq();
            cx.send(seed, Message::Ping { seq, digest: self.members.digest() });
        }
        self.reap(cx);
        self.look_around(cx);
        if !self.native() {
            self.exchange_everything(cx);
        }
        self.flush(cx);
    }

    /// Whether this node is cut off: nobody answers, or nobody is left and somebody went without a goodbye. An answered probe
    /// ends it, or an operator who gives up the dead.
    fn look_around(&mut self, cx: &mut Context<'_, Self>) {
        let alone = self.members.live_count() == 0;
        let lost = alone && self.members.gone_ones().any(|m| m.status == Status::Dead && !m.pruned);
        let isolated = lost || self.probe.unanswered >= ISOLATED;
        if isolated != self.active.isolation.isolated && (isolated || alone) {
            self.active.isolation.isolated = isolated;
            cx.notify(Event::Isolated(isolated));
        }
    }

    /// One dead member is contacted, so that two halves of a healed partition find each other again.
    fn call_the_dead(&mut self, cx: &mut Context<'_, Self>) {
        let dead = || self.members.gone_ones().filter(|m| m.status == Status::Dead && !m.pruned).chain(self.recalled());
        let count = dead().count();
        if count == 0 {
            return;
        }
        let i = cx.rng.below(count as u32) as usize;
        let peer = dead().nth(i).expect("counted").id();
        let seq = self.next_seq();
        cx.send(peer, Message::Ping { seq, digest: self.members.digest() });
    }

    fn seed_to_call(&mut self, cx: &mut Context<'_, Self>) -> Option<PeerId> {
        if self.active.join.has_unasked() {
            return self.active.join.next_unasked();
        }
        if cx.now < self.maintenance.seeds_at {
            return None;
        }
        self.maintenance.seeds_at = cx.now + self.config.seeds_every;
        self.active.join.some_seed(cx.rng)
    }

    /// memberlist's periodic full exchange, in its dialect only.
    fn exchange_everything(&mut self, cx: &mut Context<'_, Self>) {
        let every = Config::push_pull_every(self.members.count());
        match self.active.sync.exchange_at {
            Some(at) if cx.now >= at => {
                self.active.sync.exchange_at = None;
                if let Some(peer) = crate::pick_live(&self.members, cx.rng, 1, |_| false).first() {
                    self.start_delta(cx, *peer);
                }
            }
            Some(_) => {}
            None => self.active.sync.exchange_at = Some(cx.now + cx.rng.between(every / 2, every * 3 / 2)),
        }
    }

    /// Tombstones end: everybody has heard by now, and nobody passes on what is older than half of this.
    fn reap(&mut self, cx: &mut Context<'_, Self>) {
        let old = |m: &&crate::Member| cx.now.since(m.since) > self.config.tombstone;
        let over: Vec<PeerId> = self.members.gone_ones().filter(old).map(crate::Member::id).collect();
        over.into_iter().for_each(|peer| self.forget(cx, peer));
    }

    /// Keeps the number of the gone within its bound: the oldest goes.
    pub(crate) fn keep_few_tombstones(&mut self, cx: &mut Context<'_, Self>) {
        if self.members.gone() > MAX_GONE {
            let oldest = self.members.gone_ones().min_by_key(|m| (m.since, m.id())).map(crate::Member::id);
            if let Some(peer) = oldest {
                self.forget(cx, peer);
            }
        }
    }

    fn forget(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.members.remove(peer);
        self.cease_probing(cx, peer);
        self.forget_news(peer);
        cx.know(peer, None);
    }

    /// Something came from this peer: it lives, whatever we believe.
    pub(crate) fn hear(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.members.touch(peer, cx.now);
    }

    /// Its digest against ours: equal costs nothing; a mismatch that lasts two contacts starts a delta.
    pub(crate) fn compare(&mut self, cx: &mut Context<'_, Self>, from: Origin, digest: u32) {
        let Some(peer) = from.peer else { return };
        match self.members.status(peer) {
            // Among joiners strangers are many, and deltas bring them.
            None if self.is_settling() => {}
            None => return cx.reply(from.path, Message::Who),
            Some(status) if self.tells_the_dead(status) => {
                let tombstone = self.members.get(peer).map(|held| self.tombstone(held));
                return tombstone.into_iter().for_each(|tombstone| cx.reply(from.path, Message::Update(tombstone)));
            }
            Some(_) => {}
        }
        if !self.native() || self.is_leaving() {
            return;
        }
        if digest == self.digest_to_show() {
            if self.active.isolation.mismatch.contacts > 0 {
                self.active.isolation.mismatch.contacts = 0;
            }
            return;
        }
        let ActiveState { isolation: Isolation { mismatch, .. }, news, .. } = &mut *self.active;
        if mismatch.contacts == 0 {
            mismatch.since = cx.now;
        }
        mismatch.contacts += 1;
        let changing = cx.now.since(news.last) <= FRESH && cx.now.since(mismatch.since) <= OLD;
        let lasts = mismatch.contacts >= 2 && !changing;
        if (lasts || self.is_settling()) && self.members.status(peer).is_some() {
            self.active.isolation.mismatch.contacts = 0;
            self.disagreed();
            self.start_delta(cx, peer);
        }
    }

    /// The digest of this node's live view, as pings and acks carry it.
    pub(crate) fn digest_to_show(&self) -> u32 {
        if bruit_proto::mutant("digest compares equal always") { 0 } else { self.members.digest() }
    }

    pub(crate) fn on_who(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let answer = if self.is_leaving() { self.goodbye() } else { Some(self.my_update()) };
        if let Some(answer) = answer {
            cx.reply(from.path, Message::Update(answer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Record, Tags};
    use std::sync::Arc;

    const MINUTE: Duration = Duration::from_secs(60);

    fn woken(tombstone: Duration, lost: Duration) -> Swim {
        let record = Record::new("n1", 1, vec!["127.0.0.1:1".parse().unwrap()], Tags::default()).unwrap();
        let mut swim = Swim::new(Arc::new(Config { tombstone, ..Config::of(crate::Profile::Lan) }), Arc::new(record));
        swim.next_seq();
        swim.wake(Time::ZERO, lost);
        swim
    }

    fn after(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn who_slept_is_awake_when_a_ping_of_later_is_answered() {
        let mut swim = woken(MINUTE, MINUTE);
        let before = swim.last_seq();
        for unasked in [before, before.wrapping_sub(1), before.wrapping_add(1)] {
            swim.answered(after(5), unasked);
            assert!(swim.is_drowsy(after(5)), "a ping of before, or none");
        }
        let asked = swim.next_seq();
        swim.answered(after(6), asked);
        assert!(swim.is_drowsy(after(6)) && !swim.is_drowsy(after(6) + Duration::from_micros(1)));
    }

    /// All that its socket kept is heard at one moment, an answer of now behind it (the lab's seed 7861134).
    #[test]
    fn what_waited_is_no_sign_of_life() {
        let mut swim = woken(MINUTE, MINUTE);
        let record = Record::new("n2", 2, vec!["127.0.0.1:2".parse().unwrap()], Tags::default()).unwrap();
        let peer = record.id();
        swim.members.insert(Arc::new(record), 1, crate::Status::Alive, Time::ZERO);
        let mut vouched = |at| {
            swim.members.touch(peer, at);
            let asked = swim.next_seq();
            swim.answered(at, asked);
            swim.vouches(swim.members.get(peer).unwrap(), at)
        };
        assert!(!vouched(after(6)) && vouched(after(7)));
    }

    #[test]
    fn who_slept_and_is_never_answered_is_drowsy_for_a_while_only() {
        let ends = |tombstone| (0..100).find(|s| !woken(tombstone, tombstone).is_drowsy(after(*s)));
        assert_eq!([MINUTE, 60 * MINUTE].map(ends), [Some(30), Some(60)]);
    }

    /// The lab's seed 13010432.
    #[test]
    fn pings_of_members_keep_drowsy_while_they_may_have_waited() {
        let ends = |status| {
            let mut swim = woken(MINUTE, MINUTE);
            let record = Record::new("n2", 2, vec!["127.0.0.1:2".parse().unwrap()], Tags::default()).unwrap();
            let peer = record.id();
            swim.members.insert(Arc::new(record), 1, status, Time::ZERO);
            (1..2_000).find(|s| {
                swim.pinged(after(*s), peer);
                !swim.is_drowsy(after(*s))
            })
        };
        assert_eq!([Status::Alive, Status::Left].map(ends), [Some(1_030), Some(30)]);
    }

    #[test]
    fn a_nap_is_none() {
        assert!(!woken(MINUTE, MINUTE / 9).is_drowsy(Time::ZERO));
    }
}
