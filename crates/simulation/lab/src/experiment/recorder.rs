use super::delays::Delays;
use super::detail::Detail;
use super::timed::{CRASHED, Change, CycleTrace, Packet};
use super::{PacketKind, Round, State};

/// The packet sample size per cycle. The recorder keeps at least this many packets, if there are
/// that many, and at most twice it.
pub(super) const SAMPLE_SIZE: usize = 2_000;
/// The offset basis and the prime of FNV-1a.
pub(super) const FNV: (u64, u64) = (0xcbf2_9ce4_8422_2325, 0x100_0000_01b3);

/// Records the state of every node, and the changes and packets of the current cycle.
pub(super) struct Recorder {
    /// The current state of each node, encoded as in [`Change::now`].
    now: Vec<u8>,
    hash: u64,
    changes: Vec<Change>,
    /// The time of the last state change, in microseconds.
    pub(super) changed_us: u64,
    pub(super) delays: Delays,
    packets: Vec<(Packet, PacketKind)>,
    /// The kind of the packet that is being sent.
    pub(super) kind: PacketKind,
    one_in: u64,
    sent: u64,
    /// The number of messages received in the current cycle.
    pub(super) received: u64,
}

impl Recorder {
    /// Creates a recorder in which all nodes are susceptible.
    pub(super) fn new(nodes: u32) -> Recorder {
        let now = vec![State::Susceptible as u8; nodes as usize];
        let changes = Vec::new();
        let packets = Vec::new();
        let delays = Delays::new(nodes);
        Recorder {
            now,
            hash: FNV.0,
            changes,
            changed_us: 0,
            delays,
            packets,
            kind: PacketKind::Other,
            one_in: 1,
            sent: 0,
            received: 0,
        }
    }

    /// Records the state of a node. `from` is the sender of the message that caused the change, if
    /// any.
    pub(super) fn record_state(&mut self, at_us: u64, node: u32, now: u8, from: Option<u32>) {
        if std::mem::replace(&mut self.now[node as usize], now) != now {
            self.changed_us = self.changed_us.max(at_us);
            self.changes.push(Change { at_us, node, now, from });
        }
    }

    /// Records a sent packet, subject to sampling.
    pub(super) fn packet(&mut self, packet: Packet) {
        self.sent += 1;
        if !self.sent.is_multiple_of(self.one_in) {
            return;
        }
        self.packets.push((packet, self.kind));
        if self.packets.len() == 2 * SAMPLE_SIZE {
            // Halve the sampling rate. Keep every second packet, which leaves the multiples of the
            // new interval.
            let mut number = 0;
            self.packets.retain(|_| {
                number += 1;
                number % 2 == 0
            });
            self.one_in *= 2;
        }
    }

    /// Ends the current cycle and returns its trace.
    pub(super) fn close(&mut self, cycle: u64) -> CycleTrace {
        self.hash = self
            .now
            .iter()
            .fold(self.hash, |hash, now| (hash ^ u64::from(*now)).wrapping_mul(FNV.1));
        let count =
            |state: State| self.now.iter().filter(|now| **now == state as u8).count() as u32;
        let susceptible = count(State::Susceptible);
        let infective = count(State::Infective);
        let removed = count(State::Removed);
        let messages = std::mem::take(&mut self.received);
        let round = Round { cycle, susceptible, infective, removed, messages, error: None };
        let mut changes = std::mem::take(&mut self.changes);
        let mut packets = std::mem::take(&mut self.packets);
        changes.sort_by_key(|change| change.at_us);
        for change in changes.iter() {
            self.delays.record(change);
        }
        packets.sort_by_key(|(packet, _)| packet.sent_us);
        let (packets, kinds) = packets.into_iter().unzip();
        self.sent = 0;
        let one_in = std::mem::replace(&mut self.one_in, 1);
        CycleTrace {
            round,
            hash: self.hash,
            changes,
            one_in,
            packets,
            kinds,
            detail: Detail::default(),
        }
    }

    /// Records that a node crashed or left.
    pub(super) fn crash(&mut self, at_us: u64, node: u32) {
        self.record_state(at_us, node, CRASHED, None);
    }
}
