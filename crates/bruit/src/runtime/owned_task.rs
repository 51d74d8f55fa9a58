//! A task whose resources are released when it is cancelled. An aborted tokio task keeps them until
//! the runtime next runs it.

use crate::runtime::platform::{BoxFuture, Platform};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, TryLockError};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// How long a cancellation waits for a poll on another thread to return. The wait must be bounded,
/// because the poll may be waiting for the canceller, or may itself be the canceller.
const MAX_WAIT: Duration = Duration::from_millis(100);

type Slot = Arc<Mutex<Option<BoxFuture<()>>>>;

/// Dropping this cancels the task.
pub(crate) struct OwnedTask {
    future: Slot,
    task: AbortHandle,
}

impl OwnedTask {
    pub(crate) fn spawn(platform: &dyn Platform, future: BoxFuture<()>) -> OwnedTask {
        let future = Arc::new(Mutex::new(Some(future)));
        let running = Running(Arc::clone(&future));
        let task = platform.spawn(Box::pin(poll_fn(move |cx| running.poll(cx))));
        OwnedTask { future, task }
    }

    /// Drops the task's future on this thread, unless the task is in a long poll.
    pub(crate) fn cancel(&self) {
        self.task.abort();
        let deadline = Instant::now() + MAX_WAIT;
        while !try_clear(&self.future) && Instant::now() < deadline {
            std::thread::yield_now();
        }
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// The runtime's reference to the future. The future does not outlive it.
struct Running(Slot);

impl Running {
    fn poll(&self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        // Only a cancellation competes for the lock.
        let Ok(mut future) = self.0.try_lock() else { return Poll::Ready(()) };
        future.as_mut().map_or(Poll::Ready(()), |future| future.as_mut().poll(cx))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        try_clear(&self.0);
    }
}

/// Drops the future with the lock held, so that success means that its resources are free.
fn try_clear(slot: &Slot) -> bool {
    match slot.try_lock() {
        Ok(mut future) => *future = None,
        Err(TryLockError::Poisoned(future)) => *future.into_inner() = None,
        Err(TryLockError::WouldBlock) => return false,
    }
    true
}
