//! Set reconciliation: finds the events that only one side of a repair session has.

use crate::id::Stamp;
use crate::message::{Hello, Reply};
use crate::store::Store;
use crate::want_list::WantList;
use crate::wire::{MAX_LIST, MAX_RECENT_IF_LARGE};
use bruit_proto::Time;
use std::collections::BTreeSet;

/// Minimum number of recent events that a [`Hello`] lists individually. With 32, it takes about 150
/// bytes of the first segment.
const MIN_RECENT: usize = 32;
/// Maximum number of them. This leaves room in the list for further events with the same Lamport
/// time as the last.
const MAX_RECENT: usize = MAX_LIST * 3 / 4;

/// The state of one repair session: the differences found between the local store and the peer's.
///
/// Both sides split their stores at a Lamport time. Recent events are compared by fingerprint.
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
#[derive(Debug, Default)]
pub(crate) struct Difference {
    /// Fingerprints of the events that the peer has and the local node has not received yet.
    pub(crate) lacking: BTreeSet<u32>,
    /// When the first event was written to the stream.
    pub(crate) sending_since: Option<Time>,
    /// Whether the peer is sending a backlog, which no other session should bring again.
    pub(crate) brings_backlog: bool,
    salt: u32,
    /// The Lamport time at which the recent events start.
    since: u64,
}

impl Difference {
    /// Creates the initiator's state. A fresh salt per session ensures that a fingerprint collision
    /// does not repeat.
    pub(crate) fn salted(salt: u32) -> Difference {
        Difference { salt, ..Difference::default() }
    }

    /// Builds the initiator's first message. The `in_flight` newest events count as recent, so that
    /// the older digests differ only if an event was lost.
    pub(crate) fn hello(&mut self, store: &Store, clock: u64, in_flight: usize) -> Hello {
        let oldest_recent = store.stamps().rev().nth(in_flight.clamp(MIN_RECENT, MAX_RECENT) - 1);
        self.since = oldest_recent.map_or(0, |stamp| stamp.ltime);
        let has_large_window = store.max_len() > MAX_LIST && self.since > 0;
        let limit = if has_large_window { MAX_RECENT_IF_LARGE } else { usize::MAX };
        let recent =
            self.recent(store).take(limit).map(|stamp| stamp.fingerprint(self.salt)).collect();
        let older = store.digest_before(self.since);
        Hello {
            clock,
            floor: store.floor(),
            salt: self.salt,
            since: self.since,
            recent,
            has_large_window,
            older,
        }
    }

    /// Returns the reply to `hello`, and the recent events that the initiator lacks. The floors
    /// must already be merged.
    pub(crate) fn reply(
        &mut self,
        store: &Store,
        clock: u64,
        hello: &Hello,
    ) -> (Reply, Vec<Stamp>) {
        self.salt = hello.salt;
        self.since = hello.since;
        let max_rest = if hello.has_large_window { usize::MAX } else { MAX_LIST };
        let (mut missing_at_peer, want) = self.compare(self.recent(store), &hello.recent);
        missing_at_peer.reverse();
        let rest = (!store.matches_before(self.since, hello.floor, hello.older)).then(|| {
            let mut rest: Vec<u32> =
                self.older(store).map(|stamp| stamp.fingerprint(self.salt)).collect();
            // An initiator with a small window has no room for the oldest events.
            rest.drain(..rest.len().saturating_sub(max_rest));
            rest
        });
        (Reply { clock, floor: store.floor(), want: WantList::new(want), rest }, missing_at_peer)
    }

    /// Returns the fingerprints of the older events to request, and the older events that the
    /// responder lacks. The floors must already be merged.
    pub(crate) fn want(&mut self, store: &Store, reply: &Reply) -> (Vec<u32>, Vec<Stamp>) {
        let (missing_at_peer, want) = reply
            .rest
            .as_ref()
            .map(|rest| self.compare(self.older(store), rest))
            .unwrap_or_default();
        (want, missing_at_peer)
    }

    /// Returns the events with these fingerprints, oldest first, so that the peer delivers them in
    /// order.
    pub(crate) fn wanted(&self, store: &Store, fingerprints: &[u32]) -> Vec<Stamp> {
        if fingerprints.is_empty() {
            return Vec::new();
        }
        let wanted: BTreeSet<u32> = fingerprints.iter().copied().collect();
        store
            .stamps()
            .filter(|stamp| wanted.contains(&stamp.fingerprint(self.salt)))
            .copied()
            .collect()
    }

    /// Records that an event was received.
    pub(crate) fn on_received(&mut self, stamp: &Stamp) {
        self.lacking.remove(&stamp.fingerprint(self.salt));
    }

    /// Iterates over the recent events, newest first.
    fn recent<'a>(&self, store: &'a Store) -> impl Iterator<Item = &'a Stamp> + use<'a> {
        let since = self.since;
        store.stamps().rev().take_while(move |stamp| stamp.ltime >= since)
    }

    fn older<'a>(&self, store: &'a Store) -> impl Iterator<Item = &'a Stamp> + use<'a> {
        let since = self.since;
        store.stamps().take_while(move |stamp| stamp.ltime < since)
    }

    /// Returns the stamps in `local` that the peer lacks, and the fingerprints in `remote` that the
    /// local node lacks.
    fn compare<'a>(
        &mut self,
        local: impl Iterator<Item = &'a Stamp>,
        remote: &[u32],
    ) -> (Vec<Stamp>, Vec<u32>) {
        let mut want: BTreeSet<u32> = remote.iter().copied().collect();
        let missing_at_peer =
            local.filter(|stamp| !want.remove(&stamp.fingerprint(self.salt))).copied().collect();
        self.lacking.extend(&want);
        (missing_at_peer, want.into_iter().collect())
    }
}
