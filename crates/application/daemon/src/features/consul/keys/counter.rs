//! Where the indexes of keys start, and the file that makes them rise across restarts.
//!
//! The file holds a number above all indexes that clients have seen. It has a fixed size and is
//! overwritten in place, which also works on a full disk.

use crate::features::consul::LOG;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

const FILE: &str = "consul-index";
/// Some clients read an index as a signed 32-bit integer.
pub(super) const MAX_INDEX: u32 = i32::MAX as u32;
/// The indexes that one write reserves. A restart skips at most twice as many.
const BLOCK: u32 = 1 << 16;
/// How long a read waits for a stalled disk.
const SAVE_WAIT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

fn random_below(limit: u32) -> u32 {
    getrandom::u32().expect("the operating system gives entropy") % limit
}

/// Returns a first index that other agents are unlikely to use, and that leaves half the range.
/// Clients send 0 or 1 if they have no index.
pub(super) fn random_start() -> u32 {
    2 + random_below(1 << 30)
}

#[derive(Default)]
struct State {
    /// The indexes that may be used. The file is to hold the end.
    reserved: Range<u32>,
    saved: Option<u32>,
    /// Whether reads have stopped waiting for the disk, until it works again.
    is_failing: bool,
}

impl State {
    fn is_saved(&self) -> bool {
        self.saved == Some(self.reserved.end)
    }
}

pub(super) struct Counter {
    dir: Option<PathBuf>,
    first: u32,
    state: watch::Sender<State>,
}

impl Counter {
    /// Reads the file, which blocks.
    pub(super) fn restore(dir: Option<&Path>) -> Counter {
        let saved = dir.and_then(|dir| match read(dir) {
            Ok(saved) => Some(saved),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                warn!(target: LOG, %error, "cannot read {FILE}: the indexes of keys may fall");
                None
            }
        });
        let end = saved.filter(|saved| *saved < MAX_INDEX).unwrap_or_else(random_start);
        Counter {
            dir: dir.map(Path::to_owned),
            // Agents that start from copies of one directory must not count in step.
            first: end + random_below(BLOCK),
            state: watch::Sender::new(State { reserved: end..end, saved, is_failing: false }),
        }
    }

    pub(super) fn first(&self) -> u32 {
        self.first
    }

    /// Waits until a restart would continue above `index`. A failing disk does not stop reads.
    pub(super) async fn reserve(&self, index: u32) {
        if self.dir.is_none() {
            return;
        }
        if !self.state.borrow().reserved.contains(&index) {
            self.state.send_modify(|state| state.reserved = index..index + BLOCK);
        }
        let mut state = self.state.subscribe();
        let settled = state.wait_for(|state| state.is_saved() || state.is_failing);
        if timeout(SAVE_WAIT, settled).await.is_err() {
            self.fail(&ErrorKind::TimedOut.into());
        }
    }

    /// Creates the file while there is room for it, and keeps it up to date.
    pub(super) async fn save(&self) {
        let Some(dir) = &self.dir else { return };
        let mut state = self.state.subscribe();
        while state.wait_for(|state| !state.is_saved()).await.is_ok() {
            let end = state.borrow().reserved.end;
            let dir = dir.clone();
            match spawn_blocking(move || write(&dir, end)).await {
                Ok(Ok(())) => self.state.send_modify(|state| {
                    state.saved = Some(end);
                    state.is_failing = false;
                }),
                Ok(Err(error)) => {
                    self.fail(&error);
                    sleep(RETRY_INTERVAL).await;
                }
                Err(_) => return,
            }
        }
    }

    fn fail(&self, error: &io::Error) {
        if self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_failing, true)) {
            warn!(target: LOG, %error, "cannot write {FILE}: indexes may fall at the next start");
        }
    }
}

fn read(dir: &Path) -> io::Result<u32> {
    std::fs::read_to_string(dir.join(FILE))?.trim().parse().map_err(io::Error::other)
}

fn write(dir: &Path, end: u32) -> io::Result<()> {
    let text = format!("{end:010}\n");
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(dir.join(FILE))?;
    file.write_all_at(text.as_bytes(), 0)?;
    file.set_len(text.len() as u64)?;
    file.sync_all()?;
    bruit::sync_directory(dir)
}
