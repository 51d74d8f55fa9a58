//! The log: where it goes, and what it takes, which may change at run time. Nobody who logs waits for who reads it.

use super::outbox::Outbox;
use crate::settings::{LogFilter, Settings};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tracing::warn;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Registry, prelude::*, reload};

/// A reader that another process made non-blocking is tried again after this.
const AGAIN: Duration = Duration::from_millis(50);

/// The log of this process.
pub(super) struct Log {
    filter: Mutex<LogFilter>,
    handle: reload::Handle<Targets, Registry>,
    outbox: Outbox,
}

impl Log {
    /// Begins to log to standard error; panics are logged, too.
    ///
    /// # Errors
    /// The system gives no thread.
    pub(super) fn start(settings: &Settings, colours: bool) -> io::Result<Log> {
        let missed =
            |lines| warn!(target: "bruit::agent::log", lines, "lines of the log are missing here: whoever reads it stood still");
        let outbox = Outbox::start("bruit-log", |line| write(&mut io::stderr(), line), missed)?;
        let (filter, handle) = reload::Layer::new(settings.log.targets.clone());
        let lines = outbox.clone();
        let to_stderr = tracing_subscriber::fmt::layer().with_writer(move || Line(lines.clone()));
        let log = tracing_subscriber::registry().with(filter);
        if settings.log_json {
            log.with(to_stderr.json().flatten_event(true)).init();
        } else {
            log.with(to_stderr.with_ansi(colours)).init();
        }
        let panics = outbox.clone();
        // As the standard library says it, whatever is logged.
        std::panic::set_hook(Box::new(move |panic| {
            let (thread, trace) = (std::thread::current(), Backtrace::capture());
            let trace = if trace.status() == BacktraceStatus::Captured { format!("{trace}") } else { String::new() };
            panics.put(format!("thread {:?} {panic}\n{trace}", thread.name().unwrap_or_default()).as_bytes());
        }));
        Ok(Log { filter: Mutex::new(settings.log.clone()), handle, outbox })
    }

    /// What is logged now.
    pub(super) fn filter(&self) -> String {
        self.filter.lock().unwrap_or_else(PoisonError::into_inner).text.clone()
    }

    /// Logs this from now on.
    pub(super) fn set(&self, filter: LogFilter) {
        let mut held = self.filter.lock().unwrap_or_else(PoisonError::into_inner);
        // It fails only when the subscriber is gone, and then nobody logs.
        let _ = self.handle.reload(filter.targets.clone());
        *held = filter;
    }

    /// Lines that nobody read.
    pub(super) fn dropped(&self) -> u64 {
        self.outbox.dropped()
    }

    /// What is said at the end of the process.
    pub(super) fn last_words(&self) -> LastWords {
        LastWords(self.outbox.clone())
    }
}

/// Sees to it, when dropped, that what was logged is written, unless nobody reads it.
pub(super) struct LastWords(Outbox);

impl LastWords {
    /// Why the process ends, as each command says it.
    pub(super) fn say(&self, why: &anyhow::Error, code: ExitCode) -> ExitCode {
        self.0.put(format!("bruit: {why:#}\n").as_bytes());
        code
    }
}

impl Drop for LastWords {
    fn drop(&mut self) {
        self.0.finish();
    }
}

/// One line on its way: the layer writes each as a whole.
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
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::park_timeout(AGAIN),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
