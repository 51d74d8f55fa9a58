//! Watches whether the exchange brings the state that peers are known to have.
//!
//! The subject of a difference is the digest of the outdated local copy, so any advance of that
//! copy closes it.

use crate::delta::Delta;
use crate::digest::Digest;
use crate::exchange::Difference;
use crate::message::{Message, RangeChecksums, Syn};
use crate::state::State;
use crate::wire::{base, delta_size};
use bruit_data_structures::{Recheck, Stall, StallCause};
use bruit_proto::{Context, Duration, Origin, PeerId, Time};

const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

impl State {
    /// Returns the differences from peers that the exchange is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        let mut stall = self.stalls.stall(now)?;
        // The peers' digests arrive, and nothing has been refused.
        stall.cause.get_or_insert(StallCause::DatagramsLost);
        Some(stall)
    }

    /// Returns the digest of the local copy of a node's state, which is zero if there is none.
    pub(crate) fn local_digest(&self, node: PeerId) -> Digest {
        self.missing_above(node, 0)
    }

    /// Notes the difference that a SYN has revealed, for the detection of stalls and for the pacing
    /// of exchanges.
    pub(crate) fn note_difference(
        &mut self,
        now: Time,
        from: Origin,
        syn: &Syn,
        difference: &Difference,
    ) {
        self.note_digests(now, from, &syn.digests, &difference.wants);
        if !difference.wants.is_empty() || !difference.to_send.is_empty() {
            self.pacer.on_difference_found(now, &self.config);
        }
    }

    /// Notes which of a peer's digests are ahead of the local copies, among the `wants`. Both lists
    /// are sorted by node.
    pub(crate) fn note_digests(
        &mut self,
        now: Time,
        from: Origin,
        theirs: &[Digest],
        wants: &[Digest],
    ) {
        let Some(peer) = from.peer else { return };
        let outdated: Vec<Digest> = wants
            .iter()
            .map(|want| self.local_digest(want.node))
            .filter(|held| theirs.binary_search(held).is_err())
            .collect();
        self.stalls.observe(now, peer, &outdated);
    }

    /// Notes that the table has refused the state of `node`.
    pub(crate) fn note_refusal(&mut self, from: Origin, node: PeerId) {
        let Some(peer) = from.peer else { return };
        let has_entry = self.table.get(node).is_some();
        let cause = if has_entry { StallCause::ClockSkew } else { StallCause::Full };
        self.stalls.on_failure(peer, cause);
    }

    /// Counts a large reply with new state, which its sender had to cut short, as progress.
    pub(crate) fn note_transfer(&mut self, now: Time, from: Origin, deltas: &[Delta]) {
        let Some(peer) = from.peer else { return };
        let base = base(&[], deltas);
        let size: usize = deltas.iter().map(|delta| delta_size(delta, base)).sum();
        if size > self.config.packet / 2 {
            self.stalls.on_progress(now, peer);
        }
    }

    /// Asks a peer for its digest of the copy that has been outdated the longest, if that is due.
    /// With heartbeats, the digests of each round make this unnecessary.
    pub(crate) fn recheck_difference(&mut self, cx: &mut Context<'_, Self>) {
        let Some(Recheck { subject, peer, .. }) = self.stalls.recheck(cx.now, RECHECK_INTERVAL)
        else {
            return;
        };
        let node = subject.node;
        // A peer replies only if its checksum differs, so a wrong one is sent.
        let parts = vec![(node, !self.range_checksum(cx.now, node, node))];
        self.request_digests(
            cx,
            peer,
            Message::RangeChecksums(RangeChecksums { first: node, parts }),
        );
    }

    /// Sends checksums in a turn of their own. In this turn, they would share a packet with the
    /// replies of all protocols, and be lost on a path that drops large packets.
    pub(crate) fn request_digests(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        sums: Message,
    ) {
        self.digest_requests.push((peer, sums));
        self.set_deadline(cx);
    }

    pub(crate) fn send_digest_requests(&mut self, cx: &mut Context<'_, Self>) {
        for (peer, sums) in std::mem::take(&mut self.digest_requests) {
            cx.send(peer, sums);
        }
    }
}
