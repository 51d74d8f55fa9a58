//! Watches whether the exchange brings the state that peers are known to have.
//!
//! The subject of a difference is the digest of the outdated local copy, so any advance of that
//! copy closes it.

use crate::wire::{base, delta_size};
use crate::{Delta, Digest, Syn, Table};
use bruit_data_structures::{Recheck, Stall, StallCause, Stalls};
use bruit_proto::{Duration, Origin, PeerId, Time};

const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Progress {
    stalls: Stalls<Digest>,
}

impl Progress {
    /// Returns the differences from peers that the exchange is failing to close.
    pub(crate) fn stall(&self, now: Time) -> Option<Stall> {
        let mut stall = self.stalls.stall(now)?;
        // The peers' digests arrive, and nothing has been refused.
        stall.cause.get_or_insert(StallCause::DatagramsLost);
        Some(stall)
    }

    /// Notes which of a peer's digests are ahead of the local copies, among the `wants`. Both lists
    /// are sorted by node.
    pub(crate) fn on_syn(
        &mut self,
        now: Time,
        table: &Table,
        from: Origin,
        syn: &Syn,
        wants: &[Digest],
    ) {
        let Some(peer) = from.peer else { return };
        let outdated: Vec<Digest> = wants
            .iter()
            .map(|want| table.local_digest(want.node))
            .filter(|held| syn.digests.binary_search(held).is_err())
            .collect();
        self.stalls.observe(now, peer, &outdated);
    }

    /// Notes that the table has refused the state of `node`.
    pub(crate) fn on_refusal(&mut self, table: &Table, from: Origin, node: PeerId) {
        let Some(peer) = from.peer else { return };
        let has_entry = table.get(node).is_some();
        let cause = if has_entry { StallCause::ClockSkew } else { StallCause::Full };
        self.stalls.on_failure(peer, cause);
    }

    /// Counts a large reply with new state, which its sender had to cut short, as progress.
    pub(crate) fn on_transfer(&mut self, now: Time, table: &Table, from: Origin, deltas: &[Delta]) {
        let Some(peer) = from.peer else { return };
        let base = base(&[], deltas);
        let size: usize = deltas.iter().map(|delta| delta_size(delta, base)).sum();
        if size > table.config().packet / 2 {
            self.stalls.on_progress(now, peer);
        }
    }

    /// Notes that the copy with this digest has advanced, or that nothing newer is wanted.
    pub(crate) fn close(&mut self, outdated: Digest) {
        self.stalls.close(outdated);
    }

    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.stalls.retain_peers(|other| other != peer);
    }

    /// Returns the copy that has been outdated the longest, if it is time to compare it again.
    pub(crate) fn recheck(&mut self, now: Time) -> Option<Recheck<Digest>> {
        self.stalls.recheck(now, RECHECK_INTERVAL)
    }
}
