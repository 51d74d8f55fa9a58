//! SWIM's failure detection: ping a member, ask others to ping it, and then suspect it.
//!
//! 1. In each period, a node pings the next member in a shuffled order (`begin_period`,
//!    `next_target`). The member replies with an ack (`on_ping`), which ends the probe (`on_ack`).
//! 2. If no ack arrives in time, the node asks k other members to ping the target (`ask_helpers`).
//! 3. Each of these *helpers* pings the target (`on_ping_req`), and relays its ack (`relay_ack`).
//! 4. If there is no ack by the end of the period, the target becomes a *suspect* (`probe_failed`).
//!
//! A call that is marked "Extension" is not part of the paper, and can be skipped on first reading.
//! "Lifeguard" is a later paper that makes SWIM suspect fewer healthy members.
//!
//! This file ends at the suspicion. For its spread, refutation and timeout, see `suspicion.rs`.

mod control;
mod hooks;
mod indirect;
mod order;
mod slow;
mod start_time;

pub(crate) use slow::SlowProbe;

use crate::relay::Relay;
use crate::{Message, Order, Swim, Timer, pick_live};
use bruit_data_structures::Permutation;
use bruit_proto::{Context, Origin, Path, PeerId, Wall, mix};
use indirect::Indirect;
use order::ProbeOrder;
use start_time::StartTime;

/// The state of the failure detector's probes.
#[derive(Default)]
pub(crate) struct Probe {
    order: ProbeOrder,
    /// The sequence number of the last ping.
    seq: u32,
    current: Option<ActiveProbe>,
    /// Extension: the number of consecutive failed probes, which shows that a node is isolated.
    pub(crate) unanswered: u32,
}

/// A probe in flight.
struct ActiveProbe {
    target: PeerId,
    /// The target's incarnation at the start: a number that the target raises to refute a
    /// suspicion. A failure says nothing about a later incarnation.
    incarnation: u64,
    seq: u32,
    started: StartTime,
    /// Extension: whether this is the second probe of its period, which a node sends to catch up
    /// when it is behind schedule. There is never a third.
    is_catch_up: bool,
    /// The record of the indirect phase (step 2). Set once the direct ping has timed out.
    indirect: Option<Box<Indirect>>,
}

// `lib.rs` passes each timer and message to its handler:
//
//   Timer::Probe    -> begin_period       Message::Ping    -> on_ping
//   Timer::Indirect -> on_ping_timeout    Message::Ack     -> on_ack
//                                         Message::PingReq -> on_ping_req
impl Swim {
    /// Starts a protocol period (SWIM section 3.1): fails any unanswered probe and sends the next
    /// one.
    pub(crate) fn begin_period(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        if let Some(unanswered) = self.probe.current.take() {
            self.probe_failed(cx, unanswered);
        }
        self.schedule_next_period(cx); // Sets `Timer::Probe`.
        // Extension: periodic upkeep. Rarely, it uses this period to finish a slow member's probe.
        let is_period_used = self.run_periodic_work(cx);
        if !is_period_used {
            let is_catch_up = false;
            self.start_probe(cx, is_catch_up);
        }
        // Extension: also ping the members that have lately answered only over TCP or a helper.
        self.ping_watched(cx);
    }

    /// Pings the next member, and sets the timeout for its ack (`Timer::Indirect`).
    fn start_probe(&mut self, cx: &mut Context<'_, Self>, is_catch_up: bool) {
        let Some(target) = self.next_target(cx.wall) else {
            // Extension: `health` is Lifeguard's score of this node's own trouble. A score above 0
            // lengthens its timeouts. Without peers no probe can fail, so the score recovers.
            self.health.lower();
            self.probe.unanswered = 0;
            return;
        };
        let timeout = self.probe_timeout_for(target);
        if timeout > self.probe_period() {
            // Extension: the probe of a very slow member runs alongside the regular probes.
            self.start_slow_probe(cx, target, is_catch_up);
            return;
        }
        self.probe.current = Some(self.ping_target(cx, target, is_catch_up));
        cx.set(Timer::Indirect, timeout);
        // Extension: a member that needs a longer timeout also gets a longer period.
        self.extend_period(cx, timeout);
    }

