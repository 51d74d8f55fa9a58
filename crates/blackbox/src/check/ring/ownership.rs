//! The first owner of each key, computed as the manual describes it.

use crate::node::{Node, NodeSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;

const SLOTS: usize = 1 << 14;

pub(crate) fn slot(key: &str) -> usize {
    crc32c::crc32c(key.as_bytes()) as usize % SLOTS
}

/// The first owner of each slot.
type Ring = Vec<Option<Node>>;

/// The first owner of a slot in a ring with these members, of which the `renamed` have their new
/// name.
pub(crate) fn first_owner(members: NodeSet, renamed: NodeSet, slot: usize) -> Option<Node> {
    static RINGS: Mutex<BTreeMap<(NodeSet, NodeSet), Ring>> = Mutex::new(BTreeMap::new());
    let mut rings = RINGS.lock().expect("no thread panics with the lock");
    rings.entry((members, renamed)).or_insert_with(|| assign(members, renamed))[slot]
}

/// Gives each slot to its heaviest node that is still below the load limit.
fn assign(members: NodeSet, renamed: NodeSet) -> Ring {
    let limit = (SLOTS * 21).div_ceil(20 * members.len().max(1));
    let mut pairs = Vec::new();
    for (node, id) in members.iter().map(|node| (node, id(&node.name(renamed)))) {
        pairs.extend((0..SLOTS).map(|slot| (mix(id ^ mix(slot as u64 + 1)), slot, node)));
    }
    pairs.sort_unstable_by_key(|(weight, ..)| Reverse(*weight));
    let mut owners = vec![None; SLOTS];
    let mut loads = [0; 8];
    for (_, slot, node) in pairs {
        if owners[slot].is_none() && loads[node.0] < limit {
            owners[slot] = Some(node);
            loads[node.0] += 1;
        }
    }
    owners
}

fn id(name: &str) -> u64 {
    let fnv1a = name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    (mix(fnv1a) & (u64::MAX >> 1)).max(1)
}

fn mix(x: u64) -> u64 {
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
