//! Reaps child processes. As process 1 of a container, bruit also inherits every orphan.

use rustix::process::{Pid, WaitOptions, WaitStatus, getpid, wait};
use std::io;
use tokio::signal::unix::{SignalKind, signal};

/// Reaps the children that have exited, and returns whether others remain.
pub(crate) fn reap(mut on_exit: impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((child, status))) => on_exit(child, status),
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// Reaps all children as they exit. Nothing else in the process may wait for one.
pub(crate) async fn run() -> io::Result<()> {
    let mut exits = signal(SignalKind::child())?;
    loop {
        reap(|_, _| {});
        exits.recv().await;
    }
}

/// Calls [`run`] on a thread of its own if this is process 1.
pub(crate) fn start_if_init() -> io::Result<()> {
    if getpid().is_init() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        std::thread::Builder::new()
            .name("bruit-reaper".into())
            .spawn(move || runtime.block_on(run()))?;
    }
    Ok(())
}
