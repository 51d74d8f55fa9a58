use super::SendTap;
use super::bottleneck::{Bottlenecks, TCP_OVERHEAD, UDP_OVERHEAD};
use super::traffic::Traffic;
use crate::links::{Network, Uplink};
use crate::wheel::{Entry, Wheel};
use bruit_proto::Rng;

/// An input to a host.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// A timer may be due.
    Wake,
    /// A unicast datagram.
    Packet(Vec<u8>),
    /// A multicast datagram.
    Group(Vec<u8>),
    /// A segment on a connection.
    Segment(End, Segment),
    /// The retransmission timeout of a connection has expired.
    Retry(End),
    /// The disk has completed the oldest pending write of process number `generation`.
    Stored { generation: u32 },
    /// The writes that this process has left unflushed are due.
    Flush { generation: u32 },
}

/// One end of a connection, identified by the initiating host, its connection number, and the side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct End {
    pub(crate) initiator: u32,
    pub(crate) number: u32,
    pub(crate) is_acceptor: bool,
}

impl End {
    pub(crate) fn other(self) -> End {
        End { is_acceptor: !self.is_acceptor, ..self }
    }
}

/// A TCP segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    Syn,
    SynAck,
    /// The answer of the dialling host's own sidecar.
    SidecarAck,
    Data(Vec<u8>),
    Fin,
    Rst,
}

/// A host's access to the network and the event queue during one turn.
pub(crate) struct NetContext<'a> {
    pub(crate) me: u32,
    pub(crate) at: u64,
    pub(crate) network: &'a Network,
    pub(crate) bottlenecks: &'a mut Bottlenecks,
    pub(crate) wheel: &'a mut Wheel<Input>,
    pub(crate) rng: &'a mut Rng,
    pub(crate) uplink: &'a mut Uplink,
    pub(crate) count: &'a mut u32,
    pub(crate) traffic: &'a mut Traffic,
    pub(crate) send_tap: &'a mut Option<SendTap>,
}

impl NetContext<'_> {
    /// Schedules an input for host `to`. For another host, `at` must be at least the minimum
    /// latency from now.
    pub(crate) fn at(&mut self, at: u64, to: u32, item: Input) {
        *self.count = self.count.wrapping_add(1);
        self.wheel.push(Entry { at, to, from: self.me, count: *self.count, item });
    }

    /// Schedules an input for the local host, in a later bucket.
    pub(crate) fn later(&mut self, after: u64, item: Input) {
        self.at(self.at + after.max(self.wheel.width()), self.me, item);
    }

    /// Queues a segment with this much payload at the bottleneck. Returns its delay there, or
    /// `None` if it was dropped.
    pub(crate) fn enqueue(&mut self, to: u32, payload: usize) -> Option<u64> {
        self.bottlenecks.between(self.me, to).send(self.me, self.at, payload + TCP_OVERHEAD)
    }

    /// Queues a segment without payload that the bottleneck does not drop. Returns its delay there.
    pub(crate) fn enqueue_reliably(&mut self, to: u32) -> u64 {
        self.bottlenecks.between(self.me, to).force(self.me, self.at, TCP_OVERHEAD / 2)
    }

    /// Returns the arrival time of a segment that is sent now and waits for `queued` microseconds
    /// at the bottleneck.
    pub(crate) fn arrival(&mut self, to: u32, queued: u64) -> u64 {
        (self.at + queued + self.network.links.latency(self.me, to, self.rng)).max(self.clog(to))
    }

    fn clog(&self, to: u32) -> u64 {
        self.network.clogs[to as usize]
    }

    /// Sends a datagram, which may be lost.
    pub(crate) fn packet(&mut self, to: Option<u32>, bytes: Vec<u8>) {
        self.count_sent(bytes.len());
        let links = &self.network.links;
        let Some(to) = to else { return self.traffic.lost += 1 };
        if bytes.len() > links.mtu {
            return self.traffic.oversized += 1;
        }
        if self.network.drops_datagram(self.me, to, bytes.len()) {
            self.report_send(to, None);
            return self.traffic.cut += 1;
        }
        let carried = links.depart(self.at, bytes.len(), self.uplink).and_then(|left| {
            let queued = self.bottlenecks.between(self.me, to).send(
                self.me,
                self.at,
                bytes.len() + UDP_OVERHEAD,
            )?;
            links.propagate((self.me, to), left + queued, self.uplink, self.rng)
        });
        self.arrive(to, carried, Input::Packet(bytes));
    }

    /// Sends a multicast datagram. It uses the uplink once, and each receiver's copy is delivered
    /// or lost independently.
    pub(crate) fn group(&mut self, bytes: &[u8]) {
        self.count_sent(bytes.len());
        let NetContext { network, me, .. } = *self;
        if bytes.len() > network.links.mtu {
            return self.traffic.oversized += 1;
        }
        let Some(left) = network.links.depart(self.at, bytes.len(), self.uplink) else {
            return self.traffic.lost += 1;
        };
        for to in network.multicast_receivers(me) {
            if network.drops_datagram(me, to, bytes.len()) {
                self.traffic.cut += 1;
                continue;
            }
            let carried = network.links.propagate((me, to), left, self.uplink, self.rng);
            self.arrive(to, carried, Input::Group(bytes.to_vec()));
        }
    }

    fn count_sent(&mut self, bytes: usize) {
        self.traffic.packets += 1;
        self.traffic.packet_bytes += bytes as u64;
        self.traffic.largest = self.traffic.largest.max(bytes as u64);
    }

    fn report_send(&mut self, to: u32, arrives: Option<u64>) {
        if let Some(send_tap) = self.send_tap {
            send_tap(self.at, arrives, self.me, to);
        }
    }

    fn arrive(&mut self, to: u32, carried: Option<(u64, Option<u64>)>, input: Input) {
        let clog = self.clog(to);
        self.report_send(to, carried.map(|(at, _)| at.max(clog)));
        let Some((at, duplicate)) = carried else { return self.traffic.lost += 1 };
        if let Some(duplicate) = duplicate {
            self.at(duplicate.max(clog), to, input.clone());
        }
        self.at(at.max(clog), to, input);
    }
}
