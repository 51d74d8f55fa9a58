//! One memory budget for the responses of a process.
//!
//! The size of a response is unknown until it has been rendered. So responses are rendered one at a
//! time, and a large one only while some of the budget is free. A response of any size therefore
//! fits, and only the last one exceeds the budget. Taking turns also leaves the thread to other
//! tasks between any two large responses, however many clients read.
//!
//! The agent's native API and Consul's share the budget.

mod cache;
mod flights;
mod middleware;
#[cfg(test)]
mod tests;
mod transfers;
mod usage;

pub use middleware::{Audience, counted, listing};

use crate::{Problem, ProblemCode};
use axum::body::Bytes;
use axum::http::{Response, StatusCode};
use cache::Cache;
use flights::Flights;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, Semaphore};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};
use transfers::Transfers;
use usage::Usage;

/// A body of up to this size needs no budget, because the socket's buffer takes it at once.
pub const SMALL_BODY: usize = crate::tcp::SEND_BUFFER_SIZE;
/// The smallest budget: a few pages of keys.
const MIN_LIMIT: usize = 4 << 20;
/// How long a request may queue. It exceeds the ten seconds for which a client can hold memory that
/// others wait for.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of responses that wait for memory: a quarter of a listener's connections.
const MAX_QUEUED: usize = 512;

/// The memory for responses that are being sent or are cached. Clones share it.
#[derive(Clone)]
pub struct Budget(Arc<Inner>);

struct Inner {
    limit: usize,
    usage: Usage,
    /// Held while a response is rendered.
    turn: Mutex<()>,
    /// The free places in the queue for memory.
    places: Semaphore,
    /// Held by the first response in that queue.
    head: Mutex<()>,
    cache: Cache,
    bodies: Flights<Rendered>,
    responses: Flights<Response<Bytes>>,
    transfers: Transfers,
    rendered: AtomicU64,
    refused: AtomicU64,
}

/// A body that several responses may share.
#[derive(Clone, Debug)]
pub struct Rendered {
    /// The result of [`Room::hold`].
    pub body: Bytes,
    /// A number that the caller stores with the body, such as a checksum.
    pub tag: u64,
}

/// The gauges and counters of a [`Budget`].
#[derive(Clone, Copy, Debug)]
pub struct BudgetStats {
    /// The size of the budget in bytes.
    pub limit: usize,
    /// The bytes of the responses that are being sent or are cached.
    pub used: usize,
    /// The responses that wait for memory.
    pub queued: usize,
    /// How often a response was rendered rather than shared.
    pub rendered: u64,
    /// The requests that got 429.
    pub refused: u64,
    /// The connections that were closed because they read too slowly.
    pub evicted: u64,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(MIN_LIMIT)
    }
}

impl Budget {
    /// Creates a budget of `limit` bytes, or of 4 MiB if that is more.
    pub fn new(limit: usize) -> Budget {
        let limit = limit.max(MIN_LIMIT);
        Budget(Arc::new(Inner {
            limit,
            usage: Usage::default(),
            turn: Mutex::default(),
            places: Semaphore::new(MAX_QUEUED),
            head: Mutex::default(),
            cache: Cache::new(limit / 4),
            bodies: Flights::default(),
            responses: Flights::default(),
            transfers: Transfers::default(),
            rendered: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }))
    }

    /// Returns the gauges and counters.
    pub fn stats(&self) -> BudgetStats {
        BudgetStats {
            limit: self.0.limit,
            used: self.0.usage.bytes(),
            queued: self.queued(),
            rendered: self.0.rendered.load(Ordering::Relaxed),
            refused: self.0.refused.load(Ordering::Relaxed),
            evicted: self.0.transfers.evicted(),
        }
    }

