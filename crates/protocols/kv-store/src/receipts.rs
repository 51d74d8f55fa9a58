//! Updates that a child in the broadcast tree confirms, so that its parent repeats a lost one
//! within a few round trips.
//!
//! A parent sends an encoded update in up to [`MAX_PIECES`] datagrams, each with the same
//! [`Header`]. The child replies to a complete update with a *receipt*: a copy of that header.

use crate::item::KeyVersion;
use crate::message::{Header, Message, UpdatePiece};
use crate::tree::Root;
use bruit_proto::{Duration, PeerId, Peers, Reader, Time, Wire};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of pieces. All must arrive in one attempt, which at 5 % loss succeeds four
/// times out of five.
pub(crate) const MAX_PIECES: usize = 4;
/// The maximum number of unconfirmed updates for one child, and their total size. Anything more is
/// bulk data, which needs the congestion control of a stream.
const WINDOW: usize = 32;
pub(crate) const WINDOW_BYTES: usize = 5_000;
/// The maximum number of unconfirmed updates: a full window for each of 16 children.
const MAX_UNCONFIRMED: usize = 16 * WINDOW;
/// The number of transmissions. The last one uses a stream, in case the path drops datagrams of
/// this size or all of them.
const MAX_ATTEMPTS: u32 = 6;
/// The number of unconfirmed transmissions after which the parent serves the child's subtree
/// itself.
const BYPASS_AFTER: u32 = 3;
/// The shortest wait for a receipt, which allows for scheduling delays on a LAN.
const MIN_TIMEOUT: Duration = Duration::from_millis(10);
/// A longer round trip is due to a pause rather than to a queue.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(10);
/// The number of incomplete updates, of 4 kB each with default packets, and of complete ones that a
/// receiver remembers.
const MAX_PARTIAL: usize = 64;
const MAX_RECEIVED: usize = 256;
/// How long a complete update is remembered. A sender takes longer to reuse an id.
const RECEIVED_LIFETIME: Duration = Duration::from_secs(1);

fn millis(now: Time) -> u16 {
    (now.0 / 1000) as u16
}

/// Returns the pieces of one transmission of `update`, each with up to `length` bytes of it.
pub(crate) fn pieces(update: &Message, id: u16, now: Time, length: usize) -> Vec<Message> {
    let mut encoded = Vec::new();
    update.encode(&mut encoded);
    let header = Header { id, sent: millis(now) };
    encoded
        .chunks(length)
        .enumerate()
        .map(|(index, part)| {
            Message::UpdatePiece(UpdatePiece {
                header,
                at: index * length,
                size: encoded.len(),
                part: part.to_vec(),
            })
        })
        .collect()
}

/// An update that has been sent to a child. Its items stay in the table.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) child: PeerId,
    pub(crate) root: Root,
    pub(crate) last: PeerId,
    pub(crate) versions: Vec<KeyVersion>,
    pub(crate) size: usize,
}

/// An update that is due to be sent again.
#[derive(Debug)]
pub(crate) struct Retry {
    pub(crate) id: u16,
    pub(crate) update: Sent,
    /// Whether the child has now been silent for so long that its subtree needs the update from
    /// this node.
    pub(crate) bypasses_child: bool,
    pub(crate) needs_stream: bool,
}

#[derive(Debug)]
struct Awaited {
    update: Sent,
    sent_at: Time,
    attempts: u32,
    retry_at: Time,
}

/// The sending side: the updates that wait for a receipt.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    next_id: u16,
    awaited: BTreeMap<u16, Awaited>,
    /// The round trip to each replica that has sent a receipt, and the membership protocol's
    /// estimate for the others.
    round_trips: BTreeMap<PeerId, Duration>,
    round_trip: Duration,
}

impl Unconfirmed {
    /// Sets the first id. It is random, so that a child does not take an update for one of the
    /// previous process.
    pub(crate) fn start_ids_at(&mut self, id: u16) {
        self.next_id = id;
    }

    pub(crate) fn set_round_trip(&mut self, estimate: Duration) {
        self.round_trip = estimate.min(MAX_ROUND_TRIP);
    }

    /// Returns how long to wait for the first reply from `peer`.
    pub(crate) fn timeout(&self, peer: PeerId, peers: &dyn Peers) -> Duration {
        let assumed = || self.round_trip.max(peers.round_trip(peer));
        MIN_TIMEOUT.max(self.round_trips.get(&peer).copied().unwrap_or_else(assumed) * 2)
    }

