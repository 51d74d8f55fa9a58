//! Slows the protocol down when round trips grow.
//!
//! The configured timeouts assume that a round trip takes less than the probe timeout. On a
//! congested link it does not. Probes then fail, and the indirect probes, suspicions, refutations
//! and syncs that follow keep the link full. Lifeguard does not break this loop, because it
//! lengthens only the probe period.
//!
//! So each probe measures a round trip, even if its ack arrives after the probe has failed. The
//! estimate is the smaller of the last two samples: one prompt ack resets it. A slow ack is
//! followed by a ping to the nearest member, so the estimate rises only if the whole network is
//! slow, and not for a slow site. While 1.5 times the estimate exceeds the probe timeout, every
//! timeout and interval is multiplied by the excess. Failure detection then behaves as on a fast
//! network, only slower, and its traffic falls by the same factor.
//!
//! If only some peers are far away, the near ones keep resetting that estimate, and most probes of
//! the far ones would time out. A second estimate therefore smooths only the slow samples. It
//! lengthens the probe timeout, and the period of a probe that has timed out, but no other
//! interval.

use crate::{Member, Status, Swim, Timer};
use bruit_proto::{Context, Duration, PeerId, Peers, Time};

/// A slowdown of one, in thousandths.
const UNIT: u32 = 1_000;
/// The largest slowdown. On a LAN the probe period is then 16 s, so a node notices the end of an
/// overload within that time.
const MAX_SLOWDOWN: u32 = 16 * UNIT;
/// A round trip that would multiply the slowdown by this is checked against the nearest member. On
/// a LAN that starts at 600 ms, which is more than distance alone explains.
const RECHECK_FACTOR: u32 = 3;
/// Longer round trips count as this. They are more likely due to a pause than to a queue.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);
/// The maximum number of timed-out pings tracked. Periods lengthen after each failure, so eight
/// cover more than half a minute.
const MAX_OVERDUE: usize = 8;
/// An estimate is dropped after this many configured periods without a sample.
const SAMPLE_LIFETIME: u32 = 60;
/// For this many periods, a late ack stands in for the round trips that have not been measured.
const LATE_LIFETIME: u32 = 15;
/// The maximum number per period of each [`Limited`] check.
const MAX_CHECKS: [u32; 4] = [8, 4_096, 32, 256];

/// A check that is limited to so many per period.
#[derive(Clone, Copy)]
pub(crate) enum Limited {
    /// Every node pings every suspect, so without a limit a partition would cause n^2 pings at
    /// once. The suspects of a survey do not count, because its own rate limits them.
    LastCall,
    /// The pings that check other members' verdicts, one for each suspicion. The limit covers the
    /// loss of a third of 10,000 members.
    VerdictCheck,
    /// A connection that checks whether a suspect is paused.
    PauseCheck,
    /// The pings that check the deaths that a sync reports. A node can miss hundreds in a mass
    /// failure.
    SyncedDeath,
}

/// The round-trip estimate and the limits that follow from it.
pub(crate) struct Pacing {
    overdue: Vec<Overdue>,
    /// The last two samples, the newer one first. Zero stands for a round trip that needs no
    /// slowdown.
    samples: [Duration; 2],
    /// The peer of the newer sample, and when its ack arrived.
    sampled: (PeerId, Time),
    /// The slowdown factor, in thousandths.
    slowdown: u32,
    /// The smoothed round trip to far peers, or zero, and the time of its last sample.
    far: (Duration, Time),
    /// The last sample that exceeded the probe timeout, or zero, and its time.
    late: (Duration, Time),
    /// For each [`Limited`] check, when the current period ends and how many were made in it.
    checks: [(Time, u32); 4],
    /// No delta sync begins before this time.
    next_delta: Time,
}

bruit_data_structures::idle!(Pacing {
    overdue: Vec::new(),
    samples: [Duration::ZERO; 2],
    sampled: (PeerId::NONE, Time::ZERO),
    slowdown: UNIT,
    far: (Duration::ZERO, Time::ZERO),
    late: (Duration::ZERO, Time::ZERO),
    checks: [(Time::ZERO, 0); 4],
    next_delta: Time::ZERO,
});