    /// Calls `render` in its turn, and once more after queueing if its [`Room`] was too small.
    ///
    /// No other response is rendered meanwhile, so `render` must wait neither for the network nor
    /// for this budget.
    ///
    /// # Errors
    /// Returns the error of `render`, or 429 if the queue is full or too slow.
    pub async fn render<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        render: impl FnMut(Room) -> F,
    ) -> Result<T, Problem> {
        self.render_by(Instant::now() + QUEUE_TIMEOUT, render).await
    }

    /// Like [`render`](Self::render), but concurrent callers with the same `key` share a result.
    /// None gets a result whose rendering began before its call.
    ///
    /// # Errors
    /// As for [`render`](Self::render).
    pub async fn coalesce<F: Future<Output = Result<Rendered, Problem>>>(
        &self,
        key: &str,
        render: impl FnMut(Room) -> F,
    ) -> Result<Rendered, Problem> {
        self.render_once(&self.0.bodies, key, || None, render).await
    }

    /// Like [`coalesce`](Self::coalesce), but also caches the result, for later callers with the
    /// same `version`, until its memory is needed.
    ///
    /// # Errors
    /// As for [`render`](Self::render).
    pub async fn share<F: Future<Output = Result<Rendered, Problem>>>(
        &self,
        key: &str,
        version: u64,
        mut render: impl FnMut(Room) -> F,
    ) -> Result<Rendered, Problem> {
        let Inner { cache, usage, bodies, .. } = &*self.0;
        let cached = || cache.get(key, version);
        if let Some(rendered) = cached() {
            return Ok(rendered);
        }
        let render = |room| {
            let rendering = render(room);
            async move { rendering.await.inspect(|new| cache.insert(key, version, new, usage)) }
        };
        // `render` may read a snapshot, which is too old for the callers of another version.
        self.render_once(bodies, &format!("{key}@{version}"), cached, render).await
    }

    async fn render_once<T: Clone, F: Future<Output = Result<T, Problem>>>(
        &self,
        flights: &Flights<T>,
        key: &str,
        cached: impl FnOnce() -> Option<T>,
        mut render: impl FnMut(Room) -> F,
    ) -> Result<T, Problem> {
        let deadline = Instant::now() + QUEUE_TIMEOUT;
        let arrived = self.0.rendered.load(Ordering::Relaxed);
        let flight = flights.join(key);
        let mut latest = self.wait(deadline, flight.latest()).await?;
        if let Some((_, result)) = latest.as_ref().filter(|(number, _)| *number >= arrived) {
            return Ok(result.clone());
        }
        if let Some(result) = cached() {
            return Ok(result);
        }
        // The next result may need its memory.
        *latest = None;
        let mut number = 0;
        let render = |room: Room| {
            number = room.number;
            render(room)
        };
        // Boxed, so that the many callers who only wait stay small.
        let result = Box::pin(self.render_by(deadline, render)).await?;
        *latest = Some((number, result.clone()));
        Ok(result)
    }

    async fn render_by<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        deadline: Instant,
        mut render: impl FnMut(Room) -> F,
    ) -> Result<T, Problem> {
        let turn = self.wait(deadline, self.take_turn()).await?;
        let is_large = !self.is_full() && self.queued() == 0;
        match render(self.room(is_large)).await {
            Err(problem) if !is_large && *problem.code() == ProblemCode::Busy => drop(turn),
            result => return result,
        }
        let _place = self.0.places.try_acquire().map_err(|_| self.refuse())?;
        let _head = self.wait(deadline, self.0.head.lock()).await?;
        self.wait(deadline, self.reclaim()).await?;
        let _turn = self.wait(deadline, self.take_turn()).await?;
        render(self.room(true)).await
    }

    async fn take_turn(&self) -> MutexGuard<'_, ()> {
        let turn = self.0.turn.lock().await;
        // Lets the runtime poll its sockets and timers, and run the tasks that they wake.
        yield_now().await;
        turn
    }

    /// Waits until some of the budget is free.
    async fn reclaim(&self) {
        while let Some(again) = self.make_room() {
            _ = timeout_at(again, self.0.usage.released()).await;
        }
    }

    /// Takes a full budget back from the cache, and then from slow clients. If it is still full,
    /// returns when to try again.
    fn make_room(&self) -> Option<Instant> {
        if self.is_full() {
            self.0.cache.clear();
        }
        self.is_full().then(|| self.0.transfers.evict_overdue())
    }

    async fn wait<F: Future>(&self, deadline: Instant, future: F) -> Result<F::Output, Problem> {
        timeout_at(deadline, future).await.map_err(|_| self.refuse())
    }

    fn room(&self, is_large: bool) -> Room {
        let number = self.0.rendered.fetch_add(1, Ordering::Relaxed);
        Room { budget: self.clone(), number, is_large }
    }

    fn is_full(&self) -> bool {
        self.0.usage.bytes() >= self.0.limit
    }

    fn queued(&self) -> usize {
        MAX_QUEUED - self.0.places.available_permits()
    }

    fn refuse(&self) -> Problem {
        self.0.refused.fetch_add(1, Ordering::Relaxed);
        self.busy()
    }

    fn busy(&self) -> Problem {
        let detail = format!(
            "too many clients are reading for the agent's {} MiB of memory for responses: try \
             again, or ask for less",
            self.0.limit >> 20
        );
        Problem::new(StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy, detail)
    }
}

/// The memory that one rendering may take: any amount, or [`SMALL_BODY`] if the budget is in use.
#[derive(Clone)]
pub struct Room {
    budget: Budget,
    /// How many renderings began before this one.
    number: u64,
    is_large: bool,
}

impl Room {
    /// Checks the length of a body that is being written.
    ///
    /// # Errors
    /// Fails if it does not fit. A rendering that returns this error is queued and repeated.
    pub fn check(&self, length: usize) -> Result<(), Problem> {
        if self.is_large || length <= SMALL_BODY { Ok(()) } else { Err(self.budget.busy()) }
    }

    /// Counts `body` against the budget until the last clone of the result is dropped.
    ///
    /// # Errors
    /// As for [`check`](Self::check).
    pub fn hold(&self, mut body: Vec<u8>) -> Result<Bytes, Problem> {
        self.check(body.len())?;
        body.shrink_to_fit();
        Ok(self.budget.0.usage.hold(body.into()))
    }

    /// Returns a part of a body from the cache of [`Budget::share`], or renders and caches it.
    ///
    /// # Errors
    /// Returns the error of `render`.
    pub fn cached(
        &self,
        key: &str,
        version: u64,
        render: impl FnOnce() -> Result<Rendered, Problem>,
    ) -> Result<Rendered, Problem> {
        let Inner { cache, usage, .. } = &*self.budget.0;
        match cache.get(key, version) {
            Some(rendered) => Ok(rendered),
            None => render().inspect(|new| cache.insert(key, version, new, usage)),
        }
    }
}
