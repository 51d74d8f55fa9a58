//! Takes over the shared values of a dead writer before its state expires, which would otherwise
//! delete them.

use crate::state::State;
use crate::value::{Key, Value};
use bruit_proto::{Context, PeerId, Sorted};

/// The number of successors that take over in turn. The first acts at half of the expiry time, and
/// each further one a sixteenth of the expiry time later. Several are needed because a successor
/// may run no endpoint state, or have no room for the values.
const MAX_SUCCESSORS: u32 = 8;

impl State {
    /// Republishes the visible shared values of nodes that will soon expire.
    pub(crate) fn inherit(&mut self, cx: &mut Context<'_, Self>) {
        if self.uses_store_only() {
            return;
        }
        let expire = self.config.expire;
        let mut inherited: Vec<(Key, Value)> = Vec::new();
        for (node, entry) in
            self.dead_nodes().filter(|(_, entry)| entry.last_seen.age(cx.now) >= expire / 2)
        {
            let mut rank = None;
            for (key, value) in entry.endpoint.values().filter(|(key, _)| key.is_shared()) {
                if self.table.visible(key).is_none_or(|visible| visible.0 != node)
                    || self.is_published_by_live_node(key, value)
                {
                    continue;
                }
                let rank = *rank.get_or_insert_with(|| self.rank(cx, node));
                if entry.last_seen.age(cx.now) >= expire / 2 + expire / (2 * MAX_SUCCESSORS) * rank
                {
                    inherited.push((key.clone(), value.clone()));
                }
            }
        }
        self.republish_all(cx, &inherited);
    }

    /// Republishes shared values with their original timestamps. A value that does not fit is left
    /// to the next successor.
    pub(crate) fn republish_all(&mut self, cx: &mut Context<'_, Self>, values: &[(Key, Value)]) {
        let above = self.own().max_version();
        for (key, value) in values.iter() {
            _ = self.republish(cx, key, value);
        }
        if self.own().max_version() > above {
            self.disseminate(cx, self.me, above, None);
        }
    }

    fn is_published_by_live_node(&self, key: &Key, value: &Value) -> bool {
        let living = self.table.iter().filter(|(node, entry)| entry.alive || *node == self.me);
        living
            .filter_map(|(_, entry)| entry.endpoint.get(key))
            .any(|other| other.stamp >= value.stamp)
    }

    /// Returns the number of live peers between `node` and the local node on the ring of ids, at
    /// most [`MAX_SUCCESSORS`].
    fn rank(&self, cx: &Context<'_, Self>, node: PeerId) -> u32 {
        let live = Sorted(self.detection.partners());
        let peers = self.gossip_peers(&live, cx.peers);
        let after = |peer: PeerId| peer.0.wrapping_sub(node.0).wrapping_sub(1);
        let before = std::iter::successors(peers.next(node), |peer| peers.next(*peer))
            .take(MAX_SUCCESSORS as usize);
        before.take_while(|peer| after(*peer) < after(self.me)).count() as u32
    }
}
