//! [`State`] passes messages, timers and commands between its parts.

mod commands;
mod exchange;
mod lifecycle;
mod reads;
mod store;
pub mod wiki;

use crate::carried::Confirmations;
use crate::copies::Copies;
use crate::expiry::Expiry;
use crate::gossip::Gossip;
use crate::heartbeats::echo;
use crate::heartbeats::shadow::Shadow;
use crate::progress::Progress;
use crate::rebuild::Rebuild;
use crate::repair::Repair;
use crate::store::StoreLink;
use crate::writer::Writer;
use crate::{Config, Cx, Event, Key, Message, Outbox, Syn, Table};
use bruit_proto::{
    Change, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Restored, Room,
    StreamEvent, StreamId,
};
use std::sync::Arc;

/// A timer of [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Runs the next step of a gossip round. There are rounds only with heartbeats.
    Round,
    /// Sends the batches and requests that are due. There are such deadlines only without
    /// heartbeats.
    Deadline,
    /// Retries the shadow round's request.
    Shadow,
    /// Repeats the announcements.
    Announce,
    /// Drops expired nodes.
    Sweep,
    /// Sends the next request of a namespace rebuild.
    Rebuild,
    /// Retries a failed disk write.
    RetryWrite,
}

/// The lifecycle phase of the local node.
#[derive(Debug)]
enum Phase {
    /// The node is looking up its previous generation.
    Shadow(Box<Shadow>),
    /// The node takes part in the exchange.
    Running,
    /// The node has shut down or was removed.
    Stopped,
}

/// The endpoint state protocol of one node.
#[derive(Debug)]
pub struct State {
    phase: Phase,
    table: Table,
    outbox: Outbox,
    gossip: Gossip,
    writer: Writer,
    store: StoreLink,
    expiry: Expiry,
    repair: Repair,
    confirmations: Confirmations,
    rebuild: Rebuild,
    copies: Copies,
    progress: Progress,
}

impl State {
    /// Creates the protocol for the node `me`.
    ///
    /// # Panics
    /// Panics if `config` fails [`Config::check`].
    pub fn new(me: PeerId, config: Arc<Config>) -> Self {
        config.check().expect("the configuration is valid");
        let gossip = Gossip::new(config.detector);
        State {
            phase: Phase::Running,
            table: Table::new(me, config),
            outbox: Outbox::default(),
            expiry: Expiry::new(gossip.has_rounds()),
            gossip,
            writer: Writer::default(),
            store: StoreLink::default(),
            repair: Repair::default(),
            confirmations: Confirmations::default(),
            rebuild: Rebuild::default(),
            copies: Copies::default(),
            progress: Progress::default(),
        }
    }

    /// Sets the random number of this process, before the start. Its generations then include a
    /// random step, so that they differ from those of other processes whatever the clock and the
    /// disk did, and the node audits the copies that its peers hold.
    #[must_use]
    pub fn with_session(mut self, session: u64) -> Self {
        self.writer.set_session(session);
        self.repair.enable_audits();
        self
    }

    /// Exempts the values that announce a protocol from schemas, before the start.
    #[must_use]
    pub fn with_internal_values(mut self, is_internal: fn(&Key, &str) -> bool) -> Self {
        self.table.validator_mut().exempt(is_internal);
        self
    }

    /// Enables persistence, and loads the generation and shared keys that an earlier process left
    /// in `restored`. Unreadable rows are counted in
    /// [`Counters::unreadable`](crate::Counters::unreadable).
    pub fn with_persistence(mut self, restored: &Restored) -> Self {
        self.writer.load(restored);
        self
    }

    /// Handles a datagram while the node is running.
    fn dispatch(&mut self, cx: Cx, from: Origin, message: Message) {
        let State { table, outbox, gossip, .. } = self;
        // Each kind of gossip takes its own messages, and returns those that both have.
        let message = match gossip {
            Gossip::Heartbeats(heartbeats) => heartbeats.on_message(from, message),
            Gossip::Checksums(checksums) => {
                if let Message::Checksum { .. } = message
                    && let Some(outdated) = self.progress.recheck(cx.now)
                {
                    checksums.recheck(cx, table, outdated);
                }
                checksums.on_message(cx, table, outbox, from, message)
            }
        };
        let Some(message) = message else { return };
        match message {
            Message::Syn(syn) => self.on_syn(cx, from, &syn),
            Message::Ack(ack) => self.on_ack(cx, from, ack),
            Message::Ack2(ack2) => self.on_ack2(cx, from, ack2),
            Message::Push(delta) => {
                self.merge_all(cx, from, std::slice::from_ref(&delta), true);
                self.gossip.on_push(&self.table, from, &delta);
            }
            Message::Batch { deltas } => _ = self.merge_all(cx, from, &deltas, false),
            Message::Echo { generation } => echo::on_request(cx, table, from, generation),
            Message::EchoReply { generation } => echo::on_reply(cx, table, from, generation),
            Message::RangeChecksums(sums) => gossip.on_ranges(cx, table, outbox, from, &sums),
            Message::DigestRequest { node } => {
                gossip.ranges(cx, table, outbox).narrow(cx, from, node, node)
            }
            Message::RenewalRequest { node, generation } => {
                self.on_syn(cx, from, &Syn::ahead_of(node, generation));
            }
            // The gossip has taken these, or has turned them into one of the above.
            Message::Checksum { .. } | Message::Signal | Message::NotLinked => {}
        }
    }
}

