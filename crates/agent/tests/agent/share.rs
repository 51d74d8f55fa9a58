//! Ports and processors, which all tests of this binary share because they run at the same time.

#[path = "../../../bruit/tests/bruit/ports.rs"]
mod ports;

pub(crate) use ports::{address, port};
use std::process::Command;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

static BROWSERS: RwLock<()> = RwLock::new(());

/// A command for CPU-bound work such as a simulation. Its low priority keeps it from delaying the timers of real agents.
pub(crate) fn low_priority(program: &str) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "15", program]);
    command
}

/// Permits a browser to run, which keeps a core busy at a priority of its own choice.
pub(crate) fn with_browser() -> RwLockReadGuard<'static, ()> {
    BROWSERS.read().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps browsers from running, for real agents that need much of a core to answer in time.
pub(crate) fn without_browsers() -> RwLockWriteGuard<'static, ()> {
    BROWSERS.write().unwrap_or_else(PoisonError::into_inner)
}
