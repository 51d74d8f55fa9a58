//! Keeps the connections of one listener from crowding other tasks out of the thread.
//!
//! The runtime polls ready tasks in order, so a gossip packet would wait for thousands of busy
//! connections. Only a few of them enter the run queue at a time, and the others queue here.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::Semaphore;

/// The maximum number of connections that run before a task that has just become ready.
const MAX_RUNNABLE: usize = 16;

/// The queue of one listener. Clones share it.
#[derive(Clone)]
pub(super) struct Throttle(Arc<Semaphore>);

impl Throttle {
    pub(super) fn new() -> Throttle {
        Throttle(Arc::new(Semaphore::new(MAX_RUNNABLE)))
    }

    /// Runs `connection` as a task, each of whose polls passes the queue.
    pub(super) fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.clone().run(Box::pin(connection)));
    }

    async fn run(self, mut connection: Pin<Box<dyn Future<Output = ()> + Send>>) {
        loop {
            let permit = self.0.acquire().await;
            // Holds the permit on the way through the run queue. `yield_now` would add a system
            // call.
            suspend(|cx| cx.waker().wake_by_ref()).await;
            if poll_fn(|cx| Poll::Ready(connection.as_mut().poll(cx))).await.is_ready() {
                return;
            }
            drop(permit);
            // The connection has arranged for this task to be woken.
            suspend(|_| {}).await;
        }
    }
}

/// Calls `prepare`, and completes when the task is polled again.
async fn suspend(prepare: fn(&Context<'_>)) {
    let mut is_resumed = false;
    poll_fn(move |cx| {
        if is_resumed {
            return Poll::Ready(());
        }
        is_resumed = true;
        prepare(cx);
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn another_task_waits_for_only_a_few_of_many_busy_connections() {
        let throttle = Throttle::new();
        let steps = Arc::new(AtomicUsize::new(0));
        for _ in 0..1000 {
            let steps = Arc::clone(&steps);
            throttle.spawn(async move {
                for _ in 0..3 {
                    steps.fetch_add(1, Ordering::Relaxed);
                    suspend(|cx| cx.waker().wake_by_ref()).await;
                }
            });
        }
        let other = tokio::spawn(async move {
            let mut seen = 0;
            while seen < 3000 {
                let now = steps.load(Ordering::Relaxed);
                assert!(now - seen <= MAX_RUNNABLE, "from {seen} to {now}");
                seen = now;
                suspend(|cx| cx.waker().wake_by_ref()).await;
            }
        });
        other.await.unwrap();
    }
}
