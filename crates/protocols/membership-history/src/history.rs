use crate::config::Config;
use crate::counters::Counters;
use crate::entry::{Entry, EntryId, Operation, Refused};
use crate::entry_log::EntryLog;
use crate::journal::{self, Journal};
use crate::message::Message;
use crate::push::Push;
use crate::session::{self, SyncSessions};
use bruit_data_structures::{Lamport, Seen};
use bruit_proto::{
    Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Restored, Room,
    StreamEvent, StreamId, Time, mix, mutant,
};
use std::sync::Arc;

/// Timers of the [`History`] protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the digest to a random peer, and retries pending replication and failed writes.
    Compare,
    /// The earliest deadline of the sync sessions that are due to be closed, and of the entries
    /// that are due to be pushed.
    Deadline,
}

/// Notifications that [`History`] emits to the enclosing protocol stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A local entry was persisted and added to the history. The request can be acknowledged.
    Stored(EntryId),
    /// A local entry could not be persisted. It was discarded without being sent to any peer.
    Lost(EntryId),
    /// The newest local entry, and all before it, were sent to a peer. The node can now shut down.
    Shared(EntryId),
    /// An entry received from a peer was added to the history.
    Learned(Arc<Entry>),
    /// This many received entries could not be persisted. They remain in memory, and are retried at
    /// the next comparison.
    Unsaved(usize),
}

/// Maximum number of local entries waiting to be persisted. Requests come from operators, or from
/// scripts that await a response.
const MAX_PENDING: usize = 64;

/// The membership history protocol of one node. See the [crate documentation](crate) for an
/// overview.
#[derive(Debug)]
pub struct History {
    pub(crate) me: PeerId,
    pub(crate) config: Config,
    pub(crate) log: EntryLog,
    pub(crate) journal: Journal,
    pub(crate) counters: Counters,
    pub(crate) sessions: SyncSessions,
    pub(crate) push: Push,
    /// Whether the history has matched a peer's at least once since startup.
    pub(crate) synced: bool,
    clock: Lamport,
    serial: u32,
    started: Time,
    /// The time at which the digest was last sent.
    digest_sent_at: Time,
    /// Local entries that are being persisted.
    pending: Vec<(Receipt, Arc<Entry>)>,
    /// The newest local entry, until it has been sent to a peer.
    pub(crate) unreplicated: Option<EntryId>,
    /// The stream of the last outbound session, and the entry that was unreplicated when it opened.
    pub(crate) replicating: Option<(StreamId, EntryId)>,
}

impl History {
    /// Creates the protocol for node `me` from its persisted state. `session` is a random number
    /// that differs for each start of the process. Unreadable records are counted as damaged and
    /// fetched from peers again.
    ///
    /// # Panics
    /// Panics if `config` is invalid. Validate it with [`Config::check`] first.
    pub fn new(me: PeerId, session: u64, config: Config, restored: &Restored) -> History {
        config.check().expect("the configuration must be valid");
        let mut history = History {
            me,
            log: EntryLog::new(config.limit),
            journal: Journal::default(),
            counters: Counters::default(),
            sessions: session::sessions(me, &config),
            push: Push::default(),
            synced: false,
            clock: Lamport::default(),
            serial: (mix(session) >> 32) as u32,
            started: Time::ZERO,
            digest_sent_at: Time::ZERO,
            pending: Vec::new(),
            unreplicated: None,
            replicating: None,
            config,
        };
        history.restore(restored);
        history
    }

