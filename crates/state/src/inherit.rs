//! Shared values whose writer is gone: somebody else says them before it is forgotten, or they would go with it.

use crate::spread::Spread;
use crate::state::State;
use crate::value::{Key, Value};
use bruit_proto::{Context, PeerId, Sorted};

/// The writer is half forgotten when its first heir takes over. The next one follows a sixteenth of the time later, if the first
/// does not: agents of 0.1.0 inherit nothing.
const HEIRS: u32 = 8;

impl<S: Spread> State<S> {
    /// Says what is shown of nodes that will soon be forgotten, as if this node had written it then.
    pub(crate) fn inherit(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_homed() {
            return;
        }
        let expire = self.config.expire;
        let mut estate: Vec<(Key, Value)> = Vec::new();
        for (node, entry) in self.silent().filter(|(_, entry)| entry.quiet.age(cx.now) >= expire / 2) {
            let mut rank = None;
            for (key, value) in entry.endpoint.values().filter(|(key, _)| key.is_shared()) {
                if self.table.shown(key).is_none_or(|shown| shown.0 != node) || self.is_said_by_the_living(key, value) {
                    continue;
                }
                let rank = *rank.get_or_insert_with(|| self.rank(cx, node));
                if entry.quiet.age(cx.now) >= expire / 2 + expire / (2 * HEIRS) * rank {
                    estate.push((key.clone(), value.clone()));
                }
            }
        }
        self.say_again(cx, &estate);
    }

    /// Says shared values as if this node had written them then. Who has no room leaves it to the next.
    pub(crate) fn say_again(&mut self, cx: &mut Context<'_, Self>, values: &[(Key, Value)]) {
        let above = self.own().max_version();
        values.iter().for_each(|(key, value)| _ = self.repeat(cx, key, value));
        if self.own().max_version() > above {
            self.disseminate(cx, self.me, above, None);
        }
    }

    fn is_said_by_the_living(&self, key: &Key, value: &Value) -> bool {
        let living = self.table.iter().filter(|(node, entry)| entry.alive || *node == self.me);
        living.filter_map(|(_, entry)| entry.endpoint.get(key)).any(|said| said.stamp >= value.stamp)
    }

    /// How many of the living follow a node on the ring of ids before this one does; no more than there are heirs.
    fn rank(&self, cx: &Context<'_, Self>, node: PeerId) -> u32 {
        let live = Sorted(&self.live);
        let peers = self.liveness().peers(&live, cx.peers);
        let after = |peer: PeerId| peer.0.wrapping_sub(node.0).wrapping_sub(1);
        let before = std::iter::successors(peers.next(node), |peer| peers.next(*peer)).take(HEIRS as usize);
        before.take_while(|peer| after(*peer) < after(self.me)).count() as u32
    }
}
