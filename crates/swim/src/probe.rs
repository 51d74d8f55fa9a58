use crate::reachability::Reachability;
use crate::suspicion_log::{Step, Tried, step};
use crate::user_ping::UserPing;
use crate::{Event, Message, Order, Swim, Timer, earlier, pick_live};
use bruit_kit::Permutation;
use bruit_proto::{Class, Context, Duration, Origin, Path, PeerId, StreamId, StreamNews, Time, Wall, Why, mix, mutant};

/// Pings relayed for others at once: 256, which is what 80 neighbours with k = 3 could ask for in one timeout.
const MAX_RELAYS: usize = 256;

/// Missed periods that are made up for. Catching up doubles the probe rate, which should not last long after an overload.
const MAX_CATCH_UP: u64 = 8;

/// Whom this node probes, and for whom it does.
#[derive(Default)]
pub(crate) struct Probe {
    /// Number of the last period that had a probe.
    period: u64,
    seq: u32,
    current: Option<Current>,
    /// Periods in a row in which nobody answered.
    pub(crate) unanswered: u32,
}

/// The probe of this period.
struct Current {
    target: PeerId,
    seq: u32,
    /// When it began, in milliseconds modulo 2^16: it is read only until the direct ping times out, within 65 s.
    began: u16,
    /// Whether it is the second of its period: there is no third.
    second: bool,
    /// Set once the direct ping was not answered in time.
    indirect: Option<Box<Indirect>>,
}

/// What is tried when a direct ping fails.
#[derive(Default)]
struct Indirect {
    /// The number of these further pings. It differs from that of the first, whose ack thus measures a round trip.
    seq: u32,
    helpers: Vec<PeerId>,
    nacks: Vec<PeerId>,
    stream: Option<StreamId>,
    /// Neither a datagram nor a stream can reach it any more in this period.
    stream_failed: bool,
    /// The target's host accepted or refused the connection.
    host_responded: bool,
    /// What was tried, for whoever asks why.
    steps: Vec<Step>,
}

impl Probe {
    /// Of the probe under way.
    pub(crate) fn target(&self) -> Option<PeerId> {
        self.current.as_ref().map(|current| current.target)
    }
}

impl Current {
    fn began(&self, now: Time) -> Time {
        now - Duration::from_millis(millis(now).wrapping_sub(self.began).into())
    }

    fn is_answered_by(&self, seq: u32) -> bool {
        seq == self.seq || self.indirect.as_ref().is_some_and(|indirect| seq == indirect.seq)
    }

    /// One more step of a probe that has come to its helpers.
    fn step(&mut self, at: Time, what: Tried) {
        if let Some(indirect) = &mut self.indirect {
            step(&mut indirect.steps, at, what);
        }
    }
}

/// Milliseconds modulo 2^16.
fn millis(now: Time) -> u16 {
    (now.0 / 1000) as u16
}

/// Pings that are no probes of this node's own.
pub(crate) struct PingRelays {
    /// For others.
    relays: Vec<Relay>,
    /// For the user.
    pub(crate) asked: Vec<UserPing>,
}

bruit_kit::idle!(PingRelays { relays: Vec::new(), asked: Vec::new() });

/// A ping made for somebody else (SWIM section 3.1).
struct Relay {
    seq: u32,
    asker: Path,
    theirs: u32,
    until: Time,
}

