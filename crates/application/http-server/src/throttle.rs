//! Keeps the connections of one listener from crowding other tasks out of the thread.
//!
//! The runtime polls ready tasks in order, so a gossip packet would wait for thousands of busy
//! connections. Only a few of them enter the run queue at a time, and the others queue here.
//!
//! There are two queues. A connection starts in the express queue, and leaves it for good before
//! its first request other than a probe is handled. So a probe waits only for other probes, and for
//! new connections to be read.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::sync::Semaphore;

/// The maximum number of connections of each queue that run before a task that has just become
/// ready.
const MAX_RUNNABLE: usize = 16;

/// The queues of one listener.
pub(super) struct Throttle {
    express: Semaphore,
    regular: Semaphore,
}

/// Which queue a connection uses.
#[derive(Default)]
pub(super) struct Place {
    wants_regular: AtomicBool,
    /// Whether the current poll has passed the regular queue.
    is_regular: AtomicBool,
}

impl Place {
    /// Completes once the connection has passed the regular queue.
    pub(super) async fn leave_express(&self) {
        self.wants_regular.store(true, Ordering::Relaxed);
        while !self.is_regular.load(Ordering::Relaxed) {
            suspend(|cx| cx.waker().wake_by_ref()).await;
        }
    }
}

impl Throttle {
    pub(super) fn new() -> Arc<Throttle> {
        Arc::new(Throttle {
            express: Semaphore::new(MAX_RUNNABLE),
            regular: Semaphore::new(MAX_RUNNABLE),
        })
    }

    /// Runs a connection as a task, each of whose polls passes a queue.
    pub(super) fn spawn<F>(self: &Arc<Self>, connection: impl FnOnce(Arc<Place>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let place = Arc::<Place>::default();
        tokio::spawn(Arc::clone(self).run(Arc::clone(&place), Box::pin(connection(place))));
    }

    async fn run(
        self: Arc<Self>,
        place: Arc<Place>,
        mut connection: Pin<Box<dyn Future<Output = ()> + Send>>,
    ) {
        loop {
            let is_regular = place.wants_regular.load(Ordering::Relaxed);
            let permit = if is_regular { &self.regular } else { &self.express }.acquire().await;
            place.is_regular.store(is_regular, Ordering::Relaxed);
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
    use std::sync::atomic::AtomicUsize;

    #[tokio::test]
    async fn another_task_waits_for_only_a_few_of_many_busy_connections() {
        let throttle = Throttle::new();
        let steps = Arc::new(AtomicUsize::new(0));
        for _ in 0..1000 {
            let steps = Arc::clone(&steps);
            throttle.spawn(|place| async move {
                place.leave_express().await;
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

    #[tokio::test]
    async fn a_probe_overtakes_many_busy_connections() {
        let throttle = Throttle::new();
        let steps = tokio::sync::watch::Sender::new(0);
        for _ in 0..1000 {
            let steps = steps.clone();
            throttle.spawn(|place| async move {
                place.leave_express().await;
                for _ in 0..5 {
                    steps.send_modify(|steps| *steps += 1);
                    suspend(|cx| cx.waker().wake_by_ref()).await;
                }
            });
        }
        let before = *steps.subscribe().wait_for(|steps| *steps >= 2000).await.unwrap();
        let (answer, answered) = tokio::sync::oneshot::channel();
        throttle.spawn(|_| async move { answer.send(*steps.borrow()).unwrap() });
        assert!(answered.await.unwrap() - before <= 2 * MAX_RUNNABLE);
    }
}
