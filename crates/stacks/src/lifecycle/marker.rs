//! The stored mark of a node that has never found its cluster. The members on its disk are then
//! only nodes that it met while searching, and it must not resume with them as if they were its
//! cluster.

use super::{Cx, STORE_TIMEOUT};
use bruit_proto::{Duration, Receipt, Restored, Time};

const KEY: &[u8] = b"searching";
/// The interval at which a failed write is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Marker {
    is_set: bool,
    /// The write in flight.
    receipt: Option<Receipt>,
    written_at: Time,
    has_failed: bool,
}

impl Marker {
    pub(super) fn restore(restored: &Restored) -> Marker {
        Marker {
            is_set: restored.get(KEY).is_some(),
            receipt: None,
            written_at: Time::ZERO,
            has_failed: false,
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set
    }

    pub(super) fn set(&mut self, cx: Cx<'_, '_>, is_set: bool) {
        if std::mem::replace(&mut self.is_set, is_set) != is_set {
            self.write(cx);
        }
    }

    /// Repeats a write that has failed, if that is due.
    pub(super) fn retry(&mut self, cx: Cx<'_, '_>) {
        if self.has_failed && cx.now >= self.written_at + RETRY_INTERVAL {
            self.write(cx);
        }
    }

    fn write(&mut self, cx: Cx<'_, '_>) {
        self.receipt = Some(cx.persist(vec![(KEY.to_vec(), self.is_set.then(|| vec![1]))]));
        self.written_at = cx.now;
        self.has_failed = false;
    }

    pub(super) fn on_stored(&mut self, receipt: Receipt, is_ok: bool) {
        if self.receipt.take_if(|pending| *pending == receipt).is_some() {
            self.has_failed = !is_ok;
        }
    }

    /// Returns whether there is no write worth waiting for.
    pub(super) fn is_settled(&self, now: Time) -> bool {
        self.receipt.is_none() || now >= self.written_at + STORE_TIMEOUT
    }
}
