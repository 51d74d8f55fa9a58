use crate::carried::Confirmations;
use crate::catch_up::Session;
use crate::command::Repeats;
use crate::config::Config;
use crate::copies::Copies;
use crate::counters::Counters;
use crate::delta::{Delta, fit};
use crate::detect::Detection;
use crate::digest::Digest;
use crate::endpoint::Endpoint;
use crate::event::{Event, SharedValue};
use crate::expiry::Expiry;
use crate::fetch::Fetches;
use crate::heartbeat_stats::PhiLog;
use crate::meaning::Meaning;
use crate::message::{Message, Syn};
use crate::pacer::Pacer;
use crate::persistence::Persistence;
use crate::rebuild::Rebuild;
use crate::remove::Tombstones;
use crate::repair::Repair;
use crate::shadow::Shadow;
use crate::spread::Relay;
use crate::store::StoreLink;
use crate::table::Table;
use crate::trace::Tracer;
use crate::tree::Tree;
use crate::validator::Validator;
use crate::value::{Key, Value};
use crate::versions::Versions;
use bruit_data_structures::{Hlc, Schema, Stalls};
use bruit_proto::{
    Change, Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Room,
    Sorted, StreamEvent, StreamId, Wire, mutant,
};
use std::collections::BTreeMap;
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
pub(crate) enum Phase {
    /// The node is looking up its previous generation.
    Shadow(Shadow),
    /// The node takes part in the exchange.
    Running,
    /// The node has shut down or was removed.
    Stopped,
}

/// The bytes reserved for the checksum when changes are piggybacked.
const SUM_ROOM: usize = 8;

/// The endpoint state protocol of one node.
#[derive(Debug)]
pub struct State {
    pub(crate) me: PeerId,
    pub(crate) config: Arc<Config>,
    pub(crate) table: Table,
    pub(crate) phase: Phase,
    pub(crate) versions: Versions,
    pub(crate) hlc: Hlc,
    pub(crate) validator: Validator,
    /// Disseminates changes ahead of the exchange.
    pub(crate) spread: Relay,
    pub(crate) repeats: Repeats,
    pub(crate) tree: Tree,
    pub(crate) pacer: Pacer,
    /// The checksums that wait for a packet of their own.
    pub(crate) digest_requests: Vec<(PeerId, Message)>,
    /// A peer, and its checksum of the nodes that its next SYN omits.
    pub(crate) omitted_checksum: Option<(PeerId, u64)>,
    pub(crate) tracer: Tracer,
    pub(crate) fetches: Fetches,
    pub(crate) repair: Repair,
    pub(crate) stalls: Stalls<Digest>,
    pub(crate) confirmations: Confirmations,
    pub(crate) copies: Copies,
    pub(crate) session: Option<Box<Session>>,
    pub(crate) rebuild: Option<Rebuild>,
    pub(crate) detection: Detection,
    pub(crate) phi_log: PhiLog,
    pub(crate) expiry: Expiry,
    pub(crate) tombstones: Tombstones,
    pub(crate) store: StoreLink,
    pub(crate) persistence: Option<Box<Persistence>>,
    pub(crate) counters: Counters,
}

impl State {
    /// Creates the protocol for the node `me`.
    ///
    /// # Panics
    /// Panics if `config` fails [`Config::check`].
    pub fn new(me: PeerId, config: Arc<Config>) -> Self {
        config.check().expect("the configuration is valid");
        State {
            me,
            table: Table::new(config.nodes),
            phase: Phase::Running,
            versions: Versions::default(),
            hlc: Hlc::default(),
            validator: Validator::new(config.schemas.clone()),
            spread: Relay::default(),
            repeats: Repeats::default(),
            tree: Tree::default(),
            pacer: Pacer::default(),
            digest_requests: Vec::new(),
            omitted_checksum: None,
            tracer: Tracer::default(),
            fetches: Fetches::default(),
            repair: Repair::default(),
            stalls: Stalls::default(),
            confirmations: Confirmations::default(),
            copies: Copies::default(),
            session: None,
            rebuild: None,
            detection: Detection::default(),
            phi_log: PhiLog::default(),
            expiry: Expiry::default(),
            tombstones: Tombstones::default(),
            store: StoreLink::default(),
            persistence: None,
            counters: Counters::default(),
            config,
        }
    }

    /// Replaces the schemas for local writes and received values. Values that the old schemas
    /// rejected and the new ones allow are fetched again. Values that are already held stay until
    /// their namespace is [`reset`](State::reset) or they are overwritten.
    pub fn set_schemas(&mut self, schemas: BTreeMap<Key, Schema>) {
        let Some(owners) = self.validator.replace(schemas) else { return };
        self.table.store_cache.needs_reload = true;
        for owner in owners {
            self.mark_stale(owner);
        }
    }