    pub(crate) fn has_room(&self, child: PeerId, size: usize) -> bool {
        let updates = self.awaited.values().map(|awaited| &awaited.update);
        let sizes = updates.filter(|update| update.child == child).map(|update| update.size);
        let (count, used) = sizes.fold((0, 0), |(count, used), size| (count + 1, used + size));
        self.awaited.len() < MAX_UNCONFIRMED && count < WINDOW && used + size <= WINDOW_BYTES
    }

    /// Records the first transmission of an update, and returns its id.
    pub(crate) fn add(&mut self, now: Time, update: Sent, peers: &dyn Peers) -> u16 {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        let retry_at = now + self.timeout(update.child, peers);
        self.awaited.insert(id, Awaited { update, sent_at: now, attempts: 1, retry_at });
        id
    }

    /// Handles a receipt. Returns when its update was first sent, unless it is confirmed already.
    pub(crate) fn on_receipt(&mut self, now: Time, peer: PeerId, header: Header) -> Option<Time> {
        let sample = Duration::from_millis(millis(now).wrapping_sub(header.sent).into());
        if sample <= MAX_ROUND_TRIP {
            let estimate = self.round_trips.entry(peer).or_default();
            *estimate = sample.max((*estimate + sample) / 2);
        }
        self.awaited.get(&header.id).filter(|awaited| awaited.update.child == peer)?;
        self.awaited.remove(&header.id).map(|awaited| awaited.sent_at)
    }

    /// Returns the updates to send again now. The interval doubles with each attempt.
    pub(crate) fn take_due(&mut self, now: Time, peers: &dyn Peers) -> Vec<Retry> {
        let mut due = Vec::new();
        let mut all = std::mem::take(&mut self.awaited);
        all.retain(|id, awaited| {
            if awaited.retry_at <= now {
                let bypasses_child = awaited.attempts == BYPASS_AFTER;
                let needs_stream = awaited.attempts + 1 == MAX_ATTEMPTS;
                due.push(Retry {
                    id: *id,
                    update: awaited.update.clone(),
                    bypasses_child,
                    needs_stream,
                });
                awaited.retry_at =
                    now + self.timeout(awaited.update.child, peers) * (1 << awaited.attempts);
                awaited.attempts += 1;
            }
            awaited.attempts < MAX_ATTEMPTS
        });
        self.awaited = all;
        due
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.awaited.values().map(|awaited| awaited.retry_at).min()
    }

    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.round_trips.remove(&peer);
    }
}

/// The result of adding a piece.
#[derive(Debug, PartialEq)]
pub(crate) enum Arrival {
    Incomplete,
    /// The update has arrived before, so its receipt was lost or late.
    Duplicate,
    Complete(Message),
}

#[derive(Debug)]
struct Partial {
    from: PeerId,
    header: Header,
    parts: BTreeMap<usize, Vec<u8>>,
}

/// The receiving side: joins pieces, and recognises repeated updates, which must not flood the
/// subtree again.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    partial: VecDeque<Partial>,
    received: VecDeque<(PeerId, u16, Time)>,
}

impl Arrivals {
    pub(crate) fn add(
        &mut self,
        now: Time,
        from: PeerId,
        piece: UpdatePiece,
    ) -> Result<Arrival, &'static str> {
        while self.received.front().is_some_and(|(.., at)| now.since(*at) > RECEIVED_LIFETIME) {
            self.received.pop_front();
        }
        let header = piece.header;
        if self.received.iter().any(|(peer, id, _)| (*peer, *id) == (from, header.id)) {
            return Ok(Arrival::Duplicate);
        }
        let Some(encoded) = self.join(from, piece)? else { return Ok(Arrival::Incomplete) };
        let mut input = Reader::new(&encoded);
        let update = Message::decode(&mut input).map_err(|malformed| malformed.0)?;
        if !input.is_empty() || !matches!(update, Message::Update { .. }) {
            return Err(MISFIT);
        }
        if self.received.len() == MAX_RECEIVED {
            self.received.pop_front();
        }
        self.received.push_back((from, header.id, now));
        Ok(Arrival::Complete(update))
    }

    /// Returns the encoded update if `piece` completes it. Pieces of different attempts do not mix,
    /// because a TTL counts down.
    fn join(
        &mut self,
        from: PeerId,
        UpdatePiece { header, at, size, part }: UpdatePiece,
    ) -> Result<Option<Vec<u8>>, &'static str> {
        let index = self
            .partial
            .iter()
            .position(|partial| (partial.from, partial.header) == (from, header));
        let mut parts = index
            .and_then(|index| self.partial.remove(index))
            .map(|partial| partial.parts)
            .unwrap_or_default();
        parts.insert(at, part);
        let length: usize = parts.values().map(Vec::len).sum();
        if length == size {
            return Ok(Some(parts.into_values().flatten().collect()));
        }
        if length > size || parts.len() >= MAX_PIECES {
            return Err(MISFIT);
        }
        if self.partial.len() == MAX_PARTIAL {
            self.partial.pop_front();
        }
        self.partial.push_back(Partial { from, header, parts });
        Ok(None)
    }
}