    fn restore(&mut self, restored: &Restored) {
        let (entries, checkpoint, damaged) = journal::restore(restored);
        self.counters.damaged = damaged;
        if let Some(last) = entries.iter().map(|entry| entry.id.ltime).max() {
            // This cannot fail: a new clock accepts any valid Lamport time.
            let _ = self.clock.witness(last);
        }
        let floor = checkpoint.map(|checkpoint| checkpoint.upto);
        let (retained, folded_entries): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| Some(entry.id) > floor);
        // A checkpoint is valid only below a full log. Otherwise it would exclude entries that
        // belong in the log.
        let is_checkpoint_valid = retained.len() >= self.config.limit;
        let mut retained = if is_checkpoint_valid {
            retained
        } else {
            [&retained[..], &folded_entries[..]].concat()
        };
        match checkpoint {
            Some(checkpoint) if is_checkpoint_valid => {
                self.log = EntryLog::with_checkpoint(self.config.limit, checkpoint);
                for entry in folded_entries.iter() {
                    self.journal.on_folded(entry.id);
                }
            }
            Some(_) => {
                self.counters.damaged += 1;
                self.journal.checkpoint_changed();
            }
            None => {}
        }
        // Insert the oldest first. Otherwise an early fold would exclude older entries without
        // counting them.
        retained.sort_unstable_by_key(|entry| entry.id);
        for entry in retained {
            let (_, folded) = self.log.insert(entry);
            if let Some(id) = folded {
                self.on_folded(id);
            }
        }
    }

    /// Appends an operator's request to the history, and returns the id of the entry.
    ///
    /// The outcome is emitted later as [`Event::Stored`] or [`Event::Lost`]. The entry is not sent
    /// to peers until it is stored.
    ///
    /// # Errors
    /// Returns [`Refused`] if a name has an invalid length, if too many entries are waiting to be
    /// persisted, or if the node has just started and has not synced with its peers. An entry
    /// stamped by a lagging clock could fall below their checkpoints.
    pub fn append(
        &mut self,
        cx: &mut Context<'_, Self>,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, Refused> {
        if node.is_empty() || node.len() > Entry::MAX_NODE {
            return Err(Refused::Node(node.len()));
        }
        if by.len() > Entry::MAX_BY {
            return Err(Refused::By(by.len()));
        }
        if !self.synced && !cx.peers.is_empty() && cx.now.since(self.started) < self.config.patience
        {
            // Sync now instead of at the next comparison, because the caller may stop this node
            // within a second.
            self.sync_with_random_peer(cx);
            return Err(Refused::Joining);
        }
        if self.pending.len() >= MAX_PENDING {
            return Err(Refused::Waiting);
        }
        if self.clock.now() >= Lamport::MAX {
            return Err(Refused::Clock);
        }
        self.serial = self.serial.wrapping_add(1);
        let id = EntryId { ltime: self.clock.tick(), origin: self.me, serial: self.serial };
        let entry = Arc::new(Entry { id, what, node: node.into(), by: by.into(), at: cx.wall });
        let receipt = cx.persist(vec![journal::record(&entry)]);
        self.pending.push((receipt, entry));
        Ok(id)
    }

    /// Returns the retained entries and the checkpoint.
    pub fn log(&self) -> &EntryLog {
        &self.log
    }

    /// Returns a snapshot of the counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns whether the protocol is idle: it has no sync sessions and no changes waiting to be
    /// persisted.
    pub fn is_quiet(&self) -> bool {
        self.sessions.is_empty() && self.pending.is_empty() && self.journal.is_quiet()
    }

    /// Handles an entry from a peer. Returns whether it was new.
    pub(crate) fn receive_entry(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        entry: Arc<Entry>,
    ) -> bool {
        if self.clock.witness(entry.id.ltime).is_err() {
            self.counters.too_far += 1;
            cx.reject(from, "history entry timestamp too far ahead");
            return false;
        }
        let (seen, folded) = self.log.insert(entry.clone());
        match seen {
            Seen::Old => self.counters.old += 1,
            Seen::Again => self.counters.duplicates += 1,
            Seen::New => {
                self.counters.learned += 1;
                self.journal.put(entry.id);
                if let Some(id) = folded {
                    self.on_folded(id);
                }
                cx.notify(Event::Learned(entry));
                self.flush(cx);
            }
        }
        seen == Seen::New
    }

    fn on_folded(&mut self, id: EntryId) {
        self.counters.folded += 1;
        self.journal.on_folded(id);
    }

    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        self.journal.flush(&self.log, |batch| cx.persist(batch));
    }

    /// Adds a local entry to the history once it is persisted, or discards it if the write failed.
    fn on_local_entry_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        entry: Arc<Entry>,
        outcome: Result<(), PersistError>,
    ) {
        let id = entry.id;
        let is_join = entry.what == Operation::Join;
        let is_own_leave = entry.what == Operation::Leave && PeerId::named(&entry.node) == self.me;
        if outcome.is_err() {
            self.counters.lost += 1;
            return cx.notify(Event::Lost(id));
        }
        let (seen, folded) = self.log.insert(entry);
        if seen == Seen::Old {
            // Enough newer entries to fill the log arrived while this one was being written.
            self.journal.on_folded(id);
        }
        if let Some(id) = folded {
            self.on_folded(id);
        }
        self.counters.stored += 1;
        let is_only_unreplicated = self.unreplicated.is_none();
        self.unreplicated = self.unreplicated.max(Some(id));
        cx.notify(Event::Stored(id));
        // Replicate reliably now, because the caller may stop this node immediately. A node that
        // has just joined can wait for its entry to come back down the tree, which saves a session
        // per node when many join at once.
        let is_pushed = self.push_local_entry(cx, id, is_only_unreplicated);
        if !(is_pushed && is_join && is_only_unreplicated) {
            self.replicate_local_entries(cx);
        }
        if is_own_leave {
            self.send_copies(cx, id);
        }
        self.flush(cx);
    }

    /// Records that a peer has a local entry and all earlier ones.
    pub(crate) fn on_replicated(&mut self, cx: &mut Context<'_, Self>, id: EntryId) {
        if self.unreplicated.take_if(|newest| *newest == id).is_some() {
            cx.notify(Event::Shared(id));
        }
    }

    /// Starts a sync session if the newest local entry has not been sent to any peer.
    ///
    /// Sending a digest is not enough: it relies on the peer to start the session, and the peer may
    /// be in backoff.
    pub(crate) fn replicate_local_entries(&mut self, cx: &mut Context<'_, Self>) {
        if self.unreplicated.is_none_or(|id| self.log.get(&id).is_none()) {
            return;
        }
        self.sync_with_random_peer(cx);
    }

    fn sync_with_random_peer(&mut self, cx: &mut Context<'_, Self>) {
        let mut out = Vec::new();
        cx.pick(1, &|_| false, &mut out);
        for peer in out {
            self.start_session(cx, peer, true);
        }
    }

    /// Sends the digest to one random peer. This is the only traffic while histories are equal.
    fn send_digest(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Compare, self.config.compare * 3 / 2);
        if self.push.suspends_comparison(cx.now, self.digest_sent_at) {
            return;
        }
        let mut out = Vec::new();
        cx.pick(1, &|_| false, &mut out);
        for peer in out {
            let digest = short_digest(self.log.digest(), self.me, peer);
            cx.send(peer, Message::Digest { digest });
            self.counters.compared += 1;
        }
        self.digest_sent_at = cx.now;
    }

    /// Piggybacks the digest on an outgoing packet if a comparison is due.
    ///
    /// The failure detector probes a random member in every interval, so the digest normally needs no
    /// packet or wakeup of its own.
    fn piggyback_digest(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        room: &mut Room<'_, Message>,
    ) {
        let due = cx.now.since(self.digest_sent_at) >= self.config.compare * 9 / 10
            && !self.push.suspends_comparison(cx.now, self.digest_sent_at);
        let digest = || short_digest(self.log.digest(), self.me, to);
        if due && cx.peers.is_member(to) && room.offer(Message::Digest { digest: digest() }).is_ok()
        {
            self.counters.compared += 1;
            self.digest_sent_at = cx.now;
            // The timer also retries failed writes, so it is not postponed while any are pending.
            if self.journal.is_quiet() {
                cx.set(Timer::Compare, self.config.compare * 3 / 2);
            }
        }
    }

    fn on_digest(&mut self, cx: &mut Context<'_, Self>, from: Origin, digest: u16) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer))
        else {
            return cx.reject(from, "history digest from a node that is not a member");
        };
        if digest == short_digest(self.log.digest(), peer, self.me)
            || mutant("histories compare equal always")
        {
            self.synced = true;
            self.push.on_digest_match();
        } else {
            self.counters.differed += 1;
            if !(self.synced && self.push.explains_mismatch(cx.now)) {
                self.start_session(cx, peer, false);
            }
        }
    }
}

