use crate::config::Config;
use crate::fetch::FetchState;
use crate::message::Message;
use crate::outbox::{Destination, Outbox};
use crate::pace::Pace;
use crate::part::Part;
use crate::session::Session;
use crate::sketching::PartialSketch;
use bruit_data_structures::{Invalid, Ledger, Transfers};
use bruit_proto::{
    Change, Context, Origin, Outlet, PeerId, Protocol, Room, StreamEvent, StreamId, Wire,
};
use std::sync::Arc;
use std::time::Duration;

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
    /// A [full transfer](AntiEntropy::fetch) has made progress.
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

/// Anti-entropy over the items of `L`.
#[derive(Debug)]
pub struct AntiEntropy<L: Ledger> {
    pub(crate) config: Arc<Config>,
    pub(crate) ledger: L,
    /// The bytes sent in datagrams during this cycle.
    cycle_bytes: u64,
    pub(crate) pace: Pace,
    pub(crate) partial_sketches: Vec<PartialSketch>,
    pub(crate) sessions: Vec<Session<L>>,
    pub(crate) fetching: Option<FetchState>,
    pub(crate) is_busy_elsewhere: bool,
    pub(crate) transfers: Transfers,
    pub(crate) counters: Counters,
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Creates the protocol for a node whose data is `ledger`.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(config: Arc<Config>, ledger: L) -> Result<Self, Invalid> {
        config.check()?;
        let partial_sketches = Vec::new();
        let sessions = Vec::new();
        let fetching = None;
        let counters = Counters::default();
        Ok(AntiEntropy {
            config,
            ledger,
            cycle_bytes: 0,
            pace: Pace::default(),
            partial_sketches,
            sessions,
            fetching,
            is_busy_elsewhere: false,
            transfers: Transfers::default(),
            counters,
        })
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
        self.counters
    }

    /// Returns the number of messages and items queued on streams: at most about 16,000 for each of
    /// the [`Config::streams`] in each direction.
    pub fn queued(&self) -> usize {
        self.sessions.iter().map(Session::queued).sum()
    }

    /// Runs an exchange in each of the next few cycles, even if the data is unchanged and has
    /// matched a peer's.
    pub fn resume_full_rate(&mut self) {
        self.pace.resume();
    }

    /// Runs `f` within the send budgets of the turn and the cycle, counts what it sent, and queues
    /// the remainder on a stream.
    pub(crate) fn with_outbox(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: Destination,
        f: impl FnOnce(&mut Self, &mut Outbox<'_, '_, L>),
    ) {
        let left = usize::try_from(self.config.most - self.cycle_bytes).unwrap_or(usize::MAX);
        let mut out = Outbox::new(cx, to, left.min(self.config.burst));
        f(self, &mut out);
        self.counters.cut += u64::from(!out.fits(self.config.packet) && left < self.config.burst);
        self.counters.messages += u64::from(out.messages);
        self.counters.bytes += out.bytes;
        self.counters.longest = self.counters.longest.max(out.longest as u64);
        self.cycle_bytes += out.bytes;
        let output = out.output;
        let lacks_most = out.lacks_most;
        self.queue_on_stream(cx, to, output);
        if let (true, None, Destination::Peer(peer) | Destination::Path(_, Some(peer))) =
            (lacks_most, self.fetching, to)
        {
            self.fetch(cx, peer);
        }
    }
}

impl<L: Ledger> Protocol for AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    type Message = Message<L::Key, L::Item>;
    type Timer = Timer;
    type Event = Event<L::Item>;

    /// Staggers the first cycle, so that nodes that start together do not all begin an exchange at
    /// once.
    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let first = cx.rng.between(Duration::ZERO, self.config.every);
        cx.set(Timer::Cycle, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        match (message, from.path.stream()) {
            (Message::Item(item), _) => self.on_item(cx, item),
            (message, Some(stream)) => {
                self.on_stream_message(cx, from, stream, message);
                self.update_transfers(cx);
            }
            (message, None) => self.on_packet(cx, from, message),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Cycle => {
                self.cycle_bytes = 0;
                self.update_transfers(cx);
                self.ledger.expire(cx.wall);
                cx.set(Timer::Cycle, self.config.every);
                if self.pace.next(self.checksum_of(Part::ALL), self.config.rest) {
                    self.on_cycle(cx);
                }
            }
            Timer::Close => self.close_done(cx),
            Timer::Fetch => self.resume_fetch(cx),
        }
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, _: PeerId, change: Change) {
        if change == Change::Up {
            self.pace.wake();
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        match event {
            StreamEvent::Opened => {
                for session in self.sessions.iter_mut().filter(|session| session.stream == stream) {
                    session.opened();
                }
                cx.wake(stream);
            }
            StreamEvent::Closed(reason) => {
                self.transfers.on_closed(stream, reason);
                self.sessions.retain(|session| session.stream != stream);
                self.on_transfer_interrupted(cx, stream);
            }
        }
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Self::Message>) {
        if let Outlet::Stream(stream) = to {
            self.fill_stream(cx, stream, room);
        }
    }
}