const MISFIT: &str = "fragment with a wrong offset or size";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::{Gone, Item};
    use crate::key_hash::KeyHash;
    use crate::version::Version;
    use bruit_proto::NoPeers;

    const CHILD: PeerId = PeerId(7);

    fn at(ms: u64) -> Time {
        Time(ms * 1000)
    }

    fn sent(size: usize) -> Sent {
        Sent {
            child: CHILD,
            root: Root::Writer(PeerId(1)),
            last: PeerId(9),
            versions: Vec::new(),
            size,
        }
    }

    fn update() -> Message {
        let item = Item::Gone(KeyHash::of("key"), Gone::new(Version::default(), None));
        Message::Update { root: Root::Writer(PeerId(1)), last: PeerId(2), items: vec![item] }
    }

    fn receive(arrivals: &mut Arrivals, message: &Message) -> Result<Arrival, &'static str> {
        match message.clone() {
            Message::UpdatePiece(piece) => arrivals.add(Time::ZERO, CHILD, piece),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn pieces_are_joined_in_any_order_and_only_once() {
        let update = update();
        let pieces = pieces(&update, 5, at(1), update.size().div_ceil(3));
        let mut arrivals = Arrivals::default();
        let results = [2, 0, 0, 1, 2].map(|index| receive(&mut arrivals, &pieces[index]).unwrap());
        let expected = [
            Arrival::Incomplete,
            Arrival::Incomplete,
            Arrival::Incomplete,
            Arrival::Complete(update),
            Arrival::Duplicate,
        ];
        assert_eq!(results, expected);
    }

    #[test]
    fn incomplete_updates_are_bounded() {
        let update = update();
        let mut arrivals = Arrivals::default();
        for id in 0..1000 {
            assert_eq!(
                receive(&mut arrivals, &pieces(&update, id, at(1), update.size().div_ceil(3))[0]),
                Ok(Arrival::Incomplete)
            );
        }
        assert_eq!(arrivals.partial.len(), MAX_PARTIAL);
        let too_many = pieces(&update, 1000, at(1), 1);
        assert!(
            too_many.iter().take(MAX_PIECES).any(|piece| receive(&mut arrivals, piece).is_err())
        );
    }

    #[test]
    fn silent_child_is_retried_with_backoff_and_bypassed_once() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.add(at(0), sent(1), &NoPeers);
        let mut retries = Vec::new();
        while let Some(due) = unconfirmed.next_timeout() {
            retries.extend(
                unconfirmed
                    .take_due(due, &NoPeers)
                    .iter()
                    .map(|retry| (due.0 / 1000, retry.bypasses_child)),
            );
        }
        assert_eq!(retries, [(10, false), (30, false), (70, true), (150, false), (310, false)]);
    }

    #[test]
    fn receipt_frees_the_window_and_measures_the_round_trip() {
        let mut unconfirmed = Unconfirmed::default();
        let id = unconfirmed.add(at(0), sent(WINDOW_BYTES), &NoPeers);
        assert!(!unconfirmed.has_room(CHILD, 1) && unconfirmed.has_room(PeerId(8), 1));
        unconfirmed.on_receipt(at(300), CHILD, Header { id, sent: 0 });
        assert!(unconfirmed.has_room(CHILD, WINDOW_BYTES));
        unconfirmed.set_round_trip(Duration::from_millis(40));
        assert_eq!(
            [CHILD, PeerId(8)].map(|peer| unconfirmed.timeout(peer, &NoPeers).as_millis()),
            [600, 80]
        );
    }
}
