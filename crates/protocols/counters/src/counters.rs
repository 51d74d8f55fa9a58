//! The protocol, which passes messages and timers between its parts.

use crate::Cx;
use crate::members::{Members, Peer};
use crate::message::{Cell, ColumnId, MAX_CELLS, Message};
use crate::repair::{Local, Repair};
use crate::table::Table;
use crate::tally::{SharedTally, Tally};
use crate::tree::Tree;
use bruit_proto::{
    Context, Duration, Origin, Outlet, PeerId, Protocol, Rng, Room, StreamEvent, StreamId, mutant,
};
use std::convert::Infallible;
use std::ops::DerefMut;
use std::sync::Arc;

/// A busy node sends at this interval, and an idle one at once.
const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// The most of its own totals that a node sends in one flush: about 8 kB, and 50,000 a second.
const MAX_OWN_CELLS: usize = 512;
/// The interval of repair. An update counts as lost one or two rounds after it was sent, which is
/// longer than it takes through the tree on a wide-area network.
const ROUND: Duration = Duration::from_millis(500);

/// A timer of [`Counters`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the queued updates.
    Flush,
    /// Starts a round of repair. It is not set while a ready node has no counts.
    Round,
    /// Closes the finished sessions.
    Close,
}

/// The counters of one node.
pub struct Counters {
    me: PeerId,
    tally: Box<dyn SharedTally>,
    table: Table,
    members: Members,
    tree: Tree,
    repair: Repair,
    /// Whether `members` has all nodes that run counters.
    knows_members: bool,
    is_flush_set: bool,
    is_round_set: bool,
}

impl Counters {
    /// Creates the protocol of the node `me`.
    pub fn new(me: PeerId, tally: impl SharedTally + 'static) -> Counters {
        Counters {
            me,
            tally: Box::new(tally),
            table: Table::default(),
            members: Members::default(),
            tree: Tree::new(me),
            repair: Repair::new(),
            knows_members: false,
            is_flush_set: false,
            is_round_set: false,
        }
    }

    /// Runs `f` on the tally, and sends what it has counted.
    pub fn with_tally<T>(&mut self, cx: Cx, f: impl FnOnce(&mut Tally) -> T) -> T {
        let mut tally = self.tally.lock();
        let result = f(&mut tally);
        let needs_wake = tally.take_wake();
        drop(tally);
        if needs_wake {
            self.wake(cx);
        }
        result
    }

    /// Sends the new counts of the tally at once, or with the next flush if one is scheduled.
    pub fn wake(&mut self, cx: Cx) {
        if !std::mem::replace(&mut self.is_flush_set, true) {
            cx.set(Timer::Flush, Duration::ZERO);
        }
    }

    /// Returns whether the node has the counts of its cluster.
    pub fn is_ready(&self) -> bool {
        self.repair.is_ready()
    }

    /// Updates a member. `None` means that it is not live, or does not run counters.
    pub fn set_peer(&mut self, cx: Cx, id: PeerId, peer: Option<Peer>) {
        self.members.set(id, peer);
        self.tree.on_members_changed();
        if peer.is_some_and(|peer| peer.is_ready) {
            self.advance_copy(cx);
        }
    }

    /// Records whether every member that runs counters has been passed to
    /// [`set_peer`](Counters::set_peer). Only then may the node start without a copy.
    pub fn set_knows_members(&mut self, cx: Cx, knows_members: bool) {
        if std::mem::replace(&mut self.knows_members, knows_members) != knows_members {
            self.advance_copy(cx);
        }
    }

    /// Starts to send a ready peer all counts that it lacks.
    pub fn hand_over(&mut self, cx: Cx) {
        self.flush(cx, usize::MAX);
        let local = local(&self.table, &mut *self.tally);
        self.repair.hand_over(cx, local, &self.members);
    }

    /// Returns whether a handover has neither been confirmed nor failed.
    pub fn is_handing_over(&self) -> bool {
        self.repair.is_handing_over()
    }

    /// Returns the number of running exchanges with peers.
    pub fn sessions(&self) -> usize {
        self.repair.len()
    }

    fn advance_copy(&mut self, cx: Cx) {
        if !self.is_ready() {
            let local = local(&self.table, &mut *self.tally);
            self.repair.copy(cx, local, &self.members, self.knows_members);
            self.publish_readiness();
        }
    }

    fn publish_readiness(&mut self) {
        if self.is_ready() {
            self.tally.lock().set_synced();
        }
    }