    /// Returns the value of one of `node`'s own keys.
    pub fn get(&self, node: PeerId, key: &str) -> Option<&Value> {
        self.table.get(node)?.endpoint.find("", key)
    }

    /// Returns the latest value of a shared key.
    pub fn get_in(&self, namespace: &str, key: &str) -> Option<SharedValue<'_>> {
        let (writer, value) = self.table.visible(&Key::shared(namespace, key))?;
        Some(SharedValue { writer, value })
    }

    /// Returns all shared keys.
    pub fn shared(&self) -> impl Iterator<Item = &Key> {
        self.table.shared()
    }

    /// Returns all tracked nodes, including the local node, sorted by id.
    pub fn nodes(&self) -> impl Iterator<Item = (PeerId, &Endpoint)> {
        self.table.iter().map(|(node, entry)| (node, &entry.endpoint))
    }

    /// Returns the local copy of the state of `node`.
    pub fn endpoint(&self, node: PeerId) -> Option<&Endpoint> {
        self.table.get(node).map(|entry| &entry.endpoint)
    }

    /// Returns whether the configured failure detector considers `node` alive.
    pub fn is_alive(&self, node: PeerId) -> bool {
        self.table.get(node).is_some_and(|entry| entry.alive)
    }

    /// Returns whether this node takes part in the exchange: its shadow round is over, and it has
    /// not stopped.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// Returns the number of schema violations by node and key.
    pub fn refusals(&self) -> impl Iterator<Item = (PeerId, &Key, u64)> {
        self.validator.refused()
    }

    /// Panics if the state is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.table.check_invariants();
        assert!(
            self.table.get(self.me).is_none_or(|own| !own.is_retired()),
            "a node never retires itself"
        );
    }

    /// Returns the checksum of all digests. Nodes with equal state have equal checksums.
    pub fn checksum(&self) -> u64 {
        self.table.checksum()
    }

    /// Returns whether no change is waiting to be sent.
    pub fn is_quiet(&self) -> bool {
        self.spread.is_quiet() && self.tree.is_quiet()
    }

    /// Returns the total number of entries in the internal tables, as a measure of memory use.
    pub fn tracked_entries(&self) -> usize {
        let gone = self.expiry.quarantined() + self.tombstones.timestamps().len();
        self.table.len() + self.validator.len() + gone + self.table.store_cache.len()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        Counters {
            full: self.table.full,
            unnamed: self.validator.unattributed(),
            backlog_dropped: self.spread.dropped(),
            ..self.counters
        }
    }

    /// Returns the cluster size, from which transmission limits are derived.
    pub(crate) fn cluster_size(&self, cx: &Context<'_, Self>) -> u32 {
        self.gossip_peers(&Sorted(self.detection.partners()), cx.peers).cluster_size()
    }

    /// Returns this node's own endpoint.
    pub(crate) fn own(&self) -> &Endpoint {
        &self.table.get(self.me).expect("the local node's entry is created at the start").endpoint
    }

    /// Pushes the state of `node` above a version to a few peers, and queues it for piggybacking.
    pub(crate) fn disseminate(
        &mut self,
        cx: &mut Context<'_, Self>,
        node: PeerId,
        above: u64,
        from: Option<PeerId>,
    ) {
        let is_own = node == self.me;
        if !self.config.spread || (is_own && self.tree.is_withholding() && cx.peers.is_empty()) {
            return;
        }
        let above = if is_own && self.tree.release() { 0 } else { above };
        let live = Sorted(self.detection.partners());
        let mut out = Vec::new();
        let peers = self.gossip_peers(&live, cx.peers);
        let above = self.spread.on_change((node, above), from, self.me, peers, cx.rng, &mut out);
        let successor = peers.next(self.me).filter(|successor| out.contains(successor));
        self.push_to(cx, &out, node, above);
        if let Some(successor) = successor {
            self.expect_push(cx, successor, node, above);
        }
    }

    pub(crate) fn push_to(
        &mut self,
        cx: &mut Context<'_, Self>,
        peers: &[PeerId],
        node: PeerId,
        above: u64,
    ) {
        let Some(delta) = self.table.delta(node, above, cx.now) else { return };
        let (deltas, _) = fit(vec![delta], 0, self.config.packet - 1, &self.config, cx.rng);
        for delta in deltas {
            for peer in peers {
                self.counters.relayed += 1;
                cx.send(*peer, Message::Push(delta.clone()));
            }
        }
    }

    fn on_push(&mut self, cx: &mut Context<'_, Self>, from: Origin, delta: &Delta) {
        self.apply_deltas(cx, from, std::slice::from_ref(delta), true);
        self.confirm_push(from.peer, delta);
    }

    fn piggyback(&mut self, cx: &mut Context<'_, Self>, to: PeerId, room: &mut Room<'_, Message>) {
        let peers = self.cluster_size(cx);
        if !self.liveness().admits(Some(to), cx.peers) || self.is_stateless(to) {
            return;
        }
        let is_catching_up = self.tree.is_withholding() || self.is_busy_fetching(cx.now);
        let State { spread, table, counters, config, .. } = self;
        spread.fill(to, peers, &mut |node, above| {
            let Some(delta) = table.delta(node, above, cx.now) else { return true };
            let left = room.left().saturating_sub(SUM_ROOM + 1).min(config.packet - 1);
            let (deltas, _) = fit(vec![delta], 0, left, config, cx.rng);
            let fits = deltas.into_iter().next().is_some_and(|delta: Delta| {
                let message = Message::Push(delta);
                message.size() + SUM_ROOM <= room.left() && room.offer(message).is_ok()
            });
            counters.piggybacked += u64::from(fits);
            fits
        });
        // The checksum goes last, so that the receiver applies the changes before comparing.
        // Heartbeats would make it always differ. A node that is waiting for a link in the tree
        // gets the table from there.
        if !config.beats() && !is_catching_up && !mutant("no sum is said") {
            let _ = room.offer(Message::Checksum { sum: table.checksum() & crate::wire::SUM_MASK });
        }
    }

    pub(crate) fn dispatch(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match self.interpret(from, message) {
            Meaning::Plain(message) => self.on_datagram(cx, from, message),
            Meaning::OmittedChecksum { sum } => self.on_omitted_checksum(from, sum),
            Meaning::LinkRequest => self.on_link_request(cx, from),
            Meaning::LinkAccepted => self.on_link_traffic(cx, from, &[]),
            // These occur only in the shadow round, or on a stream.
            Meaning::Starting | Meaning::Compare { .. } | Meaning::End => {}
        }
    }

    fn on_datagram(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Checksum { sum } => self.on_checksum(cx, from, sum),
            Message::RangeChecksums(sums) => self.on_range_checksums(cx, from, &sums),
            Message::Syn(syn) => self.on_syn(cx, from, &syn),
            Message::Ack(ack) => self.on_ack(cx, from, ack),
            Message::Ack2(ack2) => self.on_ack2(cx, from, ack2),
            Message::Push(delta) => self.on_push(cx, from, &delta),
            Message::Echo { generation } => self.on_echo(cx, from, generation),
            Message::EchoReply { generation } => self.on_echo_reply(cx, from, generation),
            Message::DigestRequest { node } => self.reconcile_range(cx, from, node, node),
            Message::RenewalRequest { node, generation } => {
                self.on_syn(cx, from, &Syn::ahead_of(node, generation));
            }
            Message::Batch { deltas } => self.on_link_traffic(cx, from, &deltas),
            Message::NotLinked => self.on_not_linked(cx, from),
            // A signal is never plain.
            Message::Signal => {}
        }
    }
}

