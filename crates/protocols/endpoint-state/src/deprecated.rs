//! Former names of public items.

use crate::{
    Delta, Endpoint, Exchange, HeartBeat, HeartbeatStats, Key, SharedValue, SharedWrite, Spread,
    State, StoreStatus, SuspicionRecord,
};
use bruit_proto::{Context, PeerId, Restored, Time};
use std::collections::BTreeMap;

/// Former name of [`PhiDistribution`](crate::PhiDistribution).
#[deprecated(since = "0.2.0", note = "renamed to `PhiDistribution`")]
pub use crate::config::PhiDistribution as Form;

/// Former name of [`SharedWrite`].
#[deprecated(since = "0.2.0", note = "renamed to `SharedWrite`")]
pub type Kept = SharedWrite;

/// Former name of [`StoreStatus`].
#[deprecated(since = "0.2.0", note = "renamed to `StoreStatus`")]
pub type Home = StoreStatus;

/// Former name of [`SuspicionRecord`].
#[deprecated(since = "0.2.0", note = "renamed to `SuspicionRecord`")]
pub type Doubt = SuspicionRecord;

/// Former name of [`HeartbeatStats`].
#[deprecated(since = "0.2.0", note = "renamed to `HeartbeatStats`")]
pub type Pulse = HeartbeatStats;

/// Former name of [`SharedValue`].
#[deprecated(since = "0.2.0", note = "renamed to `SharedValue`")]
pub type Shown<'a> = SharedValue<'a>;

/// Former name of [`delta`](crate::notation::delta).
#[deprecated(since = "0.2.0", note = "renamed to `delta`")]
pub fn news(delta: &Delta, name: &dyn Fn(PeerId) -> String) -> String {
    crate::notation::delta(delta, name)
}

impl HeartBeat {
    /// Former name of [`MAX_GENERATION_JUMP`](HeartBeat::MAX_GENERATION_JUMP).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_GENERATION_JUMP`")]
    pub const JUMP: u64 = 1 << 33;

    /// Former name of [`next_generation`](HeartBeat::next_generation).
    #[deprecated(since = "0.2.0", note = "renamed to `next_generation`")]
    pub fn begin(stored: Option<u64>, seen: Option<u64>, wall_seconds: u64) -> u64 {
        HeartBeat::next_generation(stored, seen, wall_seconds)
    }
}

impl Exchange {
    /// Former name of [`items`](Exchange::items).
    #[deprecated(since = "0.2.0", note = "renamed to `items`")]
    pub fn cards(&self, name: &dyn Fn(PeerId) -> String) -> [Vec<String>; 3] {
        self.items(name)
    }
}

impl<S: Spread> State<S> {
    /// Former name of [`with_persistence`](State::with_persistence).
    #[deprecated(since = "0.2.0", note = "renamed to `with_persistence`")]
    pub fn keep(self, restored: &Restored) -> Self {
        self.with_persistence(restored)
    }

    /// Former name of [`apply_store_changes`](State::apply_store_changes).
    #[deprecated(since = "0.2.0", note = "renamed to `apply_store_changes`")]
    pub fn keep_common(
        &mut self,
        cx: &mut Context<'_, Self>,
        changes: impl IntoIterator<Item = (Key, SharedWrite)>,
        is_reload: bool,
    ) {
        self.apply_store_changes(cx, changes, is_reload);
    }

    /// Former name of [`check_shared_write`](State::check_shared_write).
    #[deprecated(since = "0.2.0", note = "renamed to `check_shared_write`")]
    pub fn may_keep(
        &mut self,
        cx: &Context<'_, Self>,
        key: &Key,
        text: Option<&str>,
    ) -> Result<(), String> {
        self.check_shared_write(cx, key, text)
    }

    /// Former name of [`set_store_status`](State::set_store_status).
    #[deprecated(since = "0.2.0", note = "renamed to `set_store_status`")]
    pub fn set_home(&mut self, cx: &mut Context<'_, Self>, status: StoreStatus) {
        self.set_store_status(cx, status);
    }

    /// Former name of [`take_shared_writes`](State::take_shared_writes).
    #[deprecated(since = "0.2.0", note = "renamed to `take_shared_writes`")]
    pub fn take_fresh(&mut self) -> BTreeMap<Key, SharedWrite> {
        self.take_shared_writes()
    }

    /// Former name of [`take_reload_request`](State::take_reload_request).
    #[deprecated(since = "0.2.0", note = "renamed to `take_reload_request`")]
    pub fn wants_all(&mut self) -> bool {
        self.take_reload_request()
    }

    /// Former name of [`snapshot`](State::snapshot).
    #[deprecated(since = "0.2.0", note = "renamed to `snapshot`")]
    pub fn all(&self) -> BTreeMap<PeerId, Endpoint> {
        self.snapshot()
    }

    /// Former name of [`snapshot_of`](State::snapshot_of).
    #[deprecated(since = "0.2.0", note = "renamed to `snapshot_of`")]
    pub fn of(&self, node: PeerId) -> Option<Endpoint> {
        self.snapshot_of(node)
    }

    /// Former name of [`tracked_entries`](State::tracked_entries).
    #[deprecated(since = "0.2.0", note = "renamed to `tracked_entries`")]
    pub fn held(&self) -> usize {
        self.tracked_entries()
    }

    /// Former name of [`checksum`](State::checksum).
    #[deprecated(since = "0.2.0", note = "renamed to `checksum`")]
    pub fn sum(&self) -> u64 {
        self.checksum()
    }

    /// Former name of [`heartbeat_stats`](State::heartbeat_stats).
    #[deprecated(since = "0.2.0", note = "renamed to `heartbeat_stats`")]
    pub fn pulse(&self, node: PeerId, now: Time) -> Option<HeartbeatStats> {
        self.heartbeat_stats(node, now)
    }
}

const _: () = assert!(HeartBeat::MAX_GENERATION_JUMP == 1 << 33, "`JUMP` must keep the same value");
