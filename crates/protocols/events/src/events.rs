//! Broadcast of events: gossip reaches almost every node, and anti-entropy reaches the rest.
//!
//! 1. The origin stamps an event with its Lamport time (`event` in `broadcast.rs`).
//! 2. A node drops an event that it already has. It stores a new one, and delivers it in its
//!    origin's order if the event's filter selects the node (`receive_event`).
//! 3. It forwards a new event (`relay`), by default to its two neighbours on the ring of ids and to
//!    two random peers. It then piggybacks the event on other packets, up to a number of copies
//!    that grows with log n (`fill_packet`).
//! 4. Packets also carry a digest of the events that their sender has. Two nodes whose digests differ exchange the
//!    missing events (`on_digest` in `gap_detection.rs`).
//!
//! This file also has the protocol's state and its [`Protocol`] implementation.

use crate::batch::Batch;
use crate::config::Config;
use crate::confirmation::Confirmation;
use crate::counters::Counters;
use crate::coverage_tracker::CoverageTracker;
use crate::deferred::Deferred;
use crate::delivery::Delivery;
use crate::id::{EventId, Stamp};
use crate::joining::Joining;
use crate::legacy::{Legacy, LegacyMessage};
use crate::message::{Message, Trace};
use crate::neighbour_check::NeighbourCheck;
use crate::persistence::Persistence;
use crate::progress::Progress;
use crate::retransmission::Missing;
use crate::run::SERIAL_ALIGNMENT;
use crate::session::{self, RepairSessions};
use crate::spread::{Relay, Spread};
use crate::store::{Arrival, Store, StoredEvent, Transport};
use crate::user_event::{Delivered, UserEvent, Wait};
use crate::window::Section;
use bruit_data_structures::{Lamport, Seen};
use bruit_proto::{
    Change, Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Room,
    StreamEvent, StreamId, Tags, Time, Wire, mix, mutant,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Timers of the [`Events`] protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Checks that the ring neighbours have the latest events, after a period without new ones.
    Check,
    /// The earliest of the other deadlines, such as those of the events that wait for their
    /// predecessors or for the clock.
    Deadline,
    /// Sends the batch of events that were held back under load.
    Batch,
    /// Persists the pending changes, or finds that the disk hangs.
    Persist,
    /// Sends the coverage reports that are due.
    Report,
}

/// Notifications that [`Events`] emits to the enclosing protocol stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// An event is ready for the application.
    Delivered(Delivered),
    /// The local node has stopped disseminating an event, and will send it again only for repair.
    /// In the epidemic model (Bailey 1975), the node has changed from infective to removed.
    Quiet(EventId),
    /// The coverage of a local event has grown. [`Events::covered`] returns the new value.
    Covered(EventId),
    /// A peer has responded to [`Events::trace`].
    Traced {
        /// The responding peer.
        peer: PeerId,
        /// The traced event.
        id: EventId,
        /// How the event reached the peer, or `None` if the peer does not store it.
        trace: Option<Trace>,
    },
}

/// Bytes reserved for the digest and its framing when events are piggybacked on a packet.
const DIGEST_RESERVE: usize = 16;

/// The event broadcast protocol of one node. See the [crate documentation](crate) for an overview.
#[derive(Debug)]
pub struct Events {
    pub(crate) me: PeerId,
    pub(crate) config: Config,
    /// The local node's name and tags, which event filters are matched against.
    name: Arc<str>,
    tags: Tags,
    /// Coverage trackers, oldest first.
    pub(crate) trackers: Vec<CoverageTracker>,
    pub(crate) store: Store,
    pub(crate) delivery: Delivery,
    pub(crate) spread: Spread,
    pub(crate) batch: Batch,
    pub(crate) missing: Missing,
    /// The events that the local node is still disseminating.
    pub(crate) infective: BTreeSet<Stamp>,
    pub(crate) counters: Counters,
    pub(crate) clock: Lamport,
    /// The serial of the latest local event.
    pub(crate) serial: u32,
    pub(crate) joining: Joining,
    /// The time at which the latest new event was added.
    pub(crate) last_new_event: Option<Time>,
    /// Consecutive digest mismatches that events in flight do not explain.
    pub(crate) mismatches: u32,
    /// The time of the first mismatch that is still unresolved.
    pub(crate) mismatch_since: Option<Time>,
    /// The peer whose digest differed during a quiet period. Only a matching digest from this peer
    /// resolves the mismatch.
    pub(crate) mismatch_peer: Option<PeerId>,
    pub(crate) neighbour_check: NeighbourCheck,
    /// Whether the local clock is synced with the cluster's.
    pub(crate) joined: bool,
    pub(crate) deferred: Deferred,
    pub(crate) confirmation: Confirmation,
    /// Whether any digest has matched since the last outbound session. If so, a current mismatch
    /// has a new cause.
    pub(crate) matched_since_session: bool,
    pub(crate) legacy: Legacy,
    pub(crate) sessions: RepairSessions,
    pub(crate) progress: Progress,
    pub(crate) persistence: Option<Box<Persistence>>,
}

