//! Finds out whether given members hold the local node's record. A ping or ack with an equal digest
//! shows that.

use crate::{Message, Swim};
use bruit_proto::{Context, PeerId};
use std::collections::BTreeMap;

/// The members that are being checked, and whether each has the record. The caller limits their
/// number.
pub(crate) struct RecordChecks {
    peers: BTreeMap<PeerId, bool>,
}

bruit_data_structures::idle!(RecordChecks { peers: BTreeMap::new() });

impl Swim {
    /// Sends the local node's record to `peer`, with a ping.
    /// [`has_own_record`](Swim::has_own_record) reports the result.
    pub fn check_own_record(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.active.record_checks.peers.entry(peer).or_default();
        cx.send(peer, Message::Update(self.local_update()));
        let seq = self.next_seq();
        cx.send(peer, Message::Ping { seq, digest: self.advertised_digest() });
    }

    /// Returns whether `peer` has shown, since it was first checked, that it lists this process as
    /// live.
    pub fn has_own_record(&self, peer: PeerId) -> bool {
        self.active.record_checks.peers.get(&peer) == Some(&true)
    }

    /// Discards the checks of the local node's record and their results.
    pub fn clear_record_checks(&mut self) {
        self.active.record_checks.peers.clear();
    }

    /// Notes that the digest of `peer` equals the local one.
    pub(crate) fn on_equal_view(&mut self, peer: PeerId) {
        self.unconfirmed_deaths = 0;
        if let Some(has_record) =
            self.active.get_mut().and_then(|active| active.record_checks.peers.get_mut(&peer))
        {
            *has_record = true;
        }
    }
}
