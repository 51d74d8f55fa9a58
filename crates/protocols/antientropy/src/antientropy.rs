use crate::config::Config;
use crate::message::Message;
use crate::reconciler::Reconciler;
use bruit_data_structures::{Invalid, Ledger};
use bruit_proto::{
    Change, Context, Origin, Outlet, PeerId, Protocol, Room, StreamEvent, StreamId, Wire,
};
use std::sync::Arc;

/// The timers of [`AntiEntropy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Starts the next cycle.
    Cycle,
    /// Closes the streams whose sessions have finished.
    Close,
    /// Resumes or retries a full transfer.
    Fetch,
}

/// An event reported to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// A new item was received from a peer, or a dormant death certificate was reactivated.
    NewItem(Item),
    /// A [full transfer](Reconciler::fetch) has made progress.
    Progress {
        /// The number of items received so far, including duplicates.
        items: u64,
        /// The share of the key space covered, in thousandths. It grows evenly, because key hashes
        /// are uniformly distributed.
        permille: u16,
    },
    /// A full transfer is complete: every item that the donor held throughout is now stored
    /// locally. Items written during the transfer arrive through normal anti-entropy.
    FetchComplete,
}

/// The cumulative counters of anti-entropy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Exchanges started.
    pub begun: u64,
    /// Checksum comparisons that matched, over all items or over all items older than some time.
    pub equal: u64,
    /// Full exchanges started because checksums differed.
    pub full: u64,
    /// Items sent.
    pub given: u64,
    /// Items received that were new.
    pub news: u64,
    /// Items received that were duplicates or obsolete.
    pub vain: u64,
    /// Dormant death certificates that were reactivated.
    pub awakened: u64,
    /// Messages sent in datagrams.
    pub messages: u64,
    /// Bytes sent in datagrams, excluding envelopes.
    pub bytes: u64,
    /// The size of the largest message sent in a datagram, in bytes.
    pub longest: u64,
    /// Turns that were cut short by the per-cycle budget, [`Config::most`].
    pub cut: u64,
    /// Items not sent because they are larger than [`Config::item`].
    pub too_long: u64,
    /// Successful attempts to decode a peer's sketch that needed more than the opening message.
    pub told: u64,
    /// Failed attempts to decode such a sketch.
    pub untold: u64,
    /// Items received in several pieces.
    pub long: u64,
    /// Bytes sent on streams.
    pub streamed: u64,
    /// Outbound streams opened.
    pub opened: u64,
    /// Inbound streams accepted.
    pub answered: u64,
    /// Inbound streams refused at the stream limit, and transfer requests refused while this node
    /// was itself fetching.
    pub refused: u64,
    /// Requests for a full transfer, or for a range of one, that were served.
    pub served: u64,
    /// Full transfers completed.
    pub whole: u64,
    /// Items and messages dropped because no stream had room. A later exchange finds the difference
    /// again.
    pub crowded: u64,
}

/// Anti-entropy as a protocol of its own: a [`Reconciler`] and the items of `L`.
#[derive(Debug)]
pub struct AntiEntropy<L: Ledger> {
    reconciler: Reconciler<L>,
    ledger: L,
}

impl<L: Ledger<Key: Wire, Item: Wire>> AntiEntropy<L> {
    /// Creates the protocol for a node whose data is `ledger`.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(config: Arc<Config>, ledger: L) -> Result<Self, Invalid> {
        Ok(AntiEntropy { reconciler: Reconciler::new(config)?, ledger })
    }

    /// Returns the local data.
    pub fn ledger(&self) -> &L {
        &self.ledger
    }

    /// Returns the local data for writing. Peers discover the changes in later exchanges.
    pub fn ledger_mut(&mut self) -> &mut L {
        &mut self.ledger
    }

    /// Returns the protocol's counters.
    pub fn counters(&self) -> Counters {
        self.reconciler.counters()
    }

    /// Returns the state of the exchanges and streams.
    pub fn reconciler(&self) -> &Reconciler<L> {
        &self.reconciler
    }

    /// Returns that state for a command, such as [`Reconciler::fetch`].
    pub fn reconciler_mut(&mut self) -> &mut Reconciler<L> {
        &mut self.reconciler
    }

    /// Starts an exchange with a peer immediately, outside the regular cycle.
    pub fn begin(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.reconciler.begin(cx, &self.ledger, peer);
    }

    /// Starts [a cycle's exchange](Reconciler::compare) with a peer.
    pub fn compare(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.reconciler.compare(cx, &self.ledger, peer);
    }

    /// Starts to fetch what `peer` has, unless a pull from it is running.
    pub fn pull(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.reconciler.pull(cx, &self.ledger, peer);
    }
}

impl<L: Ledger<Key: Wire, Item: Wire>> Protocol for AntiEntropy<L> {
    type Message = Message<L::Key, L::Item>;
    type Timer = Timer;
    type Event = Event<L::Item>;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.reconciler.on_start(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        self.reconciler.on_message(cx, &mut self.ledger, from, message);
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        self.reconciler.on_timer(cx, &mut self.ledger, timer);
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, _: PeerId, change: Change) {
        self.reconciler.on_peer(change);
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.reconciler.on_stream(cx, stream, event);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Self::Message>) {
        self.reconciler.fill(cx, &self.ledger, to, room);
    }
}

/// The context in which a [`Reconciler`] sends messages and sets timers.
pub type RepairContext<'a, L> = Context<'a, AntiEntropy<L>>;