impl Events {
    /// Creates the protocol for node `me`. `session` is a random number that differs for each start
    /// of the process.
    ///
    /// # Panics
    /// Panics if `config` is invalid. Validate it with [`Config::check`] first.
    pub fn new(me: PeerId, session: u64, mut config: Config) -> Self {
        config.check().expect("the configuration must be valid");
        if let Some(rate) = config.max_rate {
            config.window = rate.window();
            config.window_bytes = config.window_bytes.max(rate.window_bytes());
        }
        Events {
            me,
            name: Arc::default(),
            tags: Tags::default(),
            trackers: Vec::new(),
            store: Store::new(config.window, config.window_bytes),
            delivery: Delivery::default(),
            spread: Spread::Relay(Relay::default()),
            batch: Batch::default(),
            missing: Missing::default(),
            infective: BTreeSet::new(),
            counters: Counters::default(),
            clock: Lamport::default(),
            serial: ((mix(session) >> 32) as u32).wrapping_mul(SERIAL_ALIGNMENT),
            joining: Joining::default(),
            last_new_event: None,
            mismatches: 0,
            mismatch_since: None,
            mismatch_peer: None,
            neighbour_check: NeighbourCheck::default(),
            joined: false,
            deferred: Deferred::default(),
            confirmation: Confirmation::default(),
            matched_since_session: false,
            legacy: Legacy::default(),
            sessions: session::sessions(me, &config),
            progress: Progress::default(),
            persistence: None,
            config,
        }
    }

    /// Sets the local node's name, which event filters are matched against.
    pub fn set_name(&mut self, name: &str) {
        self.name = name.into();
    }

    /// Sets the local node's tags, which event filters are matched against.
    pub fn set_tags(&mut self, tags: Tags) {
        self.tags = tags;
    }

    /// Returns whether the event's filter selects the local node.
    pub(crate) fn matches_filter(&self, event: &UserEvent) -> bool {
        event.filter.matches(&self.name, &self.tags)
    }

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the window of recent events.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns whether the protocol is idle: it has no copies to send, no deferred or waiting
    /// events and no repair sessions.
    pub fn is_quiet(&self) -> bool {
        let holds_events =
            !self.batch.is_empty() || !self.deferred.is_empty() || !self.delivery.order.is_empty();
        self.spread.is_quiet() && !holds_events && self.sessions.is_empty()
    }

    /// Returns a snapshot of the counters.
    pub fn counters(&self) -> Counters {
        Counters {
            evicted: self.store.evicted(),
            backlog_dropped: self.spread.dropped(),
            ..self.counters
        }
    }

    /// Returns the number of events that were sent while the local node was a member, and that its
    /// peers evicted before it could receive them. With persistence, this includes events sent
    /// while the node was restarting.
    pub fn missed(&self) -> u64 {
        self.store.ledger.missed()
    }

    /// Returns how long the caller should wait before it [publishes](Events::event) another event,
    /// or `None` if it need not wait.
    ///
    /// The rate limit is an eighth of the window per 250 ms (512 events by default), counting the
    /// events of all nodes. At a higher rate, events could be evicted before they reach every node.
    /// The limit is advisory, and does not apply if the number of `peers` is zero.
    pub fn throttle_delay(&self, now: Time, peers: u32) -> Option<Duration> {
        if peers == 0 { None } else { self.store.throttle_delay(now) }
    }

