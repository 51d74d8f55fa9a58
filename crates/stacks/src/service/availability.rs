//! Decides whether a node's catalog is current, stale or unavailable.
//!
//! ```text
//!            has the members and their state           declares a member dead without a witness
//!   Syncing ---------------------------------> Synced ------------------------------------------> Stale
//!      ^    <---------------------------------        <------------------------------------------   |
//!      |        joins or merges into a cluster          the members return, or a peer agrees        |
//!      +--------------------------------------------------------------------------------------------+
//!                                         the stale time has passed
//! ```
//!
//! A node that is leaving stays in `Syncing`.

use super::encoding;
use bruit_proto::{Duration, PeerId, Peers, Time};
use bruit_state::{Endpoint, State};
use bruit_swim::{Member, Status, Swim};
use std::collections::{BTreeMap, BTreeSet};

/// How long missing endpoint state is awaited while none of it arrives: ten rounds of its gossip. Some members publish none.
pub(super) const STATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Members that come up within this time of each other may be part of a merge.
const MERGE_WINDOW: Duration = Duration::from_secs(1);
/// How long the other lost members are awaited after one has returned. Dead members are pinged every two periods.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);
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
    is_awaiting_seeds: bool,
    /// Whether this process has ever had a live peer.
    has_met_peer: bool,
    /// Whether the node was alone and joining at the end of the last turn.
    was_joining: bool,
    /// The live members whose state is missing, with the time at which they came up.
    awaited: BTreeMap<PeerId, Time>,
    /// When `awaited` last ceased to be empty.
    awaited_since: Time,
    /// The sum of the versions that have arrived of the awaited members, and when any of their state last arrived.
    progress: (u64, Time),
    next_scan: Time,
    /// The dead members that stay listed, because this node may be the one that is cut off.
    lost: BTreeSet<PeerId>,
    lost_until: Time,
}

/// Returns whether all values with which a node began its current generation have arrived. Only the last part of a state that
/// spans several packets has a heartbeat.
pub(super) fn is_complete(endpoint: &Endpoint) -> bool {
    endpoint.heart_beat.version > 0
}

/// Returns whether the state of a member is complete and, as far as its instances show, from its current process.
fn has_state(state: &State, member: &Member) -> bool {
    state.endpoint(member.id()).filter(|endpoint| is_complete(endpoint)).is_some_and(|endpoint| {
        let own = endpoint.values().filter(|(key, _)| !key.is_shared());
        let mut instances = own.filter_map(|(key, value)| encoding::decode(encoding::service_name(&key.name)?, &value.value));
        instances.next().is_none_or(|instance| instance.is_from(member.record.session()))
    })
}

/// Returns whether another member has reported or confirmed the failure of `peer`.
fn has_witness(swim: &Swim, peer: PeerId) -> bool {
    swim.last_suspicion(peer).is_none_or(|record| {
        record.end.is_some_and(|end| end.from.is_some()) || record.accusers.iter().any(|(by, _)| *by != swim.me().id())
    })
}

