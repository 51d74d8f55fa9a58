//! Decides how long a suspicion lasts.
//!
//! Confirmations show that no member reaches the suspect, but not for how long that will last. So
//! besides Lifeguard's timeout, a suspicion covers a short outage and the suspect's own delay. The
//! delays of other members say little about this one, and would postpone real deaths. They are only
//! one sign that it is behind a full queue.
//!
//! No suspicion outlasts the longest of Lifeguard's timeout, the pause tolerance and the floor,
//! which is at most [`LONGEST_LAN_FLOOR`] by default.

use crate::{Config, Profile};
use bruit_proto::Duration;

/// The outage tolerance of an agent on a LAN. It equals memberlist's shortest suspicion.
const LAN_OUTAGE_TOLERANCE: Duration = Duration::from_secs(4);
/// The maximum outage tolerance.
pub const MAX_OUTAGE_TOLERANCE: Duration = Duration::from_secs(3_600);
/// A suspicion allows for this many of the suspect's delays, so that two refutations may be lost.
const DELAYS: u32 = 3;
/// Longer delays count as this. They are more likely due to a pause than to a queue.
const MAX_DELAY: Duration = Duration::from_secs(4);
/// The longest time for which an outage and delays keep a member suspect with the defaults of a
/// LAN: 4 s + 3 x 4 s.
pub const LONGEST_LAN_FLOOR: Duration =
    LAN_OUTAGE_TOLERANCE.saturating_add(MAX_DELAY.saturating_mul(DELAYS));

/// What a node knows about a suspect. All times count from the start of the suspicion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    /// Lifeguard's timeout for the confirmations so far, lengthened by any overload.
    pub(crate) lifeguard: Duration,
    /// With zero, neither an outage nor a delay is allowed for.
    pub(crate) outage_tolerance: Duration,
    /// The suspect's last round trip, if it has ever answered this node.
    pub(crate) round_trip: Option<Duration>,
    /// Whether a packet of it has arrived during the suspicion. A member refutes on receipt, so the
    /// suspicion or the refutation is late or lost.
    pub(crate) is_sending: bool,
    /// Whether an ack of any member has recently taken longer than a period.
    pub(crate) is_any_link_full: bool,
    /// When another member's verdict takes effect.
    pub(crate) verdict: Option<Duration>,
    /// Until when the suspect counts as paused.
    pub(crate) paused_until: Duration,
}

impl Evidence {
    /// Returns when the suspect is declared dead.
    pub(crate) fn deadline(&self) -> Duration {
        let own = self.lifeguard.max(self.floor());
        own.min(self.verdict.unwrap_or(own)).max(self.earliest_verdict())
    }

    /// Returns the time that confirmations do not shorten.
    pub(crate) fn floor(&self) -> Duration {
        let guess = match self.round_trip {
            _ if self.suggests_full_queue() => self.allowance_for(MAX_DELAY),
            None => self.outage_tolerance.min(MAX_DELAY),
            Some(_) => Duration::ZERO,
        };
        self.outage_tolerance + self.delay_allowance().max(guess)
    }

    /// Returns the time that a verdict does not shorten either, because its author may not know
    /// that the suspect is slow or paused.
    pub(crate) fn earliest_verdict(&self) -> Duration {
        self.delay_allowance().max(self.paused_until)
    }

    /// Returns the allowance that the suspect's own packets justify.
    fn delay_allowance(&self) -> Duration {
        let is_queued = self.is_sending && self.suggests_full_queue();
        self.allowance_for(if is_queued { MAX_DELAY } else { self.round_trip.unwrap_or_default() })
    }

    /// One sign is not enough: the suspect may be new, unable to receive, or on another link.
    fn suggests_full_queue(&self) -> bool {
        let signs = [self.round_trip.is_none(), self.is_sending, self.is_any_link_full];
        signs.into_iter().filter(|sign| *sign).count() >= 2
    }

    fn allowance_for(&self, delay: Duration) -> Duration {
        if self.outage_tolerance.is_zero() { Duration::ZERO } else { delay.min(MAX_DELAY) * DELAYS }
    }
}

/// Returns the outage tolerance of an agent with these settings.
pub(crate) fn default_outage_tolerance(config: &Config) -> Duration {
    let timeouts = |it: &Config| (it.probe_every, it.probe_timeout, it.suspicion_tenths);
    let is_lan = timeouts(config) == timeouts(&Config::of(Profile::Lan));
    if is_lan { LAN_OUTAGE_TOLERANCE } else { Duration::ZERO }
}

