//! The replica state machine. A *turn* handles one input: it starts with `expire` and ends with
//! `flush`.

mod absence;
mod acks;
mod adopt;
mod catch_up;
mod confirm;
mod contacts;
mod discovery;
mod disks;
mod dispatch;
mod dissemination;
mod divergence;
mod downtime;
mod early_sync;
mod expiry;
mod fallback;
mod follow;
mod follower;
mod generations;
mod handover;
mod identity;
mod invariants;
mod merge;
mod mirror;
mod notices;
mod progress;
mod purge;
mod purger;
mod push;
mod read;
mod replicate;
mod survey;
mod transfer;
mod turn;
mod write;

pub use acks::Durability;
pub use discovery::MergeEffect;
pub use handover::HandoverState;
pub use mirror::Copied;
pub use write::{Accepted, Ack, Expected, Mutation, check_entry};

pub(crate) use self::replicate::wins_over;

use self::acks::Acks;
use self::contacts::Contacts;
use self::discovery::Discovery;
use self::dissemination::Dissemination;
use self::downtime::Downtime;
use self::expiry::Expiry;
use self::follower::Follower;
use self::handover::Handover;
use self::mirror::SurveyedHorizon;
use self::progress::Progress;
use self::purge::Scan;
use self::purger::Purger;
use self::survey::CheckedGenerations;
use crate::absence::Absences;
use crate::catch_up::CatchUp;
use crate::changes::Cursor;
use crate::compare::Comparisons;
use crate::config::Config;
use crate::copier::Copier;
use crate::counters::Counters;
use crate::item::Item;
use crate::key_hash::KeyHash;
use crate::message::Message;
use crate::peer_generations::PeerGenerations;
use crate::protection::Protection;
use crate::purge::PurgeStage;
use crate::replicas::{Accept, Outlook, Replicas};
use crate::saver::Saver;
use crate::shared::LastWrite;
use crate::sync::{Degradation, Input, SyncMachine, SyncState};
use crate::table::Table;
use crate::tunnels::{TunnelSink, Tunnels};
use bruit_antientropy::{self as antientropy, AntiEntropy};
use bruit_data_structures::Invalid;
use bruit_proto::{
    Change, Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Restored,
    Room, Sorted, StreamEvent, StreamId, Subset, Time, Wiring, part,
};
use std::collections::BTreeMap;
use std::mem::Discriminant;
use std::sync::Arc;

/// The interval at which handshakes and a failed disk are retried.
const TICK: Duration = Duration::from_secs(1);

/// An event that a replica reports to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The outcome of a write. The write is never rolled back.
    Written {
        /// The id that [`Kv::write`] returned.
        id: u32,
        /// The copies that have been acknowledged.
        safe: Durability,
        /// Whether as many were acknowledged as requested. If not, the write timed out or the local
        /// disk failed.
        done: bool,
    },
    /// Keys have changed after this cursor, or the sync state, readiness, handover state or stage
    /// of a purge has changed.
    Changed(Cursor),
    /// The replica has become readable.
    Whole,
    /// This peer has an independently created database, or has [diverged](Kv::diverged_peers).
    Apart(PeerId),
}

/// The timers of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// An anti-entropy timer.
    Repair(antientropy::Timer),
    /// The earliest of all other deadlines.
    Wake,
}

/// Events of the embedded anti-entropy protocol. The `part!` macro requires this name.
#[derive(Debug)]
pub(crate) enum PartEvent {
    Repair(antientropy::Event<Item>),
}

enum InRepair {}

part!(InRepair, Kv, AntiEntropy<Table>, Repair, 0);

/// One node's replica of the database.
#[derive(Debug)]
pub struct Kv {
    config: Arc<Config>,
    me: PeerId,
    /// Anti-entropy, which owns the data.
    repair: AntiEntropy<Table>,
    wiring: Wiring<PartEvent>,
    saver: Saver,
    expiry: Expiry,
    downtime: Downtime,
    absences: Absences,

    discovery: Discovery,
    contacts: Contacts,
    tunnels: Tunnels,
    replicas: Replicas,

