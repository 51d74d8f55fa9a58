//! Standard output, progress bars, and the generated completion scripts and manual pages.

use crate::cli::{self, Format};
use crate::files::UnusableFile;
use crate::text::sanitize_json;
use anyhow::{Context, Result};
use clap::error::ErrorKind;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

/// Replaces the standard macro in this crate, which would panic if standard output cannot be written.
macro_rules! print {
    ($($args:tt)*) => { $crate::output::write(format_args!($($args)*)) };
}

/// Replaces the standard macro, like `print!`.
macro_rules! println {
    () => { print!("\n") };
    ($($args:tt)*) => { print!("{}\n", format_args!($($args)*)) };
}

/// Replaces the standard macro. A message that cannot be written is dropped, so that the exit code still reports the outcome.
macro_rules! eprintln {
    ($($args:tt)*) => {{
        use std::io::Write as _;
        _ = writeln!(std::io::stderr(), $($args)*);
    }};
}

/// The status that a shell reports for a process that SIGPIPE ended.
const BROKEN_PIPE: i32 = 141;

/// Writes to standard output, or ends the process.
pub(crate) fn write(text: std::fmt::Arguments<'_>) {
    checked(io::stdout().write_fmt(text));
}

/// Unwraps the result of a write to standard output. On failure it ends the process, silently if the reader has closed the pipe.
pub(crate) fn checked<T>(written: io::Result<T>) -> T {
    written.unwrap_or_else(|error| {
        if error.kind() == io::ErrorKind::BrokenPipe {
            std::process::exit(BROKEN_PIPE);
        }
        eprintln!("bruit: cannot write to standard output: {error}");
        std::process::exit(1)
    })
}

/// Prints a result as one line of JSON.
pub(crate) fn json(value: &impl Serialize) {
    println!("{}", sanitize_json(&serde_json::to_string(value).expect("plain data serializes to JSON")));
}

/// Prints a usage error and exits with code 2.
pub(crate) fn usage_error(message: &str) -> ! {
    cli::command().error(ErrorKind::ValueValidation, message).exit()
}

/// Returns exit code 0 if `success`, and 1 otherwise.
pub(crate) fn exit_code(success: bool) -> ExitCode {
    if success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the number of threads to use for parallel work.
pub(crate) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns whether `stream` is a terminal that supports cursor movement. A dumb terminal (terminfo(5)) does not.
pub(crate) fn is_interactive(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Returns whether to use colour on `stream`: on a terminal, unless `NO_COLOR` is non-empty (no-color.org).
pub(crate) fn colours(stream: &impl IsTerminal) -> bool {
    is_interactive(stream) && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty())
}

/// Returns a progress bar, which is hidden unless standard error is a terminal.
pub(crate) fn progress(steps: u64, label: &'static str) -> ProgressBar {
    let target = if is_interactive(&std::io::stderr()) { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{prefix} {bar:30} {pos}/{len} {msg}").expect("a valid template");
    ProgressBar::with_draw_target(Some(steps), target).with_style(style).with_prefix(label)
}

/// Returns a line for the state of a wait, with the elapsed time. It is hidden like [`progress`], and is erased when dropped.
pub(crate) fn spinner() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}").expect("a valid template");
    progress(0, "").with_style(style)
}

pub(crate) fn version(format: Format) {
    let version = env!("CARGO_PKG_VERSION");
    match format {
        Format::Text => println!("bruit {version}"),
        Format::Json => json(&serde_json::json!({ "name": "bruit", "version": version })),
    }
}

/// Prints a generated text. As JSON it is the only field of an object.
fn document(field: &str, text: &[u8], format: Format) {
    let text = String::from_utf8_lossy(text);
    match format {
        Format::Text => print!("{text}"),
        Format::Json => json(&serde_json::json!({ field: text })),
    }
}

/// Prints the completion script for a shell.
pub(crate) fn completion(shell: clap_complete::Shell, format: Format) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut cli::command(), "bruit", &mut script);
    document("script", &script, format);
}

/// Prints the manual page of `bruit`, or writes a page for each command into `folder`.
pub(crate) fn manual(folder: Option<&Path>, format: Format) -> Result<ExitCode> {
    if let Some(folder) = folder {
        let written = std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(cli::command(), folder));
        written.context(UnusableFile::new("write to", folder))?;
        if format == Format::Json {
            json(&serde_json::json!({ "dir": folder.to_string_lossy() }));
        }
    } else {
        let mut page = Vec::new();
        clap_mangen::Man::new(cli::command()).render(&mut page)?;
        document("page", &page, format);
    }
    Ok(ExitCode::SUCCESS)
}
