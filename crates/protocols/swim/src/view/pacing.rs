//! Slows the protocol down when round trips grow.
//!
//! The configured timeouts assume that a round trip takes less than the probe timeout. On a
//! congested link it does not. Probes then fail, and the indirect probes, suspicions, refutations
//! and syncs that follow keep the link full. Lifeguard does not break this loop, because it
//! lengthens only the probe period.
//!
//! So each probe measures a round trip, even if its ack arrives after the probe has failed. The
//! estimate is the smaller of the last two samples: one prompt ack resets it. A slow ack is
//! followed by a ping to the promptest member, so the estimate rises only if the whole network is
//! slow, and not for a slow site. While 1.5 times the estimate exceeds the probe timeout, every
//! timeout and interval is multiplied by the excess. Failure detection then behaves as on a fast
//! network, only slower, and its traffic falls by the same factor.
//!
//! If only some peers are far away, the near ones keep resetting that estimate, and most probes of
//! the far ones would time out. A second estimate therefore smooths only the slow samples. It
//! lengthens the probe timeout, and the period of a probe that has timed out, but no other
//! interval.

use super::health::Health;
use super::members::Members;
use crate::{Config, Member};
use bruit_proto::{Duration, PeerId, Time};

/// A slowdown of one, in thousandths.
const UNIT: u32 = 1_000;
/// The largest slowdown. On a LAN the probe period is then 16 s, so a node notices the end of an
/// overload within that time.
const MAX_SLOWDOWN: u32 = 16 * UNIT;
/// A round trip that would multiply the slowdown by this is checked against the promptest member.
/// On a LAN that starts at 600 ms, which is more than distance alone explains.
const RECHECK_FACTOR: u32 = 3;
/// Longer round trips count as this. They are more likely due to a pause than to a queue.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);
/// An estimate is dropped after this many configured periods without a sample.
pub(crate) const SAMPLE_LIFETIME: u32 = 60;
/// For this many periods, a late ack stands in for the round trips that have not been measured.
const LATE_LIFETIME: u32 = 15;

/// The estimates of the round trip.
pub(super) struct Pacing {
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
    /// The shortest time for which a silent member stays suspect. With zero, no timeout allows for
    /// the delay of a single member either.
    outage_tolerance: Duration,
}

bruit_data_structures::idle!(Pacing {
    samples: [Duration::ZERO; 2],
    sampled: (PeerId::NONE, Time::ZERO),
    slowdown: UNIT,
    far: (Duration::ZERO, Time::ZERO),
    late: (Duration::ZERO, Time::ZERO),
    outage_tolerance: Duration::ZERO,
});

impl Pacing {
    pub(super) fn timing<'a>(
        &'a self,
        config: &'a Config,
        members: &'a Members,
        health: &'a Health,
    ) -> Timing<'a> {
        Timing { config, members, health, pacing: self }
    }

    /// Returns the slowdown factor, in thousandths.
    pub(super) fn slowdown(&self) -> u32 {
        self.slowdown
    }

    pub(super) fn set_outage_tolerance(&mut self, tolerance: Duration) {
        self.outage_tolerance = tolerance;
    }

    /// Returns whether `round_trip` affects an estimate. A prompt one only ends a slowdown.
    pub(super) fn is_sample(&self, config: &Config, round_trip: Duration) -> bool {
        let is_quiet =
            lateness(config, round_trip).is_zero() && self.samples == [Duration::ZERO; 2];
        !is_quiet && config.adapts_to_round_trips()
    }

    /// Updates the estimates when `peer` acknowledges a direct ping that was sent at `sent`.
    /// Returns whether the sample would multiply the slowdown by [`RECHECK_FACTOR`].
    pub(super) fn sample(&mut self, config: &Config, peer: PeerId, sent: Time, now: Time) -> bool {
        let sample = lateness(config, now.since(sent));
        // An ack that takes longer than a period indicates a pause or congestion rather than
        // distance.
        if !sample.is_zero() && sample <= config.probe_every {
            let previous = self.far.0.max(config.probe_timeout * 2 / 3);
            self.far = (smooth(previous, sample), now);
        }
        if sample > config.probe_timeout {
            self.late = (sample, now);
        }
        // A peer that was paused answers several pings at once. They count as one sample.
        if self.sampled.0 != peer || self.sampled.1 <= sent {
            self.samples[1] = self.samples[0];
        }
        self.samples[0] = sample;
        self.sampled = (peer, now);
        let before = self.slowdown;
        self.slowdown = slowdown_for(config, sample.min(self.samples[1]));
        slowdown_for(config, sample) >= RECHECK_FACTOR * before
    }

    /// Drops the estimates that no peer has confirmed for a long time.
    pub(super) fn expire(&mut self, config: &Config, now: Time) {
        let lifetime = config.probe_every * SAMPLE_LIFETIME;
        if now.since(self.far.1) > lifetime {
            self.far.0 = Duration::ZERO;
        }
        if now.since(self.late.1) > config.probe_every * LATE_LIFETIME {
            self.late.0 = Duration::ZERO;
        }
        if now.since(self.sampled.1) > lifetime {
            self.samples = [Duration::ZERO; 2];
            self.slowdown = UNIT;
        }
    }
}

