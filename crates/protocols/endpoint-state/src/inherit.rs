//! Takes over the shared values of a dead writer before its state expires, which would otherwise
//! delete them.

use crate::{Key, Table, Value};
use bruit_proto::{PeerId, Peers, Time};

/// The number of successors that take over in turn. The first acts at half of the expiry time, and
/// each further one a sixteenth of the expiry time later. Several are needed because a successor
/// may run no endpoint state, or have no room for the values.
const MAX_SUCCESSORS: u32 = 8;

/// Returns the visible shared values of nodes that will soon expire, if it is this node's turn.
pub(crate) fn due_values(now: Time, members: &dyn Peers, table: &Table) -> Vec<(Key, Value)> {
    let expire = table.config().expire;
    let mut inherited: Vec<(Key, Value)> = Vec::new();
    for (node, entry) in
        table.dead_nodes().filter(|(_, entry)| entry.last_seen.age(now) >= expire / 2)
    {
        let mut rank = None;
        for (key, value) in entry.endpoint.values().filter(|(key, _)| key.is_shared()) {
            if table.visible(key).is_none_or(|visible| visible.0 != node)
                || is_published_by_live_node(table, key, value)
            {
                continue;
            }
            let rank = *rank.get_or_insert_with(|| {
                table.with_peers(members, |peers| rank_after(peers, node, table.me()))
            });
            if entry.last_seen.age(now) >= expire / 2 + expire / (2 * MAX_SUCCESSORS) * rank {
                inherited.push((key.clone(), value.clone()));
            }
        }
    }
    inherited
}

/// Returns the visible shared values of a node that is about to be removed.
pub(crate) fn values_of(table: &Table, node: PeerId) -> Vec<(Key, Value)> {
    let values = table.endpoint(node).into_iter().flat_map(|endpoint| endpoint.values());
    let shared = values.filter(|(key, _)| key.is_shared() && table.is_visible(node, key));
    shared.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn is_published_by_live_node(table: &Table, key: &Key, value: &Value) -> bool {
    let living = table.iter().filter(|(node, entry)| entry.alive || *node == table.me());
    living.filter_map(|(_, entry)| entry.endpoint.get(key)).any(|other| other.stamp >= value.stamp)
}

/// Returns the number of live peers between `node` and the local node on the ring of ids, at
/// most [`MAX_SUCCESSORS`].
fn rank_after(peers: &dyn Peers, node: PeerId, me: PeerId) -> u32 {
    let after = |peer: PeerId| peer.0.wrapping_sub(node.0).wrapping_sub(1);
    let before = std::iter::successors(peers.next(node), |peer| peers.next(*peer))
        .take(MAX_SUCCESSORS as usize);
    before.take_while(|peer| after(*peer) < after(me)).count() as u32
}