    /// Moves up to `max` of the local node's new totals from the tally to the table, and sends them
    /// with the updates to relay.
    fn flush(&mut self, cx: Cx, max: usize) {
        let mut totals = Vec::new();
        let mut tally = self.tally.lock();
        tally.collect(max, |window, id, total| totals.push((window, id, total)));
        tally.set_flush_scheduled(!totals.is_empty() || !self.tree.is_empty());
        let salt = tally.salt();
        drop(tally);

        let mut reused = Rng::seeded(self.me.0);
        let rng =
            if mutant("writer is reused after a restart") { &mut reused } else { &mut *cx.rng };
        let mut updates: Vec<(ColumnId, Cell)> = Vec::new();
        for (window, id, total) in totals {
            updates.push(self.table.write(rng, salt, window, id, total));
        }
        updates.truncate(MAX_OWN_CELLS);
        for run in updates.chunk_by(|a, b| a.0 == b.0).flat_map(|run| run.chunks(MAX_CELLS)) {
            let cells = run.iter().map(|(_, cell)| *cell).collect();
            self.tree.push(
                self.members.active(),
                self.me,
                Message::Cells { column: run[0].0, cells },
            );
        }
        self.is_flush_set = !updates.is_empty() || !self.tree.is_empty();
        if self.is_flush_set {
            cx.set(Timer::Flush, FLUSH_INTERVAL);
        }
        self.tree.flush(cx, self.members.active());
        self.schedule_round(cx);
    }

    fn schedule_round(&mut self, cx: Cx) {
        let has_work = !self.table.is_empty() || !self.is_ready();
        if has_work && !self.is_round_set {
            self.is_round_set = true;
            let delay = cx.round_to_tick(ROUND);
            cx.set(Timer::Round, delay);
        }
    }

    fn start_round(&mut self, cx: Cx) {
        self.table.start_round(self.tally.lock().deref_mut(), cx.wall);
        let local = local(&self.table, &mut *self.tally);
        self.repair.start_round(cx, local, &self.members);
        self.advance_copy(cx);
        self.is_round_set = false;
        self.schedule_round(cx);
    }

    fn merge(&mut self, cx: Cx, column: ColumnId, cells: &[Cell]) {
        self.table.merge(self.tally.lock().deref_mut(), column, cells, cx.wall);
        self.schedule_round(cx);
    }

    /// Relays cells whether or not they were stored, so that a wrong clock or a full table harms no
    /// other node.
    fn relay(&mut self, cx: Cx, from: PeerId, column: ColumnId, cells: Arc<[Cell]>) {
        if mutant("only stored counts are relayed") && self.table.column(column).is_none() {
            return;
        }
        if self.tree.is_full() {
            return self.tally.lock().on_dropped_queue(cells.len());
        }
        self.tree.push(self.members.active(), from, Message::Cells { column, cells });
        if !self.tree.is_empty() {
            self.wake(cx);
        }
    }

    fn on_datagram(&mut self, cx: Cx, from: Origin, message: Message) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.me) else {
            return cx.reject(from, "counts from an unidentified sender");
        };
        match message {
            Message::Cells { column, cells } => {
                self.merge(cx, column, &cells);
                self.relay(cx, peer, column, cells);
            }
            Message::Checksum(checksum) => cx
                .reply(from.path, Message::Verdict { is_equal: checksum == self.table.checksum() }),
            Message::Verdict { is_equal } => {
                self.repair.on_verdict(cx, local(&self.table, &mut *self.tally), peer, is_equal)
            }
            _ => cx.reject(from, "exchange of counts in a datagram instead of a stream"),
        }
    }

    fn on_stream_message(&mut self, cx: Cx, from: Origin, stream: StreamId, message: Message) {
        let local = local(&self.table, &mut *self.tally);
        let Some(session) = self.repair.accept(cx, local, stream) else { return };
        match message {
            Message::Seen { column, sequences } => session.on_seen(&self.table, column, sequences),
            Message::Request(request) => {
                session.on_request(&self.table, request, cx.wall);
                cx.wake(stream);
            }
            Message::Cells { column, cells } => self.merge(cx, column, &cells),
            Message::Covered { column, sequences } => self.table.on_covered(column, &sequences),
            Message::End => {
                session.on_end();
                self.repair.close_finished(cx);
            }
            Message::Checksum(_) | Message::Verdict { .. } => {
                cx.reject(from, "checksum of counts on a stream instead of in a datagram")
            }
        }
    }
}

fn local<'a>(table: &'a Table, tally: &mut dyn SharedTally) -> Local<'a> {
    Local { table, has_room: tally.lock().has_room_for_column() }
}

impl Protocol for Counters {
    type Message = Message;
    type Timer = Timer;
    type Event = Infallible;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.schedule_round(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match from.path.stream() {
            Some(stream) => self.on_stream_message(cx, from, stream, message),
            None => self.on_datagram(cx, from, message),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Flush => self.flush(cx, MAX_OWN_CELLS),
            Timer::Round => self.start_round(cx),
            Timer::Close => self.repair.close_finished(cx),
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        match event {
            StreamEvent::Opened => cx.wake(stream),
            StreamEvent::Closed(reason) => {
                if self.repair.on_closed(stream, reason) {
                    self.advance_copy(cx);
                }
                self.publish_readiness();
            }
        }
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Stream(stream) = to {
            self.repair.fill(cx, &self.table, stream, room);
        }
    }
}
