//! Filling a node that lacks most: a donor says all that it holds, in the order of places. Where that breaks off, the same or
//! another one goes on. The position advances only over items whose checksum matches the donor's.

use crate::antientropy::{AntiEntropy, Event, Timer};
use crate::message::Message;
use crate::sketching::all;
use crate::turn::Rest;
use bruit_kit::{Ledger, Mark, Span};
use bruit_proto::{Context, Duration, PeerId, StreamId, Wire};

/// After so long a node that was refused, or whose donor fell silent, asks again: donors are busy for seconds.
const AGAIN: Duration = Duration::from_secs(1);

/// How far a node is that fetches everything.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetching {
    donor: PeerId,
    stream: Option<StreamId>,
    /// Where this donor began.
    since: Mark,
    /// How far it is.
    at: Mark,
    /// It came to the end of all places, and goes on from the first up to where it began: there another donor was heard.
    round: bool,
    /// It said something since it was asked.
    moves: bool,
    /// All items taken, from all donors.
    items: u64,
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Fetches all that a peer holds, by stream: for a node that is empty or lacks most. [`Event::Progress`] says how far it is,
    /// [`Event::Whole`] that it is through; until then it asks others if this one refuses or falls silent, and gives nobody
    /// everything. Called again meanwhile, it goes on with this peer from where it is.
    pub fn fetch(&mut self, cx: &mut Context<'_, Self>, donor: PeerId) {
        let new = Fetching { donor, stream: None, since: Mark::EDGE, at: Mark::EDGE, round: false, moves: false, items: 0 };
        let mut fetching = self.fetching.unwrap_or(new);
        if fetching.donor != donor {
            fetching = Fetching { donor, since: fetching.at, round: false, ..fetching };
        }
        (fetching.moves, fetching.stream) = (false, None);
        if let Some(at) = self.open(cx, donor) {
            cx.label(self.sessions[at].stream, "bootstrap");
            let session = &mut self.sessions[at];
            session.add(Rest { words: vec![fetching.asks()], items: Vec::new() });
            fetching.stream = Some(session.stream);
        } else {
            cx.set(Timer::Fetch, AGAIN);
        }
        self.fetching = Some(fetching);
    }

    /// Whether it still fetches everything.
    pub fn is_fetching(&self) -> bool {
        self.fetching.is_some()
    }

    /// So many items came by this stream.
    pub(crate) fn fetched(&mut self, stream: StreamId, items: u64) {
        if let Some(fetching) = self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream)) {
            fetching.items += items;
        }
    }

    /// A donor reports that it has sent everything up to a mark. `received` is the checksum of the items that arrived on the stream.
    pub(crate) fn on_upto(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, upto: Mark, sum: u64, received: u64) {
        // The stream may belong to a transfer that was abandoned.
        let Some(fetching) = self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream)) else { return };
        let ends = upto == if fetching.round { fetching.since } else { Mark::EDGE };
        // Each batch of items is followed by its own mark, so the final one vouches for no items.
        if !ends && sum != 0 && sum != received {
            // Items were dropped. Resume from the last verified mark on another stream.
            fetching.moves = false;
            return self.donor_is_gone(cx, stream);
        }
        (fetching.at, fetching.moves) = (upto, true);
        let whole = ends && (fetching.round || fetching.since == Mark::EDGE || sum == all(&self.ledger).prints);
        fetching.round |= ends;
        cx.notify(Event::Progress { items: fetching.items, permille: fetching.permille() });
        if whole {
            self.fetching = None;
            self.counters.whole += 1;
            cx.notify(Event::Whole);
        } else if ends {
            let words = vec![fetching.asks()];
            self.leave(cx, crate::turn::To::Stream(stream), Rest { words, items: Vec::new() });
        }
    }

    /// A stream is over: if the donor was on it, somebody is asked to go on.
    pub(crate) fn donor_is_gone(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(fetching) = self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream)) {
            fetching.stream = None;
            cx.set(Timer::Fetch, if fetching.moves { Duration::ZERO } else { AGAIN });
        }
    }

    /// Ends it without [`Event::Whole`]: whoever embeds this knows that nobody holds more, as in a cluster that has just begun,
    /// where all fetch and so none gives.
    pub fn stop_fetching(&mut self) {
        self.fetching = None;
    }

    /// Resumes with the same donor if it was making progress, and otherwise with another.
    pub(crate) fn fetch_on(&mut self, cx: &mut Context<'_, Self>) {
        let Some(Fetching { donor, moves, stream: None, .. }) = self.fetching else { return };
        let any = if moves { None } else { cx.one(&|peer| peer == donor) };
        self.fetch(cx, any.unwrap_or(donor));
    }
}

impl Fetching {
    /// What the donor is asked for.
    fn asks<K, Item>(&self) -> Message<K, Item> {
        Message::Fetch(Span { from: self.at, upto: if self.round { self.since } else { Mark::EDGE } })
    }

    /// The share of places that some donor was heard of.
    fn permille(&self) -> u16 {
        if self.round { 1000 } else { ((u128::from(self.at.0) * 1000) >> 64) as u16 }
    }
}
