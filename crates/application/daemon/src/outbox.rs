//! A bounded message queue drained by a background thread, so that producers never block on a
//! stalled consumer.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The queue's capacity in bytes: 256 KiB, or about 1,500 log lines, in addition to the 64 KiB that
/// a pipe buffers.
const MAX_QUEUED_BYTES: usize = 256 << 10;
/// How long to wait for the queue to drain when the process exits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the thread stays alert after its last message. Waking it for each message of a busy
/// agent would cost more than the delivery.
const LINGER: Duration = Duration::from_millis(2);

/// The producer side of the queue.
#[derive(Clone)]
pub(super) struct Outbox(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Vec<u8>>,
    /// The total size of the queued messages and the one being delivered.
    bytes: usize,
    /// The number of messages dropped since the queue was last empty. After one drop, all messages
    /// are dropped until the queue drains, so that the gap is contiguous.
    gap: u64,
    dropped: u64,
    /// Whether the thread must be woken for the next message.
    is_asleep: bool,
}

impl Outbox {
    /// Starts the thread. It calls `deliver` for each message, and `on_gap` after each gap with the
    /// number of dropped messages.
    pub(super) fn start(
        name: &str,
        deliver: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
        on_gap: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Outbox> {
        let outbox = Outbox(Arc::default());
        let shared = Arc::clone(&outbox.0);
        std::thread::Builder::new().name(name.into()).spawn(move || shared.run(deliver, on_gap))?;
        Ok(outbox)
    }

    /// Queues a message, or drops it if the queue is full.
    pub(super) fn put(&self, message: &[u8]) {
        let mut state = self.0.lock();
        if state.bytes > 0 && (state.gap > 0 || state.bytes + message.len() > MAX_QUEUED_BYTES) {
            state.gap += 1;
            state.dropped += 1;
        } else if !message.is_empty() {
            state.bytes += message.len();
            state.queue.push_back(message.to_vec());
            if std::mem::take(&mut state.is_asleep) {
                self.0.changed.notify_all();
            }
        }
    }

    /// Returns the number of messages that were dropped or failed to be delivered.
    pub(super) fn dropped(&self) -> u64 {
        self.0.lock().dropped
    }

    /// Waits up to a second for all queued messages to be delivered.
    pub(super) fn finish(&self) {
        let state = self.0.lock();
        let waited =
            self.0.changed.wait_timeout_while(state, DRAIN_TIMEOUT, |state| state.bytes > 0);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, mut deliver: impl FnMut(&[u8]) -> io::Result<()>, on_gap: impl Fn(u64)) {
        loop {
            let message = self.next_message();
            let lost = deliver(&message).is_err();
            let mut state = self.lock();
            state.bytes -= message.len();
            state.dropped += u64::from(lost);
            let gap = if state.bytes == 0 { std::mem::take(&mut state.gap) } else { 0 };
            drop(state);
            if gap > 0 {
                on_gap(gap);
            }
        }
    }

    fn next_message(&self) -> Vec<u8> {
        let mut state = self.lock();
        if state.queue.is_empty() {
            self.changed.notify_all();
            state =
                self.changed.wait_timeout(state, LINGER).unwrap_or_else(PoisonError::into_inner).0;
        }
        let waited = self.changed.wait_while(state, |state| {
            state.is_asleep = state.queue.is_empty();
            state.is_asleep
        });
        waited.unwrap_or_else(PoisonError::into_inner).queue.pop_front().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    /// Creates an outbox whose consumer accepts one message for each signal on the returned sender.
    fn gated_outbox() -> (SyncSender<()>, Receiver<Vec<u8>>, Outbox) {
        let ((step, steps), (sender, received)) = (sync_channel::<()>(0), sync_channel(10_000));
        let gap_sender = sender.clone();
        let deliver = move |message: &[u8]| {
            let _ = steps.recv();
            sender.send(message.to_vec()).map_err(io::Error::other)
        };
        let on_gap = move |n| {
            gap_sender.send(format!("{n} missing").into_bytes()).expect("the receiver is open")
        };
        (step, received, Outbox::start("test", deliver, on_gap).expect("a thread"))
    }

    #[test]
    fn stalled_consumer_does_not_block_producers_and_gap_is_reported_in_order() {
        let (step, received, outbox) = gated_outbox();
        let message = |n: usize| format!("{n:01024}").into_bytes();
        let fit = MAX_QUEUED_BYTES / 1024;
        (0..fit + 5).for_each(|n| outbox.put(&message(n)));
        assert_eq!(outbox.dropped(), 5);
        outbox.finish();
        for n in 0..fit {
            step.send(()).expect("the consumer is running");
            assert_eq!(received.recv().expect("a message"), message(n));
        }
        assert_eq!(received.recv().expect("a gap report"), b"5 missing");
        outbox.put(b"next");
        drop(step);
        assert_eq!(received.recv().expect("a message"), b"next");
        outbox.finish();
        assert_eq!(outbox.dropped(), 5);
    }
}
