//! Tells a replica of a running cluster from a copy that has been away.
//!
//! A replica that has compared its data with a peer's after some horizon has all of its cluster's
//! deletes up to that horizon. If a purged copy lacks one of its older keys, that copy must have
//! been cut off. Such a replica is *protected*: it drops nothing, and [diverges](super::divergence).
//!
//! Only the answer to a recent probe counts as a comparison. The checksums of a busy store are
//! never equal, and any other message may have waited in a buffer through a suspend.

use super::{Cx, Kv};
use crate::compare;
use crate::purge::PurgeOptions;
use crate::sync::SyncState;
use bruit_kit::Hlc;
use bruit_proto::{Duration, PeerId, Time, Wall, mutant};

/// Comparisons do not count for this long after a start or an absence, so that two old copies that
/// return together do not protect each other.
const PROBATION: Duration = Duration::from_secs(600);
/// The interval between comparisons, each of which costs a write to the disk.
const INTERVAL: Duration = Duration::from_secs(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Is later than every horizon, even that of a purger whose clock is ahead.
const ALWAYS: Wall = Wall(u64::MAX);

#[derive(Debug, Default)]
pub(super) struct Protection {
    probation_end: Time,
    /// Since when no readable replica has been live.
    alone_since: Option<Time>,
    /// The last probe, and when it was sent.
    probe: Option<(PeerId, Time)>,
    /// The last comparison of this process.
    compared_at: Option<Time>,
}

impl Protection {
    pub(super) fn start(&mut self, now: Time) {
        self.probation_end = now + PROBATION;
    }
}

impl Kv {
    /// Returns the time before which no horizon can make this replica drop a value.
    pub(super) fn protected_until(&self, now: Time) -> Wall {
        let is_current = self.protection.compared_at.is_some_and(|at| now < at + 2 * INTERVAL);
        if is_current { ALWAYS } else { self.saver.compared_at() }
    }

    /// Returns `true` if this replica, or a live one of its generation, is protected. A new member
    /// of a running cluster depends on the latter.
    pub(super) fn is_protected(&self, now: Time, horizon: Hlc) -> bool {
        let theirs = self.companions().map(|stance| stance.protected_until);
        self.state().is_readable()
            && theirs.fold(self.protected_until(now), Ord::max) > horizon.wall()
            && !mutant("protected replica drops its keys")
    }

    /// Makes the protection against a horizon in the future outlast this process.
    pub(super) fn store_protection(&mut self, now: Time, horizon: Hlc) {
        if self.protected_until(now) == ALWAYS {
            self.saver.on_compared(Wall(horizon.wall().0 + 1));
        }
    }

    /// Probes the next replica, if a comparison is due.
    pub(super) fn renew_protection(&mut self, cx: Cx<'_, '_>) {
        let protection = &mut self.protection;
        if self.replicas.readable().next().is_none() {
            protection.alone_since.get_or_insert(cx.now);
            return;
        }
        // A shorter absence cannot have hidden a delete that is purged by now.
        if protection.alone_since.take().is_some_and(|at| cx.now >= at + PurgeOptions::MIN_AGE) {
            protection.start(cx.now);
        }
        let Protection { probation_end, probe, compared_at, .. } = *protection;
        if self.state() != SyncState::Synced || compared_at.is_some_and(|at| cx.now < at + INTERVAL)
        {
            return;
        }
        let counts = |peer: &PeerId| {
            let stance =
                self.generations.get(peer).and_then(|known| known.progress.stance.as_ref());
            let is_current = stance.is_some_and(|stance| stance.protected_until == ALWAYS);
            (cx.now >= probation_end || is_current) && self.shares_generation(*peer)
        };
        let last = probe.map_or(self.me, |(peer, _)| peer);
        let next = self.replicas.readable().filter(counts).min_by_key(|peer| *peer <= last);
        if let Some(peer) = next {
            self.protection.probe = Some((peer, cx.now));
            self.tunnels.send(cx, peer, compare::probe(self.table()));
        }
    }

    /// Handles the answer to a probe, which only a replica of the same generation gives.
    pub(super) fn note_comparison(&mut self, cx: Cx<'_, '_>) {
        if self.protection.probe.is_some_and(|(_, at)| cx.now < at + REPLY_TIMEOUT) {
            self.protection.compared_at = Some(cx.now);
            self.saver.on_compared(cx.wall);
        }
    }
}
