//! Makes SIGINT and SIGTERM stop every command.
//!
//! The kernel does not apply a signal's default action to process 1 of a container, which would
//! thus ignore both.

use signal_hook::consts::{SIGINT, SIGTERM};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use tokio::signal::unix::{Signal, SignalKind};

/// Each signal, and whether it ends the process because the command does not listen for it.
static ENDS_PROCESS: LazyLock<[(i32, Arc<AtomicBool>); 2]> =
    LazyLock::new(|| [SIGINT, SIGTERM].map(|signal| (signal, Arc::new(AtomicBool::new(true)))));

/// Makes process 1 exit on SIGINT and SIGTERM, with the code that a shell reports for them, until
/// the command calls [`signal`].
///
/// # Errors
/// Fails if a handler cannot be installed.
pub fn exit_by_default() -> io::Result<()> {
    if std::process::id() == 1 {
        for (signal, condition) in &*ENDS_PROCESS {
            let condition = Arc::clone(condition);
            signal_hook::flag::register_conditional_shutdown(*signal, 128 + signal, condition)?;
        }
    }
    Ok(())
}

/// Listens for a signal, which no longer ends the process. Commands use this in place of tokio's.
///
/// # Errors
/// Fails if a handler cannot be installed.
pub fn signal(kind: SignalKind) -> io::Result<Signal> {
    let listener = tokio::signal::unix::signal(kind)?;
    if let Some((_, ends_process)) = ENDS_PROCESS.iter().find(|one| one.0 == kind.as_raw_value()) {
        ends_process.store(false, Ordering::SeqCst);
    }
    Ok(listener)
}
