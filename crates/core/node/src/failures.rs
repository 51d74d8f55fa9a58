//! Failed exchanges with peers, rate-limited for the driver's log.

use bruit_proto::{Malformed, PeerId, Time};
use bruit_wire::Mismatch;
use std::net::SocketAddr;
use std::time::Duration;

/// The same failure with the same host is reported once in this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of distinct failures reported per interval. Unknown senders can cause about
/// two log lines per second.
const MAX_TRACKED: usize = 64;

/// A failed exchange with a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// What was attempted, such as `probe`, `membership sync` or [`Failure::RECEIVE`].
    pub exchange: &'static str,
    /// The reason for the failure.
    pub reason: &'static str,
    /// The peer, if it is known.
    pub peer: Option<PeerId>,
    /// The peer's address, if it is known.
    pub address: Option<SocketAddr>,
    /// How many failures of any kind the rate limit has suppressed since the previous report.
    pub suppressed: u64,
}

impl Failure {
    /// The [`exchange`](Failure::exchange) of input that this node rejected.
    pub const RECEIVE: &'static str = "receive";

    /// Ports are ignored unless the peer is known, because every connection has another source
    /// port.
    fn is_duplicate_of(&self, other: &Failure) -> bool {
        let key = |failure: &Failure| {
            (failure.exchange, failure.reason, failure.peer, failure.address.map(|at| at.ip()))
        };
        key(self) == key(other)
    }
}

/// The failures of the last interval.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The reported failures, oldest first.
    recent: Vec<(Time, Failure)>,
    /// The number of entries at the end of `recent` that the driver has not taken yet.
    unread: usize,
    suppressed: u64,
    /// When each sender last used an unknown key, oldest first. The rate limit does not apply.
    unknown_keys: Vec<(Time, SocketAddr)>,
}

impl Failures {
    pub(crate) fn add(
        &mut self,
        now: Time,
        (exchange, reason): (&'static str, &'static str),
        peer: Option<PeerId>,
        address: Option<SocketAddr>,
    ) {
        if let Some(sender) = address
            && Mismatch::of(Malformed(reason)) == Some(Mismatch::Key)
        {
            self.note_unknown_key(now, SocketAddr::new(sender.ip().to_canonical(), sender.port()));
        }
        let expired = self.recent.partition_point(|(at, _)| now.since(*at) >= REPORT_INTERVAL);
        self.recent.drain(..expired);
        self.unread = self.unread.min(self.recent.len());
        let failure = Failure { exchange, reason, peer, address, suppressed: self.suppressed };
        if self.recent.len() == MAX_TRACKED
            || self.recent.iter().any(|(_, other)| other.is_duplicate_of(&failure))
        {
            self.suppressed += 1;
        } else {
            self.recent.push((now, failure));
            self.unread += 1;
            self.suppressed = 0;
        }
    }

    fn note_unknown_key(&mut self, now: Time, sender: SocketAddr) {
        self.unknown_keys.retain(|(_, other)| *other != sender);
        if self.unknown_keys.len() == MAX_TRACKED {
            self.unknown_keys.remove(0);
        }
        self.unknown_keys.push((now, sender));
    }

    /// Returns the senders that have used an unknown key within the last two intervals.
    pub(crate) fn unknown_key_senders(&self, now: Time) -> impl Iterator<Item = SocketAddr> {
        self.unknown_keys
            .iter()
            .filter(move |(at, _)| now.since(*at) < 2 * REPORT_INTERVAL)
            .map(|(_, sender)| *sender)
    }

    pub(crate) fn next(&mut self) -> Option<Failure> {
        let (_, failure) = self.recent.get(self.recent.len() - self.unread)?;
        self.unread -= 1;
        Some(failure.clone())
    }

    /// Returns the latest rejection of an unauthenticated sender within the last two intervals. Its
    /// cause may persist.
    pub(crate) fn last_rejection(&self, now: Time) -> Option<&Failure> {
        self.rejections(now).next()
    }

    /// Returns all such rejections, the latest first.
    pub(crate) fn rejections(&self, now: Time) -> impl Iterator<Item = &Failure> {
        let is_current = move |(at, failure): &&(Time, Failure)| {
            failure.exchange == Failure::RECEIVE
                && failure.peer.is_none()
                && now.since(*at) < 2 * REPORT_INTERVAL
        };
        self.recent.iter().rev().filter(is_current).map(|(_, failure)| failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(failures: &mut Failures, millis: u64, host: u16) {
        let address = SocketAddr::from(([10, 0, (host >> 8) as u8, host as u8], millis as u16));
        failures.add(Time(millis * 1_000), (Failure::RECEIVE, "bad checksum"), None, Some(address));
    }

    #[test]
    fn a_repeated_failure_is_reported_once_per_interval_with_a_count() {
        let mut failures = Failures::default();
        let mut reports = Vec::new();
        for second in 0..61 {
            add(&mut failures, second * 1_000, 1);
            reports.extend(failures.next().map(|failure| (second, failure.suppressed)));
        }
        assert_eq!(reports, [(0, 0), (30, 29), (60, 29)]);
    }

    #[test]
    fn a_flood_from_many_hosts_is_bounded() {
        let mut failures = Failures::default();
        (0..10_000).for_each(|i| add(&mut failures, i.into(), i));
        assert_eq!(std::iter::from_fn(|| failures.next()).count(), MAX_TRACKED);
        assert!(
            failures.last_rejection(Time(10_000_000)).is_some()
                && failures.last_rejection(Time(90_000_000)).is_none()
        );
    }
}
