//! Keeps dormant nodes, which have left or have long been dead, out of the SYNs of each round.
//!
//! With heartbeats, a round's SYN lists only the nodes that may still be running. Dormant nodes are
//! covered by one checksum that precedes the SYN, and are listed only if the checksums differ.

use crate::digest::Digest;
use crate::exchange::Missing;
use crate::meaning::Meaning;
use crate::message::{Message, Syn};
use crate::state::State;
use crate::table::{Entry, checksum_of};
use crate::wire::SUM_MASK;
use bruit_proto::{Origin, Time};

/// How the dormant nodes that a SYN omits compare with the local ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Omitted {
    /// No checksum preceded the SYN, so it lists every node that its sender knows.
    Nothing,
    Equal,
    Different,
}

/// Returns the message that precedes `syn`, if any of the sorted digests `omitted` are in its
/// range.
pub(crate) fn omitted_checksum(omitted: &[Digest], syn: &Syn) -> Option<Message> {
    let start = omitted.partition_point(|digest| digest.node < syn.first);
    let end = omitted.partition_point(|digest| digest.node <= syn.last);
    let sum = checksum_of(omitted[start..end].iter().copied()) & SUM_MASK;
    (start < end).then(|| Meaning::OmittedChecksum { sum }.encode())
}

impl State {
    /// Returns a predicate for dormant nodes, which rounds omit.
    pub(crate) fn dormant_filter(&self, now: Time) -> impl Fn(&Entry) -> bool + use<> {
        let liveness = self.liveness();
        let quarantine = self.config.quarantine;
        move |entry| liveness.is_gone(entry, now, quarantine)
    }

    /// Removes the digests of dormant nodes from a SYN, and returns them.
    pub(crate) fn omit_dormant(&self, now: Time, syn: &mut Syn) -> Vec<Digest> {
        let is_dormant = self.dormant_filter(now);
        let dormant = self.table.known(syn.first, syn.last).filter(|(_, entry)| is_dormant(entry));
        let omitted = Vec::from_iter(dormant.map(|(node, entry)| entry.endpoint.digest(node)));
        syn.digests.retain(|digest| omitted.binary_search(digest).is_err());
        omitted
    }

    /// Handles a peer's checksum of the nodes that its next SYN omits. It is sent only with
    /// heartbeats.
    pub(crate) fn on_omitted_checksum(&mut self, from: Origin, sum: u64) {
        self.omitted_checksum = from.peer.map(|peer| (peer, sum));
    }

    /// Compares the checksum that preceded a SYN with that of the dormant nodes that it omits.
    pub(crate) fn compare_omitted(&mut self, now: Time, from: Origin, syn: &Syn) -> Omitted {
        let received = self.omitted_checksum.take().filter(|(peer, _)| Some(*peer) == from.peer);
        let Some((_, theirs)) = received else { return Omitted::Nothing };
        let is_dormant = self.dormant_filter(now);
        let dormant = self.table.unlisted(syn).filter(|(_, entry)| is_dormant(entry));
        let mine = checksum_of(dormant.map(|(node, entry)| entry.endpoint.digest(node))) & SUM_MASK;
        if mine == theirs { Omitted::Equal } else { Omitted::Different }
    }

    /// Keeps the dormant nodes that a SYN has omitted out of its ACK, because its sender has them.
    pub(crate) fn skip_omitted(&self, now: Time, syn: &Syn, to_send: &mut Vec<Missing>) {
        let is_dormant = self.dormant_filter(now);
        to_send.retain(|Missing { node, .. }| {
            syn.digest_of(*node).is_some() || !self.table.get(*node).is_some_and(&is_dormant)
        });
    }
}
