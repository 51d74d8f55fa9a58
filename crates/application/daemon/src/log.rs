//! Logging to stderr, with a filter that can change at run time. Logging never blocks, even if
//! stderr does.

use super::outbox::Outbox;
use crate::Exit;
use crate::settings::{LogFilter, Settings};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, Write};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tracing::warn;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, prelude::*, reload};

/// The delay before retrying a write that would block, which happens if another process has made
/// stderr non-blocking.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The process-wide logger.
pub(super) struct Log {
    filter: Mutex<LogFilter>,
    handle: reload::Handle<Targets, Registry>,
    outbox: Outbox,
}

impl Log {
    /// Starts logging to stderr, and installs a panic hook that writes to the same queue.
    ///
    /// # Errors
    /// Fails if the writer thread cannot be spawned.
    pub(super) fn start(settings: &Settings, colours: bool) -> io::Result<Log> {
        let on_gap = |lines| {
            warn!(
                target: "bruit::agent::log",
                lines,
                "log lines dropped: stderr was blocked"
            )
        };
        let outbox = Outbox::start("bruit-log", |line| write(&mut io::stderr(), line), on_gap)?;
        let (filter, handle) = reload::Layer::new(targets(&settings.log));
        let lines = outbox.clone();
        let to_stderr = tracing_subscriber::fmt::layer().with_writer(move || Line(lines.clone()));
        let log = tracing_subscriber::registry().with(filter);
        if settings.log_json {
            log.with(to_stderr.json().flatten_event(true)).init();
        } else {
            log.with(to_stderr.with_ansi(colours)).init();
        }
        let panics = outbox.clone();
        // Report panics in the standard library's format, regardless of the log filter.
        std::panic::set_hook(Box::new(move |panic| {
            let thread = std::thread::current();
            let trace = Backtrace::capture();
            let trace = if trace.status() == BacktraceStatus::Captured {
                format!("{trace}")
            } else {
                String::new()
            };
            panics.put(
                format!("thread {:?} {panic}\n{trace}", thread.name().unwrap_or_default())
                    .as_bytes(),
            );
        }));
        Ok(Log { filter: Mutex::new(settings.log.clone()), handle, outbox })
    }

    /// Returns the current log filter.
    pub(super) fn filter(&self) -> String {
        self.filter.lock().unwrap_or_else(PoisonError::into_inner).text.clone()
    }

    /// Replaces the log filter.
    pub(super) fn set(&self, filter: LogFilter) {
        let mut current = self.filter.lock().unwrap_or_else(PoisonError::into_inner);
        // This fails only if the subscriber has been dropped, in which case nothing is logged
        // anyway.
        let _ = self.handle.reload(targets(&filter));
        *current = filter;
    }

    /// Returns the number of log lines that were dropped.
    pub(super) fn dropped(&self) -> u64 {
        self.outbox.dropped()
    }

    /// Returns a guard that flushes the log when it is dropped.
    pub(super) fn flush_guard(&self) -> FlushGuard {
        FlushGuard(self.outbox.clone())
    }
}

/// Returns the filter without the library's warnings about events, which the agent logs in its own
/// words, and without the span that names the node, of which an agent has only one.
fn targets(filter: &LogFilter) -> Targets {
    let unwanted = [bruit::SETUP_LOG_TARGET, bruit::SPAN_TARGET];
    filter.targets.clone().with_targets(unwanted.map(|target| (target, LevelFilter::OFF)))
}

/// Flushes the log on drop. The flush gives up if stderr stays blocked.
pub(super) struct FlushGuard(Outbox);

impl FlushGuard {
    /// Prints a fatal error in the format that all `bruit` commands use, and returns `exit`.
    pub(super) fn fatal(&self, why: &anyhow::Error, exit: Exit) -> Exit {
        self.0.put(format!("bruit: {why:#}\n").as_bytes());
        exit
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        self.0.finish();
    }
}

/// A writer that queues one log line. The `fmt` layer writes each line in a single call.
struct Line(Outbox);

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.put(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write(out: &mut impl Write, mut line: &[u8]) -> io::Result<()> {
    while !line.is_empty() {
        match out.write(line) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(n) => line = &line[n..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                std::thread::park_timeout(WRITE_RETRY_DELAY)
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
