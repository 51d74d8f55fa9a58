use bruit_proto::Wire;
use bruit_wire::{DEFAULT_PACKET, length_size};
use std::ops::Add;

/// The size of a plaintext packet's envelope, in bytes.
const ENVELOPE_SIZE: usize = 13;

/// Sent packets and bytes, counted as a complete node would pack them: messages in order, as many
/// per packet as fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SentTraffic {
    /// The number of datagrams.
    pub packets: u64,
    /// The total size of the datagrams in bytes, including envelopes.
    pub bytes: u64,
}

impl Add for SentTraffic {
    type Output = SentTraffic;

    fn add(self, other: SentTraffic) -> SentTraffic {
        let packets = self.packets + other.packets;
        let bytes = self.bytes + other.bytes;
        SentTraffic { packets, bytes }
    }
}

/// Measures outbound traffic.
pub(super) struct Meter<M> {
    /// Returns the size of a message, including its length prefix.
    size: fn(&M) -> usize,
    pub(super) sent_traffic: SentTraffic,
}

impl<M> Meter<M> {
    pub(super) fn new() -> Meter<M>
    where
        M: Wire,
    {
        let size = |message: &M| {
            let size = message.size();
            size + length_size(size)
        };
        Meter { size, sent_traffic: SentTraffic::default() }
    }

    /// Records the messages that a node sends to one peer in one turn, and returns their size in
    /// bytes.
    pub(super) fn record(&mut self, messages: &[M]) -> usize {
        let before = self.sent_traffic.bytes;
        let mut filled = 0;
        for size in messages.iter().map(self.size) {
            if filled > 0 && filled + size > DEFAULT_PACKET {
                self.close(filled);
                filled = 0;
            }
            filled += size + if filled == 0 { ENVELOPE_SIZE } else { 0 };
        }
        self.close(filled);
        (self.sent_traffic.bytes - before) as usize
    }

    fn close(&mut self, packet: usize) {
        let SentTraffic { packets, bytes } = &mut self.sent_traffic;
        *packets += u64::from(packet > 0);
        *bytes += packet as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_packed_and_oversized_ones_are_recorded() {
        let mut meter = Meter { size: |size: &usize| *size, sent_traffic: SentTraffic::default() };
        assert_eq!(meter.record(&[600, 500, 200]), 1_326);
        assert_eq!(meter.sent_traffic, SentTraffic { packets: 2, bytes: 1_300 + 2 * 13 });
        assert_eq!(meter.record(&[1_300]), 1_313);
        meter.record(&[]);
        assert_eq!(meter.sent_traffic.packets, 3);
    }
}
