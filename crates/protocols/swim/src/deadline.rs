//! Decides how long a suspicion lasts.

use crate::outage::MAX_ROUND_TRIP;
use bruit_proto::Duration;

/// A suspicion lasts this many of the suspect's round trips, so that two refutations may be lost.
const ROUND_TRIPS: u32 = 3;
/// Members that fall silent together may share a link whose queue has just filled. This further
/// time lets the first late answer show that.
const SHARED_LINK_ALLOWANCE: Duration = Duration::from_secs(2);

/// What a node knows about a suspect. All times count from the start of the suspicion.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    /// Lifeguard's timeout for the confirmations so far, lengthened by any slowdown.
    pub(crate) lifeguard: Duration,
    pub(crate) outage_tolerance: Duration,
    /// The suspect's last round trip.
    pub(crate) round_trip: Duration,
    /// The highest number of other suspects so far.
    pub(crate) other_suspects: u32,
    /// The longest delay of any member's ack or refutation during the suspicion.
    pub(crate) longest_delay: Duration,
    /// The last such delay, which may precede the suspicion, and when it expires.
    pub(crate) last_delay: Duration,
    pub(crate) last_delay_expiry: Duration,
    /// When another member's verdict takes effect.
    pub(crate) verdict: Option<Duration>,
    /// Until when the suspect counts as paused.
    pub(crate) paused: Duration,
}

impl Evidence {
    /// Returns how long the suspicion lasts.
    pub(crate) fn deadline(&self) -> Duration {
        let own = self.lifeguard.max(self.floor());
        let shortened = self.verdict.map_or(own, |verdict| own.min(verdict));
        shortened.max(self.congestion_floor()).max(self.paused)
    }

    /// Returns the time that confirmations do not shorten.
    pub(crate) fn floor(&self) -> Duration {
        if self.outage_tolerance.is_zero() {
            return Duration::ZERO;
        }
        (self.outage_tolerance + SHARED_LINK_ALLOWANCE * self.other_suspects.min(1))
            .max(self.round_trip * ROUND_TRIPS)
            .max(self.congestion_floor())
    }

    /// Returns the floor if there were several suspicions and acks have been late. Their
    /// refutations then compete for one queue, so another member's verdict does not shorten it.
    pub(crate) fn congestion_floor(&self) -> Duration {
        if self.outage_tolerance.is_zero() {
            return Duration::ZERO;
        }
        let limit = MAX_ROUND_TRIP * ROUND_TRIPS;
        // Only the delay itself can exceed the limit, not the number of suspects.
        let floor = |late: Duration| {
            (late * self.other_suspects * ROUND_TRIPS).min((late * 2).clamp(limit, limit * 2))
        };
        floor(self.longest_delay).max(floor(self.last_delay).min(self.last_delay_expiry))
    }
}
