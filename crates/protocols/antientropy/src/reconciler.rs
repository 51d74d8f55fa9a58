use crate::antientropy::{Counters, RepairContext, Timer};
use crate::config::Config;
use crate::fetch::FetchState;
use crate::message::Message;
use crate::outbox::{Destination, Outbox};
use crate::pace::Pace;
use crate::part::Part;
use crate::session::Session;
use crate::sketching::PartialSketch;
use crate::spans::checksum_of;
use bruit_data_structures::{Invalid, Ledger, Transfers};
use bruit_proto::{Change, Origin, Outlet, Room, StreamEvent, StreamId, Wire};
use std::sync::Arc;
use std::time::Duration;

/// The exchanges and streams of anti-entropy. It borrows the ledger for each call, so that it can
/// be part of a protocol that owns the data.
#[derive(Debug)]
pub struct Reconciler<L: Ledger> {
    pub(crate) config: Arc<Config>,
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

impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Creates the state of a node that has not started.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(config: Arc<Config>) -> Result<Self, Invalid> {
        config.check()?;
        let partial_sketches = Vec::new();
        let sessions = Vec::new();
        let fetching = None;
        let counters = Counters::default();
        Ok(Reconciler {
            config,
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

    /// Staggers the first cycle, so that nodes that start together do not all begin an exchange at
    /// once.
    pub fn on_start(&mut self, cx: &mut RepairContext<'_, L>) {
        let first = cx.rng.between(Duration::ZERO, self.config.every);
        cx.set(Timer::Cycle, first);
    }

    /// Handles a message from a peer.
    pub fn on_message(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &mut L,
        from: Origin,
        message: Message<L::Key, L::Item>,
    ) {
        match (message, from.path.stream()) {
            (Message::Item(item), _) => self.on_item(cx, ledger, item),
            (message, Some(stream)) => {
                self.on_stream_message(cx, ledger, from, stream, message);
                self.update_transfers(cx);
            }
            (message, None) => self.on_packet(cx, ledger, from, message),
        }
    }

    /// Handles a timer.
    pub fn on_timer(&mut self, cx: &mut RepairContext<'_, L>, ledger: &mut L, timer: Timer) {
        match timer {
            Timer::Cycle => {
                self.cycle_bytes = 0;
                self.update_transfers(cx);
                ledger.expire(cx.wall);
                let delay = cx.round_to_tick(self.config.every);
                cx.set(Timer::Cycle, delay);
                if self.pace.next(checksum_of(ledger, Part::ALL), self.config.rest) {
                    self.on_cycle(cx, ledger);
                }
            }
            Timer::Close => self.close_done(cx),
            Timer::Fetch => self.resume_fetch(cx),
        }
    }

    /// Handles a change of the peers.
    pub fn on_peer(&mut self, change: Change) {
        if change == Change::Up {
            self.pace.wake();
        }
    }

    /// Handles a change of any stream.
    pub fn on_stream(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        stream: StreamId,
        event: StreamEvent,
    ) {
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

    /// Writes what is queued for a stream.
    pub fn fill(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        to: Outlet,
        room: &mut Room<'_, Message<L::Key, L::Item>>,
    ) {
        if let Outlet::Stream(stream) = to {
            self.fill_stream(cx, ledger, stream, room);
        }
    }

    /// Runs `f` within the send budgets of the turn and the cycle, counts what it sent, and queues
    /// the remainder on a stream.
    pub(crate) fn with_outbox(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        to: Destination,
        f: impl FnOnce(&mut Self, &mut Outbox<'_, '_, L>),
    ) {
        let left = usize::try_from(self.config.most - self.cycle_bytes).unwrap_or(usize::MAX);
        let mut out = Outbox::new(cx, ledger, to, left.min(self.config.burst));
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
