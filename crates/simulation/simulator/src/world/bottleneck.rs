//! Links that several hosts share, each with a drop-tail queue in front of it.
//!
//! The order of hosts within a bucket must not matter. Each host therefore sees the queue as it was
//! when the bucket began, plus its own packets. What all hosts added is committed when the next
//! bucket begins.

use crate::links::Bandwidth;

/// Ethernet, IP and UDP headers.
pub(crate) const UDP_OVERHEAD: usize = 14 + 20 + 8;
/// Ethernet, IP and TCP headers with timestamps, twice: once for a segment and once for its
/// acknowledgement.
pub(crate) const TCP_OVERHEAD: usize = 2 * (14 + 20 + 32);

/// The limited links of a network.
#[derive(Debug, Default)]
pub(crate) struct Bottlenecks {
    /// Carries all traffic that does not use the site's link.
    pub(crate) common: Bottleneck,
    /// The hosts behind the site's link.
    pub(crate) site: Vec<u32>,
    pub(crate) to_site: Bottleneck,
    pub(crate) from_site: Bottleneck,
}

impl Bottlenecks {
    pub(crate) fn between(&mut self, from: u32, to: u32) -> &mut Bottleneck {
        match (self.site.contains(&from), self.site.contains(&to)) {
            (false, true) => &mut self.to_site,
            (true, false) => &mut self.from_site,
            _ => &mut self.common,
        }
    }

    pub(crate) fn commit(&mut self, at: u64) {
        for link in [&mut self.common, &mut self.to_site, &mut self.from_site] {
            link.commit(at);
        }
    }
}

/// One shared link. Times are in microseconds.
#[derive(Debug, Default)]
pub(crate) struct Bottleneck {
    /// `None` while the link is unlimited.
    pub(crate) bandwidth: Option<Bandwidth>,
    /// When the packets of earlier buckets will have been sent.
    free_at: u64,
    /// The transmission time that all hosts have added in this bucket.
    added: u64,
    /// The host that sent last, and its share of `added`.
    sender: (u32, u64),
    /// Bytes offered to the link so far, including headers and dropped packets.
    pub(crate) offered: u64,
    /// The part of those bytes that the link has dropped.
    pub(crate) dropped: u64,
}

impl Bottleneck {
    /// Queues a packet. Returns how long it is delayed, or `None` if the queue is full.
    pub(crate) fn send(&mut self, host: u32, at: u64, bytes: usize) -> Option<u64> {
        let is_full = self.bandwidth.is_some_and(|bandwidth| {
            self.wait(host, at) + transmission(bandwidth, bytes)
                > transmission(bandwidth, bandwidth.queue as usize)
        });
        if is_full {
            self.offered += bytes as u64;
            self.dropped += bytes as u64;
            return None;
        }
        Some(self.force(host, at, bytes))
    }

    /// Queues a packet whose loss is not modelled, even if the queue is full. Returns how long it
    /// is delayed.
    pub(crate) fn force(&mut self, host: u32, at: u64, bytes: usize) -> u64 {
        self.offered += bytes as u64;
        let Some(bandwidth) = self.bandwidth else { return 0 };
        let wait = self.wait(host, at);
        let time = transmission(bandwidth, bytes);
        self.sender = (host, self.own(host) + time);
        self.added += time;
        wait + time
    }

    /// Makes the packets queued since the last call visible to all hosts. They were sent at `at`.
    pub(crate) fn commit(&mut self, at: u64) {
        if self.added > 0 {
            self.free_at = self.free_at.max(at) + std::mem::take(&mut self.added);
            self.sender.1 = 0;
        }
    }

    fn wait(&self, host: u32, at: u64) -> u64 {
        self.free_at.saturating_sub(at) + self.own(host)
    }

    fn own(&self, host: u32) -> u64 {
        if self.sender.0 == host { self.sender.1 } else { 0 }
    }
}

fn transmission(bandwidth: Bandwidth, bytes: usize) -> u64 {
    (bytes as u64 * 8_000).div_ceil(u64::from(bandwidth.kbit.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At 8 Mbit/s, 1,000 bytes take a millisecond.
    #[test]
    fn hosts_share_the_queue_from_the_next_bucket_on() {
        let mut link = Bottleneck {
            bandwidth: Some(Bandwidth { kbit: 8_000, queue: 4_000 }),
            ..Bottleneck::default()
        };
        assert_eq!(
            [0, 0, 1].map(|host| link.send(host, 0, 1_000)),
            [Some(1_000), Some(2_000), Some(1_000)]
        );
        link.commit(0);
        assert_eq!([2, 2].map(|host| link.send(host, 500, 1_000)), [Some(3_500), None]);
        link.commit(500);
        assert_eq!(link.send(0, 10_000, 1_000), Some(1_000));
        assert_eq!(link.offered, 6_000);
    }
}
