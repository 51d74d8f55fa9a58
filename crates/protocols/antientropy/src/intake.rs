//! Takes bulk data from one peer at a time, so that what is on its way is not sent again.
//!
//! Every peer finds the same difference until the data has arrived, and only the receiver knows that
//! it is arriving. So the receiver decides:
//!
//! * Items travel on a stream only once they are requested there. A sender that has found a
//!   difference *offers* a sample of it, and a request for half of the sample accepts all.
//! * A node is *busy* while it awaits items on one stream. It then requests none on the others, and
//!   takes part only in comparisons that a single packet resolves.
//! * During a large comparison, a node starts no other. Two that have crossed both continue: their
//!   ends do not agree on which came first, so each would abandon the other's.
//!
//! An offer is an ordinary list of versions, so earlier releases answer it.

use crate::antientropy::AntiEntropy;
use crate::message::{Flow, Message, NextStep};
use crate::session::Session;
use crate::turn::Turn;
use bruit_kit::{Ledger, Order, Span, Version};
use bruit_proto::{PeerId, StreamId, Time, Wire};

/// The number of versions in an offer.
const SAMPLE_SIZE: usize = 8;

/// The items of a session that wait for the peer's consent.
pub(crate) struct Offer<K> {
    /// The items that have not been listed.
    pub(crate) versions: Vec<Version<K>>,
    pub(crate) is_sent: bool,
    /// How many items of the sample the peer has requested.
    requests: usize,
}

impl<K: Copy + Ord> Offer<K> {
    pub(crate) fn new() -> Offer<K> {
        Offer { versions: Vec::new(), is_sent: false, requests: 0 }
    }

    /// Counts a request, and returns the remaining items once the peer probably lacks most.
    pub(crate) fn on_request(&mut self) -> Vec<Version<K>> {
        self.requests += usize::from(self.is_sent);
        if self.requests >= SAMPLE_SIZE / 2 {
            std::mem::replace(self, Offer::new()).versions
        } else {
            Vec::new()
        }
    }

    /// Takes an evenly spaced sample out of the items, and returns the message that lists it.
    pub(crate) fn next_message<Item>(&mut self) -> Option<Message<K, Item>> {
        if self.versions.is_empty() || std::mem::replace(&mut self.is_sent, true) {
            return None;
        }
        // Several exchanges may have found the same difference.
        self.versions.sort_unstable_by_key(|version| version.key);
        self.versions.dedup();
        let count = self.versions.len();
        let sample = (0..count).rev().step_by(count.div_ceil(SAMPLE_SIZE));
        Some(Message::List {
            flow: Flow { gives: true, takes: false },
            order: Order::Place,
            span: Span::ALL,
            versions: sample.map(|at| self.versions.swap_remove(at)).collect(),
            then: NextStep::Stop,
        })
    }
}

impl<K, Item> Message<K, Item> {
    /// Returns `true` if the message asks for items that its sender is known to lack.
    pub(crate) fn is_request(&self) -> bool {
        match self {
            Message::Want(_) => true,
            Message::Places(key_hashes) => !key_hashes.is_empty(),
            _ => false,
        }
    }
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sets whether bulk data is arriving by other means, which anti-entropy would fetch again.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy_elsewhere = is_busy;
    }

    /// Returns the peer from which bulk data is arriving, and when its stream began.
    pub fn source(&self) -> Option<(PeerId, Time)> {
        self.sources().find_map(|session| Some((session.peer?, session.started)))
    }

    fn sources(&self) -> impl Iterator<Item = &Session<L>> {
        self.sessions
            .iter()
            .filter(|session| session.awaits_items || self.is_fetching_on(session.stream))
    }

    /// Returns `true` if bulk data is arriving in any other way than on `stream`.
    fn is_receiving_beside(&self, stream: Option<StreamId>) -> bool {
        self.is_busy_elsewhere || self.sources().any(|session| Some(session.stream) != stream)
    }

    /// Returns `true` if an exchange on `stream`, or in datagrams, would duplicate the bulk data or
    /// the large comparison of another.
    pub(crate) fn is_busy_beside(&self, stream: Option<StreamId>) -> bool {
        self.is_receiving_beside(stream) || (stream.is_none() && self.has_earlier_comparison(None))
    }

    /// Returns `true` if a large comparison runs on a stream that is older than `stream`, if any.
    /// Its sketch is bulk data too.
    pub(crate) fn has_earlier_comparison(&self, stream: Option<StreamId>) -> bool {
        let mut earlier = self.sessions.iter().take_while(|session| Some(session.stream) != stream);
        earlier.any(|session| session.is_comparing && session.has_connected())
    }

    /// Ends a comparison if this node is busy, and returns whether it has. While data is arriving,
    /// the peer gets an empty request, so that it does not take the silence for a fault. Another
    /// comparison is no such assurance, because its sketch may never arrive.
    pub(crate) fn decline_if_busy(&self, turn: &mut Turn<'_, '_, L>) -> bool {
        if self.is_receiving_beside(turn.stream()) {
            turn.send(Message::Places(Vec::new()));
        }
        self.is_busy_beside(turn.stream())
    }
}
