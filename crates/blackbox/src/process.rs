//! Child processes and polling.

use anyhow::{Context, Result, ensure};
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// How long the agents get for anything that they must do eventually. It is far above what a busy
/// machine needs.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

/// `PATH` plus the directories of `ip`, `tc` and `nft`, which ordinary users often lack.
pub(crate) fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    path
}

/// A command that inherits no settings from the user's environment.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", search_path()).env("RUST_BACKTRACE", "1").stdin(Stdio::null());
    command
}

/// Runs a system tool with `input` on its standard input, and fails with its error output unless it
/// succeeds.
pub(crate) fn run(command: &mut Command, input: &str) -> Result<()> {
    let words: Vec<_> = [command.get_program()]
        .into_iter()
        .chain(command.get_args())
        .map(OsStr::to_string_lossy)
        .collect();
    let line = words.join(" ");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot run `{line}`"))?;
    // A tool that exits before it has read its input reports the reason itself.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "`{line}` failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

/// Calls `attempt` every `interval` until it returns a value, or until `timeout` has passed.
pub(crate) fn poll<T>(
    timeout: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Option<T> {
    let start = Instant::now();
    loop {
        let expired = start.elapsed() >= timeout;
        let result = attempt();
        if result.is_some() || expired {
            return result;
        }
        thread::sleep(interval);
    }
}
