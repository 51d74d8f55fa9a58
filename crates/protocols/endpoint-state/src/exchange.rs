//! The SYN, ACK and ACK2 exchange, which brings two nodes up to date with each other.
//!
//! Every node holds a copy of the state of each node. A *digest* summarises a copy: the node's id,
//! its generation, which grows when it restarts, and its highest version, which grows with each
//! write. A *delta* carries the values of one node above some version.
//!
//! ```text
//!   initiator                                                          peer
//!   1. syn              ── SYN: a digest of each copy ──────────────>
//!                       <─ ACK: the newer state, and requests ───────  2. difference, ack
//!   3. requested; merges the ACK (4)
//!      ack2             ── ACK2: the requested state ───────────────>  4. merges the ACK2
//! ```
//!
//! This file computes each message from the one before it. `start_exchange` in `heartbeats.rs`
//! sends the SYN of a round. `state.rs` passes each message to its handler in `state/exchange.rs`,
//! and `table/merge.rs` stores the deltas.

use crate::delta::{Delta, fit};
use crate::wire::{SYN_HEADER_SIZE, base, digest_size};
use crate::{Ack, Ack2, Cx, Digest, Syn, Table};
use bruit_proto::PeerId;

/// The bounds of the node id range.
pub(crate) const MIN_ID: PeerId = PeerId(1);
pub(crate) const MAX_ID: PeerId = PeerId(u64::MAX >> 1);

/// How two tables of copies differ.
pub(crate) struct Difference {
    /// What the local node lacks: everything above each of these digests.
    pub(crate) wants: Vec<Digest>,
    /// What the other node lacks.
    pub(crate) to_send: Vec<Missing>,
}

/// The values of `node` above a version. Versions start at 1, so "above 0" is its whole state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Missing {
    pub(crate) node: PeerId,
    pub(crate) above: u64,
}

/// What to do about one digest of a SYN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The initiator's copy is newer.
    Request { above: u64 },
    /// The local copy is newer.
    Send { above: u64 },
    /// The copies are equal.
    Equal,
}

impl Table {
    /// Step 1: the initiator lists its digests of the nodes with ids from `first` to `last`.
    pub(crate) fn syn(&self, first: PeerId, last: PeerId) -> Syn {
        Syn { first, last, digests: self.digests(first, last).collect() }
    }

    /// Step 2: the peer decides for each node in the range whether to request or to send its state.
    pub(crate) fn difference(&self, syn: &Syn) -> Difference {
        let mut wants = Vec::new();
        let mut to_send = Vec::new();
        // The initiator knows nothing of the nodes that it does not list.
        for (node, _) in self.unlisted(syn) {
            to_send.push(Missing { node, above: 0 });
        }
        for &theirs in &syn.digests {
            let node = theirs.node;
            match compare(self.digest(node), theirs) {
                // A node is the source of its own state, and generations start at 1.
                Verdict::Request { .. } if node == self.me() || theirs.generation == 0 => {}
                Verdict::Request { above } => wants.push(Digest { version: above, ..theirs }),
                Verdict::Send { above } => to_send.push(Missing { node, above }),
                Verdict::Equal => {}
            }
        }
        Difference { wants, to_send }
    }

    /// The peer replies with its requests, and with as many deltas as fit into `max_size` bytes.
    pub(crate) fn ack(&self, cx: Cx, difference: Difference, max_size: usize) -> Ack {
        let Difference { wants, to_send } = difference;
        let (deltas, more) = self.deltas_that_fit(cx, &to_send, &wants, max_size);
        Ack { wants, deltas, more }
    }

    /// Step 3: the initiator looks up the state that the ACK requests.
    pub(crate) fn requested(&self, ack: &Ack) -> Vec<Missing> {
        let mut to_send = Vec::new();
        for want in &ack.wants {
            let Some(mine) = self.digest(want.node) else { continue };
            if mine.generation == want.generation {
                to_send.push(Missing { node: want.node, above: want.version });
            } else if mine.generation > want.generation {
                // The node has restarted since the SYN, so the peer needs its whole state.
                to_send.push(Missing { node: want.node, above: 0 });
            }
        }
        to_send
    }

