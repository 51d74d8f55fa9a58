//! The local copy: its table, its log, the database that it belongs to, and how complete it is.
//!
//! The store sends no message. All other parts borrow it.

mod downtime;
mod identity;
mod mirror;
mod write;

pub(crate) use self::downtime::DOWNTIME_TOLERANCE_MS;
pub use self::mirror::Copied;
pub(crate) use self::mirror::check_batch;
pub(crate) use self::write::LocalWrite;
pub use self::write::{Accepted, Ack, Expected, Mutation, check_entry};

use self::downtime::Downtime;
use crate::generation::Source;
use crate::saver::Saver;
use crate::sync::{Input, SyncMachine};
use crate::{
    Config, Cx, Degradation, Generation, LostWrite, Origin, Refused, SyncState, Table, Version,
};
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Restored, Time, mutant};
use std::sync::Arc;

/// One node's copy of the database.
#[derive(Debug)]
pub struct Store {
    config: Arc<Config>,
    me: PeerId,
    table: Table,
    saver: Saver,
    sync: SyncMachine,
    /// Node time in milliseconds at the start, and the monotonic time at that moment.
    epoch: (u64, Time),
    origin: Origin,
    /// The id of a [vacant](identity) database, while the node searches as if it had none.
    set_aside: Option<u64>,
    /// When the database was created, in node time.
    created_at: u64,
    downtime: Downtime,
}

impl Store {
    /// Loads the rows that earlier processes persisted.
    pub(crate) fn new(me: PeerId, config: Arc<Config>, restored: Restored) -> Store {
        let mut table = Table::new(config.max);
        let (saver, origin) = Saver::restore(&mut table, restored);
        let state = match &origin {
            _ if saver.is_damaged() => SyncState::Degraded(Degradation::DamagedLog),
            None => SyncState::Discovering,
            Some(origin) if origin.whole => SyncState::CatchingUp,
            Some(_) => SyncState::Bootstrapping,
        };
        let origin = origin.unwrap_or(Origin::NONE);
        Store {
            config,
            me,
            table,
            saver,
            sync: SyncMachine::new(state),
            epoch: (0, Time::ZERO),
            created_at: origin.age,
            origin,
            set_aside: None,
            downtime: Downtime::default(),
        }
    }

    /// Starts the clocks. `process` is the random id of this process.
    pub(crate) fn start(&mut self, cx: Cx, process: u32) {
        self.table.clock.start(cx.rng.bits());
        let downtime = self.table.start(process, cx.wall);
        self.saver.detect_clock_step(&self.table);
        self.epoch = (self.table.now, cx.now);
        if self.has_database() {
            self.on_downtime(downtime);
        }
        self.sync.start(cx.now);
    }

    /// Caps the accounted size of the data, whatever [`Config::max`] allows. Local writes are
    /// refused above nine tenths of `bytes`, and replicated ones above `bytes`, which degrades the
    /// replica.
    pub fn limit_memory(&mut self, bytes: u64) {
        self.table.limit_memory(bytes);
    }

    /// Returns node time in milliseconds. It follows the monotonic clock, and the wall clock only
    /// across a restart.
    pub(crate) fn millis(&self, now: Time) -> u64 {
        let (start, started) = self.epoch;
        start + now.since(started).as_millis() as u64
    }

    /// Advances the clocks and expires entries. Every turn that touches the data starts here.
    pub(crate) fn expire(&mut self, cx: Cx) {
        let now = self.millis(cx.now);
        self.table.clock.set_wall(cx.wall);
        self.table.expire(now);
    }

    pub(crate) fn me(&self) -> PeerId {
        self.me
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    pub(crate) fn table_mut(&mut self) -> &mut Table {
        &mut self.table
    }

    pub(crate) fn saver(&self) -> &Saver {
        &self.saver
    }

    pub(crate) fn saver_mut(&mut self) -> &mut Saver {
        &mut self.saver
    }

    /// Returns `true` if the wall clock has been stepped since the last call.
    pub(crate) fn detect_clock_step(&mut self) -> bool {
        self.saver.detect_clock_step(&self.table)
    }

    /// Returns the accounted size, in bytes, above which local writes are refused.
    pub fn max(&self) -> u64 {
        self.table.write_limit()
    }

    /// Returns the number of changes that are not on disk yet, and whether the last batch was lost.
    pub fn unsaved(&self) -> (usize, bool) {
        (self.table.unsaved.len(), self.saver.is_failing())
    }
}

// How complete the copy is.
impl Store {
    pub(crate) fn sync(&self) -> &SyncMachine {
        &self.sync
    }

