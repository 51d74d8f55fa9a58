//! What exchanges reveal about differences and their repair, for a caller that watches progress.

use crate::antientropy::AntiEntropy;
use crate::session::Coverage;
use bruit_data_structures::{Ledger, StallCause};
use bruit_proto::{CloseReason, PeerId, StreamId, Wire};

/// What one message has shown about the difference from its sender.
#[derive(Debug, Default)]
pub struct Findings {
    /// Whether the exchange has got from checksums to individual items.
    pub is_located: bool,
    /// The key hashes of the items that are missing or outdated locally.
    pub missing: Vec<u64>,
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Takes the findings of the last message.
    pub fn take_findings(&mut self) -> Findings {
        std::mem::take(&mut self.findings)
    }

    /// Returns the peer and the cause if closing for `reason` fails a session that is outbound or
    /// awaits items. Call it before the event is handled.
    pub fn failure(&self, stream: StreamId, reason: CloseReason) -> Option<(PeerId, StallCause)> {
        let session = self.sessions.iter().find(|session| {
            session.stream == stream && (session.is_outbound || session.awaits_items)
        })?;
        session.peer.zip(StallCause::of_stream(session.has_connected(), reason))
    }

    /// Returns the peer if closing for `reason` completes an [exchange on a
    /// stream](Self::begin_on_stream) that has found a difference, and has fetched the local part
    /// of it. Call it before the event is handled.
    pub fn repaired(&self, stream: StreamId, reason: CloseReason) -> Option<PeerId> {
        let session = self.sessions.iter().find(|session| session.stream == stream)?;
        let is_complete = reason == CloseReason::Done && session.coverage == Coverage::Located;
        if is_complete { session.peer } else { None }
    }
}