    sync: SyncMachine,
    copier: Copier,
    catch_up: CatchUp,
    comparisons: Comparisons,
    progress: Progress,
    handover: Option<Handover>,
    generations: PeerGenerations,
    follower: Follower,
    checked: CheckedGenerations,
    surveyed: SurveyedHorizon,
    protection: Protection,
    /// Whether this node needs a copy, and waits because its peers have diverged.
    is_between_sides: bool,
    /// The last purge that this process has started.
    purger: Option<Purger>,
    /// The writes to shared keys that wait for the replica to settle in a generation.
    deferred_writes: BTreeMap<String, LastWrite>,

    dissemination: Dissemination,
    acks: Acks,
    disks: disks::Disks,

    schedule: Schedule,
    counters: Counters,
}

#[derive(Debug, Default)]
struct Schedule {
    /// Node time in milliseconds at the start, and the monotonic time at that moment.
    epoch: (u64, Time),
    last_tick: Time,
    /// The scan of the table for the last survey.
    last_scan: Option<Scan>,
    /// When [`Timer::Wake`] fires.
    armed: Option<Time>,
    /// The state that was last reported to the application.
    reported: Reported,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Reported {
    cursor: Cursor,
    status: Option<(SyncState, bool, Option<HandoverState>)>,
    purge: Option<(u32, Discriminant<PurgeStage>)>,
    is_following: bool,
    lost: u64,
}

/// The replicas that anti-entropy may choose from.
#[derive(Clone, Copy)]
enum PeerSelection<'a> {
    Active,
    ActiveAndPresumed,
    Only(&'a [PeerId]),
}

type Cx<'a, 'b> = &'a mut Context<'b, Kv>;

impl Kv {
    /// Creates a replica from the rows that earlier processes persisted.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(me: PeerId, config: Arc<Config>, restored: Restored) -> Result<Kv, Invalid> {
        config.check()?;
        let mut table = Table::new(config.max);
        let (saver, origin) = Saver::restore(&mut table, restored);
        let state = match &origin {
            _ if saver.is_damaged() => SyncState::Degraded(Degradation::DamagedLog),
            None => SyncState::Discovering,
            Some(origin) if origin.whole => SyncState::CatchingUp,
            Some(_) => SyncState::Bootstrapping,
        };
        let mut kv = Kv {
            follower: Follower::new(table.horizon.is_sweeping()),
            repair: AntiEntropy::new(Arc::clone(&config.repair), table)?,
            config,
            me,
            wiring: Wiring::default(),
            saver,
            replicas: Replicas::default(),
            sync: SyncMachine::new(state),
            discovery: Discovery::new(origin),
            contacts: Contacts::default(),
            tunnels: Tunnels::default(),
            copier: Copier::default(),
            catch_up: CatchUp::default(),
            comparisons: Comparisons::default(),
            progress: Progress::default(),
            handover: None,
            generations: PeerGenerations::new(),
            checked: CheckedGenerations::default(),
            surveyed: SurveyedHorizon::default(),
            purger: None,
            protection: Protection::default(),
            is_between_sides: false,
            deferred_writes: BTreeMap::new(),
            expiry: Expiry::default(),
            downtime: Downtime::default(),
            absences: Absences::default(),
            dissemination: Dissemination::default(),
            acks: Acks::default(),
            disks: disks::Disks::default(),
            schedule: Schedule::default(),
            counters: Counters::default(),
        };
        kv.catch_up.gate_readiness();
        kv.select_replicas();
        Ok(kv)
    }

    /// Caps the accounted size of the data, whatever [`Config::max`] allows. Local writes are
    /// refused above nine tenths of `bytes`, and replicated ones above `bytes`, which degrades the
    /// replica.
    pub fn limit_memory(&mut self, bytes: u64) {
        self.table_mut().limit_memory(bytes);
    }

    /// Persists all entries again, after the storage layer has found damaged records in the log of
    /// a running replica. The damage row is deleted once they are on disk.
    pub fn rewrite_log(&mut self, cx: &mut Context<'_, Self>) {
        self.saver.rewrite();
        self.poll(cx);
    }

