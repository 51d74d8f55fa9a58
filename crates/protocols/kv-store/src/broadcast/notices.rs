//! Tells the replicas below this one in the broadcast tree that an update is slow to arrive, so that
//! they do not fetch it. Only a stream that makes progress causes such *notices*, so
//! that a broken path keeps no subtree waiting.

use super::Broadcast;
use crate::copier::Arrival;
use crate::{Cx, Links};
use bruit_data_structures::Transfers;
use bruit_proto::{Duration, StreamId, Time};
use std::collections::BTreeSet;

/// The age of an incomplete update at which notices begin. A LAN delivers the largest one sooner.
const NOTICE_DELAY: Duration = Duration::from_millis(100);
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of subtrees that get a notice at once.
const MAX_NOTICES: usize = 16;

impl Broadcast {
    /// Returns what the streams from the parents are bringing.
    pub(crate) fn arrival(&self, transfers: &Transfers) -> Arrival {
        let arrivals = self.reassembly.arriving().map(|(stream, _)| arrival_on(transfers, stream));
        arrivals.max().unwrap_or_default()
    }

    /// Tells the subtrees whether updates are on their way. Returns the next deadline.
    pub(crate) fn advance_notices(
        &mut self,
        cx: Cx,
        links: &mut Links,
        transfers: &Transfers,
    ) -> Option<Time> {
        let updates = self.reassembly.arriving();

        let oldest = updates.clone().map(|(_, update)| update.started).min();
        let subtrees: BTreeSet<_> = updates
            .filter(|(stream, _)| arrival_on(transfers, *stream) == Arrival::Advancing)
            .map(|(_, update)| (update.root, update.last))
            .collect();

        let due = self.next_notice.max(oldest? + NOTICE_DELAY);
        if cx.now < due {
            return Some(due);
        }
        // The first bytes of a frame cause no turn.
        let interval = if subtrees.is_empty() { NOTICE_DELAY } else { NOTICE_INTERVAL };
        for (root, last) in subtrees.into_iter().take(MAX_NOTICES) {
            links.send_notice(cx, root, last);
        }
        self.next_notice = cx.now + interval;
        Some(self.next_notice)
    }
}

fn arrival_on(transfers: &Transfers, stream: StreamId) -> Arrival {
    match transfers.received_for(stream) {
        Some(_) => Arrival::Advancing,
        None if transfers.counts(stream) => Arrival::Expected,
        None => Arrival::Nothing,
    }
}