impl Availability {
    pub(super) fn new(stale_for: Duration, has_seeds: bool) -> Availability {
        Availability {
            phase: Phase::Syncing,
            stale_for,
            is_awaiting_seeds: has_seeds,
            has_met_peer: false,
            was_joining: false,
            awaited: BTreeMap::new(),
            awaited_since: Time::ZERO,
            progress: (0, Time::ZERO),
            next_scan: Time::ZERO,
            lost: BTreeSet::new(),
            lost_until: Time::ZERO,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns whether the seeds matter, which they do until the node has had a peer.
    pub(super) fn set_awaiting_seeds(&mut self, is_awaiting: bool) -> bool {
        self.is_awaiting_seeds = is_awaiting;
        !self.has_met_peer
    }

    /// Returns whether the catalog lists a member as up.
    pub(super) fn is_up(&self, member: &Member) -> bool {
        member.is_live() || self.lost.contains(&member.id())
    }

    /// Handles a change of another member, which the catalog lists as up if `was_up`.
    pub(super) fn on_member(&mut self, swim: &Swim, peer: PeerId, was_up: bool, now: Time) {
        match swim.member(peer).map(|member| member.status) {
            Some(Status::Alive | Status::Suspect) if !was_up => self.on_new_member(swim, peer, now),
            Some(Status::Alive | Status::Suspect) => {
                if self.lost.remove(&peer) {
                    self.lost_until = now + RETURN_TIMEOUT;
                }
            }
            Some(Status::Dead) if was_up && self.phase != Phase::Syncing && !has_witness(swim, peer) => {
                self.lost.insert(peer);
                if self.phase == Phase::Synced {
                    self.phase = Phase::Stale { since: now };
                }
            }
            Some(Status::Dead) => {}
            Some(Status::Left) | None => _ = self.lost.remove(&peer),
        }
    }

    fn on_new_member(&mut self, swim: &Swim, peer: PeerId, now: Time) {
        if !std::mem::replace(&mut self.has_met_peer, true) && self.was_joining {
            self.phase = Phase::Syncing;
        }
        if self.awaited.is_empty() {
            (self.awaited_since, self.progress) = (now, (0, now));
        }
        // Otherwise a steady stream of joins could prolong the wait for a member without state forever.
        let is_late = self.phase == Phase::Syncing && swim.has_synced() && now.since(self.awaited_since) > STATE_TIMEOUT;
        if !is_late {
            self.awaited.insert(peer, now);
        }
    }

    /// Updates the phase at the end of a turn. Returns the dead members that no longer count as up.
    pub(super) fn advance(&mut self, swim: &Swim, state: &State, now: Time) -> BTreeSet<PeerId> {
        self.was_joining = !self.has_met_peer && swim.is_joining();
        let is_scan_due = self.awaited.len() <= MAX_SCANNED_PER_TURN || now >= self.next_scan || self.is_merging(swim);
        if is_scan_due && !self.awaited.is_empty() {
            self.scan_awaited(swim, state, now);
        }
        self.phase = match self.phase {
            _ if swim.is_leaving() => Phase::Syncing,
            Phase::Syncing if state.is_running() && self.has_synced(swim, now) => {
                self.awaited.clear();
                Phase::Synced
            }
            Phase::Synced if self.is_merging(swim) => Phase::Syncing,
            Phase::Stale { .. } if self.is_loss_settled(swim, now) => Phase::Synced,
            Phase::Stale { since } if now.since(since) >= self.stale_for => Phase::Syncing,
            unchanged => unchanged,
        };
        if matches!(self.phase, Phase::Stale { .. }) { BTreeSet::new() } else { std::mem::take(&mut self.lost) }
    }

    fn scan_awaited(&mut self, swim: &Swim, state: &State, now: Time) {
        let (is_syncing, mut versions, mut has_completed) = (self.phase == Phase::Syncing, 0_u64, false);
        self.awaited.retain(|peer, since| {
            let Some(member) = swim.member(*peer).filter(|member| member.is_live()) else { return false };
            if has_state(state, member) {
                has_completed = true;
                return false;
            }
            versions = versions.wrapping_add(state.endpoint(*peer).map_or(0, Endpoint::max_version));
            is_syncing || now.since(*since) < MERGE_WINDOW
        });
        if has_completed || versions != self.progress.0 {
            self.progress = (versions, now);
        }
        self.next_scan = now + SCAN_INTERVAL;
    }

    fn has_synced(&self, swim: &Swim, now: Time) -> bool {
        if swim.is_empty() {
            // The members that an earlier process stored are listed as dead.
            return (self.has_met_peer || !self.is_awaiting_seeds) && swim.members().all(|member| member.status != Status::Dead);
        }
        // The peers have only joined this node, so they know no more about the seeds' cluster than it does.
        if self.is_awaiting_seeds && swim.awaiting_seeds_since().is_some_and(|since| now.since(since) < self.stale_for) {
            return false;
        }
        // Silence shows that a member publishes no state only if this node's network works.
        let is_connected = || swim.health() == 0 && !swim.is_isolated() && swim.unreachable().is_none();
        swim.has_synced() && (self.awaited.is_empty() || (now.since(self.progress.1) >= STATE_TIMEOUT && is_connected()))
    }

    /// Returns whether several members, and at least half of the cluster, have just appeared without their state. A smaller group
    /// cannot be distinguished from members that join.
    fn is_merging(&self, swim: &Swim) -> bool {
        self.phase == Phase::Synced && self.awaited.len() >= 2 && self.awaited.len() * 2 > swim.len() as usize
    }

    /// Returns whether the lost members have returned or are known to be dead.
    fn is_loss_settled(&self, swim: &Swim, now: Time) -> bool {
        // No witness can exist for the failure of the only peer, and a crash is the likelier cause.
        if swim.is_empty() { self.lost.len() <= 1 } else { self.lost.is_empty() || (swim.has_synced() && now >= self.lost_until) }
    }
}