    /// The initiator replies with as much of that state as fits into `max_size` bytes.
    pub(crate) fn ack2(&self, cx: Cx, to_send: &[Missing], max_size: usize) -> Ack2 {
        let (deltas, more) = self.deltas_that_fit(cx, to_send, &[], max_size);
        Ack2 { deltas, more }
    }

    /// Returns the deltas that fit into a message of `max_size` bytes next to `wants`, and whether
    /// any data was left out.
    fn deltas_that_fit(
        &self,
        cx: Cx,
        to_send: &[Missing],
        wants: &[Digest],
        max_size: usize,
    ) -> (Vec<Delta>, bool) {
        let all: Vec<Delta> =
            to_send.iter().filter_map(|it| self.delta(it.node, it.above, cx.now)).collect();
        // Generations are encoded as offsets from the lowest one, so the sizes depend on it.
        let base = base(wants, &all);
        let count = all.len();
        let size =
            SYN_HEADER_SIZE + wants.iter().map(|want| digest_size(want, base)).sum::<usize>();
        let (deltas, cut) = fit(all, base, max_size.saturating_sub(size), self.config(), cx.rng);
        let more = cut || deltas.len() < count;
        (deltas, more)
    }
}

/// Compares the local digest of a node, if there is one, with the initiator's, as Cassandra does.
/// The generation decides first, and then the version.
fn compare(mine: Option<Digest>, theirs: Digest) -> Verdict {
    let Some(mine) = mine else {
        return Verdict::Request { above: 0 }; // The node is unknown here.
    };
    if theirs.generation > mine.generation {
        Verdict::Request { above: 0 } // The node has restarted since the local copy.
    } else if theirs.generation < mine.generation {
        Verdict::Send { above: 0 } // The node has restarted since the initiator's copy.
    } else if theirs.version > mine.version {
        Verdict::Request { above: mine.version }
    } else if theirs.version < mine.version {
        Verdict::Send { above: theirs.version }
    } else {
        Verdict::Equal
    }
}

/// Step 4: both nodes merge each delta whose digest is newer than that of their copy
/// (`Table::apply`). A later generation replaces the copy, and a later version overwrites its keys.
/// A delta that would leave a gap in the versions is not merged (`Table::obstacle`), and a
/// generation that the same process has raised keeps the values at first.
pub(crate) fn is_newer(delta: Digest, copy: Digest) -> bool {
    delta.generation > copy.generation
        || (delta.generation == copy.generation && delta.version > copy.version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heart_beat::HeartBeat;

    /// Each digest is given as (generation, version).
    fn check(theirs: (u64, u64), mine: Option<(u64, u64)>, verdict: Verdict) {
        let digest = |(generation, version)| Digest { node: PeerId(1), generation, version };
        assert_eq!(
            compare(mine.map(digest), digest(theirs)),
            verdict,
            "theirs {theirs:?}, mine {mine:?}"
        );
    }

    #[test]
    fn every_line_of_the_comparison_table() {
        // unknown endpoint: request everything
        check((5, 9), None, Verdict::Request { above: 0 });
        // their generation is later: request everything
        check((6, 1), Some((5, 9)), Verdict::Request { above: 0 });
        // their generation is earlier: send everything
        check((4, 99), Some((5, 9)), Verdict::Send { above: 0 });
        // equal generations, their version is higher: request the versions above mine
        check((5, 12), Some((5, 9)), Verdict::Request { above: 9 });
        // equal generations, their version is lower: send the versions above theirs
        check((5, 3), Some((5, 9)), Verdict::Send { above: 3 });
        // all equal: skip
        check((5, 9), Some((5, 9)), Verdict::Equal);
        // one side has only the node's id
        check((5, 9), Some((0, 0)), Verdict::Request { above: 0 });
        check((0, 0), Some((5, 9)), Verdict::Send { above: 0 });
        // unlike in Cassandra, a removal ranks above every version of its generation and below the
        // next generation
        check((5, HeartBeat::REMOVED), Some((5, 9)), Verdict::Request { above: 9 });
        check((5, 9), Some((5, HeartBeat::REMOVED)), Verdict::Send { above: 9 });
        check((6, 1), Some((5, HeartBeat::REMOVED)), Verdict::Request { above: 0 });
        check((5, HeartBeat::REMOVED), Some((6, 1)), Verdict::Send { above: 0 });
    }
}
