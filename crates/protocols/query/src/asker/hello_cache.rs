//! Recent replies to probes. They let a series of requests to one member share a probe, which saves
//! each a round trip.

use super::turn::DRIFT_DIVISOR;
use crate::{Deadline, Hello};
use bruit_proto::{Duration, PeerId, Time};
use std::collections::{BTreeMap, VecDeque};

/// How long a reply is used. A member that fails within this time is sent a request, as is one that
/// fails just after its reply.
const LIFETIME: Duration = Duration::from_millis(100);

/// A member's reply to a probe.
#[derive(Clone, Copy, Debug)]
pub(super) struct CachedHello {
    pub(super) hello: Hello,
    pub(super) round_trip_ms: u16,
}

/// At most one hello for each member that has been probed.
#[derive(Debug, Default)]
pub(super) struct HelloCache {
    by_member: BTreeMap<PeerId, (Time, CachedHello)>,
    /// The members in the order of their replies.
    arrivals: VecDeque<(Time, PeerId)>,
}

impl HelloCache {
    pub(super) fn insert(&mut self, now: Time, member: PeerId, cached: CachedHello) {
        while let Some((at, old)) =
            self.arrivals.front().copied().filter(|(at, _)| now.since(*at) >= LIFETIME)
        {
            self.arrivals.pop_front();
            if self.by_member.get(&old).is_some_and(|(latest, _)| *latest == at) {
                self.by_member.remove(&old);
            }
        }
        self.by_member.insert(member, (now, cached));
        self.arrivals.push_back((now, member));
    }

    /// Returns a recent hello, with the times that the member's clocks have at least reached
    /// since.
    pub(super) fn get(&self, now: Time, member: PeerId) -> Option<CachedHello> {
        let (at, cached) = self.by_member.get(&member)?;
        let age = Some(now.since(*at)).filter(|age| *age < LIFETIME)?;
        let clocks =
            Deadline::after(cached.hello.now, cached.hello.wall, age - age / DRIFT_DIVISOR);
        Some(CachedHello {
            hello: Hello { now: clocks.monotonic, wall: clocks.wall, ..cached.hello },
            ..*cached
        })
    }

    pub(super) fn forget(&mut self, member: PeerId) {
        self.by_member.remove(&member);
    }
}