    /// Updates what is known about members that are not among the peers. Takes effect in the next
    /// turn, or with [`poll`](Kv::poll).
    pub fn set_outlook(&mut self, outlook: Outlook) {
        self.replicas.set_outlook(outlook);
    }

    /// Runs a turn without input.
    pub fn poll(&mut self, cx: &mut Context<'_, Self>) {
        self.expire(cx);
        self.flush(cx);
    }

    fn table_mut(&mut self) -> &mut Table {
        self.repair.ledger_mut()
    }

    /// Returns node time in milliseconds. It follows the monotonic clock, and the wall clock only
    /// across a restart.
    fn millis(&self, now: Time) -> u64 {
        let (start, started) = self.schedule.epoch;
        start + now.since(started).as_millis() as u64
    }

    /// Advances the clocks and expires entries. Every turn that touches the data starts here.
    fn expire(&mut self, cx: Cx<'_, '_>) {
        let now = self.millis(cx.now);
        self.table_mut().clock.set_wall(cx.wall);
        self.table_mut().expire(now);
    }

    fn in_repair<R>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut AntiEntropy<Table>, &mut Context<'_, AntiEntropy<Table>>) -> R,
    ) -> R {
        self.in_repair_among(cx, PeerSelection::Active, f)
    }

    /// Returns the replicas with which a periodic comparison may start. It opens with a summary, so
    /// a peer that is only presumed to be a replica may be chosen. Data follows only after a
    /// handshake.
    fn repair_candidates(&self) -> PeerSelection<'static> {
        if self.state().is_readable() {
            PeerSelection::ActiveAndPresumed
        } else {
            PeerSelection::Active
        }
    }

    /// Runs `f` on anti-entropy.
    fn in_repair_among<R>(
        &mut self,
        cx: Cx<'_, '_>,
        among: PeerSelection<'_>,
        f: impl FnOnce(&mut AntiEntropy<Table>, &mut Context<'_, AntiEntropy<Table>>) -> R,
    ) -> R {
        let peers = Sorted(match among {
            PeerSelection::Active => self.replicas.active(),
            PeerSelection::ActiveAndPresumed => self.replicas.all(self.id()),
            PeerSelection::Only(peers) => peers,
        });
        let peers = Subset { peers: &peers, of: cx.peers };
        let mut rng = cx.rng.clone();
        let now = cx.now;
        let wall = cx.wall;
        let mut sink =
            TunnelSink { cx, tunnels: &self.tunnels, sender: self.repair.ledger().sender() };
        let mut unused_rng = rng.clone();
        let mut diverted = Context::new(now, wall, &mut unused_rng, &peers, &mut sink);
        let result = diverted.with_part::<InRepair, _>(&mut self.wiring, &mut rng, &peers, |cx| {
            f(&mut self.repair, cx)
        });
        *cx.rng = rng;
        result
    }

    /// Feeds the sync state machine and carries out the consequences of a transition.
    fn apply(&mut self, cx: Cx<'_, '_>, input: Input) {
        let Some(old) = self.sync.apply(input, cx.now) else { return };
        let is_readable = self.state().is_readable();
        self.catch_up = CatchUp::default();
        self.select_replicas();
        self.review_sides(cx);
        if self.state() == SyncState::Synced {
            self.abort_transfer();
        }
        if is_readable == old.is_readable() {
            return;
        }
        if is_readable {
            self.release_entries();
        }
        // Transferred data must reach the disk before the log counts as complete.
        let position =
            if input == Input::TransferVerified { self.table().unsaved.last() } else { 0 };
        self.saver.set_complete_at(is_readable.then_some(position));
        self.discovery.announce();
        if is_readable {
            cx.notify(Event::Whole);
        }
    }

    fn select_replicas(&mut self) {
        self.replicas.accept(match self.state() {
            SyncState::CatchingUp | SyncState::Synced => Accept::All,
            SyncState::Degraded(_) if !self.has_data() && !self.table().displaced.is_holding() => {
                Accept::Readable
            }
            _ => Accept::WithData,
        });
    }
}

