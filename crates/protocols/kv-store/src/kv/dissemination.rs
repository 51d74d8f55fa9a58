//! The queues of [replication](super::replicate) and of its extensions.

use super::early_sync::EarlySync;
use crate::outbox::Outbox;
use crate::push::PushStreams;
use crate::reassembly::Reassembly;
use crate::receipts::{Arrivals, Unconfirmed};
use bruit_proto::Time;

/// The updates that have yet to be passed on to other replicas.
#[derive(Debug, Default)]
pub(super) struct Dissemination {
    pub(super) outbox: Outbox,
    pub(super) streams: PushStreams,
    pub(super) reassembly: Reassembly,
    pub(super) early_sync: EarlySync,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) arrivals: Arrivals,
    pub(super) next_notice: Time,
}

impl Dissemination {
    /// Drops the queued updates. The streams queue only versions, which are skipped once the table
    /// lacks them.
    pub(super) fn drop_updates(&mut self) {
        self.outbox = Outbox::default();
    }

    pub(super) fn next_send(&self) -> Option<Time> {
        self.outbox.next_send().into_iter().chain(self.unconfirmed.next_timeout()).min()
    }
}
