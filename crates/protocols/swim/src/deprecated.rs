//! Deprecated aliases of renamed items.

use crate::{
    Member, ProbeStep, SharedView, Status, SuspicionEnd, SuspicionRecord, Swim, supersedes,
};
use bruit_proto::{Change, Context, PeerId, Peers, Record, Restored};
use std::sync::Arc;

/// Former name of [`SharedView`].
#[deprecated(since = "0.2.0", note = "renamed to `SharedView`")]
pub type Base = SharedView;

/// Former name of [`SuspicionRecord`].
#[deprecated(since = "0.2.0", note = "renamed to `SuspicionRecord`")]
pub type Case = SuspicionRecord;

/// Former name of [`SuspicionEnd`].
#[deprecated(since = "0.2.0", note = "renamed to `SuspicionEnd`")]
pub type End = SuspicionEnd;

/// Former name of [`ProbeStep`].
#[deprecated(since = "0.2.0", note = "renamed to `ProbeStep`")]
pub type Step = ProbeStep;

/// Former name of [`SuspicionOutcome`](crate::SuspicionOutcome).
#[deprecated(since = "0.2.0", note = "renamed to `SuspicionOutcome`")]
pub use crate::SuspicionOutcome as Ended;

/// Former name of [`ProbeAction`](crate::ProbeAction).
#[deprecated(since = "0.2.0", note = "renamed to `ProbeAction`")]
pub use crate::ProbeAction as Tried;

/// Former name of [`supersedes`].
#[deprecated(since = "0.2.0", note = "renamed to `supersedes`")]
pub fn beats(claim: (u64, Status), held: (u64, Status)) -> bool {
    supersedes(claim, held)
}

impl Member {
    /// Former name of [`is_restored`](Self::is_restored).
    #[deprecated(since = "0.2.0", note = "renamed to `is_restored`")]
    pub fn is_recalled(&self) -> bool {
        self.is_restored()
    }
}

impl Swim {
    /// Former name of [`last_suspicion`](Self::last_suspicion).
    #[deprecated(since = "0.2.0", note = "renamed to `last_suspicion`")]
    pub fn case(&self, peer: PeerId) -> Option<&SuspicionRecord> {
        self.last_suspicion(peer)
    }

    /// Former name of [`is_broadcasting`](Self::is_broadcasting).
    #[deprecated(since = "0.2.0", note = "renamed to `is_broadcasting`")]
    pub fn tells(&self, peer: PeerId) -> bool {
        self.is_broadcasting(peer)
    }

    /// Former name of [`with_persistence`](Self::with_persistence).
    #[deprecated(since = "0.2.0", note = "renamed to `with_persistence`")]
    pub fn keep(self, restored: &Restored) -> Swim {
        self.with_persistence(restored)
    }

    /// Former name of [`enable_partial_membership`](Self::enable_partial_membership).
    #[deprecated(since = "0.2.0", note = "renamed to `enable_partial_membership`")]
    pub fn become_shown(&mut self) -> Vec<Arc<Record>> {
        self.enable_partial_membership()
    }

    /// Former name of [`set_overlay_neighbour`](Self::set_overlay_neighbour).
    #[deprecated(since = "0.2.0", note = "renamed to `set_overlay_neighbour`")]
    pub fn set_beside(&mut self, peer: PeerId, change: Change) {
        self.set_overlay_neighbour(peer, change)
    }

    /// Former name of [`full_membership`](Self::full_membership).
    #[deprecated(since = "0.2.0", note = "renamed to `full_membership`")]
    pub fn everybody(&self) -> &dyn Peers {
        self.full_membership()
    }

    /// Former name of [`full_membership_peer`](Self::full_membership_peer).
    #[deprecated(since = "0.2.0", note = "renamed to `full_membership_peer`")]
    pub fn full_member(&self) -> Option<&Arc<str>> {
        self.full_membership_peer()
    }

    /// Former name of [`set_peer_estimate`](Self::set_peer_estimate).
    #[deprecated(since = "0.2.0", note = "renamed to `set_peer_estimate`")]
    pub fn set_others(&mut self, others: u32) {
        self.set_peer_estimate(others)
    }

    /// Former name of [`add_neighbour`](Self::add_neighbour).
    #[deprecated(since = "0.2.0", note = "renamed to `add_neighbour`")]
    pub fn show(&mut self, cx: &mut Context<'_, Self>, record: Arc<Record>) {
        self.add_neighbour(cx, record)
    }

    /// Former name of [`remove_neighbour`](Self::remove_neighbour).
    #[deprecated(since = "0.2.0", note = "renamed to `remove_neighbour`")]
    pub fn hide(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.remove_neighbour(cx, peer, change)
    }

    /// Former name of [`request_identity`](Self::request_identity).
    #[deprecated(since = "0.2.0", note = "renamed to `request_identity`")]
    pub fn ask_who(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        self.request_identity(cx, contact)
    }
}