/// A direct ping that has timed out, or that is not part of a probe.
struct Overdue {
    peer: PeerId,
    seq: u32,
    sent: Time,
}

impl Swim {
    /// Returns the configured interval between probes.
    pub fn probe_interval(&self) -> Duration {
        self.config.probe_every
    }

    /// Returns a recent round-trip time to some member, or zero if no ping has been acknowledged.
    pub fn round_trip(&self) -> Duration {
        self.members.round_trip()
    }

    /// Returns the last round trip that exceeded the probe timeout, or zero if none has lately.
    pub(crate) fn late_round_trip(&self) -> Duration {
        self.active.pacing.late.0
    }

    /// Returns the factor, from 1 to 16, by which slow round trips currently lengthen all timeouts
    /// and intervals.
    pub fn slowdown(&self) -> f64 {
        f64::from(self.active.pacing.slowdown) / f64::from(UNIT)
    }

    /// Scales a configured duration by the current slowdown.
    pub(crate) fn paced(&self, span: Duration) -> Duration {
        match self.active.pacing.slowdown {
            UNIT => span,
            slowdown => span * slowdown / UNIT,
        }
    }

    /// Returns the time that the slowdown adds to a configured duration. Zero on a healthy network.
    pub(crate) fn excess(&self, span: Duration) -> Duration {
        self.paced(span) - span
    }

    /// Returns whether the last round trip took more than a period, and was measured within the
    /// longest slowed period.
    pub(crate) fn is_congested(&self, now: Time) -> bool {
        let Pacing { samples, sampled, .. } = self.active.pacing;
        samples[0] > self.config.probe_every
            && now.since(sampled.1) <= self.config.probe_every * MAX_SLOWDOWN / UNIT
    }

    /// Returns the current probe timeout. Far peers raise it to at most three quarters of a period.
    pub(crate) fn probe_timeout(&self) -> Duration {
        let paced = self.paced(self.config.probe_timeout);
        let far = self.active.pacing.far.0;
        if far.is_zero() {
            paced
        } else {
            paced.max((far * 3 / 2).min(self.config.probe_every * 3 / 4))
        }
    }

    /// Returns how long a probe waits for `peer`. Suspecting a member that is known to be slow
    /// would only add to the queue that delays it.
    pub(crate) fn probe_timeout_for(&self, peer: PeerId) -> Duration {
        match self.active.outage_tolerance {
            Duration::ZERO => self.probe_timeout(),
            _ => self.probe_timeout().max(Peers::round_trip(self, peer) * 3 / 2),
        }
    }

    /// Postpones the next period if a probe waits longer than usual for its target.
    pub(crate) fn extend_period(&self, cx: &mut Context<'_, Self>, timeout: Duration) {
        if timeout > self.probe_timeout() {
            cx.set(Timer::Probe, timeout + self.probe_period());
        }
    }

    /// Ends the extension of a period once the probe's `target` has answered.
    pub(crate) fn restore_period(&self, cx: &mut Context<'_, Self>, target: PeerId) {
        if self.probe_timeout_for(target) > self.probe_timeout() {
            cx.set(Timer::Probe, self.probe_period());
        }
    }

    /// Returns the time left for indirect pings after a direct ping has timed out. If far peers
    /// have raised the probe timeout, the period is extended: an indirect ping takes two round
    /// trips, so it gets the increase twice.
    pub(crate) fn reserve_indirect_phase(
        &self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
    ) -> Duration {
        let paced = self.paced(self.config.probe_timeout);
        let increase = self.probe_timeout_for(target) - paced;
        let left = self.probe_period().saturating_sub(paced) + increase * 2;
        if !increase.is_zero() {
            cx.set(Timer::Probe, left);
        }
        left
    }

