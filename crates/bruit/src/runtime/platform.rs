//! Everything that a node takes from the machine that it runs on. The test kit substitutes a
//! simulated machine.

use crate::runtime::clock::SuspendMeter;
use crate::runtime::disk::{DataDirectory, Directory};
use crate::runtime::resolve::{self, Lookup};
use crate::runtime::sockets::Sockets;
use crate::runtime::transport::Transport;
use crate::types::error::StartError;
use bruit_proto::Wall;
use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};
use tokio::task::AbortHandle;
use tokio::time::Instant;

pub(crate) type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The network, disk, wall clock, entropy and scheduler of a machine. The monotonic clock is
/// tokio's.
pub(crate) trait Platform: Send + Sync {
    /// Binds UDP and TCP on `host:port`.
    fn bind(&self, address: &str) -> BoxFuture<Result<Box<dyn Transport>, StartError>>;

    /// Resolves a well-formed seed.
    fn lookup(&self, seed: String, deadline: Instant) -> BoxFuture<Lookup>;

    /// Locks a data directory. Blocks.
    fn lock(&self, path: PathBuf) -> io::Result<Arc<dyn DataDirectory>>;

    fn entropy(&self) -> io::Result<u64>;

    fn wall_clock(&self) -> Wall;

    /// Returns the time for which the machine has been suspended, since any fixed point. It never
    /// decreases.
    fn suspended_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether tokio's clock misses that time. Simulated hosts share one that runs on.
    fn suspend_stops_clock(&self) -> bool {
        true
    }

    fn spawn(&self, task: BoxFuture<()>) -> AbortHandle;

    /// Returns whether blocking work runs on other threads, whose timing no seed determines.
    fn has_threads(&self) -> bool;
}

impl dyn Platform {
    /// Runs blocking work without delaying the runtime's other tasks. Fails if the work panics or
    /// the runtime shuts down.
    pub(crate) async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        if self.has_threads() {
            tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
        } else {
            Ok(work())
        }
    }
}

thread_local! {
    /// The simulated machine whose code this thread is running.
    static SIMULATED: RefCell<Option<Arc<dyn Platform>>> = const { RefCell::new(None) };
}

/// Returns the platform of the calling code.
pub(crate) fn current() -> Arc<dyn Platform> {
    SIMULATED.with_borrow(Clone::clone).unwrap_or_else(|| Arc::new(System))
}

/// Runs `f` with `platform` as the [current] one.
#[cfg(feature = "testkit")]
pub(crate) fn enter<T>(platform: Arc<dyn Platform>, f: impl FnOnce() -> T) -> T {
    struct Restore(Option<Arc<dyn Platform>>);

    impl Drop for Restore {
        fn drop(&mut self) {
            SIMULATED.set(self.0.take());
        }
    }

    let _restore = Restore(SIMULATED.replace(Some(platform)));
    f()
}

/// The operating system.
struct System;

impl Platform for System {
    fn bind(&self, address: &str) -> BoxFuture<Result<Box<dyn Transport>, StartError>> {
        let address = address.to_owned();
        Box::pin(async move { Ok(Box::new(Sockets::bind(&address).await?) as Box<dyn Transport>) })
    }

    fn lookup(&self, seed: String, deadline: Instant) -> BoxFuture<Lookup> {
        Box::pin(resolve::ask_system(seed, deadline))
    }

    fn lock(&self, path: PathBuf) -> io::Result<Arc<dyn DataDirectory>> {
        Ok(Arc::new(Directory::lock(path)?))
    }

    fn entropy(&self) -> io::Result<u64> {
        getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
    }

    fn wall_clock(&self) -> Wall {
        Wall(SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64))
    }

    fn suspended_time(&self) -> Duration {
        static METER: LazyLock<SuspendMeter> = LazyLock::new(SuspendMeter::start);
        METER.read()
    }

    fn spawn(&self, task: BoxFuture<()>) -> AbortHandle {
        tokio::spawn(task).abort_handle()
    }

    fn has_threads(&self) -> bool {
        true
    }
}
