//! Connections that are open at once: so many, and no more. When one more comes, whoever has been idle longest goes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Under overload, a connection is closed for a new one only after this much idle time. Its request may be in transit.
const MIN_IDLE: Duration = Duration::from_secs(1);

/// How many connections may be open at once.
pub struct ConnectionLimit {
    free: Arc<Semaphore>,
    idle: Mutex<Idle>,
}

/// Who waits for a request, in the order in which they began to.
#[derive(Default)]
struct Idle {
    next: u64,
    connections: BTreeMap<u64, (Instant, Arc<Notify>)>,
}

/// One connection's place; idle until it is told otherwise.
pub(super) struct Permit {
    limit: Arc<ConnectionLimit>,
    dismissed: Arc<Notify>,
    /// Its number among the idle.
    turn: Mutex<Option<u64>>,
    _place: OwnedSemaphorePermit,
}

impl ConnectionLimit {
    /// So many at once.
    pub fn new(places: usize) -> Arc<ConnectionLimit> {
        Arc::new(ConnectionLimit { free: Arc::new(Semaphore::new(places)), idle: Mutex::default() })
    }

    /// A permit for one more; waits if all are at work.
    pub(super) async fn take(self: &Arc<Self>) -> Arc<Permit> {
        let place = match Arc::clone(&self.free).try_acquire_owned() {
            Ok(place) => place,
            Err(_) => {
                self.dismiss();
                Arc::clone(&self.free).acquire_owned().await.expect("it is never closed")
            }
        };
        let permit = Permit { limit: Arc::clone(self), dismissed: Arc::default(), turn: Mutex::default(), _place: place };
        permit.rest();
        Arc::new(permit)
    }

    /// As [`take`](Self::take), but returns `None` instead of waiting for a busy connection.
    pub(super) async fn try_take(self: &Arc<Self>) -> Option<Arc<Permit>> {
        let has_idle = lock(&self.idle).connections.values().next().is_some_and(|(since, _)| since.elapsed() >= MIN_IDLE);
        if has_idle || self.free.available_permits() > 0 { timeout(MIN_IDLE, self.take()).await.ok() } else { None }
    }

    fn dismiss(&self) {
        if let Some((_, (_, dismissed))) = lock(&self.idle).connections.pop_first() {
            dismissed.notify_one();
        }
    }
}

impl Permit {
    /// A request has come, and is not answered before the guard is dropped.
    pub(super) fn work(self: &Arc<Self>) -> Work {
        if let Some(turn) = lock(&self.turn).take() {
            lock(&self.limit.idle).connections.remove(&turn);
        }
        Work(Arc::clone(self))
    }

    fn rest(&self) {
        let mut idle = lock(&self.limit.idle);
        let turn = idle.next;
        idle.next += 1;
        idle.connections.insert(turn, (Instant::now(), Arc::clone(&self.dismissed)));
        *lock(&self.turn) = Some(turn);
    }

    /// Somebody else needs the place.
    pub(super) async fn dismissed(&self) {
        self.dismissed.notified().await;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(turn) = lock(&self.turn).take() {
            lock(&self.limit.idle).connections.remove(&turn);
        }
    }
}

/// A request that is being answered.
pub(super) struct Work(Arc<Permit>);

impl Drop for Work {
    fn drop(&mut self) {
        self.0.rest();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn who_is_idle_longest_goes_and_who_works_stays() {
        let limit = ConnectionLimit::new(3);
        let (a, b, c) = (limit.take().await, limit.take().await, limit.take().await);
        let work = a.work();
        let mut next = Box::pin(limit.take());
        assert!(next.as_mut().now_or_never().is_none());
        assert!(b.dismissed().now_or_never().is_some(), "b was idle longest");
        assert!(a.dismissed().now_or_never().is_none() && c.dismissed().now_or_never().is_none());
        drop(b);
        let _d = next.await;
        // Done with its work, a is the last in the row.
        drop(work);
        assert!(limit.take().now_or_never().is_none());
        assert!(c.dismissed().now_or_never().is_some());
        assert!(a.dismissed().now_or_never().is_none());
    }

    #[tokio::test]
    async fn a_permit_comes_free_when_all_work_and_one_ends() {
        let limit = ConnectionLimit::new(1);
        let a = limit.take().await;
        let work = a.work();
        let mut next = Box::pin(limit.take());
        assert!(next.as_mut().now_or_never().is_none());
        drop((a, work));
        next.await;
        assert!(lock(&limit.idle).connections.is_empty());
    }
}
