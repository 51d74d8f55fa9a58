//! Keeps anti-entropy from fetching the updates that the broadcast tree is still delivering.
//!
//! A child sees an update begin on its stream. If that update is slow to arrive, the child sends a
//! *notice* down its subtree: an update without items, in a datagram. Otherwise each replica behind
//! it would fetch a copy of its own over the same link.

use super::{Cx, Kv};
use crate::codec;
use crate::sync::SyncState;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeSet;

/// The age of an incomplete update at which notices begin. A LAN delivers the largest one sooner.
const NOTICE_DELAY: Duration = Duration::from_millis(100);
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a notice is valid, besides two round trips. It outlasts the loss of the next two.
const NOTICE_LIFETIME: Duration = Duration::from_millis(3_500);
/// The maximum number of subtrees that get a notice at once.
const MAX_NOTICES: usize = 16;
/// If updates keep arriving for this long, repairs no longer wait, so that load cannot starve them.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// A stream of this age has outlived its idle timeout, so its bytes are arriving.
const PROVEN_AGE: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Inflow {
    /// When the last notice expires.
    expected_until: Time,
    next_notice: Time,
    /// Since when updates have been on their way without a break, and when that ended, or
    /// [`Time::MAX`].
    busy: Option<(Time, Time)>,
}

impl Kv {
    pub(super) fn on_notice(&mut self, cx: Cx<'_, '_>, parent: PeerId, root: PeerId, last: PeerId) {
        let until = cx.now + NOTICE_LIFETIME + cx.peers.round_trip(parent) * 2;
        self.inflow.expected_until = self.inflow.expected_until.max(until);
        self.send_notice(cx, root, last);
    }

    fn send_notice(&mut self, cx: Cx<'_, '_>, root: PeerId, last: PeerId) {
        let Some(segment) = self.subtree(root, last) else { return };
        for (child, segment) in self.tree(cx.peers, root).children(segment, self.me) {
            let last = PeerId(root.0.wrapping_add(segment.last()));
            self.send_to_replica(cx, child, codec::item_start(root, last));
        }
    }

    /// Tells anti-entropy and the subtrees whether updates are on their way. Returns the next
    /// deadline.
    pub(super) fn advance_inflow(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let reassembly = &self.dissemination.reassembly;
        let oldest = reassembly.arriving().map(|(.., started)| started).min();
        let is_busy = oldest.is_some() || cx.now < self.inflow.expected_until;
        // One update ends in the turn before the next begins, at the same instant.
        self.inflow.busy.take_if(|(_, last)| *last < cx.now);
        if is_busy {
            self.inflow.busy.get_or_insert((cx.now, cx.now)).1 = Time::MAX;
        } else if let Some((_, last)) = &mut self.inflow.busy {
            *last = cx.now;
        }
        // A replica that is behind lacks more than the tree brings.
        let waits =
            is_busy && self.state() == SyncState::Synced && self.inflow_age(cx.now) < MAX_WAIT;
        self.repair.set_busy(waits);
        let due = self.inflow.next_notice.max(oldest? + NOTICE_DELAY);
        if cx.now < due {
            return Some(due);
        }
        let subtrees: BTreeSet<_> =
            reassembly.arriving().map(|(root, last, _)| (root, last)).collect();
        for (root, last) in subtrees.into_iter().take(MAX_NOTICES) {
            self.send_notice(cx, root, last);
        }
        self.inflow.next_notice = cx.now + NOTICE_INTERVAL;
        Some(self.inflow.next_notice)
    }

    fn inflow_age(&self, now: Time) -> Duration {
        self.inflow.busy.map_or(Duration::ZERO, |(since, _)| now.since(since))
    }

    /// Returns `true` if a long transfer is advancing, behind which all differences wait.
    pub(super) fn is_receiving_slowly(&self, now: Time) -> bool {
        (PROVEN_AGE..MAX_WAIT).contains(&self.inflow_age(now))
            || self.repair.source().is_some_and(|(_, started)| now.since(started) >= PROVEN_AGE)
    }
}
