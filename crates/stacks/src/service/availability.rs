//! Decides whether a node's catalog is current, stale or unavailable. The lifecycle says whether
//! the node is part of its cluster, and [`crate::arrival`] whether it has the state of the members.
//!
//! | lifecycle | catalog |
//! |---|---|
//! | searching or leaving | unavailable |
//! | member | current, once the state of the members has arrived. Later joiners do not change that |
//! | cut off | the last list, marked stale, for the stale time; unavailable afterwards, or if there was no list |

use super::tracker::Sources;
use crate::lifecycle;
use bruit_proto::{Duration, PeerId, Time};
use bruit_swim::{Member, Status};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Syncing,
    Synced,
    Stale { since: Time },
}

#[derive(Debug)]
pub(super) struct Availability {
    phase: Phase,
    stale_for: Duration,
    /// The dead members that stay listed, because this node may be the one that is cut off.
    lost: BTreeSet<PeerId>,
}

impl Availability {
    pub(super) fn new(stale_for: Duration) -> Availability {
        Availability { phase: Phase::Syncing, stale_for, lost: BTreeSet::new() }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns whether the catalog lists a member as up.
    pub(super) fn is_up(&self, member: &Member) -> bool {
        member.is_live() || self.lost.contains(&member.id())
    }

    /// Handles a change of another member, which the catalog lists as up if `was_up`.
    pub(super) fn on_member(&mut self, sources: Sources<'_>, peer: PeerId, was_up: bool) {
        match sources.swim.member(peer).map(|member| member.status) {
            Some(Status::Dead)
                if was_up && self.phase != Phase::Syncing && sources.lifecycle.has_lost(peer) =>
            {
                self.lost.insert(peer);
            }
            Some(Status::Dead) => {}
            _ => _ = self.lost.remove(&peer),
        }
    }

    /// Updates the phase at the end of a turn. Returns the dead members that no longer count as up.
    pub(super) fn advance(&mut self, sources: Sources<'_>) -> BTreeSet<PeerId> {
        let Sources { state, arrivals, now, .. } = sources;
        let is_leaving = matches!(
            sources.lifecycle.status().phase,
            lifecycle::Phase::Leaving | lifecycle::Phase::Left
        );
        self.phase = match (sources.lifecycle.link_phase(), self.phase) {
            _ if is_leaving => Phase::Syncing,
            (lifecycle::Phase::Member, Phase::Syncing)
                if !state.is_running() || arrivals.awaits_initial() =>
            {
                Phase::Syncing
            }
            (lifecycle::Phase::Member, _) => Phase::Synced,
            (lifecycle::Phase::CutOff, Phase::Synced) => Phase::Stale { since: now },
            (lifecycle::Phase::CutOff, Phase::Stale { since })
                if now.since(since) < self.stale_for =>
            {
                self.phase
            }
            _ => Phase::Syncing,
        };
        if matches!(self.phase, Phase::Stale { .. }) {
            BTreeSet::new()
        } else {
            std::mem::take(&mut self.lost)
        }
    }
}