    /// Returns the current probe period. Poor local health and slow round trips usually have the
    /// same cause, so the larger of their factors applies, not their product.
    pub(crate) fn probe_period(&self) -> Duration {
        self.health.scale(self.config.probe_every).max(self.paced(self.config.probe_every))
    }

    /// Measures the round trip of a direct ping, however late its ack arrives.
    pub(crate) fn expect_late_ack(&mut self, peer: PeerId, seq: u32, sent: Time) {
        let overdue = &mut self.active.pacing.overdue;
        if overdue.len() == MAX_OVERDUE {
            overdue.remove(0);
        }
        overdue.push(Overdue { peer, seq, sent });
    }

    /// Returns the target of each recent ping that was lost, although that member stayed alive.
    pub fn lost_pings(&self, now: Time) -> impl Iterator<Item = PeerId> {
        let ages = MAX_ROUND_TRIP..self.config.probe_every * SAMPLE_LIFETIME;
        let is_lost = move |ping: &&Overdue| {
            let was_alive =
                |member: &Member| member.status == Status::Alive && member.since < ping.sent;
            ages.contains(&now.since(ping.sent))
                && self.members.get(ping.peer).is_some_and(was_alive)
        };
        self.active.pacing.overdue.iter().filter(is_lost).map(|ping| ping.peer)
    }

    /// Returns whether the ping `seq` is unanswered and has not timed out yet.
    pub(crate) fn awaits_ack(&self, now: Time, seq: u32) -> bool {
        self.active
            .pacing
            .overdue
            .iter()
            .any(|ping| ping.seq == seq && now.since(ping.sent) < self.probe_timeout())
    }

    /// Takes a round-trip sample if the ack answers a ping registered with
    /// [`expect_late_ack`](Swim::expect_late_ack).
    pub(crate) fn on_late_ack(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, seq: u32) {
        if let Some(i) =
            self.active.pacing.overdue.iter().position(|ping| (ping.peer, ping.seq) == (peer, seq))
        {
            let sent = self.active.pacing.overdue.remove(i).sent;
            self.end_isolation(cx);
            // A ping that has waited for a paused process does not measure the network.
            if self.active.suspicions.log.last_paused(peer, cx.now).is_none_or(|at| at < sent) {
                self.members.set_rtt(peer, sent, cx.now);
                self.on_round_trip(cx, peer, sent);
            }
        }
    }

    /// Updates the round-trip estimate when `peer` acknowledges a direct ping that was sent at
    /// `sent`.
    pub(crate) fn on_round_trip(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, sent: Time) {
        let measured = cx.now.since(sent);
        let sample =
            if measured * 3 / 2 > self.config.probe_timeout { measured } else { Duration::ZERO };
        let is_quiet = sample.is_zero() && self.active.pacing.samples == [Duration::ZERO; 2];
        if is_quiet || !self.adapts_to_round_trips() {
            return;
        }
        // An ack that takes longer than a period indicates a pause or congestion rather than
        // distance.
        if !sample.is_zero() && sample <= self.config.probe_every {
            let previous = self.active.pacing.far.0.max(self.config.probe_timeout * 2 / 3);
            self.active.pacing.far = (smooth(previous, sample), cx.now);
        }
        let pacing = &mut self.active.pacing;
        if sample > self.config.probe_timeout {
            pacing.late = (sample, cx.now);
        }
        // A peer that was paused answers several pings at once. They count as one sample.
        if pacing.sampled.0 != peer || pacing.sampled.1 <= sent {
            pacing.samples[1] = pacing.samples[0];
        }
        pacing.samples[0] = sample;
        pacing.sampled = (peer, cx.now);
        let before = pacing.slowdown;
        self.update_slowdown(cx);
        // The delay may concern only some members, or be over. The nearest one shows at once
        // whether it does.
        if self.slowdown_for(sample) >= RECHECK_FACTOR * before && !self.is_leaving() {
            let nearest = self.nearest_member().unwrap_or(peer);
            let seq = self.next_seq();
            self.send_ping(cx, nearest, seq);
            self.expect_late_ack(nearest, seq, cx.now);
        }
    }