/// The timeouts and intervals that are in force.
#[derive(Clone, Copy)]
pub(crate) struct Timing<'a> {
    config: &'a Config,
    members: &'a Members,
    health: &'a Health,
    pacing: &'a Pacing,
}

impl Timing<'_> {
    /// Returns the current probe period. Poor local health and slow round trips usually have the
    /// same cause, so the larger of their factors applies, not their product.
    pub(crate) fn probe_period(&self) -> Duration {
        self.health.scale(self.config.probe_every).max(self.paced(self.config.probe_every))
    }

    /// Returns the current probe timeout. Far peers raise it to at most three quarters of a period.
    pub(crate) fn probe_timeout(&self) -> Duration {
        let paced = self.paced(self.config.probe_timeout);
        let far = self.pacing.far.0;
        if far.is_zero() {
            paced
        } else {
            paced.max((far * 3 / 2).min(self.config.probe_every * 3 / 4))
        }
    }

    /// Returns how long a probe waits for `peer`. Suspecting a member that is known to be slow
    /// would only add to the queue that delays it.
    pub(crate) fn probe_timeout_for(&self, peer: PeerId) -> Duration {
        match self.outage_tolerance() {
            Duration::ZERO => self.probe_timeout(),
            _ => self.probe_timeout().max(self.round_trip(peer) * 3 / 2),
        }
    }

    /// Scales a configured duration by the current slowdown.
    pub(crate) fn paced(&self, span: Duration) -> Duration {
        match self.pacing.slowdown {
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
        let Pacing { samples, sampled, .. } = *self.pacing;
        samples[0] > self.config.probe_every
            && now.since(sampled.1) <= self.config.probe_every * MAX_SLOWDOWN / UNIT
    }

    /// Returns `round_trip` if it would slow the node down, and otherwise zero.
    pub(crate) fn lateness(&self, round_trip: Duration) -> Duration {
        lateness(self.config, round_trip)
    }

    /// Returns the last round trip that exceeded the probe timeout, or zero if none has lately.
    pub(crate) fn late_round_trip(&self) -> Duration {
        self.pacing.late.0
    }

    /// Returns the factor, from 1 to 16, by which slow round trips currently lengthen all timeouts
    /// and intervals.
    pub(crate) fn slowdown(&self) -> f64 {
        f64::from(self.pacing.slowdown) / f64::from(UNIT)
    }

    /// Returns the round trip to expect of `peer`.
    pub(crate) fn round_trip(&self, peer: PeerId) -> Duration {
        let own = self.members.get(peer).and_then(Member::rtt);
        // A member that has never answered may be behind the same queue as one that was late.
        let assumed = || self.members.round_trip().max(self.late_round_trip());
        own.map_or_else(assumed, |own| own.0).min(MAX_ROUND_TRIP)
    }

    pub(crate) fn outage_tolerance(&self) -> Duration {
        self.pacing.outage_tolerance
    }
}

fn lateness(config: &Config, round_trip: Duration) -> Duration {
    if round_trip * 3 / 2 > config.probe_timeout { round_trip } else { Duration::ZERO }
}

/// Returns the slowdown at which the probe timeout is 1.5 times `round_trip`.
fn slowdown_for(config: &Config, round_trip: Duration) -> u32 {
    let needed = (round_trip * 3 / 2).as_micros() * u128::from(UNIT);
    let slowdown = needed / config.probe_timeout.as_micros().max(1);
    slowdown.clamp(UNIT.into(), MAX_SLOWDOWN.into()) as u32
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, ms, n};

    #[test]
    fn two_slow_round_trips_slow_the_node_down_and_a_prompt_one_ends_that() {
        let mut view = Rig::new(3).view;
        let periods =
            [(1, 0, 800), (2, 1_000, 1_800), (3, 2_000, 2_001)].map(|(peer, sent, now)| {
                view.sample_round_trip(n(peer), ms(sent), ms(now));
                view.timing().probe_period()
            });
        assert_eq!(periods, [1, 4, 1].map(Duration::from_secs));
    }
}