impl Protocol for State {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(own) = self.table.entry(self.me, cx.now) {
            own.alive = true;
        }
        self.liveness().on_start(self, cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        if let Some(stream) = from.path.stream() {
            self.on_stream_message(cx, from, stream, message);
        } else if from.peer == Some(self.me) {
            cx.reject(from, "endpoint state from a sender with this node's name");
        } else if !self.liveness().admits(from.peer, cx.peers) {
            cx.reject(from, "endpoint state from a node that is not a member");
        } else {
            match self.phase {
                Phase::Shadow(_) => self.in_shadow(cx, from, message),
                Phase::Running => {
                    self.dispatch(cx, from, message);
                    if let Some(peer) = from.peer {
                        self.audit(cx, peer);
                    }
                    self.request_renewals(cx);
                }
                Phase::Stopped => {}
            }
        }
        if self.is_running() {
            self.request_confirmations(cx);
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Deadline => self.on_deadline(cx),
            Timer::Round => self.round(cx),
            Timer::Announce => self.repeat_announcements(cx),
            Timer::Shadow => self.retry_shadow(cx),
            Timer::RetryWrite => self.flush(cx),
            Timer::Rebuild => self.rebuild(cx),
            Timer::Sweep => self.on_sweep_timer(cx),
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            self.stalls.retain_peers(|other| other != peer);
        }
        if peer != self.me {
            self.liveness().on_peer(self, cx, peer, change);
            if self.is_running() {
                self.update_tree(cx, peer, change);
                if change == Change::Up {
                    self.audit_new_peer(cx, peer);
                }
            }
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.on_session_event(cx, stream, event);
    }

    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.on_write_complete(cx, receipt, outcome);
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.discount_pause(cx.now, lost);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Packet(to) = to
            && self.is_running()
        {
            self.piggyback(cx, to, room);
        }
    }
}
