use std::ops::{Add, Sub};

/// The cumulative traffic counters of a host. Byte counts are UDP and TCP payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams sent.
    pub packets: u64,
    /// Bytes sent in datagrams.
    pub packet_bytes: u64,
    /// The size of the largest datagram sent, in bytes.
    pub largest: u64,
    /// Bytes written to streams, including framing but not retransmissions.
    pub stream_bytes: u64,
    /// Bytes received on streams.
    pub stream_bytes_heard: u64,
    /// Outbound connection attempts.
    pub dials: u64,
    /// Datagrams delivered to the process.
    pub heard: u64,
    /// Sent datagrams that were lost on a link.
    pub lost: u64,
    /// Sent datagrams that were dropped by a cut, a firewall or a wrong MTU.
    pub cut: u64,
    /// Sent datagrams that were dropped for exceeding the MTU.
    pub oversized: u64,
    /// Datagrams that arrived while no process was running.
    pub unheard: u64,
    /// Datagrams dropped because the socket buffer was full, while the process was paused or slow.
    pub overflown: u64,
    /// The part of `overflown` that was dropped while the process was running, because it could not
    /// keep up.
    pub overrun: u64,
}

impl Traffic {
    /// Returns the total bytes sent, in datagrams and on streams.
    pub fn bytes(&self) -> u64 {
        self.packet_bytes + self.stream_bytes
    }

    fn zip(self, other: Traffic, f: impl Fn(u64, u64) -> u64) -> Traffic {
        Traffic {
            packets: f(self.packets, other.packets),
            packet_bytes: f(self.packet_bytes, other.packet_bytes),
            largest: self.largest.max(other.largest),
            stream_bytes: f(self.stream_bytes, other.stream_bytes),
            stream_bytes_heard: f(self.stream_bytes_heard, other.stream_bytes_heard),
            dials: f(self.dials, other.dials),
            heard: f(self.heard, other.heard),
            lost: f(self.lost, other.lost),
            cut: f(self.cut, other.cut),
            oversized: f(self.oversized, other.oversized),
            unheard: f(self.unheard, other.unheard),
            overflown: f(self.overflown, other.overflown),
            overrun: f(self.overrun, other.overrun),
        }
    }
}

impl Add for Traffic {
    type Output = Traffic;
    fn add(self, other: Traffic) -> Traffic {
        self.zip(other, |a, b| a + b)
    }
}

impl Sub for Traffic {
    type Output = Traffic;
    fn sub(self, earlier: Traffic) -> Traffic {
        self.zip(earlier, |a, b| a - b)
    }
}
