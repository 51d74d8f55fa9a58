//! A memory budget for request bodies that are still arriving.
//!
//! An upload is charged for the bytes that have arrived, so a slow one holds up no other. It takes
//! more only while its whole remainder would fit. The last upload to advance can therefore always
//! finish, and uploads never wait for each other in a circle.

use super::caller::Caller;
use super::connection_limit::lock;
use super::extract::too_large;
use super::problem::Problem;
use axum::body::{Body, Bytes, HttpBody};
use futures_util::StreamExt;
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::sync::Notify;

/// The number of callers that it takes to use up the budget.
const SHARES: usize = 4;

/// The memory of the bodies that are being received. No caller gets more than a quarter of it.
pub struct Uploads {
    limit: usize,
    max_body: usize,
    usage: Mutex<Usage>,
    freed: Notify,
}

struct Usage {
    total: usize,
    by_caller: BTreeMap<String, usize>,
}

/// The bytes that one upload has been charged.
struct Charge<'a> {
    uploads: &'a Uploads,
    caller: String,
    bytes: usize,
}

impl Uploads {
    /// Creates a budget of `limit` bytes, for bodies of up to `max_body`.
    pub const fn new(limit: usize, max_body: usize) -> Uploads {
        assert!(max_body <= limit / SHARES, "a caller's share must hold a body");
        let usage = Mutex::new(Usage { total: 0, by_caller: BTreeMap::new() });
        Uploads { limit, max_body, usage, freed: Notify::const_new() }
    }

    /// Receives a whole body.
    ///
    /// # Errors
    /// Returns a problem if the body is too large, or is broken off.
    pub async fn receive(&self, caller: &Caller, body: Body) -> Result<Bytes, Problem> {
        let declared = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let length = declared.unwrap_or(usize::MAX).min(self.max_body);
        let mut charge = Charge { uploads: self, caller: caller.identity(), bytes: 0 };
        let mut received = Vec::new();
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk
                .map_err(|e| Problem::bad_request(format!("cannot read the request body: {e}")))?;
            let remainder = length - received.len();
            if chunk.len() > remainder {
                return Err(too_large());
            }
            charge.add(chunk.len(), remainder).await;
            received.extend_from_slice(&chunk);
        }
        Ok(received.into())
    }
}

impl Charge<'_> {
    /// Waits until `remainder` bytes are free, and takes `bytes` of them.
    async fn add(&mut self, bytes: usize, remainder: usize) {
        loop {
            let freed = self.uploads.freed.notified();
            if self.try_add(bytes, remainder) {
                return;
            }
            freed.await;
        }
    }

    fn try_add(&mut self, bytes: usize, remainder: usize) -> bool {
        let limit = self.uploads.limit;
        let mut usage = lock(&self.uploads.usage);
        let own = usage.by_caller.get(&self.caller).copied().unwrap_or(0);
        let fits = usage.total + remainder <= limit && own + remainder <= limit / SHARES;
        if fits {
            usage.total += bytes;
            usage.by_caller.insert(self.caller.clone(), own + bytes);
            self.bytes += bytes;
        }
        fits
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        let mut usage = lock(&self.uploads.usage);
        usage.total -= self.bytes;
        let own = usage.by_caller.remove(&self.caller).unwrap_or(0) - self.bytes;
        if own > 0 {
            usage.by_caller.insert(self.caller.clone(), own);
        }
        self.uploads.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use futures_util::stream;
    use std::convert::Infallible;
    use std::time::Duration;
    use tokio::time::{Instant, sleep};

    /// Uploads `length` bytes, one each second. Returns the seconds that this has taken.
    async fn upload(uploads: &Uploads, user: u32, length: usize) -> Result<u64, Problem> {
        let start = Instant::now();
        let chunks = stream::iter(0..length).then(async |_| {
            sleep(Duration::from_secs(1)).await;
            Ok::<_, Infallible>("x")
        });
        let caller = Caller::Process { user, pid: None, trusted: true };
        assert_eq!(uploads.receive(&caller, Body::from_stream(chunks)).await?.len(), length);
        Ok(start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_are_charged_for_what_has_arrived() {
        let uploads = Uploads::new(800, 100);
        let times = join_all((0..50).map(|user| upload(&uploads, user, 10))).await;
        assert!(times.into_iter().all(|seconds| seconds.unwrap() == 10));
        assert!(upload(&uploads, 0, 101).await.is_err());
        assert!(lock(&uploads.usage).by_caller.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn one_caller_delays_only_itself_and_all_its_uploads_finish() {
        let uploads = Uploads::new(800, 100);
        let greedy = join_all((0..50).map(|_| upload(&uploads, 1, 100)));
        let other = async {
            sleep(Duration::from_secs(50)).await;
            assert!(lock(&uploads.usage).total <= 200);
            upload(&uploads, 2, 100).await
        };
        let (greedy, other) = tokio::join!(greedy, other);
        assert!(greedy.iter().all(Result::is_ok));
        assert_eq!(other.unwrap(), 100);
    }
}
