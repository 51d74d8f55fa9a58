//! The sequence numbers of all pings, and what each ping is for.
//!
//! An ack or a nack carries only the number of its ping. [`Pings`] says which part it is for.
//! Other pings are not listed: their acks still show the sender's digest, and that the sender runs.

use bruit_data_structures::Lazy;
use bruit_proto::{Duration, PeerId, Rng, Time};

/// The maximum number of timed pings. Periods lengthen after each failure, so eight cover more
/// than half a minute.
const MAX_TIMED: usize = 8;

/// Why a ping was sent. A part either closes each of its pings, or lets the next one replace it. In
/// the second case it may get an ack that it no longer awaits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The latest probe.
    Probe,
    /// The probe of a slow member, which runs alongside.
    SlowProbe,
    /// Another member's probe, for which this node is a helper.
    Relay,
    /// The check of a member after a mass failure.
    Survey,
    /// The search for a sign of life from a suspect whose port has closed.
    Confirmation,
    /// The check that other members reach this node at its advertised address.
    Address,
    /// The periodic ping to a seed, which may belong to another cluster.
    Seed,
    /// A new node's comparison of its digest with that of a random member.
    Settle,
    /// The announcement of the local node's leave.
    Leave,
    /// A ping that the user has requested.
    User,
}

/// The table from sequence numbers to purposes.
#[derive(Default)]
pub(crate) struct Pings {
    last: u32,
    /// The first number of the latest probe. It is outside `table`, so that an idle node allocates
    /// nothing.
    probe: u32,
    table: Lazy<Table>,
}

struct Table {
    purposes: Vec<(u32, Purpose)>,
    timed: Vec<Timed>,
}

bruit_data_structures::idle!(Table { purposes: Vec::new(), timed: Vec::new() });

/// A direct ping whose ack measures a round trip, even after its purpose has ended.
struct Timed {
    peer: PeerId,
    seq: u32,
    sent: Time,
}

impl Pings {
    /// Starts the numbers at random, so that they differ from those of an earlier process.
    pub(crate) fn start(&mut self, rng: &mut Rng) {
        self.last = rng.below(1 << 14);
    }

    /// Returns the number of the last ping.
    pub(crate) fn last(&self) -> u32 {
        self.last
    }

    /// Returns the number for a ping whose ack no part awaits.
    pub(crate) fn next(&mut self) -> u32 {
        self.last = self.last.wrapping_add(1);
        self.last
    }

    /// Returns the number for a ping with `purpose`.
    pub(crate) fn open(&mut self, purpose: Purpose) -> u32 {
        let seq = self.next();
        self.table.purposes.push((seq, purpose));
        seq
    }

    /// Like [`open`](Pings::open), but closes the earlier pings with that purpose.
    pub(crate) fn replace(&mut self, purpose: Purpose) -> u32 {
        if purpose == Purpose::Probe {
            let seq = self.next();
            self.assign_to_probe(seq);
            return seq;
        }
        self.close_all(purpose);
        self.open(purpose)
    }

    /// Makes `seq` the only ping of the latest probe.
    pub(crate) fn assign_to_probe(&mut self, seq: u32) {
        self.retain(|other, purpose| other != seq && purpose != Purpose::Probe);
        self.probe = seq;
    }

    /// Returns the purpose of the ping `seq`, unless it is closed.
    pub(crate) fn purpose(&self, seq: u32) -> Option<Purpose> {
        let listed = || self.table.purposes.iter().find(|it| it.0 == seq).map(|it| it.1);
        if seq == self.probe { Some(Purpose::Probe) } else { listed() }
    }

    /// Returns the number of an open ping with `purpose`.
    pub(crate) fn find(&self, purpose: Purpose) -> Option<u32> {
        self.table.purposes.iter().find(|it| it.1 == purpose).map(|it| it.0)
    }

    /// Returns the number of open pings with `purpose`.
    pub(crate) fn count(&self, purpose: Purpose) -> usize {
        self.table.purposes.iter().filter(|it| it.1 == purpose).count()
    }

    pub(crate) fn close(&mut self, seq: u32) {
        self.retain(|other, _| other != seq);
    }

    pub(crate) fn close_all(&mut self, purpose: Purpose) {
        self.retain(|_, other| other != purpose);
    }

    /// Closes the pings for which `is_open` returns `false`.
    pub(crate) fn retain(&mut self, is_open: impl Fn(u32, Purpose) -> bool) {
        if let Some(table) = self.table.get_mut() {
            table.purposes.retain(|(seq, purpose)| is_open(*seq, *purpose));
        }
    }

    /// Remembers when a direct ping was sent, however late its ack arrives.
    pub(crate) fn time(&mut self, peer: PeerId, seq: u32, sent: Time) {
        let timed = &mut self.table.timed;
        if timed.len() == MAX_TIMED {
            timed.remove(0);
        }
        timed.push(Timed { peer, seq, sent });
    }

    /// Returns when the timed ping that `peer` has acknowledged was sent, and forgets it.
    pub(crate) fn take_timed(&mut self, peer: PeerId, seq: u32) -> Option<Time> {
        let index = self.table.timed.iter().position(|it| (it.peer, it.seq) == (peer, seq))?;
        Some(self.table.timed.remove(index).sent)
    }

    /// Returns how long the timed ping `seq` has been waiting, unless it is acknowledged.
    pub(crate) fn waited(&self, seq: u32, now: Time) -> Option<Duration> {
        self.table.timed.iter().find(|it| it.seq == seq).map(|it| now.since(it.sent))
    }

    /// Returns the target of each timed ping that is not acknowledged, and when it was sent.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = (PeerId, Time)> {
        self.table.timed.iter().map(|it| (it.peer, it.sent))
    }

    /// Forgets the timed pings after a local pause, because acks buffered in the socket do not
    /// measure the network.
    pub(crate) fn forget_times(&mut self) {
        if let Some(table) = self.table.get_mut() {
            table.timed.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_of_an_earlier_probe_has_no_purpose_but_is_still_timed() {
        let mut pings = Pings::default();
        let direct = pings.replace(Purpose::Probe);
        assert!(pings.table.get_mut().is_none(), "a probe allocates nothing");
        let indirect = pings.open(Purpose::Probe);
        let relay = pings.open(Purpose::Relay);
        pings.time(PeerId(2), direct, Time(5));
        assert_eq!([direct, indirect].map(|seq| pings.purpose(seq)), [Some(Purpose::Probe); 2]);
        pings.replace(Purpose::Probe);
        assert_eq!([direct, indirect].map(|seq| pings.purpose(seq)), [None; 2]);
        assert_eq!(pings.purpose(relay), Some(Purpose::Relay));
        let times = [3, 2, 2].map(|peer| pings.take_timed(PeerId(peer), direct));
        assert_eq!(times, [None, Some(Time(5)), None], "only the target's first ack counts");
    }
}
