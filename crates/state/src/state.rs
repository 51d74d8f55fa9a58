use crate::config::Config;
use crate::counters::Counters;
use crate::delta::{Delta, fit};
use crate::detect::MAX_NODES_PER_ROUND;
use crate::endpoint::{Endpoint, Status};
use crate::event::{Disagreement, Event, SharedValue};
use crate::heart_beat::HeartBeat;
use crate::heartbeat_stats::SuspicionRecord;
use crate::message::Message;
use crate::notation::Exchange;
use crate::persistence::Persistence;
use crate::rebuild::Rebuild;
use crate::repair::Repair;
use crate::shadow::Shadow;
use crate::spread::{Relay, Spread};
use crate::store::StoreStatus;
use crate::table::Table;
use crate::validator::Validator;
use crate::value::{Key, Value};
use bruit_kit::{Hlc, Schema};
use bruit_proto::{
    Change, Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Room, Sorted, Time, Wire, mutant,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A timer of [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Runs the next step of a gossip round.
    Round,
    /// Retries the shadow round's request or, once the node is running, repeats its announcements. One variant serves both
    /// purposes because programs match on this enum exhaustively.
    Shadow,
    /// Drops expired nodes.
    Sweep,
    /// Sends the next request of a namespace rebuild.
    Rebuild,
    /// Retries a failed disk write.
    Keep,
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

/// The interval at which a node without rounds checks for expired nodes. It is short compared with the expiry of three days.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The bytes reserved for the checksum when changes are piggybacked.
const SUM_ROOM: usize = 8;

/// The endpoint state protocol of one node. `S` disseminates changes ahead of the exchange.
#[derive(Debug)]
pub struct State<S: Spread = Relay> {
    pub(crate) me: PeerId,
    pub(crate) config: Arc<Config>,
    pub(crate) table: Table,
    /// The last version issued. It never decreases, even across generations.
    pub(crate) last_version: u64,
    /// The highest generation that this node is known to have had.
    pub(crate) last_generation: Option<u64>,
    pub(crate) persistence: Option<Box<Persistence>>,
    pub(crate) hlc: Hlc,
    /// The status of the key-value store that holds shared keys, if there is one.
    pub(crate) store_status: Option<StoreStatus>,
    /// The last key that was checked for mirroring to members without the store.
    pub(crate) mirror_cursor: Option<Key>,
    /// The tombstones of the shared keys that this node removed, with their timestamps.
    pub(crate) removed: BTreeMap<Key, Hlc>,
    pub(crate) validator: Validator,
    /// The strategy that disseminates changes ahead of the exchange.
    pub(crate) spread: S,
    pub(crate) seeds: Vec<PeerId>,
    pub(crate) phase: Phase,
    /// The remote nodes that are alive, sorted by id.
    pub(crate) live: Vec<PeerId>,
    /// The recently dropped nodes, with their generation and the end of their quarantine. Bounded by [`Config::nodes`].
    pub(crate) quarantine: BTreeMap<PeerId, (u64, Time)>,
    /// The index of the next step within the current round.
    pub(crate) round_step: u32,
    /// The time before which phi is not evaluated, after a local pause.
    pub(crate) phi_suspended_until: Time,
    /// The time of the last local or received change.
    pub(crate) last_change: Option<Time>,
    /// The earliest time at which a checksum mismatch may start another exchange.
    pub(crate) next_exchange: Time,
    sweeping: bool,
    /// The announced keys that are waiting for their second dissemination.
    pub(crate) announced: BTreeSet<Key>,
    pub(crate) rebuild: Option<Rebuild>,
    pub(crate) repair: Repair,
    /// A peer, and its checksum of the nodes that its next SYN omits.
    pub(crate) omitted_checksum: Option<(PeerId, u64)>,
    pub(crate) pending_trace: Option<Exchange>,
    pub(crate) trace: Option<Exchange>,
    pub(crate) disagreements: VecDeque<Disagreement>,
    /// The latest suspicion record of each recently suspected node.
    pub(crate) suspicions: VecDeque<SuspicionRecord>,
    pub(crate) counters: Counters,
}

impl<S: Spread + Default> State<S> {
    /// Creates the protocol for the node `me`.
    ///
    /// # Panics
    /// Panics if `config` fails [`Config::check`].
    pub fn new(me: PeerId, config: Arc<Config>) -> Self {
        State::with(me, config, S::default())
    }
}

impl<S: Spread> State<S> {
    /// Creates the protocol for the node `me`, with the given dissemination strategy.
    ///
    /// # Panics
    /// Panics if `config` fails [`Config::check`].
    pub fn with(me: PeerId, config: Arc<Config>, spread: S) -> Self {
        config.check().expect("the configuration is valid");
        State {
            me,
            table: Table::new(config.nodes),
            last_version: 0,
            last_generation: None,
            persistence: None,
            hlc: Hlc::default(),
            store_status: None,
            mirror_cursor: None,
            removed: BTreeMap::new(),
            validator: Validator::new(config.schemas.clone()),
            spread,
            seeds: Vec::new(),
            phase: Phase::Running,
            live: Vec::new(),
            quarantine: BTreeMap::new(),
            round_step: 0,
            phi_suspended_until: Time::ZERO,
            last_change: None,
            next_exchange: Time::ZERO,
            sweeping: false,
            announced: BTreeSet::new(),
            rebuild: None,
            repair: Repair::default(),
            omitted_checksum: None,
            pending_trace: None,
            trace: None,
            disagreements: VecDeque::new(),
            suspicions: VecDeque::new(),
            counters: Counters::default(),
            config,
        }
    }

    /// Sets the seeds. Call this before the node starts. Seeds are only needed if phi decides liveness.
    pub fn set_seeds(&mut self, seeds: &[PeerId]) {
        self.seeds = seeds.iter().copied().filter(|seed| *seed != self.me).collect();
        self.seeds.sort();
        self.seeds.dedup();
    }

    /// Replaces the schemas for local writes and received values. Values that the old schemas rejected and the new ones allow are
    /// fetched again. Values that are already held stay until their namespace is [`reset`](State::reset) or they are overwritten.
    pub fn set_schemas(&mut self, schemas: BTreeMap<Key, Schema>) {
        let Some(owners) = self.validator.replace(schemas) else { return };
        self.table.store_cache.needs_reload = true;
        for owner in owners {
            self.mark_stale(owner);
        }
    }

    /// Returns the value of one of `node`'s own keys.
    pub fn get(&self, node: PeerId, key: &str) -> Option<&Value> {
        self.table.get(node)?.endpoint.get(&Key::own(key))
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

    /// Returns whether this node takes part in the exchange: its shadow round is over, and it has not stopped.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// Returns the last exchange that this node initiated.
    pub fn trace(&self) -> Option<&Exchange> {
        self.trace.as_ref()
    }

    /// Returns the last 256 disagreements between membership and phi, oldest first.
    pub fn disagreements(&self) -> impl Iterator<Item = &Disagreement> {
        self.disagreements.iter()
    }

    /// Returns the number of schema violations by node and key.
    pub fn refusals(&self) -> impl Iterator<Item = (PeerId, &Key, u64)> {
        self.validator.refused()
    }

    /// Returns the checksum of all digests. Nodes with equal state have equal checksums.
    pub fn checksum(&self) -> u64 {
        self.table.checksum()
    }

    /// Returns whether no change is waiting to be sent.
    pub fn is_quiet(&self) -> bool {
        self.spread.is_quiet()
    }

    /// Returns the total number of entries in the internal tables, as a measure of memory use.
    pub fn tracked_entries(&self) -> usize {
        self.table.len() + self.validator.len() + self.quarantine.len() + self.removed.len() + self.table.store_cache.len()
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
        self.liveness().peers(&Sorted(&self.live), cx.peers).cluster_size()
    }

    /// Returns this node's own endpoint.
    pub(crate) fn own(&self) -> &Endpoint {
        &self.table.get(self.me).expect("the local node's entry is created at the start").endpoint
    }

    /// Issues the next version, for a heartbeat or a value.
    pub(crate) fn next_version(&mut self) -> u64 {
        self.last_version += 1;
        self.last_version
    }

    pub(crate) fn beat(&mut self) {
        let version = self.next_version();
        self.table.change(self.me, |own| own.heart_beat.version = version);
    }

    /// Starts running in a generation above all known ones. `seen` is the generation that the shadow round found.
    pub(crate) fn start(&mut self, cx: &mut Context<'_, Self>, seen: Option<u64>) {
        self.phase = Phase::Running;
        let generation = self.unique_generation(HeartBeat::next_generation(self.last_generation, seen, cx.wall.0 / 1000));
        self.switch_generation(cx, generation);
        self.restore_shared(cx);
        if self.config.beats() {
            let first = cx.rng.between(Duration::ZERO, self.config.every);
            cx.set(Timer::Round, first);
        }
    }

    /// Switches to `generation` and disseminates the whole state. Values keep their versions, because the counter never resets.
    pub(crate) fn switch_generation(&mut self, cx: &mut Context<'_, Self>, generation: u64) {
        self.last_generation = Some(generation);
        self.table.change(self.me, |own| own.heart_beat.generation = generation);
        self.persist_generation(cx);
        self.beat();
        self.spread.forget(self.me);
        self.disseminate(cx, self.me, 0, None);
    }

    /// Pushes the state of `node` above a version to a few peers, and queues it for piggybacking.
    pub(crate) fn disseminate(&mut self, cx: &mut Context<'_, Self>, node: PeerId, above: u64, from: Option<PeerId>) {
        if !self.config.spread {
            return;
        }
        let (live, mut out) = (Sorted(&self.live), Vec::new());
        let peers = self.liveness().peers(&live, cx.peers);
        let above = self.spread.news((node, above), from, self.me, peers, cx.rng, &mut out);
        let Some(delta) = self.table.delta(node, above, cx.now) else { return };
        let (deltas, _) = fit(vec![delta], 0, self.config.packet - 1, &self.config, cx.rng);
        for delta in deltas {
            for peer in &out {
                self.counters.relayed += 1;
                cx.send(*peer, Message::News(delta.clone()));
            }
        }
    }

    /// Schedules a sweep for expired nodes, unless one is scheduled or rounds perform it.
    pub(crate) fn sweep_later(&mut self, cx: &mut Context<'_, Self>) {
        if !self.config.beats() && !std::mem::replace(&mut self.sweeping, true) {
            cx.set(Timer::Sweep, SWEEP_INTERVAL);
        }
    }

    pub(crate) fn sweep(&mut self, cx: &mut Context<'_, Self>) {
        let (now, expire) = (cx.now, self.config.expire);
        self.inherit(cx);
        self.quarantine.retain(|_, (_, until)| now < *until);
        let (mut gone, mut has_dead) = (Vec::new(), false);
        for (node, entry) in self.dead_nodes() {
            has_dead = true;
            if entry.last_seen.age(now) >= expire && gone.len() < MAX_NODES_PER_ROUND {
                gone.push(node);
            }
        }
        for node in gone {
            self.drop_node(cx, node);
        }
        if !self.config.beats() && (has_dead || !self.quarantine.is_empty()) {
            self.sweep_later(cx);
        }
    }

    /// Makes room for a new live node if the table is full, by dropping the node that has been dormant longest.
    pub(crate) fn make_room(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        if self.table.len() < self.config.nodes || self.table.get(node).is_some() {
            return;
        }
        let is_dormant = self.dormant_filter(cx.now);
        let gone = self.dead_nodes().filter(|x| is_dormant(x.1)).max_by_key(|x| x.1.last_seen.age(cx.now)).map(|x| x.0);
        if let Some(gone) = gone {
            self.drop_node(cx, gone);
        }
    }

    /// Drops a node, and quarantines it so that peers that have not dropped it yet cannot bring it back.
    fn drop_node(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let before = self.table.visible_values(node);
        let Some(entry) = self.table.remove(node) else { return };
        self.validator.forget(node);
        self.spread.forget(node);
        if self.quarantine.len() < self.config.nodes {
            let until = cx.now + self.config.quarantine;
            self.quarantine.insert(node, (entry.endpoint.heart_beat.generation, until));
        }
        if entry.endpoint.status != Status::Removed {
            self.notify_node_removed(cx, node, self.table.vanished(node, before));
        }
    }

    fn piggyback(&mut self, cx: &mut Context<'_, Self>, to: PeerId, room: &mut Room<'_, Message>) {
        let peers = self.cluster_size(cx);
        if !self.liveness().admits(Some(to), cx.peers) {
            return;
        }
        let State { spread, table, counters, config, .. } = self;
        spread.fill(to, peers, &mut |node, above| {
            let Some(delta) = table.delta(node, above, cx.now) else { return true };
            let left = room.left().saturating_sub(SUM_ROOM + 1).min(config.packet - 1);
            let (deltas, _) = fit(vec![delta], 0, left, config, cx.rng);
            let fits = deltas.into_iter().next().is_some_and(|delta: Delta| {
                let message = Message::News(delta);
                message.size() + SUM_ROOM <= room.left() && room.offer(message).is_ok()
            });
            counters.piggybacked += u64::from(fits);
            fits
        });
        // The checksum goes last, so that the receiver applies the changes before comparing. Heartbeats would make it always
        // differ.
        if !config.beats() && !mutant("no sum is said") {
            let _ = room.offer(Message::Sum(table.checksum() & crate::wire::SUM_MASK));
        }
    }

    pub(crate) fn dispatch(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Sum(sum) => self.on_sum(cx, from, sum),
            Message::Sums(sums) => self.on_sums(cx, from, &sums),
            Message::Syn(syn) => self.on_syn(cx, from, &syn),
            Message::Ack(ack) => self.on_ack(cx, from, ack),
            Message::Ack2(ack2) => self.on_ack2(cx, from, ack2),
            Message::News(delta) => self.on_push(cx, from, &delta),
            Message::Echo(generation) => self.on_echo(cx, from, generation),
            Message::Echoed(generation) => self.on_echoed(cx, from, generation),
        }
    }
}

impl<S: Spread> Protocol for State<S> {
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
        if from.path.stream().is_some() {
            cx.reject(from, "state speaks by datagram");
        } else if from.peer == Some(self.me) {
            cx.reject(from, "state of one who calls itself as I do");
        } else if !self.liveness().admits(from.peer, cx.peers) {
            cx.reject(from, "state of a stranger");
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
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Round => self.round(cx),
            Timer::Shadow if self.is_running() => self.repeat_announcements(cx),
            Timer::Shadow => self.retry_shadow(cx),
            Timer::Keep => self.flush(cx),
            Timer::Rebuild => self.rebuild(cx),
            Timer::Sweep => {
                self.sweeping = false;
                self.sweep(cx);
            }
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if peer != self.me {
            self.liveness().on_peer(self, cx, peer, change);
            if change == Change::Up && self.is_running() {
                self.audit_new_peer(cx, peer);
            }
        }
    }

    fn on_stored(&mut self, cx: &mut Context<'_, Self>, receipt: Receipt, outcome: Result<(), PersistError>) {
        self.on_write_complete(cx, receipt, outcome);
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.phi_suspended_until = cx.now + self.config.guard;
        self.table.iter_mut().filter_map(|(_, entry)| entry.arrivals.as_mut()).for_each(|arrivals| arrivals.pause(lost));
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Packet(to) = to
            && self.is_running()
        {
            self.piggyback(cx, to, room);
        }
    }
}