impl Protocol for State {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: Cx) {
        if let Some(own) = self.table.entry(self.table.me(), cx.now) {
            own.alive = true;
        }
        match self.gossip.seeds() {
            [] => self.start(cx, None),
            seeds => {
                let shadow = Shadow::begin(cx, &self.table, &mut self.outbox, seeds);
                self.phase = Phase::Shadow(Box::new(shadow));
            }
        }
    }

    fn on_message(&mut self, cx: Cx, from: Origin, message: Message) {
        let me = self.table.me();
        if let Some(stream) = from.path.stream() {
            self.on_streamed(cx, from, stream, message);
        } else if from.peer == Some(me) {
            cx.reject(from, "endpoint state from a sender with this node's name");
        } else if !self.table.admits(from.peer, cx.peers) {
            cx.reject(from, "endpoint state from a node that is not a member");
        } else if let Phase::Shadow(shadow) = &mut self.phase {
            let seeds = self.gossip.seeds();
            if let Some(end) = shadow.on_message(cx, me, &mut self.outbox, seeds, from, message) {
                self.start(cx, end.0);
            }
        } else if self.is_running() {
            self.dispatch(cx, from, message);
            if let Some(peer) = from.peer {
                self.repair.audit(cx, &self.table, &mut self.outbox, peer);
            }
            self.repair.request_renewals(cx, &self.table, &mut self.outbox);
        }
        if self.is_running() {
            self.confirmations.send_requests(cx, &mut self.table, &mut self.outbox);
        }
    }

    fn on_timer(&mut self, cx: Cx, timer: Timer) {
        let State { table, outbox, gossip, .. } = self;
        match timer {
            Timer::Round => self.round(cx),
            Timer::Deadline => {
                if let Some(checksums) = gossip.checksums_mut() {
                    checksums.on_deadline(cx, table, outbox);
                }
            }
            Timer::Shadow => {
                if let Phase::Shadow(shadow) = &self.phase
                    && let Some(end) = shadow.on_timer(cx, table, outbox, gossip.seeds())
                {
                    self.start(cx, end.0);
                }
            }
            Timer::Announce => self.repeat_announcements(cx),
            Timer::RetryWrite => self.writer.flush(cx, table),
            Timer::Rebuild => self.rebuild.request_next(cx, table, outbox),
            Timer::Sweep => self.sweep(cx),
        }
    }

    fn on_peer(&mut self, cx: Cx, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            self.progress.forget_peer(peer);
        }
        if peer == self.table.me() {
            return;
        }
        match change {
            Change::Up => self.on_member_up(cx, peer),
            Change::Down if !self.table.phi_decides() => self.on_member_down(cx, peer),
            Change::Left => {
                self.on_member_down(cx, peer);
                self.table.on_member_left(peer);
            }
            Change::Down | Change::Suspected | Change::Changed => {}
        }
        self.gossip.on_peer(cx, &self.table, peer, change);
        if change == Change::Up && self.is_running() {
            self.repair.on_peer_up(cx, &self.table, &mut self.outbox, peer);
        }
    }

    fn on_stream(&mut self, cx: Cx, stream: StreamId, event: StreamEvent) {
        if self.outbox.on_stream_event(stream, event)
            && let Some(checksums) = self.gossip.checksums_mut()
        {
            checksums.send_requests(cx, &self.table, &mut self.outbox);
        }
    }

    fn on_stored(&mut self, cx: Cx, receipt: Receipt, outcome: Result<(), PersistError>) {
        self.writer.on_stored(cx, &self.table, receipt, outcome);
    }

    fn on_pause(&mut self, cx: Cx, lost: Duration) {
        self.expiry.on_pause(cx.now, &self.table);
        if let Some(heartbeats) = self.gossip.heartbeats_mut() {
            heartbeats.phi_mut().on_pause(cx.now, &mut self.table, lost);
        }
    }

    fn fill(&mut self, cx: Cx, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Packet(to) = to
            && self.is_running()
            && self.table.admits(Some(to), cx.peers)
            && !self.table.partners().is_stateless(to)
        {
            self.outbox.fill(cx, &self.table, to, room);
            // The checksum goes last, so that the receiver applies the changes before comparing.
            if let Some(checksum) = self.gossip.piggyback(cx.now, &self.table, &self.outbox) {
                let _ = room.offer(checksum);
            }
        }
    }
}
