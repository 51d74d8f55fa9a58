//! Keeps a member suspect through a short outage of its network, or a full queue on its link.
//!
//! Confirmations show that no member reaches the suspect, but not for how long that will last. A
//! suspicion therefore has a floor, which does not grow with the cluster. The evidence of a
//! [closed port](crate::port_watch) skips it.

use crate::{Config, Profile, Swim};
use bruit_proto::{Duration, PeerId, Peers};

/// The outage tolerance of an agent on a LAN. It equals memberlist's shortest suspicion.
const LAN_OUTAGE_TOLERANCE: Duration = Duration::from_secs(4);
/// The maximum outage tolerance.
pub const MAX_OUTAGE_TOLERANCE: Duration = Duration::from_secs(3_600);
/// Longer round trips count as this. They are more likely due to a pause than to a queue.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);

impl Swim {
    /// Sets the shortest time for which a silent member stays suspect, up to
    /// [`MAX_OUTAGE_TOLERANCE`]. Slow round trips to that member lengthen it. With zero, which is the
    /// initial value, only [`Config`] times a suspicion.
    pub fn set_outage_tolerance(&mut self, tolerance: Duration) {
        self.active.outage_tolerance = tolerance.min(MAX_OUTAGE_TOLERANCE);
    }

    /// Returns the outage tolerance of an agent: 4 s with the timeouts of [`Profile::Lan`], and
    /// zero with any others.
    pub fn default_outage_tolerance(&self) -> Duration {
        let timeouts = |it: &Config| (it.probe_every, it.probe_timeout, it.suspicion_tenths);
        if timeouts(&self.config) == timeouts(&Config::of(Profile::Lan)) {
            LAN_OUTAGE_TOLERANCE
        } else {
            Duration::ZERO
        }
    }

    /// Returns how long a probe waits for `peer`. Suspecting a member that is known to be slow would
    /// only add to the queue that delays it.
    pub(crate) fn probe_timeout_for(&self, peer: PeerId) -> Duration {
        match self.active.outage_tolerance {
            Duration::ZERO => self.probe_timeout(),
            _ => self.probe_timeout().max(Peers::round_trip(self, peer) * 3 / 2),
        }
    }

    /// Returns whether the time that `peer` took to refute a suspicion was spent in the network.
    ///
    /// After a short partition, the suspects of a survey learn of their suspicions one by one, as
    /// they are pinged. Each refutation would otherwise extend the suspicions of the rest.
    pub(crate) fn refutation_shows_delay(&self, peer: PeerId, is_surveyed: bool) -> bool {
        let is_slow = Peers::round_trip(self, peer) > self.config.probe_timeout;
        self.pause_evidence(peer).is_none() && (is_slow || !is_surveyed)
    }
}
