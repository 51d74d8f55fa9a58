//! Tells the replicas below this one in the broadcast tree that an update is slow to arrive, so that
//! they do not fetch it. Only a stream that makes progress causes such *notices*, so
//! that a broken path keeps no subtree waiting.

use super::{Cx, Kv};
use crate::copier::Arrival;
use crate::message::Message;
use crate::tree::Root;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeSet;

/// The age of an incomplete update at which notices begin. A LAN delivers the largest one sooner.
const NOTICE_DELAY: Duration = Duration::from_millis(100);
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of subtrees that get a notice at once.
const MAX_NOTICES: usize = 16;

impl Kv {
    pub(super) fn send_notice(&mut self, cx: Cx<'_, '_>, root: Root, last: PeerId) {
        let Some(segment) = self.subtree(root, last) else { return };
        for (child, segment) in self.tree(cx.peers, root).children(segment, self.me) {
            let last = root.last_of(segment);
            self.send_to_replica(cx, child, Message::UpdateNotice { root, last });
        }
    }

    /// Tells anti-entropy and the subtrees whether updates are on their way. Returns the next
    /// deadline.
    pub(super) fn advance_notices(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let transfers = self.repair.transfers();
        let arrival_on = |stream| match transfers.received_for(stream) {
            Some(_) => Arrival::Advancing,
            None if transfers.counts(stream) => Arrival::Expected,
            None => Arrival::Nothing,
        };
        let updates = self.dissemination.reassembly.arriving();
        let arrival = updates.clone().map(|(stream, _)| arrival_on(stream)).max();
        let oldest = updates.clone().map(|(_, update)| update.started).min();
        let subtrees: BTreeSet<_> = updates
            .filter(|(stream, _)| arrival_on(*stream) == Arrival::Advancing)
            .map(|(_, update)| (update.root, update.last))
            .collect();
        let arrival = arrival.unwrap_or_default();
        self.repair.set_busy(self.copier.awaits_tree(cx.now, self.sync.state(), arrival));
        let due = self.dissemination.next_notice.max(oldest? + NOTICE_DELAY);
        if cx.now < due {
            return Some(due);
        }
        // The first bytes of a frame cause no turn.
        let interval = if subtrees.is_empty() { NOTICE_DELAY } else { NOTICE_INTERVAL };
        for (root, last) in subtrees.into_iter().take(MAX_NOTICES) {
            self.send_notice(cx, root, last);
        }
        self.dissemination.next_notice = cx.now + interval;
        Some(self.dissemination.next_notice)
    }
}
