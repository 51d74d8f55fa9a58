//! Selects the peers of a cycle.

use crate::config::Stop;
use crate::rumor::{Cx, Rumor};
use bruit_data_structures::Set;
use bruit_proto::PeerId;
use smallvec::SmallVec;

impl<S: Set> Rumor<S> {
    /// Picks up to `count` random peers. It skips those that were called in this cycle and, with
    /// [`Stop::Linked`], those that are known to have the oldest hot rumor.
    pub(crate) fn partners(&self, cx: Cx<'_, '_, S>, count: u32) -> SmallVec<[PeerId; 1]> {
        let linked = if self.config.stop == Stop::Linked { self.hot.first() } else { None };
        let has_rumor = |peer| linked.is_some_and(|hot| hot.is_held_by(peer));
        let skip = |peer| has_rumor(peer) || self.has_called(peer);
        let mut out = SmallVec::new();
        let mut many = Vec::new();
        if count == 1 {
            if let Some(peer) = cx.pick_one(&skip) {
                out.push(peer);
            }
        } else {
            cx.pick(count, &skip, &mut many);
            for peer in many {
                out.push(peer);
            }
        }
        if out.is_empty()
            && let Some(peer) = linked.and_then(|hot| hot.lacking(cx.peers))
        {
            out.push(peer);
        }
        out
    }
}
