use crate::error::Stopped;
use bruit_store::Damage;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A write that takes longer has failed, for whoever asks: a disk that is merely busy takes a second or two.
const SLOW: Duration = Duration::from_secs(10);

/// What becomes of what a node persists. Without a data directory nothing is lost and nothing fails.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Storage {
    /// Batches that were not written, since the node started: its protocols write again what still matters. And how often
    /// something was damaged that had been written; the log in question was set aside.
    pub lost: u64,
    /// Why nothing can be written now, as the system says it.
    pub failing: Option<String>,
}

/// What the threads of the disk do.
#[derive(Clone, Debug, Default)]
pub(crate) struct Work {
    pub(crate) lost: u64,
    /// How often a marker row was added since the start.
    pub(crate) markers: u64,
    /// The latest damage that was found since the start, with the value of `lost` that identifies it.
    pub(crate) damage: Option<(u64, Damage)>,
    /// One for each log that there may be.
    pub(crate) logs: [Writing; 2],
}

/// What one of them does.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Writing {
    /// Why its log cannot be written.
    pub(crate) failing: Option<String>,
    /// Since when it writes.
    pub(crate) since: Option<Instant>,
}

impl Work {
    fn storage(&self) -> Storage {
        let slow = |log: &Writing| log.since.is_some_and(|since| since.elapsed() >= SLOW);
        let why = |log: &Writing| if slow(log) { Some("the disk does not answer".into()) } else { log.failing.clone() };
        Storage { lost: self.lost, failing: self.logs.iter().find_map(why) }
    }

    /// When the next write will have taken too long.
    fn slow(&self) -> Option<Instant> {
        self.logs.iter().filter_map(|log| Some(log.since? + SLOW)).filter(|slow| *slow > Instant::now()).min()
    }
}

/// Looks at the threads of the disk.
#[derive(Clone, Debug)]
pub(crate) struct StorageMonitor(pub(crate) watch::Receiver<Work>);

impl StorageMonitor {
    pub(crate) fn now(&self) -> Storage {
        self.0.borrow().storage()
    }

    /// Waits until damage is found after this call.
    pub(crate) async fn next_damage(&self) -> Result<Damage, Stopped> {
        let mut work = self.0.clone();
        let known = work.borrow().damage.clone();
        let found = work.wait_for(|work| work.damage != known).await.map_err(|_| Stopped)?;
        found.damage.clone().map(|(_, damage)| damage).ok_or(Stopped)
    }

    pub(crate) async fn turns(&self, failing: bool) -> Result<Storage, Stopped> {
        let mut work = self.0.clone();
        loop {
            let (now, slow) = {
                let work = work.borrow_and_update();
                (work.storage(), work.slow())
            };
            if now.failing.is_some() == failing {
                return Ok(now);
            }
            let changed = match slow {
                // Nobody tells of a write that does not end.
                Some(slow) => timeout_at(slow, work.changed()).await.unwrap_or(Ok(())),
                None => work.changed().await,
            };
            changed.map_err(|_| Stopped)?;
        }
    }
}
