//! Takes bulk data from one peer at a time, so that what is on its way is not sent again.
//!
//! Every peer finds the same difference until the data has arrived, and only the receiver knows that
//! it is arriving. So the receiver decides:
//!
//! * Items travel on a stream only once they are requested there. A sender that has found a
//!   difference *offers* a sample of it, and a request for half of the sample accepts all.
//! * A node is *busy* while it awaits items on one stream. It then requests none on the others, and
//!   takes part only in comparisons that a single packet resolves. It still answers a
//!   [pull](crate::pull), in which it fetches nothing.
//! * During a large comparison, a node starts no other. Two that have crossed both continue: their
//!   ends do not agree on which came first, so each would abandon the other's.
//! * A stream keeps other peers waiting only if it [counts](Transfers). One with a stuck peer
//!   delays only the further streams of that peer.
//!
//! An offer is an ordinary list of versions.

use crate::antientropy::RepairContext;
use crate::message::{Flow, Message, NextStep};
use crate::outbox::{Destination, Outbox};
use crate::reconciler::Reconciler;
use crate::session::Session;
use bruit_data_structures::{Ledger, Order, Span, Transfers, Version};
use bruit_proto::{Duration, PeerId, Wire};

/// The number of versions in an offer.
const SAMPLE_SIZE: usize = 8;

/// The stream on which a node awaits bulk data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// The peer that sends the data.
    pub peer: PeerId,
    /// For how long data has been arriving, or `None` if the stream has made no progress yet.
    pub received_for: Option<Duration>,
}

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
            flow: Flow { pushes: true, pulls: false },
            order: Order::KeyHash,
            span: Span::ALL,
            versions: sample.map(|at| self.versions.swap_remove(at)).collect(),
            then: NextStep::Stop,
        })
    }
}

impl<K, Item> Message<K, Item> {
    /// Returns `true` if the message asks for items that its sender is known to lack.
    pub(crate) fn is_request(&self) -> bool {
        matches!(self, Message::ItemRequest { .. } | Message::KeysRequest { .. })
    }
}

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sets whether bulk data is arriving by other means, which anti-entropy would fetch again.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy_elsewhere = is_busy;
    }

    /// Returns the progress of the bulk streams.
    pub fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// Returns that progress for writing, so that the caller can add bulk streams of its own.
    pub fn transfers_mut(&mut self) -> &mut Transfers {
        &mut self.transfers
    }

    pub(crate) fn update_transfers(&mut self, cx: &RepairContext<'_, L>) {
        self.transfers.update(cx.now, |stream| cx.moved(stream));
    }

    /// Returns the stream whose bulk data this node is waiting for.
    pub fn source(&self) -> Option<Source> {
        let counts = |session: &&Session<L>| self.transfers.counts(session.stream);
        let source = |session: &Session<L>| {
            let received_for = self.transfers.received_for(session.stream);
            Some(Source { peer: session.peer?, received_for })
        };
        let sources = self.sessions.iter().filter(|it| self.is_source(it)).filter(counts);
        sources.filter_map(source).max_by_key(|source| source.received_for)
    }

    fn is_source(&self, session: &Session<L>) -> bool {
        session.awaits_items || self.is_fetching_on(session.stream)
    }

    /// Returns `true` if `session` can keep an exchange with `to` waiting.
    fn can_delay(&self, session: &Session<L>, to: Destination) -> bool {
        let peer = match to {
            Destination::Peer(peer) => Some(peer),
            Destination::Path(_, peer) => peer,
            Destination::Stream(stream) if stream == session.stream => return false,
            Destination::Stream(stream) => {
                self.sessions.iter().find(|it| it.stream == stream).and_then(|it| it.peer)
            }
        };
        self.transfers.counts(session.stream) || session.peer == peer
    }

    /// Returns the sessions whose items an exchange with `to` has to wait for.
    fn sources_beside(&self, to: Destination) -> impl Iterator<Item = &Session<L>> {
        self.sessions.iter().filter(move |it| self.is_source(it) && self.can_delay(it, to))
    }

    /// Returns `true` if an exchange with `to` would duplicate the bulk data or the large
    /// comparison of another.
    pub(crate) fn is_busy_beside(&self, to: Destination) -> bool {
        self.is_busy_elsewhere
            || self.sources_beside(to).next().is_some()
            || (to.stream().is_none() && self.has_earlier_comparison(to))
    }

    /// Returns `true` if a large comparison runs on a stream that is older than that of `to`, if
    /// any. Its sketch is bulk data too.
    pub(crate) fn has_earlier_comparison(&self, to: Destination) -> bool {
        let mut earlier = self.sessions.iter().take_while(|it| Some(it.stream) != to.stream());
        earlier.any(|it| it.is_comparing && it.has_connected() && self.can_delay(it, to))
    }

    /// Ends a comparison if this node is busy, and returns whether it has. While data is arriving,
    /// the peer gets `Busy`, so that it does not take the silence for a fault. A stream
    /// without progress is no such assurance, and neither is another comparison.
    pub(crate) fn decline_if_busy(&self, out: &mut Outbox<'_, '_, L>) -> bool {
        if self.is_answering(out.to) {
            return false;
        }
        let has_progress = |it: &Session<L>| self.transfers.received_for(it.stream).is_some();
        if self.is_busy_elsewhere || self.sources_beside(out.to).any(has_progress) {
            out.send(Message::Busy);
        }
        self.is_busy_beside(out.to)
    }
}
