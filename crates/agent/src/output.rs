//! What is printed, and how.

use crate::cli::{Cli, Format};
use crate::files::UnusableFile;
use anyhow::{Context, Result};
use clap::CommandFactory;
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
    println!("{}", serde_json::to_string(value).expect("plain data is JSON"));
}

/// Says what is wrong with how the command was given, and ends it.
pub(crate) fn misused(wrong: &str) -> ! {
    Cli::command().error(ErrorKind::ValueValidation, wrong).exit()
}

/// 0 if what a command checks holds, else 1.
pub(crate) fn exit_code(holds: bool) -> ExitCode {
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// How much may run side by side.
pub(crate) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Whether this is a terminal that can be drawn on: a dumb one (terminfo(5)) only takes lines.
pub(crate) fn draws(on: &impl IsTerminal) -> bool {
    on.is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Whether what is said there is coloured: on a terminal, unless `NO_COLOR` is set to anything (no-color.org).
pub(crate) fn colours(on: &impl IsTerminal) -> bool {
    draws(on) && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty())
}

/// A bar on a terminal, nothing elsewhere.
pub(crate) fn progress(steps: u64, what: &'static str) -> ProgressBar {
    let target = if draws(&std::io::stderr()) { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{prefix} {bar:30} {pos}/{len} {msg}").expect("a valid template");
    ProgressBar::with_draw_target(Some(steps), target).with_style(style).with_prefix(what)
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
    clap_complete::generate(shell, &mut Cli::command(), "bruit", &mut script);
    document("script", &script, format);
}

/// Prints the manual page of `bruit`, or writes a page for each command into `folder`.
pub(crate) fn manual(folder: Option<&Path>, format: Format) -> Result<ExitCode> {
    if let Some(folder) = folder {
        let written = std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(Cli::command(), folder));
        written.context(UnusableFile::new("write to", folder))?;
        if format == Format::Json {
            json(&serde_json::json!({ "dir": folder.to_string_lossy() }));
        }
    } else {
        let mut page = Vec::new();
        clap_mangen::Man::new(Cli::command()).render(&mut page)?;
        document("page", &page, format);
    }
    Ok(ExitCode::SUCCESS)
}
