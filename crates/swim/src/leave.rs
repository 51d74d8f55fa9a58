use crate::member::Status;
use crate::{Event, Message, Refused, Swim, Timer, Update, pick_live, suspicion_timeout};
use bruit_proto::{Context, Duration, Origin, PeerId, StreamId, Time};

/// A goodbye under way.
pub(crate) struct Leave {
    until: Time,
    /// The number of all its pings, so that an answer counts however often it was asked for meanwhile.
    seq: u32,
    /// Who was pinged and has not answered.
    told: Vec<PeerId>,
    /// Answers. A member may give several, so that one that has just crashed does not hold up a small cluster.
    heard: u32,
    over: bool,
    /// The name goes too: not so where another process keeps it.
    goodbye: bool,
}

/// As many acknowledgements as this make a goodbye safe: they relay it at once.
const ENOUGH: u32 = 3;
/// How often it is said again to others.
const AGAIN: Duration = Duration::from_millis(100);
/// At most this many are asked to acknowledge; past it only time ends the leave.
const MAX_TOLD: usize = 64;
/// Goodbyes that one who comes back is told of by one member, the latest: 256 of 30 bytes are seven packets.
const MAX_RETOLD: usize = 256;

impl Swim {
    /// Says goodbye to the cluster; [`Event::Gone`] follows once some members have it, or in time. Idempotent.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        self.stop(cx, true);
        let (peer, clock) = (self.id(), self.active.clock.tick());
        self.members.update(peer, |m| m.intent = clock);
        self.forget_news(peer);
        self.go_on_leaving(cx);
    }

    /// No more probing, refuting or joining: what is left is to say so.
    pub(crate) fn stop(&mut self, cx: &mut Context<'_, Self>, goodbye: bool) {
        let me = self.id();
        self.members.update(me, |m| {
            m.status = Status::Left;
            m.since = cx.now;
        });
        // Neighbours of a partial view were told by whoever knows them: that and what was said last is to leave before the process ends.
        let within = if self.is_partial() { AGAIN } else { self.config.leave_within };
        let seq = self.next_seq();
        self.active.leave = Some(Leave { until: cx.now + within, seq, told: vec![], heard: 0, over: false, goodbye });
        self.restart_probing(cx);
        for timer in [Timer::Probe, Timer::Suspicion, Timer::Join, Timer::Settle] {
            cx.cancel(timer);
        }
        self.flush(cx);
    }

    pub(crate) fn go_on_leaving(&mut self, cx: &mut Context<'_, Self>) {
        let enough = if self.is_partial() { ENOUGH } else { ENOUGH.min(self.members.live_count()) };
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else { return };
        if leave.over || leave.heard >= enough || cx.now >= leave.until {
            return self.gone(cx);
        }
        let again = leave.told.len() >= (self.members.live_count() as usize).min(MAX_TOLD);
        for peer in pick_live(&self.members, cx.rng, ENOUGH, |peer| !again && leave.told.contains(&peer)) {
            cx.send(peer, Message::Ping { seq: leave.seq, digest: self.members.digest() });
            if !leave.told.contains(&peer) {
                leave.told.push(peer);
            }
        }
        cx.set(Timer::Leave, AGAIN);
    }

    /// Every datagram of one that has left carries its goodbye, or it would speak for a living one (`fill`); on a stream it
    /// is said here.
    pub(crate) fn say_goodbye(&self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(goodbye) = self.goodbye() {
            let _ = cx.write(stream, Message::Update(goodbye));
        }
    }

    /// What one that has left says of itself.
    pub(crate) fn goodbye(&self) -> Option<Update> {
        self.active.leave.as_ref().filter(|leave| leave.goodbye).map(|_| self.tombstone(self.me()))
    }

    /// Somebody acknowledges what came with a goodbye.
    pub(crate) fn left_word_arrived(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, seq: u32) {
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else { return };
        let before = leave.told.len();
        leave.told.retain(|t| (*t, leave.seq) != (peer, seq));
        if leave.told.len() < before {
            leave.heard += 1;
            if leave.heard >= ENOUGH.min(self.members.live_count()) {
                self.gone(cx);
            }
        }
    }

    /// A member that was dead to this node is back, as this node was dead to it: the goodbyes that came meanwhile it may have
    /// missed, and views of the live do not show that. It is told, and so are those who come back after it.
    pub(crate) fn tell_who_left_since(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, dead: Time) {
        if !self.native() {
            return;
        }
        // Silence began before the verdict: a probe at the worst health, then the longest suspicion.
        let verdict = self.paced(suspicion_timeout(&self.config, self.members.count(), 0));
        let since = dead - (self.config.probe_every * u32::from(self.config.health_limit) + verdict);
        let mut left: Vec<_> = self.members.gone_ones().filter(|m| m.status == Status::Left && m.since >= since).collect();
        left.sort_unstable_by_key(|m| (std::cmp::Reverse(m.since), m.id()));
        let tombstones: Vec<Update> = left.into_iter().take(MAX_RETOLD).map(|m| self.tombstone(m)).collect();
        for tombstone in tombstones {
            cx.send(peer, Message::Update(tombstone.clone()));
            if !self.tells(tombstone.about()) {
                self.broadcast(cx, tombstone, Some(peer));
            }
        }
    }

    /// Somebody accuses one that left, and would call it dead for ever: it is told. Whether that was so.
    pub(crate) fn insists_on_goodbye(&self, cx: &mut Context<'_, Self>, from: Origin, peer: PeerId, incarnation: u64) -> bool {
        let held = self.members.get(peer).filter(|m| m.status == Status::Left && m.incarnation >= incarnation);
        let Some(held) = held.filter(|_| self.native()) else { return false };
        cx.reply(from.path, Message::Update(self.tombstone(held)));
        true
    }

    fn gone(&mut self, cx: &mut Context<'_, Self>) {
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else { return };
        cx.cancel(Timer::Leave);
        if !std::mem::replace(&mut leave.over, true) {
            cx.notify(Event::Gone);
        }
    }

    /// Declares a member left that cannot say so itself; `prune` forgets it as well. One that is alive refutes.
    ///
    /// # Errors
    /// [`Refused::Unknown`] if nobody has this name, [`Refused::Leaving`] after a leave.
    pub fn force_leave(&mut self, cx: &mut Context<'_, Self>, name: &str, prune: bool) -> Result<(), Refused> {
        if self.is_leaving() {
            return Err(Refused::Leaving);
        }
        let peer = PeerId::named(name);
        let known = self.member(peer).filter(|m| m.record.name() == name && peer != self.id());
        let incarnation = known.ok_or_else(|| Refused::Unknown(name.into()))?.incarnation;
        self.admit_recalled(peer);
        let clock = self.active.clock.tick();
        self.depart(cx, None, peer, incarnation, (clock, prune));
        self.remember_change(peer);
        self.broadcast(cx, Update::Left { peer, incarnation, clock, prune }, None);
        Ok(())
    }
}
