//! Set reconciliation: finds the events that only one side of a repair session has.

use super::View;
use super::message::{Hello, MAX_LIST, MAX_RECENT_IF_LARGE, Reply};
use super::want_list::WantList;
use crate::id::Stamp;
use bruit_proto::mix;
use std::collections::BTreeSet;

/// Minimum number of recent events that a [`Hello`] lists individually. With 32, it takes about 150
/// bytes of the first segment.
const MIN_RECENT: usize = 32;
/// Maximum number of them. This leaves room in the list for further events with the same Lamport
/// time as the last.
const MAX_RECENT: usize = MAX_LIST * 3 / 4;

/// The state of one repair session: the differences found between the local window and the peer's.
///
/// Both sides split their windows at a Lamport time. Recent events are compared by fingerprint.
/// Older events are compared by digest, and by fingerprint only if the digests differ.
///
/// ```text
///   initiator                                     responder
///   Hello: recent fingerprints, older digest -->
///                                            <--  Reply: recent events wanted
///                                                        [, older fingerprints]
///                                            <--  recent events that the initiator lacks
///   Want: older events wanted                -->
///   events that the responder lacks          -->
///   close                                    <--  events that the initiator wants; close
/// ```
#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    /// The Lamport time of the initiator's latest event when it listed its window.
    pub(super) listed: u64,
    salt: u32,
    /// The Lamport time at which the recent events start.
    since: u64,
}

impl Difference {
    /// A fresh salt per session ensures that a fingerprint collision does not repeat.
    pub(super) fn new(salt: u32, listed: u64) -> Difference {
        Difference { listed, salt, since: 0 }
    }

    fn fingerprint(&self, stamp: &Stamp) -> u32 {
        (mix(stamp.hash() ^ u64::from(self.salt)) >> 32) as u32
    }

    /// Builds the initiator's first message. The `in_flight` newest events count as recent, so that
    /// the older digests differ only if an event was lost.
    pub(super) fn hello(&mut self, view: &View, clock: u64, in_flight: usize) -> Hello {
        let oldest_recent = view.stamps().rev().nth(in_flight.clamp(MIN_RECENT, MAX_RECENT) - 1);
        self.since = oldest_recent.map_or(0, |stamp| stamp.ltime);
        let has_large_window = view.max_len > MAX_LIST && self.since > 0;
        let limit = if has_large_window { MAX_RECENT_IF_LARGE } else { usize::MAX };
        let recent = self.recent(view).take(limit).map(|stamp| self.fingerprint(stamp)).collect();
        let older = view.digest_before(self.since);
        Hello {
            clock,
            floor: view.stamps.floor(),
            salt: self.salt,
            since: self.since,
            recent,
            has_large_window,
            older,
        }
    }

    /// Returns the reply to `hello`, and the recent events that the initiator lacks. The floors
    /// must already be merged.
    pub(super) fn reply(&mut self, view: &View, clock: u64, hello: &Hello) -> (Reply, Vec<Stamp>) {
        self.since = hello.since;
        let max_rest = if hello.has_large_window { usize::MAX } else { MAX_LIST };
        let (mut missing_at_peer, want) = self.compare(self.recent(view), &hello.recent);
        missing_at_peer.reverse();
        let rest = (view.digest_before(self.since) != hello.older).then(|| {
            let mut rest: Vec<u32> =
                self.older(view).map(|stamp| self.fingerprint(stamp)).collect();
            // An initiator with a small window has no room for the oldest events.
            rest.drain(..rest.len().saturating_sub(max_rest));
            rest
        });
        (
            Reply { clock, floor: view.stamps.floor(), want: WantList::new(want), rest },
            missing_at_peer,
        )
    }

    /// Returns the fingerprints of the older events to request, and the older events that the
    /// responder lacks. The floors must already be merged.
    pub(super) fn want(&self, view: &View, reply: &Reply) -> (Vec<u32>, Vec<Stamp>) {
        let (missing_at_peer, want) = reply
            .rest
            .as_ref()
            .map(|rest| self.compare(self.older(view), rest))
            .unwrap_or_default();
        (want, missing_at_peer)
    }

    /// Returns the events with these fingerprints, oldest first, so that the peer delivers them in
    /// order.
    pub(super) fn wanted(&self, view: &View, fingerprints: &[u32]) -> Vec<Stamp> {
        if fingerprints.is_empty() {
            return Vec::new();
        }
        let wanted: BTreeSet<u32> = fingerprints.iter().copied().collect();
        view.stamps().filter(|stamp| wanted.contains(&self.fingerprint(stamp))).copied().collect()
    }

    /// Iterates over the recent events, newest first.
    fn recent<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Stamp> + use<'a> {
        let since = self.since;
        view.stamps().rev().take_while(move |stamp| stamp.ltime >= since)
    }

    fn older<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Stamp> + use<'a> {
        let since = self.since;
        view.stamps().take_while(move |stamp| stamp.ltime < since)
    }

    /// Returns the stamps in `local` that the peer lacks, and the fingerprints in `remote` that the
    /// local node lacks.
    fn compare<'a>(
        &self,
        local: impl Iterator<Item = &'a Stamp>,
        remote: &[u32],
    ) -> (Vec<Stamp>, Vec<u32>) {
        let mut want: BTreeSet<u32> = remote.iter().copied().collect();
        let missing_at_peer =
            local.filter(|stamp| !want.remove(&self.fingerprint(stamp))).copied().collect();
        (missing_at_peer, want.into_iter().collect())
    }
}