    /// Handles a local event or a received copy. A new event is stored, delivered and relayed.
    pub(crate) fn receive_event(
        &mut self,
        cx: &mut Context<'_, Self>,
        event: Arc<UserEvent>,
        arrival: Arrival,
        transport: Transport,
    ) -> Seen {
        let seen = self.store.seen(&event.stamp);
        match seen {
            Seen::Old => self.counters.old += 1,
            Seen::Again => {
                self.counters.duplicates += 1;
                self.batch.on_duplicate(&event.stamp, arrival.via);
                self.spread.on_duplicate(event.stamp, arrival.via, cx.peers.cluster_size());
                self.update_infective(cx);
                if mutant("event delivered twice") {
                    let stored = StoredEvent { event, arrival, received_at: cx.now, is_due: true };
                    self.emit(cx, &stored, None);
                }
            }
            Seen::New => self.on_new_event(cx, event, arrival, transport),
        }
        seen
    }

    fn on_new_event(
        &mut self,
        cx: &mut Context<'_, Self>,
        event: Arc<UserEvent>,
        arrival: Arrival,
        transport: Transport,
    ) {
        let stamp = event.stamp;
        let is_local = transport == Transport::Local;
        let is_due = is_local || self.is_due(&stamp, arrival, cx.now);
        let is_recent = arrival.age <= self.joining.duration(cx.now);
        self.counters.news += 1;
        self.counters.overheard += u64::from(transport == Transport::Group);
        self.last_new_event = Some(cx.now);
        self.mismatches = 0;
        self.legacy.on_stored(stamp, event.size());
        self.track_coverage(cx, &event, arrival);
        let stored = StoredEvent { event, arrival, received_at: cx.now, is_due };
        let section = if is_due { Section::Arrived } else { Section::Earlier };
        self.store.insert(stored.clone(), section, is_local && !self.is_alone(cx));
        self.infective.insert(stamp);
        self.deliver_in_order(cx, stored, is_recent);
        self.shrink(cx, 0);
        self.save(cx);
        if (is_recent || self.config.replay)
            && arrival.age < self.max_gossip_age()
            && !mutant("event never relayed")
        {
            if transport != Transport::Repair {
                self.relay(cx, stamp, transport);
            } else if arrival.via.is_some()
                && self.is_batching(cx.now)
                && self.batch.has_room_for_repair()
            {
                self.add_to_batch(cx, stamp, arrival.via);
            }
        }
        self.update_infective(cx);
    }

    /// Brings the store within its limits, with at least this horizon.
    pub(crate) fn shrink(&mut self, cx: &mut Context<'_, Self>, horizon: u64) {
        let evicted = self.store.shrink(horizon);
        for stamp in &evicted {
            if stamp.id.origin == self.me {
                self.delete_event(stamp.id);
            }
            self.stop_spreading(cx, stamp);
        }
        self.legacy.on_gone(evicted.into_iter());
    }

    /// Returns the age at which an event is left to repair sessions. A backlog in datagrams would
    /// compete with their streams. Other strategies than the default may need many rounds.
    pub(crate) fn max_gossip_age(&self) -> Duration {
        if self.spread.allows_batching() { crate::progress::BACKLOG_AGE } else { Duration::MAX }
    }

    /// Forwards a new event, and schedules a check of the ring neighbours. An event whose origin
    /// waits for it is never batched.
    ///
    /// An event that arrived by IP multicast has probably reached the other nodes too. It is not
    /// forwarded, and checking one neighbour is enough to find the nodes that missed it.
    fn relay(&mut self, cx: &mut Context<'_, Self>, stamp: Stamp, transport: Transport) {
        let Some(stored) = self.store.get(&stamp) else { return };
        if stored.should_multicast(transport) {
            cx.send_group(stored.message(cx.now));
        }
        self.batch.add_load(cx.now);
        let via = stored.arrival.via;
        let mut out = Vec::new();
        let is_batched = transport != Transport::Group
            && stored.event.wait == Wait::No
            && self.is_batching(cx.now);
        if transport == Transport::Group || is_batched {
            self.spread.note_for_carrier(stamp);
        } else {
            self.spread.on_new(stamp, via, self.me, cx.peers, cx.rng, &mut out);
        }
        for peer in &out {
            self.counters.relayed += 1;
            cx.send(*peer, stored.message(cx.now));
        }
        if is_batched {
            self.note_skipped_serials(cx.now, stamp.id);
            self.add_to_batch(cx, stamp, via);
        }
        self.count_sent_as_covered(stamp.id, &out);
        self.neighbour_check = if transport == Transport::Group && !self.neighbour_check.is_open() {
            NeighbourCheck::successor_only()
        } else {
            NeighbourCheck::both_neighbours()
        };
        cx.set(Timer::Check, self.config.quiet);
    }