/// Returns the suspicion timeout in a cluster of `n` members, given the number of `confirmations`
/// after the initiator.
///
/// Lifeguard section IV-B: min = alpha x max(1, log10 n) x period, max = beta x min,
/// `max - (max - min) x ln(c + 1) / ln(k + 1)`, at least min, floored to a millisecond as
/// memberlist does.
pub fn suspicion_timeout(config: &Config, n: u32, confirmations: u32) -> Duration {
    let log = (libm::log10(f64::from(n.max(1))).max(1.0) * 1000.0) as u32;
    let min = config.probe_every * config.suspicion_tenths * log / 10_000;
    let k = config.confirmations(n);
    if k == 0 {
        return min;
    }
    let max = min * config.suspicion_max;
    let share = libm::log(f64::from(confirmations) + 1.0) / libm::log(f64::from(k) + 1.0);
    let cut = libm::ceil((max - min).as_millis() as f64 * share) as u64;
    Duration::from_millis((max.as_millis() as u64).saturating_sub(cut)).max(min)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn deadline_follows_the_evidence() {
        let near = Evidence {
            lifeguard: ms(800),
            outage_tolerance: ms(4_000),
            round_trip: Some(ms(1)),
            is_sending: false,
            is_any_link_full: false,
            verdict: None,
            paused_until: Duration::ZERO,
        };
        let slow = Evidence { round_trip: Some(ms(2_500)), ..near };
        let unmeasured = Evidence { round_trip: None, ..near };
        let perhaps_slow = Evidence { is_any_link_full: true, ..unmeasured };
        let queued = Evidence { is_sending: true, is_any_link_full: true, ..near };
        let verdict = Some(ms(300));
        let paused_until = ms(10_000);
        let table = [
            ("confirmed", near, 4_003),
            ("unconfirmed", Evidence { lifeguard: ms(4_800), ..near }, 4_800),
            ("slow", slow, 11_500),
            ("very slow", Evidence { round_trip: Some(ms(60_000)), ..near }, 16_000),
            ("cannot receive", Evidence { is_sending: true, ..near }, 4_003),
            ("queued", queued, 16_000),
            ("new and sending", Evidence { is_sending: true, ..unmeasured }, 16_000),
            ("another link is full", Evidence { is_any_link_full: true, ..near }, 4_003),
            ("never measured", unmeasured, 8_000),
            (
                "never measured, patient",
                Evidence { outage_tolerance: ms(60_000), ..unmeasured },
                64_000,
            ),
            ("paused", Evidence { paused_until, ..near }, 10_000),
            ("verdict", Evidence { verdict, ..near }, 300),
            ("late verdict", Evidence { verdict: Some(ms(9_000)), ..near }, 4_003),
            ("verdict, never measured", Evidence { verdict, ..perhaps_slow }, 300),
            ("verdict, slow", Evidence { verdict, ..slow }, 7_500),
            ("verdict, queued", Evidence { verdict, ..queued }, 12_000),
            ("verdict, paused", Evidence { verdict, paused_until, ..near }, 10_000),
            ("no tolerance", Evidence { outage_tolerance: Duration::ZERO, ..slow }, 800),
            ("perhaps on that link", perhaps_slow, 16_000),
        ];
        for (name, evidence, expected) in table {
            assert_eq!(evidence.deadline(), ms(expected), "{name}");
        }
        assert_eq!(LONGEST_LAN_FLOOR, ms(16_000));
    }

    fn timeouts(config: &Config, n: u32) -> [u128; 4] {
        [0, 1, 2, 3].map(|c| suspicion_timeout(config, n, c).as_millis())
    }

    /// Lifeguard section IV-B with memberlist's values: 8 to 48 s for n = 100, 12 to 72 s for n =
    /// 1000, exactly 4 s for n = 3.
    #[test]
    fn timeouts_match_memberlist() {
        let config = Config::memberlist(Profile::Lan);
        assert_eq!(timeouts(&config, 3)[0], 4000);
        assert_eq!((timeouts(&config, 100)[0], timeouts(&config, 100)[2]), (48_000, 8000));
        assert_eq!((timeouts(&config, 1000)[0], timeouts(&config, 1000)[2]), (72_000, 12_000));
    }

    /// memberlist's own table for min = 2 s, max = 30 s and k = 3: 30, 16, 7.81 and 2 s.
    #[test]
    fn timeouts_match_memberlists_table() {
        let mut config = Config::memberlist(Profile::Lan);
        (config.suspicion_tenths, config.suspicion_max, config.probe_every) =
            (50, 15, Duration::from_millis(400));
        assert_eq!(timeouts(&config, 10), [30_000, 16_000, 7_810, 2_000]);
    }

    #[test]
    fn native_timeout_is_short_with_four_accusers() {
        let config = Config::of(Profile::Lan);
        assert_eq!(timeouts(&config, 8), [4800, 2800, 1630, 800]);
        assert_eq!(timeouts(&config, 64)[3], 1444);
        assert_eq!(timeouts(&config, 1000)[3], 2400);
    }
}
