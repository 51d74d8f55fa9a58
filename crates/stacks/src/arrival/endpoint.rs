//! Reads from endpoint state how much of it has arrived.

use super::Received;
use crate::service;
use bruit_state::{Endpoint, State, Status};
use bruit_swim::Member;

/// Returns whether all values with which a node began its current generation have arrived. Only the
/// last part of a state that spans several packets has a heartbeat.
pub(crate) fn is_complete(endpoint: &Endpoint) -> bool {
    endpoint.heart_beat.version > 0
}

/// Returns how much state has arrived from the current process of `member`. Only service instances
/// name their process, so a state without any counts as current.
pub(crate) fn received(state: &State, member: &Member) -> Received {
    let Some(endpoint) = state.endpoint(member.id()) else { return Received::UpTo(0) };
    if endpoint.status == Status::Removed {
        // A pruned member publishes its state again if it runs.
        return if member.is_live() { Received::UpTo(0) } else { Received::All };
    }
    if !is_complete(endpoint) {
        return Received::UpTo(endpoint.max_version());
    }
    if service::is_from_other_process(state, member) { Received::UpTo(0) } else { Received::All }
}
