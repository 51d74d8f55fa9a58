//! Limits the number of open connections. At the limit, a new connection evicts the one that has
//! been idle longest.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Under overload, a connection is closed for a new one only after this much idle time. Its request
/// may be in transit.
const MIN_IDLE: Duration = Duration::from_secs(1);
/// How often a new connection looks for an idle one while all are busy.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

/// A limit on the number of concurrently open connections.
pub struct ConnectionLimit {
    free: Arc<Semaphore>,
    idle: Mutex<Idle>,
}

/// The connections that are waiting for a request, keyed by the order in which they became idle.
#[derive(Default)]
struct Idle {
    next: u64,
    connections: BTreeMap<u64, (Instant, Arc<Notify>)>,
}

/// The slot held by one connection. The connection counts as idle unless a [`RequestGuard`] exists
/// for it, and also while a request waits for its body.
pub struct Permit {
    limit: Arc<ConnectionLimit>,
    evicted: Arc<Notify>,
    /// The connection's key in [`Idle::connections`] while it is idle.
    idle_key: Mutex<Option<u64>>,
    _slot: OwnedSemaphorePermit,
}

impl ConnectionLimit {
    /// Creates a limit of `max` concurrent connections.
    pub fn new(max: usize) -> Arc<ConnectionLimit> {
        Arc::new(ConnectionLimit { free: Arc::new(Semaphore::new(max)), idle: Mutex::default() })
    }

    /// Acquires a permit, evicting an idle connection if necessary. If all connections are busy,
    /// waits until one closes or becomes idle.
    pub async fn acquire(self: &Arc<Self>) -> Arc<Permit> {
        let mut freed = pin!(Arc::clone(&self.free).acquire_owned());
        let slot = loop {
            if self.free.available_permits() == 0 {
                self.evict_oldest_idle();
            }
            if let Ok(slot) = timeout(EVICTION_INTERVAL, &mut freed).await {
                break slot.expect("the semaphore is never closed");
            }
        };
        let permit = Permit {
            limit: Arc::clone(self),
            evicted: Arc::default(),
            idle_key: Mutex::default(),
            _slot: slot,
        };
        permit.mark_idle();
        Arc::new(permit)
    }

    /// Like [`acquire`](Self::acquire), but returns `None` instead of waiting for a busy
    /// connection.
    pub(super) async fn try_acquire(self: &Arc<Self>) -> Option<Arc<Permit>> {
        let has_idle = lock(&self.idle)
            .connections
            .values()
            .next()
            .is_some_and(|(since, _)| since.elapsed() >= MIN_IDLE);
        if has_idle || self.free.available_permits() > 0 {
            timeout(MIN_IDLE, self.acquire()).await.ok()
        } else {
            None
        }
    }

    fn evict_oldest_idle(&self) {
        if let Some((_, (_, evicted))) = lock(&self.idle).connections.pop_first() {
            evicted.notify_one();
        }
    }
}

impl Permit {
    /// Marks the connection as busy until the returned guard is dropped.
    pub fn begin_request(self: &Arc<Self>) -> RequestGuard {
        self.mark_busy();
        RequestGuard(Arc::clone(self))
    }

    pub(super) fn mark_busy(&self) {
        if let Some(idle_key) = lock(&self.idle_key).take() {
            lock(&self.limit.idle).connections.remove(&idle_key);
        }
    }

    pub(super) fn mark_idle(&self) {
        self.mark_busy();
        let mut idle = lock(&self.limit.idle);
        let idle_key = idle.next;
        idle.next += 1;
        idle.connections.insert(idle_key, (Instant::now(), Arc::clone(&self.evicted)));
        *lock(&self.idle_key) = Some(idle_key);
    }

    /// Completes when the connection must close to make room for others.
    pub async fn evicted(&self) {
        self.evicted.notified().await;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.mark_busy();
    }
}

/// Keeps a connection marked as busy while a request is being served.
pub struct RequestGuard(Arc<Permit>);

impl RequestGuard {
    /// Closes the request's connection.
    pub(super) fn evict(&self) {
        self.0.evicted.notify_one();
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.mark_idle();
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn longest_idle_connection_is_evicted_and_busy_one_stays() {
        let limit = ConnectionLimit::new(3);
        let (a, b, c) = (limit.acquire().await, limit.acquire().await, limit.acquire().await);
        let guard = a.begin_request();
        let mut next = Box::pin(limit.acquire());
        assert!(next.as_mut().now_or_never().is_none());
        assert!(b.evicted().now_or_never().is_some(), "b was idle longest");
        assert!(a.evicted().now_or_never().is_none() && c.evicted().now_or_never().is_none());
        drop(b);
        let _d = next.await;
        // After its request finishes, `a` is the most recently idle connection.
        drop(guard);
        assert!(limit.acquire().now_or_never().is_none());
        assert!(c.evicted().now_or_never().is_some());
        assert!(a.evicted().now_or_never().is_none());
    }

    #[tokio::test]
    async fn waiter_gets_a_permit_when_a_busy_connection_closes() {
        let limit = ConnectionLimit::new(1);
        let a = limit.acquire().await;
        let guard = a.begin_request();
        let mut next = Box::pin(limit.acquire());
        assert!(next.as_mut().now_or_never().is_none());
        drop((a, guard));
        next.await;
        assert!(lock(&limit.idle).connections.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn waiter_evicts_a_connection_that_becomes_idle_later() {
        let limit = ConnectionLimit::new(1);
        let a = limit.acquire().await;
        let guard = a.begin_request();
        let mut next = Box::pin(limit.acquire());
        assert!(timeout(Duration::from_secs(5), &mut next).await.is_err());
        drop(guard);
        let close = async move { a.evicted().await };
        timeout(Duration::from_secs(2), async { tokio::join!(next, close) }).await.unwrap();
    }
}
