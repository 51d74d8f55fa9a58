//! Decides whether a node's catalog is current, stale or unavailable. The lifecycle says whether the node is part of its cluster;
//! this module adds whether it has the state of the members.
//!
//! | lifecycle | catalog |
//! |---|---|
//! | searching or leaving | unavailable |
//! | member | current, once the state of the members has arrived. Later joiners do not change that |
//! | cut off | the last list, marked stale, for the stale time; unavailable afterwards, or if there was no list |

use super::registration;
use super::tracker::Sources;
use crate::lifecycle;
use bruit_proto::{Duration, PeerId, Time};
use bruit_state::{Endpoint, State};
use bruit_swim::{Member, Status, Swim};
use std::collections::BTreeSet;

/// How long missing endpoint state is awaited while none of it arrives: ten rounds of its gossip. Some members publish none.
pub(super) const STATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Above this many awaited members, their state is checked at intervals instead of in every turn.
const MAX_SCANNED_PER_TURN: usize = 64;
const SCAN_INTERVAL: Duration = Duration::from_millis(100);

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
    /// The live members whose state is missing.
    awaited: BTreeSet<PeerId>,
    /// When `awaited` last ceased to be empty.
    awaited_since: Time,
    /// The sum of the versions that have arrived of the awaited members, and when any of their state last arrived.
    progress: (u64, Time),
    next_scan: Time,
    /// The dead members that stay listed, because this node may be the one that is cut off.
    lost: BTreeSet<PeerId>,
}

/// Returns whether all values with which a node began its current generation have arrived. Only the last part of a state that
/// spans several packets has a heartbeat.
pub(super) fn is_complete(endpoint: &Endpoint) -> bool {
    endpoint.heart_beat.version > 0
}

/// Returns whether the state of a member is complete and, as far as its instances show, from its current process.
fn has_state(state: &State, member: &Member) -> bool {
    state.endpoint(member.id()).is_some_and(is_complete)
        && registration::all(state, member.id()).next().is_none_or(|instance| instance.is_from(member.record.session()))
}

impl Availability {
    pub(super) fn new(stale_for: Duration) -> Availability {
        Availability {
            phase: Phase::Syncing,
            stale_for,
            awaited: BTreeSet::new(),
            awaited_since: Time::ZERO,
            progress: (0, Time::ZERO),
            next_scan: Time::ZERO,
            lost: BTreeSet::new(),
        }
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
            Some(Status::Alive | Status::Suspect) if !was_up => self.on_new_member(sources, peer),
            Some(Status::Dead) if was_up && self.phase != Phase::Syncing && sources.lifecycle.has_lost(peer) => {
                self.lost.insert(peer);
            }
            Some(Status::Dead) => {}
            _ => _ = self.lost.remove(&peer),
        }
    }

    fn on_new_member(&mut self, sources: Sources<'_>, peer: PeerId) {
        let is_member = sources.lifecycle.link_phase() == lifecycle::Phase::Member;
        if self.phase != Phase::Syncing && !sources.lifecycle.is_searching() {
            return;
        }
        if self.awaited.is_empty() {
            self.awaited_since = sources.now;
            self.progress = (0, sources.now);
        }
        // Otherwise a steady stream of joins could prolong the wait for a member without state forever.
        if !is_member || sources.now.since(self.awaited_since) <= STATE_TIMEOUT {
            self.awaited.insert(peer);
        }
    }

    /// Updates the phase at the end of a turn. Returns the dead members that no longer count as up.
    pub(super) fn advance(&mut self, sources: Sources<'_>) -> BTreeSet<PeerId> {
        let Sources { swim, state, now, .. } = sources;
        if !self.awaited.is_empty() && (self.awaited.len() <= MAX_SCANNED_PER_TURN || now >= self.next_scan) {
            self.scan_awaited(swim, state, now);
        }
        let is_leaving = matches!(sources.lifecycle.status().phase, lifecycle::Phase::Leaving | lifecycle::Phase::Left);
        self.phase = match (sources.lifecycle.link_phase(), self.phase) {
            _ if is_leaving => Phase::Syncing,
            (lifecycle::Phase::Member, Phase::Syncing) if !state.is_running() || !self.has_all_state(swim, now) => Phase::Syncing,
            (lifecycle::Phase::Member, _) => {
                self.awaited.clear();
                Phase::Synced
            }
            (lifecycle::Phase::CutOff, Phase::Synced) => Phase::Stale { since: now },
            (lifecycle::Phase::CutOff, Phase::Stale { since }) if now.since(since) < self.stale_for => self.phase,
            _ => Phase::Syncing,
        };
        if matches!(self.phase, Phase::Stale { .. }) { BTreeSet::new() } else { std::mem::take(&mut self.lost) }
    }

    fn scan_awaited(&mut self, swim: &Swim, state: &State, now: Time) {
        let mut versions = 0_u64;
        let mut has_completed = false;
        self.awaited.retain(|peer| {
            let Some(member) = swim.member(*peer).filter(|member| member.is_live()) else { return false };
            if has_state(state, member) {
                has_completed = true;
                return false;
            }
            versions = versions.wrapping_add(state.endpoint(*peer).map_or(0, Endpoint::max_version));
            true
        });
        if has_completed || versions != self.progress.0 {
            self.progress = (versions, now);
        }
        self.next_scan = now + SCAN_INTERVAL;
    }

    fn has_all_state(&self, swim: &Swim, now: Time) -> bool {
        // Silence shows that a member publishes no state only if this node's network works.
        let is_connected = || swim.health() == 0 && !swim.is_isolated() && swim.unreachable().is_none();
        self.awaited.is_empty() || (now.since(self.progress.1) >= STATE_TIMEOUT && is_connected())
    }
}
