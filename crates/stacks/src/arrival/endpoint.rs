//! Reads from endpoint state how much of it has arrived.

use super::Received;
use crate::service;
use bruit_state::{State, Status};
use bruit_swim::Member;

/// Returns how much state has arrived from the current process of `member`. Only service instances
/// name their process, so a state without any counts as current.
pub(crate) fn received(state: &State, member: &Member) -> Received {
    let Some(endpoint) = state.endpoint(member.id()) else { return Received::UpTo(0) };
    if endpoint.status == Status::Removed {
        // A pruned member publishes its state again if it runs.
        return if member.is_live() { Received::UpTo(0) } else { Received::All };
    }
    if !endpoint.is_complete() {
        return Received::UpTo(endpoint.max_version());
    }
    if service::is_from_other_process(state, member) { Received::UpTo(0) } else { Received::All }
}