    fn nearest_member(&self) -> Option<PeerId> {
        let alive = self.members.iter_overrides().filter(|member| member.status == Status::Alive);
        let (_, peer) = alive.filter_map(|member| Some((member.rtt()?.0, member.id()))).min()?;
        Some(peer)
    }

    /// Returns the slowdown at which the probe timeout is 1.5 times `round_trip`.
    fn slowdown_for(&self, round_trip: Duration) -> u32 {
        let needed = (round_trip * 3 / 2).as_micros() * u128::from(UNIT);
        let slowdown = needed / self.config.probe_timeout.as_micros().max(1);
        slowdown.clamp(UNIT.into(), MAX_SLOWDOWN.into()) as u32
    }

    /// Drops the estimates that no peer has confirmed for a long time.
    pub(crate) fn expire_round_trips(&mut self, cx: &mut Context<'_, Self>) {
        let Pacing { samples, sampled, far, late, .. } = self.active.pacing;
        let lifetime = self.config.probe_every * SAMPLE_LIFETIME;
        if !far.0.is_zero() && cx.now.since(far.1) > lifetime {
            self.active.pacing.far.0 = Duration::ZERO;
        }
        if !late.0.is_zero() && cx.now.since(late.1) > self.config.probe_every * LATE_LIFETIME {
            self.active.pacing.late.0 = Duration::ZERO;
        }
        if samples != [Duration::ZERO; 2] && cx.now.since(sampled.1) > lifetime {
            self.active.pacing.samples = [Duration::ZERO; 2];
            self.update_slowdown(cx);
        }
    }

    /// Discards the tracked pings after a local pause, because acks buffered in the socket do not
    /// measure the network.
    pub(crate) fn forget_overdue_pings(&mut self) {
        if let Some(active) = self.active.get_mut() {
            active.pacing.overdue.clear();
        }
    }

    fn update_slowdown(&mut self, cx: &mut Context<'_, Self>) {
        let [newer, older] = self.active.pacing.samples;
        let new = self.slowdown_for(newer.min(older));
        let old = std::mem::replace(&mut self.active.pacing.slowdown, new);
        if new == old || self.is_leaving() {
            return;
        }
        if new < old {
            // Running suspicions keep the fraction of their time that is left. Otherwise they would
            // all expire now.
            self.active.suspicions.rescale(cx.now, |elapsed| elapsed * new / old);
        }
        self.schedule_suspicion_timer(cx);
        let awaited =
            self.probe.target().map(|target| self.probe_timeout_for(target) - self.probe_timeout());
        cx.set(Timer::Probe, self.probe_period() + awaited.unwrap_or_default());
    }

    /// Counts a check, and returns whether it is within the limit for the current period.
    pub(crate) fn admit_check(&mut self, check: Limited, now: Time) -> bool {
        let period = self.paced(self.config.probe_every);
        let (until, count) = &mut self.active.pacing.checks[check as usize];
        if now >= *until {
            *until = now + period;
            *count = 0;
        }
        *count += 1;
        *count <= MAX_CHECKS[check as usize]
    }

    /// Returns whether a delta sync may begin now. Always `true` on a healthy network.
    pub(crate) fn admit_delta(&mut self, now: Time) -> bool {
        let pause = self.excess(self.config.probe_every);
        if pause.is_zero() {
            return true;
        }
        let is_due = now >= self.active.pacing.next_delta;
        if is_due {
            self.active.pacing.next_delta = now + pause;
        }
        is_due
    }
}

/// Moves an estimate towards a sample: quickly upwards, so that it covers the farthest peers, but
/// by at most half of its value.
fn smooth(estimate: Duration, sample: Duration) -> Duration {
    if sample > estimate {
        estimate + (sample - estimate).min(estimate) / 2
    } else {
        estimate - (estimate - sample) / 8
    }
}