    /// Piggybacks queued events and the digest on an outgoing packet.
    fn fill_packet(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        room: &mut Room<'_, Message>,
    ) {
        if !cx.peers.is_member(to) {
            return;
        }
        let max_age = self.max_gossip_age();
        let store = &self.store;
        let counters = &mut self.counters;
        let now = cx.now;
        self.spread.fill(to, cx.peers.cluster_size(), &mut |stamp| {
            let Some(stored) = store.get(&stamp).filter(|it| it.age(now) < max_age) else {
                return true;
            };
            let message = stored.message(now);
            let fits =
                room.left() >= message.size() + DIGEST_RESERVE && room.offer(message).is_ok();
            counters.piggybacked += u64::from(fits);
            fits
        });
        // The digest goes last, so that the receiver has stored the events above before it compares
        // digests.
        let is_joining = !self.has_starting_point();
        if room.offer(Message::Digest { digest: self.store.digest_for(to), is_joining }).is_ok()
            && let Some(digest) = self.legacy.digest_for(to)
        {
            let _ = room.offer(digest);
        }
        self.update_infective(cx);
    }

    fn on_datagram(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        let peers = cx.peers;
        let member = || from.peer.filter(|peer| *peer != self.me && peers.is_member(*peer));
        match message {
            Message::Event { age, hop, event } => {
                if self.clock.witness(event.stamp.ltime).is_err() {
                    self.counters.too_far += 1;
                    return cx.reject(from, "event timestamp too far ahead");
                }
                let age = Duration::from_millis(age.into());
                let transport =
                    if from.path.is_group() { Transport::Group } else { Transport::Direct };
                self.receive_event(cx, event, Arrival { age, via: from.peer, hop }, transport);
                self.mark_joined(cx);
            }
            Message::Digest { digest, is_joining } => {
                if let Some(peer) = member() {
                    self.on_digest(cx, peer, digest, !is_joining);
                }
            }
            Message::Legacy(LegacyMessage::Digest(digest)) => {
                if let Some(peer) = member() {
                    self.on_legacy_digest(cx, peer, digest);
                }
            }
            // The reply needs no body, because the digest is piggybacked on every packet.
            Message::DigestRequest => match member() {
                Some(peer) => cx.send(peer, Message::DigestReply),
                None => cx.reject(from, "event delivery check from a node that is not a member"),
            },
            Message::DigestReply => {}
            Message::Report(report) => self.on_report(cx, from, report),
            Message::ReportReply { id, seq, answer } => self.on_answer(cx, from, id, seq, answer),
            Message::EventRequest { id } => self.on_request(cx, from, id),
            Message::TraceRequest { id } => self.on_trace(cx, from, id),
            Message::TraceReply { id, trace } => self.on_traced(cx, from, id, trace),
            _ => cx.reject(from, "sync message in a datagram instead of a stream"),
        }
    }
}

impl Protocol for Events {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.joining.on_start(cx.now, self.has_starting_point());
        self.store.ledger.on_start(cx.now);
        if !cx.peers.is_empty() {
            self.begin_membership(cx, cx.now);
        }
        self.restore_events(cx);
        self.await_clock(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match from.path.stream() {
            None => self.on_datagram(cx, from, message),
            Some(stream) => self.on_stream_message(cx, from, stream, message),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Check => self.check_neighbours(cx),
            Timer::Deadline => self.on_wake(cx),
            Timer::Batch => self.send_batch(cx),
            Timer::Persist => self.on_persist_timer(cx),
            Timer::Report => self.send_reports(cx),
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            self.legacy.forget_peer(peer);
        }
        // A bad path makes a peer flap, or leave a partial view, so such a difference is left to
        // expire.
        if change == Change::Left && !cx.peers.is_member(peer) {
            self.progress.stalls.close(peer);
        }
        if change == Change::Up {
            self.begin_membership(cx, cx.now);
            self.advance_acceptance(cx);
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
        self.on_batch_stored(cx, receipt, outcome);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        match to {
            Outlet::Packet(to) => self.fill_packet(cx, to, room),
            Outlet::Stream(stream) => self.fill_stream(cx, stream, room),
        }
    }
}