impl Swim {
    /// The first probe comes at a random moment of the first period: nodes that start together do not probe together.
    pub(crate) fn start_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.seq = cx.rng.below(1 << 14);
        let wait = cx.rng.between(Duration::ZERO, self.config.probe_every);
        cx.set(Timer::Probe, wait);
    }

    /// Forgets the probe under way: this node stood still, so silence means nothing.
    pub(crate) fn restart_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.drop_probe(cx);
        if !self.active.ping_relays.relays.is_empty() {
            self.active.ping_relays.relays.clear();
        }
        cx.cancel(Timer::Relay);
        cx.set(Timer::Probe, self.config.probe_every);
    }

    /// Another process took the place of this member, or it is forgotten: silence so far says nothing about who is there now.
    pub(crate) fn cease_probing(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.probe.target() == Some(peer) {
            self.drop_probe(cx);
        }
    }

    fn drop_probe(&mut self, cx: &mut Context<'_, Self>) {
        cx.cancel(Timer::Indirect);
        if let Some(stream) = self.probe.current.take().and_then(|c| c.indirect?.stream) {
            cx.close(stream);
        }
    }

    pub(crate) fn next_seq(&mut self) -> u32 {
        self.probe.seq = self.probe.seq.wrapping_add(1);
        self.probe.seq
    }

    /// The number of the last ping.
    pub(crate) fn last_seq(&self) -> u32 {
        self.probe.seq
    }

    /// A protocol period (SWIM section 3.1): ends the last probe, begins the next.
    pub(crate) fn begin_period(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        if self.probe.current.is_some() {
            self.probe_failed(cx);
        }
        self.expire_round_trips(cx);
        cx.set(Timer::Probe, self.probe_period());
        self.maintain(cx);
        self.probe_somebody(cx, false);
    }

    fn probe_somebody(&mut self, cx: &mut Context<'_, Self>, second: bool) {
        let Some(target) = self.next_target(cx) else {
            // Nobody is left whose silence could speak against this node.
            self.health.better();
            self.probe.unanswered = 0;
            return;
        };
        let seq = self.next_seq();
        self.probe.current = Some(Current { target, seq, began: millis(cx.now), second, indirect: None });
        self.probes += 1;
        self.send_ping(cx, target, seq);
        cx.set(Timer::Indirect, self.probe_timeout());
    }

    /// A ping; one that is suspected is told so with it (Lifeguard section IV-C, the buddy system).
    pub(crate) fn send_ping(&mut self, cx: &mut Context<'_, Self>, target: PeerId, seq: u32) {
        cx.send(target, Message::Ping { seq, digest: self.digest_to_show() });
        if let Some(accusation) = self.active.suspicions.as_update(target).filter(|_| self.config.buddy) {
            cx.send(target, Message::Update(accusation));
        }
    }

    /// Round-robin in random order (SWIM section 4.3), and by default together: whom a node probes follows from the number of the
    /// period, its own place on the ring of ids and the size of its view.
    ///
    /// In period t everybody probes whoever stands `offset(t)` places after it, where a lap of offsets is a keyed
    /// permutation of `0..n-1` and each lap has another key. So everybody is probed once in every period, not e^-1 of
    /// all by nobody: the first probe of a crashed member comes within one period instead of one on average. Each
    /// meets each once in a lap, so between two probes lie at most 2N-1 periods while the membership stands. The
    /// number comes from the wall clock; where clocks or views differ, targets are as good as random.
    fn next_target(&mut self, cx: &mut Context<'_, Self>) -> Option<PeerId> {
        let others = u64::from(self.members.live_count());
        let slots = others - u64::from(others > 1 && mutant("probe order skips the last slot"));
        if slots == 0 {
            return None;
        }
        let (shared, last) = (self.config.order == Order::Shared, self.probe.period);
        let (period, own) = if shared { (self.period(cx.wall), 0) } else { (last + 1, self.id().0) };
        // A number that was missed, because health made a period long, is made up for: its member would wait a lap. And a
        // clock that stands or was set back a little must not probe the same member again and again.
        let tolerated = if period > last { (2 * slots).min(MAX_CATCH_UP) } else { 2 * slots };
        let period = if period.abs_diff(last) <= tolerated { last + 1 } else { period };
        self.probe.period = period;
        let lap = Permutation::new(mix((period / slots) ^ own) ^ slots, slots as u32);
        Some(self.members.nth_after_me(lap.get((period % slots) as u32)))
    }

    fn period(&self, wall: Wall) -> u64 {
        wall.0 / (self.config.probe_every.as_millis() as u64).max(1)
    }

    /// A probe was answered early: if this node is behind the others, it probes one more in this period.
    fn catch_up(&mut self, cx: &mut Context<'_, Self>) {
        let behind = self.config.order == Order::Shared && self.period(cx.wall) > self.probe.period;
        if behind && self.excess(self.config.probe_every).is_zero() && !self.is_leaving() {
            self.probe_somebody(cx, true);
        }
    }

    /// No direct ack in time: k helpers and, in parallel, a ping by stream (memberlist's fallback for hosts that lose
    /// datagrams only).
    pub(crate) fn ask_helpers(&mut self, cx: &mut Context<'_, Self>) {
        let Some(current) = &self.probe.current else { return };
        let (target, first_seq, began) = (current.target, current.seq, current.began(cx.now));
        // Unlike memberlist, the direct ping is repeated beside the indirect ones. A lost packet is the likeliest reason for
        // silence, and a suspicion costs the whole cluster what a ping costs two nodes.
        let again = self.native();
        if let Some(seq) = current.indirect.as_ref().map(|indirect| indirect.seq) {
            self.send_ping(cx, target, seq);
            return self.probe.current.iter_mut().for_each(|current| current.step(cx.now, Tried::Ping));
        }
        let seq = if again { self.next_seq() } else { first_seq };
        self.expect_late_ack(target, first_seq, began);
        if again {
            self.send_ping(cx, target, seq);
            cx.set(Timer::Indirect, self.probe_timeout() / 2);
        }
        let deadline = self.probe_period().saturating_sub(self.probe_timeout()).max(self.probe_timeout());
        let Some(current) = &mut self.probe.current else { return };
        self.active.counters.probes_indirect += 1;
        let indirect = current.indirect.insert(Box::new(Indirect { seq, ..Indirect::default() }));
        step(&mut indirect.steps, began, Tried::Ping);
        if again {
            step(&mut indirect.steps, cx.now, Tried::Ping);
        }
        indirect.helpers = pick_live(&self.members, cx.rng, self.config.helpers, |p| p == target);
        for helper in &indirect.helpers {
            cx.send(*helper, Message::PingReq { seq, target });
            step(&mut indirect.steps, cx.now, Tried::Helper(*helper));
        }
        step(&mut indirect.steps, cx.now, Tried::Stream);
        let stream = cx.open(target, Class::Ask, deadline);
        cx.label(stream, "probe over TCP");
        let digest = self.members.digest();
        match cx.write(stream, Message::Ping { seq, digest }) {
            Ok(()) => indirect.stream = Some(stream),
            Err(_) => {
                indirect.stream_failed = true;
                step(&mut indirect.steps, cx.now, Tried::StreamFailed);
            }
        }
    }

    /// News of the fallback ping's stream.
    pub(crate) fn probe_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        let indirect = self.probe.current.as_mut().and_then(|c| c.indirect.as_mut());
        if let Some(indirect) = indirect.filter(|i| i.stream == Some(stream)) {
            indirect.host_responded |= matches!(what, StreamNews::Opened | StreamNews::Closed(Why::Refused));
            if what == StreamNews::Opened {
                return;
            }
            indirect.stream = None;
            indirect.stream_failed = true;
            step(&mut indirect.steps, cx.now, Tried::StreamFailed);
            self.fail_early(cx);
        }
    }

    /// All helpers nacked and the stream failed: nothing more can come in this period.
    fn fail_early(&mut self, cx: &mut Context<'_, Self>) {
        let over = |i: &Indirect| i.stream_failed && !i.helpers.is_empty() && i.nacks.len() == i.helpers.len();
        let indirect = self.probe.current.as_ref().and_then(|c| c.indirect.as_deref());
        if self.nacks_accuse() && indirect.is_some_and(over) {
            self.probe_failed(cx);
        }
    }

    /// Nobody reached the target in this period.
    fn probe_failed(&mut self, cx: &mut Context<'_, Self>) {
        let Some(current) = &mut self.probe.current else { return };
        let target = current.target;
        current.step(cx.now, Tried::Silence);
        let got_response =
            current.indirect.as_ref().is_some_and(|indirect| indirect.host_responded || !indirect.nacks.is_empty());
        let (helpers, nacks, steps) =
            current.indirect.take().map_or((0, vec![], vec![]), |i| (i.helpers.len(), i.nacks, i.steps));
        let health = self.health.score();
        let missed = if helpers == 0 { 1 } else { helpers - nacks.len() };
        self.health.worse(missed as u8);
        self.active.counters.probes_failed += 1;
        self.active.reachability.got_response = got_response;
        self.probe.unanswered += 1;
        let reason = match (helpers, nacks.len()) {
            (0, _) => "no answer",
            (_, 0) => "no answer, and none from the helpers",
            _ => "no answer, and the helpers got none either",
        };
        cx.report(target, "probe", reason);
        let mut accusers = vec![self.id()];
        if self.nacks_accuse() {
            accusers.extend(nacks);
        }
        self.drop_probe(cx);
        let probed = self.members.get(target).filter(|m| m.is_live());
        if let Some(incarnation) = probed.map(|m| m.incarnation) {
            self.accuse(cx, target, incarnation, &accusers, None);
            self.active.suspicions.cases.probed(target, steps, health);
        }
    }

    pub(crate) fn on_ping(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32, digest: u32) {
        cx.reply(from.path, Message::Ack { seq, digest: self.digest_to_show() });
        match from.path.stream() {
            Some(stream) => {
                self.say_goodbye(cx, stream);
                cx.close(stream);
            }
            None => {
                self.observe(Reachability::on_datagram_ping);
                from.peer.into_iter().for_each(|peer| self.pinged(cx.now, peer));
                self.compare(cx, from, digest);
            }
        }
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32, digest: u32) {
        if from.path.stream().is_none() {
            self.observe(Reachability::on_datagram_ack);
            self.answered(cx.now, seq);
            from.peer.into_iter().for_each(|peer| self.on_late_ack(cx, peer, seq));
            self.compare(cx, from, digest);
            if digest == self.digest_to_show() {
                self.agrees(cx, seq);
            }
        }
        if from.peer.is_some_and(|peer| self.answers_ping(cx, peer, seq)) {
            return;
        }
        if let Some(i) = self.active.ping_relays.relays.iter().position(|r| r.seq == seq) {
            let relay = self.active.ping_relays.relays.swap_remove(i);
            let answer = Message::Ack { seq: relay.theirs, digest: self.digest_to_show() };
            return cx.reply(relay.asker, answer);
        }
        if let Some(current) = self.probe.current.as_ref().filter(|current| current.is_answered_by(seq)) {
            let (target, second, began, is_prompt) =
                (current.target, current.second, current.began(cx.now), current.indirect.is_none());
            self.drop_probe(cx);
            self.health.better();
            if is_prompt {
                self.on_round_trip(cx, target, began);
            } else if from.path.stream().is_some() {
                self.active.reachability.on_tcp_ack(target);
                cx.report(target, "probe over UDP", "no answer, although the peer answers over TCP");
            }
            self.end_isolation(cx);
            if !second {
                self.catch_up(cx);
            }
        } else if let Some(peer) = from.peer {
            self.left_word_arrived(cx, peer, seq);
        }
    }

    /// A probe was answered, in time or not.
    pub(crate) fn end_isolation(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.unanswered = 0;
        if self.active.isolation.isolated {
            self.active.isolation.isolated = false;
            cx.notify(Event::Isolated(false));
        }
    }

    pub(crate) fn on_ping_req(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32, target: PeerId) {
        if target == self.id() {
            return cx.reply(from.path, Message::Ack { seq, digest: self.digest_to_show() });
        }
        if self.members.status(target).is_none() {
            return; // cannot tell: the asker counts a missing nack
        }
        if self.active.ping_relays.relays.len() >= MAX_RELAYS {
            self.active.counters.relays_refused += 1;
            return;
        }
        let mine = self.next_seq();
        // Lifeguard section IV-A: the nack leaves at 80 % of the timeout, in both dialects. memberlist waits for all of it: with
        // its own settings that nack comes after the end of the period in which it would count.
        let until = cx.now + self.probe_timeout() * 4 / 5;
        self.active.ping_relays.relays.push(Relay { seq: mine, asker: from.path, theirs: seq, until });
        self.send_ping(cx, target, mine);
        self.wait_for_relays(cx);
    }

    fn wait_for_relays(&mut self, cx: &mut Context<'_, Self>) {
        let next = self.active.ping_relays.relays.iter().fold(None, |next, r| earlier(next, Some(r.until)));
        match next {
            Some(at) => cx.set(Timer::Relay, at.since(cx.now)),
            None => cx.cancel(Timer::Relay),
        }
    }

    /// The targets of relayed pings are silent: their askers hear that we, at least, are there.
    pub(crate) fn nack_relays(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        self.active.ping_relays.relays.retain(|relay| {
            let waits = relay.until > now;
            if !waits {
                cx.reply(relay.asker, Message::Nack { seq: relay.theirs });
            }
            waits
        });
        self.wait_for_relays(cx);
    }

    pub(crate) fn on_nack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(helper) = from.peer else { return };
        let indirect = self.probe.current.as_mut().and_then(|current| current.indirect.as_mut());
        let Some(indirect) = indirect.filter(|indirect| indirect.seq == seq) else { return };
        if indirect.helpers.contains(&helper) && !indirect.nacks.contains(&helper) {
            indirect.nacks.push(helper);
            step(&mut indirect.steps, cx.now, Tried::Nack(helper));
            self.fail_early(cx);
        }
    }
}