    /// Selects the next probe target, round-robin in random order (SWIM section 4.3).
    ///
    /// A *cycle* gives each other member one turn, and each cycle is shuffled anew. With stable
    /// membership, two turns of a member are therefore at most 2N-1 periods apart. (Extension: a
    /// member whose ping timeout exceeds a period is not always probed in its turn.)
    fn next_target(&mut self, wall: Wall) -> Option<PeerId> {
        let others = order::cycle_length(self.members.live_count());
        if others == 0 {
            return None;
        }
        let (turn, seed) = match self.config.order {
            // The paper's rule: each node counts its own turns, and shuffles in its own way.
            Order::Own => (self.probe.order.next_turn(), self.id().0),
            // Extension: all nodes shuffle alike, so each member is probed in every period.
            Order::Shared => {
                (self.probe.order.next_shared_turn(self.period_number(wall), others), 0)
            }
        };
        // Positions count the other live members in the order of their ids, from this node on.
        Some(self.members.nth_after_me(shuffled_position(seed, turn, others)))
    }

    /// Sends the direct ping of a new probe, and returns that probe.
    fn ping_target(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        is_catch_up: bool,
    ) -> ActiveProbe {
        let incarnation = self.members.get(target).expect("the target is a member").incarnation;
        let seq = self.next_seq();
        self.probes += 1;
        self.send_ping(cx, target, seq);
        let started = StartTime::new(cx.now);
        ActiveProbe { target, incarnation, seq, started, is_catch_up, indirect: None }
    }

    /// Answers a ping with an ack that has the same sequence number.
    ///
    /// Extension: pings and acks carry a `digest`, a hash of the sender's member list.
    pub(crate) fn on_ping(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        self.send_ack(cx, from.path, seq);
        // Extension: other mechanisms learn from the ping, such as whether the member lists differ.
        self.note_ping(cx, from, digest);
    }

    /// Passes an ack to whatever sent the ping with its sequence number. An ack that a helper has
    /// relayed ends the probe just as the target's own does.
    pub(crate) fn on_ack(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        // Extension: other mechanisms learn from the ack, and some send pings of their own.
        self.note_ack(cx, from, seq, digest);
        if self.complete_user_ping(cx, from, seq) || self.relay_ack(cx, seq) {
            // This node sent the ping for its user, or as the helper of another member.
            return;
        }
        if let Some(probe) = self.probe.current.take_if(|probe| probe.is_answered_by(seq)) {
            self.probe_succeeded(cx, probe, from, digest);
        } else if let Some(peer) = from.peer {
            // Extension: a node that leaves waits for acks too.
            self.on_leave_ack(cx, peer, seq);
        }
    }

    /// Ends a probe that got an ack, and lowers the local health score (Lifeguard section IV-A).
    fn probe_succeeded(
        &mut self,
        cx: &mut Context<'_, Self>,
        probe: ActiveProbe,
        from: Origin,
        digest: u32,
    ) {
        // Extension: if the period was lengthened for this target, restore its normal length.
        self.restore_period(cx, probe.target);
        cx.cancel(Timer::Indirect);
        // Extension: end the ping over TCP, if there is one.
        probe.close_stream(cx);
        self.health.lower();
        // Extension: measure the round trip, and catch up with the shared schedule.
        self.note_success(cx, &probe, from, digest);
    }

    /// Handles the timeout of a direct ping, which begins the indirect phase.
    pub(crate) fn on_ping_timeout(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(probe) = self.probe.current.take_if(|probe| probe.indirect.is_none()) {
            self.ask_helpers(cx, probe);
        } else {
            // Extension: during the indirect phase, the same timer repeats the direct ping.
            self.retry_ping(cx);
        }
    }

    /// Asks k random members, the helpers, to ping the target and relay its ack (SWIM section 3.1).
    fn ask_helpers(&mut self, cx: &mut Context<'_, Self>, mut probe: ActiveProbe) {
        let target = probe.target;
        // The record of this phase: its sequence number, its helpers and their answers.
        let mut indirect = self.begin_indirect_phase(cx.now, &probe);
        // Extension: repeat the direct ping, in case it was lost.
        self.begin_ping_retries(cx, target, &mut indirect);
        // Extension: the helpers of a distant member get more than the rest of the period.
        let time_left = self.reserve_indirect_phase(cx, target);
        let k = self.config.helpers;
        let skip_target = |peer| peer == target;
        let helpers = self
            .helpers_after_mass_failure(cx.rng, target) // Extension: normally `None`.
            .unwrap_or_else(|| pick_live(&self.members, cx.rng, k, skip_target));
        for helper in &helpers {
            cx.send(*helper, Message::PingReq { seq: indirect.seq, target });
        }
        indirect.set_helpers(cx.now, helpers);
        // Extension: also try TCP, for hosts that lose only datagrams.
        self.ping_over_tcp(cx, target, &mut indirect, time_left);
        probe.indirect = Some(indirect);
        self.probe.current = Some(probe);
    }

