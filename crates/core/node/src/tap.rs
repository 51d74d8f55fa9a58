use bruit_data_structures::TokenBucket;
use bruit_proto::{PeerId, Time};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The number of sampled packets that the tap retains. With the default packet size they take at
/// most 24 kB.
pub const TAP_CAPACITY: usize = 20;

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Received.
    In,
    /// Sent.
    Out,
}

/// A packet sampled by the tap, with its body in plaintext.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tapped {
    /// The sequence number among the sampled packets, starting at 1.
    pub number: u64,
    /// When the packet was sent or received.
    pub at: Time,
    /// Whether the packet was sent or received.
    pub direction: Direction,
    /// The sender or receiver. A contact id if only the address was known.
    pub peer: PeerId,
    /// The source or destination address.
    pub address: SocketAddr,
    /// The size on the wire, in bytes.
    pub bytes: usize,
    /// Whether the packet was encrypted on the wire.
    pub sealed: bool,
    /// The packet's encoded messages, concatenated, in plaintext.
    pub body: Vec<u8>,
}

/// A rate-limited sample of recent packets, for inspection.
///
/// A node has no tap unless it is enabled. With a tap, a skipped packet costs a comparison and a
/// sampled one costs a copy.
#[derive(Debug)]
pub(crate) struct Tap {
    limit: TokenBucket,
    last: VecDeque<Tapped>,
    pub(crate) sampled: u64,
    pub(crate) skipped: u64,
}

impl Tap {
    pub(crate) fn new(per_second: u32, now: Time) -> Tap {
        // Limit bursts to the capacity, or a burst would evict its own packets.
        let limit = TokenBucket::new(per_second.into(), TAP_CAPACITY as u64, 1, now);
        Tap { limit, last: VecDeque::new(), sampled: 0, skipped: 0 }
    }

    pub(crate) fn set_rate(&mut self, per_second: u32) {
        self.limit.set_rate(per_second.into());
    }

    /// Returns whether to sample the next packet, and counts it as sampled or skipped.
    pub(crate) fn samples(&mut self, now: Time) -> bool {
        let is_sampled = self.limit.try_take(now);
        if is_sampled {
            self.sampled += 1;
        } else {
            self.skipped += 1;
        }
        is_sampled
    }

    /// Numbers and stores a sampled packet, evicting the oldest if the tap is full.
    pub(crate) fn push(&mut self, packet: Tapped) {
        if self.last.len() == TAP_CAPACITY {
            self.last.pop_front();
        }
        self.last.push_back(Tapped { number: self.sampled, ..packet });
    }

    pub(crate) fn after(&self, number: u64) -> impl Iterator<Item = &Tapped> {
        self.last.iter().filter(move |packet| packet.number > number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_at_the_rate_and_retains_the_latest() {
        let mut tap = Tap::new(10, Time(0));
        let packet = Tapped {
            number: 0,
            at: Time(0),
            direction: Direction::In,
            peer: PeerId(1),
            address: SocketAddr::from(([10, 0, 0, 1], 1)),
            bytes: 30,
            sealed: false,
            body: Vec::new(),
        };
        for ms in 0..10_000 {
            if tap.samples(Time(ms * 1_000)) {
                tap.push(packet.clone());
            }
        }
        assert_eq!((tap.sampled, tap.skipped), (100, 9_900));
        assert_eq!(
            tap.after(0).map(|packet| packet.number).collect::<Vec<_>>(),
            (81..=100).collect::<Vec<_>>()
        );
        assert_eq!(tap.after(99).count(), 1);
    }
}
