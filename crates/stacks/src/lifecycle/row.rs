//! A row that the lifecycle keeps on disk for the next process.

use super::{Cx, STORE_TIMEOUT};
use bruit_proto::{Duration, Receipt, Restored, Time};

/// The interval at which a failed write is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Row {
    key: &'static [u8],
    value: Option<Vec<u8>>,
    /// The write in flight.
    receipt: Option<Receipt>,
    written_at: Time,
    has_failed: bool,
}

impl Row {
    pub(super) fn restore(restored: &Restored, key: &'static [u8]) -> Row {
        Row {
            key,
            value: restored.get(key).map(<[u8]>::to_vec),
            receipt: None,
            written_at: Time::ZERO,
            has_failed: false,
        }
    }

    pub(super) fn get(&self) -> Option<&[u8]> {
        self.value.as_deref()
    }

    pub(super) fn set(&mut self, cx: Cx<'_, '_>, value: Option<&[u8]>) {
        if self.get() != value {
            self.value = value.map(<[u8]>::to_vec);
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
        self.receipt = Some(cx.persist(vec![(self.key.to_vec(), self.value.clone())]));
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