    /// Acts as a helper: pings `target` for the requester, and remembers where to relay the ack.
    pub(crate) fn on_ping_req(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        requester_seq: u32,
        target: PeerId,
    ) {
        if target == self.id() {
            self.send_ack(cx, from.path, requester_seq);
            return;
        }
        // Extension: a helper may decline, for example if it has too many pings in flight.
        if !self.admit_relay(cx.now, target) {
            return;
        }
        let seq = self.next_seq();
        let deadline = self.nack_deadline(cx.now, target);
        self.add_relay(Relay { seq, requester: from.path, requester_seq, deadline });
        // A target that is not in the member list has no address to ping.
        if self.members.status(target).is_some() {
            self.send_ping(cx, target, seq);
        }
        // A relay that has no ack by its deadline is dropped. Extension (Lifeguard): the helper
        // then sends the requester a *nack*, which shows that the helper itself is reachable.
        self.schedule_relay_timer(cx);
    }

    /// Passes an ack on to the member that asked for the ping. Returns `false` if none did.
    pub(crate) fn relay_ack(&mut self, cx: &mut Context<'_, Self>, seq: u32) -> bool {
        let Some(relay) = self.take_relay(seq) else { return false };
        self.send_ack(cx, relay.requester, relay.requester_seq);
        true
    }

    /// Ends a probe that got no ack, and suspects the target (SWIM section 4.2).
    fn probe_failed(&mut self, cx: &mut Context<'_, Self>, probe: ActiveProbe) {
        let ActiveProbe { target, incarnation, indirect, .. } = probe;
        let indirect = indirect.map(|indirect| indirect.end(cx.now)).unwrap_or_default();
        // Extension (Lifeguard IV-A): if the helpers are silent too, the fault may be local.
        let health_before = self.health.score();
        self.health.raise(indirect.health_penalty());
        // Extension: look for signs of isolation or of a mass failure.
        self.note_failure(cx, target, &indirect);
        cx.report(target, "probe", indirect.failure_reason());
        cx.cancel(Timer::Indirect);
        let mut accusers = vec![self.id()];
        if self.nacks_accuse() {
            // Extension: each helper that sent a nack confirms the suspicion.
            accusers.extend(indirect.nacks);
        }
        if self.members.get(target).is_some_and(|m| m.is_live() && m.incarnation == incarnation) {
            // Mark the target as a suspect, and gossip that. Unless the target refutes it in time
            // with a higher incarnation, it is declared dead.
            let received_from = None; // The suspicion starts here, and did not arrive by gossip.
            self.accuse(cx, target, incarnation, &accusers, received_from);
            // Extension: record the probe's steps, so that an operator can see why it failed.
            self.log_failed_probe(target, indirect.steps, health_before);
        }
    }

    pub(crate) fn send_ping(&mut self, cx: &mut Context<'_, Self>, target: PeerId, seq: u32) {
        cx.send(target, Message::Ping { seq, digest: self.advertised_digest() });
        // Extension (Lifeguard): a suspect is also sent the suspicion, so that it can refute it.
        self.tell_suspect(cx, target);
    }

    fn send_ack(&self, cx: &mut Context<'_, Self>, to: Path, seq: u32) {
        cx.reply(to, Message::ack(seq, self.advertised_digest()));
    }

    pub(crate) fn next_seq(&mut self) -> u32 {
        self.probe.seq = self.probe.seq.wrapping_add(1);
        self.probe.seq
    }
}

/// Returns the position, below `others`, of the member whose turn it is. No shuffled list is
/// stored: each cycle has a pseudo-random permutation, computed from its number and the seed.
fn shuffled_position(seed: u64, turn: u64, others: u32) -> u32 {
    let length = u64::from(others);
    let cycle = turn / length;
    let shuffle = Permutation::new(mix(cycle ^ seed) ^ length, others);
    shuffle.get((turn % length) as u32)
}

impl ActiveProbe {
    /// Returns whether `seq` is that of the direct ping or of the indirect phase.
    fn is_answered_by(&self, seq: u32) -> bool {
        seq == self.seq || self.indirect.as_ref().is_some_and(|indirect| seq == indirect.seq)
    }
}