impl Protocol for Kv {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let process = cx.rng.bits() as u32;
        let salt = cx.rng.bits();
        let table = self.repair.ledger_mut();
        table.clock.start(salt);
        let downtime = table.start(process, cx.wall);
        self.saver.detect_clock_step(table);
        let unverified: Vec<KeyHash> = table.expiring().collect();
        let expired_while_down = unverified.first().is_some_and(|hash| table.remaining(*hash) == 0);
        self.expiry = Expiry::new(unverified, expired_while_down);
        self.schedule =
            Schedule { epoch: (table.now, cx.now), last_tick: cx.now, ..Schedule::default() };
        self.dissemination.unconfirmed.start_ids_at(process as u16);
        self.acks.start_ids_at(cx.rng.bits() as u32);
        if self.discovery.has_database() {
            self.on_downtime(downtime);
        }
        self.schedule.reported.cursor = self.table().cursor();
        self.sync.start(cx.now);
        self.protection.start(cx.now);
        self.absences.start(cx.now);
        if self.state().is_readable() {
            self.release_entries();
        }
        self.discovery.announce();
        self.in_repair(cx, |repair, cx| repair.on_start(cx));
        self.expire(cx);
        if self.is_vacant() {
            self.set_database_aside(cx);
        }
        self.flush(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        self.expire(cx);
        self.receive(cx, from, message);
        self.flush(cx);
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        self.expire(cx);
        match timer {
            Timer::Repair(antientropy::Timer::Cycle) => self.on_repair_cycle(cx),
            Timer::Repair(timer @ antientropy::Timer::Fetch) => {
                let donors = self.copier.donors_for_retry(&self.evidence(cx), self.donors());
                self.in_repair_among(cx, PeerSelection::Only(&donors), |repair, cx| {
                    repair.on_timer(cx, timer)
                });
            }
            Timer::Repair(timer) => self.in_repair(cx, |repair, cx| repair.on_timer(cx, timer)),
            Timer::Wake => self.schedule.armed = None,
        }
        self.flush(cx);
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.expire(cx);
        match change {
            Change::Up => self.on_peer_up(cx, peer),
            Change::Down => {
                if let Some(purger) = &mut self.purger {
                    purger.on_peer_failed(peer);
                }
                self.on_peer_gone(cx, peer);
            }
            Change::Left => {
                // The peer's data may now exist only here, and without a disk it would be lost when
                // this process ends.
                if !self.config.disk && self.replicas.is_active(peer) && self.has_data() {
                    self.saver.set_unreplicated_writes(true);
                }
                self.on_peer_gone(cx, peer);
            }
            Change::Changed => self.on_peer_changed(cx, peer),
            Change::Suspected => self.suspend_offer(peer),
        }
        // In a large cluster, only the neighbours of a new peer speed up anti-entropy.
        if !self.replicas.is_presumed(peer) {
            self.in_repair(cx, |repair, cx| repair.on_peer(cx, peer, change));
        }
        self.flush(cx);
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.expire(cx);
        self.wiring.stream(stream, event);
        self.on_push_stream(cx, stream, event);
        self.on_tunnel_stream(cx, stream, event);
        self.on_repair_stream(cx, stream, event);
        self.flush(cx);
    }

    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.expire(cx);
        self.saver.on_stored(self.repair.ledger_mut(), receipt, outcome.is_ok());
        if outcome.is_err() {
            self.counters.lost += 1;
            self.acks.on_batch_lost(cx);
        }
        self.acks.on_persisted(self.saver.persisted(), self.config.disk);
        self.flush(cx);
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.distrust_long_pause(cx.now, lost);
        self.expire(cx);
        self.copier.on_activity(cx.now);
        self.expiry.on_pause(cx.now, lost);
        self.on_resumed(cx, lost);
        self.in_repair(cx, |repair, cx| repair.on_pause(cx, lost));
        self.flush(cx);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Stream(stream) = to {
            self.fill_push_stream(cx.now, stream, room);
            room.with_part::<InRepair, _>(|room| {
                self.in_repair(cx, |repair, cx| repair.fill(cx, to, room))
            });
        }
    }
}