impl Protocol for History {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.started = cx.now;
        self.digest_sent_at = cx.now;
        let first = cx.rng.between(Duration::ZERO, self.config.compare);
        cx.set(Timer::Compare, first);
        self.flush(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match (from.path.stream(), message) {
            (Some(stream), message) => self.on_stream_message(cx, from, stream, message),
            (None, Message::Digest { digest }) => self.on_digest(cx, from, digest),
            (None, Message::Entry(entry)) => self.on_pushed_entry(cx, from, entry),
            (None, _) => cx.reject(from, "sync message in a datagram instead of a stream"),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Compare => {
                self.send_digest(cx);
                if !self.push.has_outstanding() {
                    self.replicate_local_entries(cx);
                }
                self.flush(cx);
            }
            Timer::Deadline => {
                self.sessions.finish(|stream| cx.close(stream));
                self.advance_push(cx);
            }
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        match event {
            StreamEvent::Opened => self.on_opened(cx, stream),
            StreamEvent::Closed(reason) => self.on_closed(cx, stream, reason),
        }
    }

    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        if let Some(i) = self.pending.iter().position(|pending| pending.0 == receipt) {
            let (_, entry) = self.pending.remove(i);
            return self.on_local_entry_stored(cx, entry, outcome);
        }
        match (self.journal.stored(&self.log, receipt, outcome.is_ok()), outcome) {
            (Some(_), Ok(())) => self.flush(cx),
            (Some(entries), Err(PersistError)) => {
                self.counters.unsaved += 1;
                cx.notify(Event::Unsaved(entries));
            }
            (None, _) => {}
        }
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        match to {
            Outlet::Packet(peer) => self.piggyback_digest(cx, peer, room),
            Outlet::Stream(stream) => self.fill_stream(cx, stream, room),
        }
    }
}

/// Reduces a digest to the 16 bits that are sent, salted with the sender and the receiver.
fn short_digest(digest: u64, from: PeerId, to: PeerId) -> u16 {
    (mix(digest ^ mix(from.0 ^ mix(to.0))) >> 48) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_collision_for_one_pair_does_not_affect_other_pairs() {
        let equal = |a: u64, b: u64, from, to| {
            short_digest(a, PeerId(from), PeerId(to)) == short_digest(b, PeerId(from), PeerId(to))
        };
        let other =
            (8..).find(|other| equal(7, *other, 1, 2)).expect("one in 65,536 digests collides");
        assert!(!equal(7, other, 2, 1) && !equal(7, other, 1, 3));
    }
}
