//! Keeps dormant nodes, which have left or have long been dead, out of the SYNs of each round.
//!
//! A round's SYN lists only the nodes that may still be running. Dormant nodes are
//! covered by one checksum that precedes the SYN, and are listed only if the checksums differ.

use crate::table::{Table, checksum_of};
use crate::wire::SUM_MASK;
use crate::{Digest, Missing, Syn};
use bruit_proto::Time;

/// Removes the digests of dormant nodes from a SYN, and returns them.
pub(super) fn omit(now: Time, table: &Table, syn: &mut Syn) -> Vec<Digest> {
    let is_dormant = table.dormant_filter(now);
    let dormant = table.known(syn.first, syn.last).filter(|(_, entry)| is_dormant(entry));
    let omitted = Vec::from_iter(dormant.map(|(node, entry)| entry.endpoint.digest(node)));
    syn.digests.retain(|digest| omitted.binary_search(digest).is_err());
    omitted
}

/// Returns the checksum of the dormant nodes that a received SYN does not list.
pub(super) fn unlisted_checksum(now: Time, table: &Table, syn: &Syn) -> u64 {
    let is_dormant = table.dormant_filter(now);
    let dormant = table.unlisted(syn).filter(|(_, entry)| is_dormant(entry));
    checksum_of(dormant.map(|(node, entry)| entry.endpoint.digest(node))) & SUM_MASK
}

/// Keeps the dormant nodes that a SYN has omitted out of its ACK, because its sender has them.
pub(super) fn skip_omitted(now: Time, table: &Table, syn: &Syn, to_send: &mut Vec<Missing>) {
    let is_dormant = table.dormant_filter(now);
    to_send.retain(|Missing { node, .. }| {
        syn.digest_of(*node).is_some() || !table.get(*node).is_some_and(&is_dormant)
    });
}
