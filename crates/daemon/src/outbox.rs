//! A bounded queue, and a thread that hands on what is in it: whoever has something to say to a reader that may stand still
//! never waits for it.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Bytes that wait at most: 256 KiB, some 1,500 lines of a log, after the 64 KiB that a pipe holds.
const MOST: usize = 256 << 10;
/// At the end of the process what waits is waited for so long.
const LAST: Duration = Duration::from_secs(1);

/// The side of those who have something to say.
#[derive(Clone)]
pub(super) struct Outbox(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Vec<u8>>,
    /// Of all that waits, and of what is being handed on.
    bytes: usize,
    /// Dropped since the queue was last empty. Until it is empty again all is dropped, so that the gap is one.
    gap: u64,
    dropped: u64,
}

impl Outbox {
    /// Starts the thread. `hand_on` takes one message at a time; `missed` is told after a gap how many are missing there.
    pub(super) fn start(
        name: &str,
        hand_on: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
        missed: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Outbox> {
        let outbox = Outbox(Arc::default());
        let shared = Arc::clone(&outbox.0);
        std::thread::Builder::new().name(name.into()).spawn(move || shared.work(hand_on, missed))?;
        Ok(outbox)
    }

    /// Puts a message into the queue, or drops it if there is no room.
    pub(super) fn put(&self, message: &[u8]) {
        let mut state = self.0.lock();
        if state.bytes > 0 && (state.gap > 0 || state.bytes + message.len() > MOST) {
            state.gap += 1;
            state.dropped += 1;
        } else if !message.is_empty() {
            state.bytes += message.len();
            state.waiting.push_back(message.to_vec());
            self.0.changed.notify_all();
        }
    }

    /// How many messages nobody got.
    pub(super) fn dropped(&self) -> u64 {
        self.0.lock().dropped
    }

    /// Waits until all is handed on, a second at most.
    pub(super) fn finish(&self) {
        let state = self.0.lock();
        let waited = self.0.changed.wait_timeout_while(state, LAST, |state| state.bytes > 0);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work(&self, mut hand_on: impl FnMut(&[u8]) -> io::Result<()>, missed: impl Fn(u64)) {
        loop {
            let state = self.lock();
            let waited = self.changed.wait_while(state, |state| state.waiting.is_empty());
            let message = waited.unwrap_or_else(PoisonError::into_inner).waiting.pop_front().unwrap_or_default();
            let lost = hand_on(&message).is_err();
            let mut state = self.lock();
            state.bytes -= message.len();
            state.dropped += u64::from(lost);
            let gap = if state.bytes == 0 { std::mem::take(&mut state.gap) } else { 0 };
            drop(state);
            if gap > 0 {
                missed(gap);
            }
            self.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    /// A reader that takes a message when it is told to.
    fn reader() -> (SyncSender<()>, Receiver<Vec<u8>>, Outbox) {
        let ((go, gone), (told, heard)) = (sync_channel::<()>(0), sync_channel(10_000));
        let missing = told.clone();
        let hand_on = move |message: &[u8]| {
            let _ = gone.recv();
            told.send(message.to_vec()).map_err(io::Error::other)
        };
        let missed = move |n| missing.send(format!("{n} missing").into_bytes()).expect("heard");
        (go, heard, Outbox::start("test", hand_on, missed).expect("a thread"))
    }

    #[test]
    fn a_reader_that_stands_still_keeps_nobody_waiting_and_hears_of_the_gap_where_it_is() {
        let (go, heard, outbox) = reader();
        let message = |n: usize| format!("{n:01024}").into_bytes();
        let fit = MOST / 1024;
        (0..fit + 5).for_each(|n| outbox.put(&message(n)));
        assert_eq!(outbox.dropped(), 5);
        outbox.finish();
        for n in 0..fit {
            go.send(()).expect("it reads");
            assert_eq!(heard.recv().expect("told"), message(n));
        }
        assert_eq!(heard.recv().expect("told"), b"5 missing");
        outbox.put(b"next");
        drop(go);
        assert_eq!(heard.recv().expect("told"), b"next");
        outbox.finish();
        assert_eq!(outbox.dropped(), 5);
    }
}
