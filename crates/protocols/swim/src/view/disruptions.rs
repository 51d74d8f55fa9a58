//! Evidence of problems that the member list does not show once they are over. It serves operators,
//! and has no effect on the protocol.

use crate::Update;
use bruit_proto::{Duration, PeerId, Time};
use std::net::SocketAddr;

/// A series ends after this long without an occurrence.
const SERIES_GAP: Duration = Duration::from_secs(300);
/// How long a stall can count as harmful.
const RECENT_STALL: Duration = Duration::from_secs(60);

/// Occurrences of one problem, each within five minutes of the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Series<T> {
    /// The number of occurrences.
    pub count: u64,
    /// The time of the first occurrence.
    pub first: Time,
    /// The time of the last occurrence.
    pub last: Time,
    /// What is known about the occurrences.
    pub detail: T,
}

impl<T: Copy> Series<T> {
    /// Returns whether another occurrence at `now` would belong to this series.
    pub fn is_current(&self, now: Time) -> bool {
        now.since(self.last) < SERIES_GAP
    }

    /// Adds an occurrence. `detail` receives the previous detail, unless a new series begins.
    pub(crate) fn add(slot: &mut Option<Self>, now: Time, detail: impl FnOnce(Option<T>) -> T) {
        let earlier = slot.filter(|series| series.is_current(now));
        *slot = Some(Series {
            count: earlier.map_or(1, |series| series.count + 1),
            first: earlier.map_or(now, |series| series.first),
            last: now,
            detail: detail(earlier.map(|series| series.detail)),
        });
    }
}

/// The lengths of a series of stalls. They are lower bounds, measured from a missed deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StallLengths {
    /// The length of the last stall.
    pub last: Duration,
    /// The length of the longest stall.
    pub longest: Duration,
}

/// A join under the name of a running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameClaim {
    /// The member that holds the name.
    pub holder: PeerId,
    /// The first address of the joiner.
    pub address: SocketAddr,
}

/// The latest series of each problem that the local node has observed.
#[derive(Clone, Debug, Default)]
pub struct Disruptions {
    /// The times that this node did not run.
    pub stalls: Option<Series<StallLengths>>,
    /// The suspicions of this node, with the member that raised the last one.
    pub suspicions: Option<Series<PeerId>>,
    /// The declarations of this node's death, with the member that made the last one.
    pub deaths: Option<Series<PeerId>>,
    /// The joins that this node refused because of their name, with the last one.
    pub name_claims: Option<Series<NameClaim>>,
    /// The highest incarnation that `deaths` counts.
    dead_incarnation: Option<u64>,
}

impl Disruptions {
    /// Returns the stalls if they are recent, and have had an effect. `health` is the local score.
    pub(crate) fn harmful_stalls(&self, health: u8, now: Time) -> Option<Series<StallLengths>> {
        let stalls = self.stalls.filter(|stalls| now.since(stalls.last) < RECENT_STALL)?;
        let recurs = stalls.count > 1
            && self.suspicions.is_some_and(|all| all.count > 1 && all.is_current(now));
        (health > 0 || recurs).then_some(stalls)
    }

    pub(crate) fn record_stall(&mut self, now: Time, length: Duration) {
        Series::add(&mut self.stalls, now, |earlier| StallLengths {
            last: length,
            longest: earlier.map_or(length, |lengths| lengths.longest.max(length)),
        });
    }

    pub(crate) fn record_name_claim(&mut self, now: Time, claim: NameClaim) {
        Series::add(&mut self.name_claims, now, |_| claim);
    }

    /// Records an update about this node, which is at the incarnation `mine`, in `slot`. Copies
    /// count once.
    pub(super) fn record_accusation(
        slot: &mut Option<Box<Disruptions>>,
        now: Time,
        update: &Update,
        mine: u64,
    ) {
        match update {
            Update::Suspect { incarnation, accusers, .. } if *incarnation >= mine => {
                if let Some(by) = accusers.first() {
                    Series::add(&mut slot.get_or_insert_default().suspicions, now, |_| *by);
                }
            }
            // After a stall, a node refutes the suspicion before it reads of its death, so an
            // outdated incarnation counts too.
            Update::Dead { incarnation, by, .. } => {
                let disruptions = slot.get_or_insert_default();
                if disruptions.dead_incarnation < Some(*incarnation) {
                    disruptions.dead_incarnation = Some(*incarnation);
                    Series::add(&mut disruptions.deaths, now, |_| *by);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_ends_after_a_gap() {
        let mut slot = None;
        let counts = [0, 299, 598, 898].map(|second| {
            let now = Time::ZERO + Duration::from_secs(second);
            Series::add(&mut slot, now, |sum: Option<u64>| sum.unwrap_or(0) + 10);
            slot.map(|series| (series.count, series.detail)).unwrap()
        });
        assert_eq!(counts, [(1, 10), (2, 20), (3, 30), (1, 10)]);
    }
}
