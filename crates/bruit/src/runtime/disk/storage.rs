use super::directory::is_displaced;
use crate::runtime::watch;
use crate::types::error::Stopped;
use bruit_disk_log::Damage;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// An operation that takes longer than this counts as a failure. A disk that is merely busy takes a
/// second or two.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of a node's data directory. Without one, nothing is lost and nothing fails.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Storage {
    /// Batches that could not be written since the node started, plus the times that written data
    /// was found damaged. Protocols write again what still matters.
    pub lost: u64,
    /// The error that currently prevents writes, if any.
    pub failing: Option<String>,
}

/// The state that the disk threads share with the node.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskState {
    pub(crate) lost: u64,
    /// How often a marker row was added since the start.
    pub(crate) markers: u64,
    /// The latest damage that was found since the start, with the value of `lost` that identifies
    /// it.
    pub(crate) damage: Option<(u64, Damage)>,
    /// The main log, the separate log and the write-ahead file.
    pub(crate) logs: [LogState; 3],
}

/// The state of one log's thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogState {
    /// The error that prevents writes to the log, if any.
    pub(crate) failing: Option<String>,
    /// Whether that error is that the log or its directory was deleted or replaced.
    #[cfg_attr(not(feature = "kv"), allow(dead_code))]
    is_displaced: bool,
    /// The running operation and its start. Watchers are not woken when it changes, unless it had
    /// stalled.
    pub(crate) running: Option<(&'static str, Instant)>,
}

impl LogState {
    /// Records the error that prevents writes, or that there is none. Returns whether that is a
    /// change.
    pub(super) fn set_error(&mut self, error: Option<&io::Error>) -> bool {
        self.is_displaced = error.is_some_and(is_displaced);
        let failing = error.map(io::Error::to_string);
        std::mem::replace(&mut self.failing, failing) != self.failing
    }
}

impl DiskState {
    pub(super) fn storage(&self, now: Instant) -> Storage {
        let failure = |log: &LogState| match log.running {
            Some((operation, since)) if now >= since + STALL_TIMEOUT => Some(format!(
                "the disk is not responding: {operation} has been blocked for more than \
                 {STALL_TIMEOUT:?}"
            )),
            _ => log.failing.clone(),
        };
        Storage { lost: self.lost, failing: self.logs.iter().find_map(failure) }
    }

    /// The earliest time after `now` at which an operation can have stalled.
    fn next_stall(&self, now: Instant) -> Instant {
        let running = self.logs.iter().filter_map(|log| Some(log.running?.1 + STALL_TIMEOUT));
        running.filter(|stall| *stall > now).min().unwrap_or(now + STALL_TIMEOUT)
    }
}

/// Publishes the state of one file from the thread that writes it.
pub(crate) struct LogReporter {
    pub(super) state: Arc<watch::Sender<DiskState>>,
    /// The index of the file in [`DiskState::logs`].
    pub(super) index: usize,
}

impl LogReporter {
    /// Runs an operation on the disk so that watchers notice if it stalls.
    pub(crate) fn watched<T>(&self, operation: &'static str, run: impl FnOnce() -> T) -> T {
        let since = Instant::now();
        self.state.send_if_modified(|state| {
            state.logs[self.index].running = Some((operation, since));
            false
        });
        let outcome = run();
        self.state.send_if_modified(|state| {
            state.logs[self.index].running = None;
            since.elapsed() >= STALL_TIMEOUT
        });
        outcome
    }

    /// Publishes the error that prevents writes, or that there is none.
    pub(crate) fn report(&self, error: Option<&io::Error>) {
        self.state.send_if_modified(|state| state.logs[self.index].set_error(error));
    }
}

/// Observes the disk threads.
#[derive(Clone, Debug)]
pub(crate) struct StorageMonitor(pub(crate) watch::Receiver<DiskState>);

impl StorageMonitor {
    pub(crate) fn now(&self) -> Storage {
        self.0.borrow().storage(Instant::now())
    }

    /// Returns whether a log or the data directory is known to have been deleted or replaced.
    #[cfg(feature = "kv")]
    pub(crate) fn is_displaced(&self) -> bool {
        self.0.borrow().logs.iter().any(|log| log.is_displaced)
    }

    /// Waits until damage is found after this call.
    pub(crate) async fn next_damage(&self) -> Result<Damage, Stopped> {
        let mut state = self.0.clone();
        let known = state.borrow().damage.clone();
        let found = state.wait_for(|state| state.damage != known).await.map_err(|_| Stopped)?;
        found.damage.map(|(_, damage)| damage).ok_or(Stopped)
    }

    pub(crate) async fn wait_for_failing(&self, failing: bool) -> Result<Storage, Stopped> {
        let mut state = self.0.clone();
        loop {
            let (storage, next_stall) = {
                let state = state.borrow_and_update();
                let now = Instant::now();
                (state.storage(now), state.next_stall(now))
            };
            if storage.failing.is_some() == failing {
                return Ok(storage);
            }
            timeout_at(next_stall, state.changed()).await.unwrap_or(Ok(())).map_err(|_| Stopped)?;
        }
    }
}