    pub(crate) fn state(&self) -> SyncState {
        self.sync.state()
    }

    /// Checks that the replica is [readable](SyncState::is_readable).
    ///
    /// # Errors
    /// [`Refused::ReplicaUnavailable`] if it is not: a key that is missing here may exist
    /// elsewhere.
    pub fn check_readable(&self) -> Result<(), Refused> {
        if self.state().is_readable() { Ok(()) } else { Err(Refused::ReplicaUnavailable) }
    }

    pub(crate) fn is_over_capacity(&self) -> bool {
        self.state() == SyncState::Degraded(Degradation::OverCapacity)
    }

    /// Feeds the sync state machine. Returns the previous state if `input` has changed it.
    pub(crate) fn change_state(&mut self, input: Input, now: Time) -> Option<SyncState> {
        self.sync.apply(input, now)
    }

    /// Records in the log whether it is a complete copy, after `input` has changed that.
    pub(crate) fn save_completeness(&mut self, input: Input) {
        // Transferred data must reach the disk before the log counts as complete.
        let position = if input == Input::TransferVerified { self.table.unsaved.last() } else { 0 };
        self.saver.set_complete_at(self.state().is_readable().then_some(position));
    }

    /// Records that a writer counts on this replica's copy, although the replica is incomplete and
    /// would otherwise leave without a handover.
    pub(crate) fn mark_copy_as_needed(&mut self) {
        if !self.state().is_readable() {
            self.saver.set_unreplicated_writes(true);
        }
    }
}

// Its generation.
impl Store {
    pub(crate) fn generation(&self) -> &Generation {
        self.table.generation()
    }

    /// Returns the timestamp that new versions must exceed.
    pub fn version_floor(&self) -> Hlc {
        if mutant("write below the horizon") {
            Hlc::default()
        } else {
            self.table.horizon.target_generation().horizon()
        }
    }

    pub(crate) fn source(&self) -> Source {
        Source { database: self.id(), generation: self.generation().id() }
    }

    /// Returns `true` while the replica moves to the generation of a purge, its own or a peer's.
    pub fn is_following(&self) -> bool {
        self.table.horizon.is_in_transition()
    }

    pub(crate) fn is_settled(&self) -> bool {
        !self.is_following() && !self.table.horizon.is_partial()
    }

    /// Delays the follower's next step until the changes so far are on disk.
    pub(crate) fn await_disk(&mut self) {
        self.saver.set_barrier(&self.table);
    }

    /// Saves the generation, and delays the follower's next step until it is on disk.
    pub(crate) fn save_generation(&mut self) {
        self.saver.save_generation();
        self.await_disk();
    }

    /// Returns the members that this replica has [diverged](crate::Kv::diverged_peers) from,
    /// including those that have stopped since. It gives no copy of its data while there are any.
    pub fn diverged_members(&self) -> Vec<PeerId> {
        self.saver.rivals().members().collect()
    }
}

// The entries that merges and purges take out of it.
impl Store {
    /// Returns the local writes that an operator's [merge](crate::Kv::merge) has overwritten. They
    /// are kept and forgotten like the [lost](Table::lost) ones.
    pub fn overwritten(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.table.displaced.overwritten()
    }

    /// Returns the number of writes that this process has [lost](Table::lost) or restored as lost,
    /// forgotten ones included.
    pub fn lost_total(&self) -> u64 {
        self.table.displaced.lost_total()
    }

    pub(crate) fn forget_lost(&mut self, key: &str, version: Version) {
        self.table.displaced.forget_lost(key, version, &mut self.table.unsaved);
    }

    /// Takes the entries out of the table, because the database yields to another.
    pub(crate) fn hold_all(&mut self) {
        self.table.hold_all();
        self.saver.begin_holding(&self.table);
    }

    /// Puts the held entries back. Returns `true` if there were any.
    pub(crate) fn release_held(&mut self) -> bool {
        let is_holding = self.table.displaced.is_holding();
        if is_holding {
            self.table.release_held();
            self.saver.set_unreplicated_writes(true);
        }
        is_holding
    }

    /// Starts to keep the values that an operator's merge overwrites.
    pub(crate) fn begin_explicit_merge(&mut self) {
        self.table.displaced.begin_explicit_merge(self.table.clock.wall());
    }

    /// Records that the writes of `peer` so far may belong to a younger database.
    pub(crate) fn add_newcomer(&mut self, peer: PeerId) {
        self.table.displaced.add_newcomer(peer, self.table.clock.wall());
    }
}
