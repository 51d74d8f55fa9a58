//! Standard output, usage errors and progress bars.

use crate::text::sanitize_json;
use clap::error::ErrorKind;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use std::cell::RefCell;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::process::ExitCode;

/// Replaces the standard macro, which would panic if standard output cannot be written.
#[macro_export]
macro_rules! print {
    ($($args:tt)*) => { $crate::output::write(format_args!($($args)*)) };
}

/// Replaces the standard macro, like `print!`.
#[macro_export]
macro_rules! println {
    () => { $crate::print!("\n") };
    ($($args:tt)*) => { $crate::print!("{}\n", format_args!($($args)*)) };
}

/// Replaces the standard macro. A message that cannot be written is dropped, so that the exit code
/// still reports the outcome.
#[macro_export]
macro_rules! eprintln {
    ($($args:tt)*) => {{
        use std::io::Write as _;
        $crate::output::flush_buffer();
        _ = writeln!(std::io::stderr(), $($args)*);
    }};
}

/// The output format of a line-oriented command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Format {
    /// Prints `result` as JSON, or calls `print_text`.
    pub fn print(self, result: &impl Serialize, print_text: impl FnOnce()) {
        match self {
            Format::Json => json(result),
            Format::Text => print_text(),
        }
    }
}

/// The status that a shell reports for a process that SIGPIPE ended.
const BROKEN_PIPE: i32 = 141;

/// The size of the blocks in which [`buffered`] output is written: the capacity of a pipe.
const BLOCK_BYTES: usize = 64 << 10;

thread_local! {
    static BUFFER: RefCell<Option<BufWriter<Stdout>>> = const { RefCell::new(None) };
}

/// Writes to standard output, or ends the process.
pub fn write(text: std::fmt::Arguments<'_>) {
    checked(BUFFER.with_borrow_mut(|buffer| match buffer {
        Some(buffer) => buffer.write_fmt(text),
        None => io::stdout().write_fmt(text),
    }));
}

/// Runs `print`, and writes its output in blocks instead of line by line. All of it is written on
/// return, so `print` should not wait for anything.
pub fn buffered<T>(print: impl FnOnce() -> T) -> T {
    flush_buffer();
    let outer = BUFFER.replace(Some(BufWriter::with_capacity(BLOCK_BYTES, io::stdout())));
    let result = print();
    flush_buffer();
    BUFFER.set(outer);
    result
}

/// Writes what [`buffered`] has held back, so that a message on standard error follows it.
pub fn flush_buffer() {
    if let Some(mut buffer) = BUFFER.take() {
        checked(buffer.flush());
        BUFFER.set(Some(buffer));
    }
}

/// Unwraps the result of a write to standard output. On failure it ends the process, silently if
/// the reader has closed the pipe.
pub fn checked<T>(written: io::Result<T>) -> T {
    written.unwrap_or_else(|error| {
        if error.kind() == io::ErrorKind::BrokenPipe {
            std::process::exit(BROKEN_PIPE);
        }
        eprintln!("bruit: cannot write to standard output: {error}");
        std::process::exit(1)
    })
}

/// Prints a result as one line of JSON.
pub fn json(value: &impl Serialize) {
    println!(
        "{}",
        sanitize_json(&serde_json::to_string(value).expect("plain data serializes to JSON"))
    );
}

/// Prints a usage error and exits with code 2.
pub fn usage_error(message: &str) -> ! {
    clap::Command::new("bruit")
        .override_usage("bruit [OPTIONS] <COMMAND>")
        .error(ErrorKind::ValueValidation, message)
        .exit()
}

/// Returns exit code 0 if `success`, and 1 otherwise.
pub fn exit_code(success: bool) -> ExitCode {
    if success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the number of threads to use for parallel work.
pub fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns whether `stream` is a terminal that supports cursor movement. A dumb terminal
/// (terminfo(5)) does not.
pub fn is_interactive(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Returns whether to use colour on `stream`: on a terminal, unless `NO_COLOR` is non-empty
/// (no-color.org).
pub fn colours(stream: &impl IsTerminal) -> bool {
    is_interactive(stream) && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty())
}

/// Returns a progress bar, which is hidden unless standard error is a terminal. It is erased when
/// dropped.
pub fn progress(steps: u64, label: &'static str) -> ProgressBar {
    let target = if is_interactive(&std::io::stderr()) {
        ProgressDrawTarget::stderr()
    } else {
        ProgressDrawTarget::hidden()
    };
    let style = ProgressStyle::with_template("{prefix} {bar:30} {pos}/{len} {msg}")
        .expect("a valid template");
    ProgressBar::with_draw_target(Some(steps), target).with_style(style).with_prefix(label)
}

/// Returns a line for the state of a wait, with the elapsed time. It is hidden and erased like
/// [`progress`].
pub fn spinner() -> ProgressBar {
    let style =
        ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}").expect("a valid template");
    progress(0, "").with_style(style)
}
