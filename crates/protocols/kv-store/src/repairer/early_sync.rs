//! Anti-entropy outside its regular cycle, for entries that the broadcast tree is known or likely
//! to have missed.

use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeSet;

/// The minimum interval between such comparisons, so that one of them covers all entries that
/// arrived in the meantime.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// The comparisons that have been requested.
#[derive(Debug, Default)]
pub(crate) struct EarlySync {
    /// Whether any replica may differ from this one.
    with_any: bool,
    /// The replicas that an update could not be exchanged with.
    skipped: BTreeSet<PeerId>,
    not_before: Time,
}

impl EarlySync {
    /// Requests comparisons with random replicas.
    pub(crate) fn request_with_any(&mut self) {
        self.with_any = true;
    }

    /// Requests a comparison with a replica that updates may have bypassed.
    pub(crate) fn request_with(&mut self, peer: PeerId) {
        self.skipped.insert(peer);
    }

    /// Returns when the comparisons may start, if any are requested.
    pub(super) fn due(&self) -> Option<Time> {
        (self.with_any || !self.skipped.is_empty()).then_some(self.not_before)
    }

    /// Takes the requests, and starts the minimum interval.
    pub(super) fn take(&mut self, now: Time) -> EarlySync {
        let next = EarlySync { not_before: now + MIN_SYNC_INTERVAL, ..EarlySync::default() };
        std::mem::replace(self, next)
    }

    pub(super) fn includes(&self, peer: PeerId) -> bool {
        self.with_any || self.skipped.contains(&peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Time {
        Time::ZERO + Duration::from_millis(milliseconds)
    }

    #[test]
    fn requests_are_collected_for_the_minimum_interval() {
        let mut sync = EarlySync::default();
        assert_eq!(sync.due(), None);
        sync.request_with(PeerId(1));
        assert_eq!(sync.due(), Some(at(0)));
        let requested = sync.take(at(100));
        assert!(requested.includes(PeerId(1)) && !requested.includes(PeerId(2)));
        assert_eq!(sync.due(), None);

        sync.request_with_any();
        assert_eq!(sync.due(), Some(at(150)));
        assert!(sync.take(at(150)).includes(PeerId(2)));
    }
}
