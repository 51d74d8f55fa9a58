//! Programs from Debian packages that tests need.
//!
//! Tests change the machine only when `BRUIT_TEST_INSTALL=1` is set:
//!
//! ```ignore
//! if let Err(why) = have(&[("prometheus", "promtool")]) {
//!     return skipped("promtool", &why);
//! }
//! ```

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// Runs a program and returns its standard output, or the reason that it failed.
pub(crate) fn run(command: &mut Command) -> Result<String, String> {
    let out = command.stdin(Stdio::null()).output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if out.status.success() { Ok(text(&out.stdout)) } else { Err(format!("{command:?}: {}", text(&out.stderr).trim())) }
}

/// Reports that a test did not run. It bypasses the test harness, which hides the output of passing tests.
pub(crate) fn skipped(what: &str, why: &str) {
    let _ = std::io::stderr().write_all(format!("\nskipped: {what}: {why}\n").as_bytes());
}

/// Succeeds if tests may install `missing`; otherwise returns the reason to skip.
pub(crate) fn may_install(missing: &str) -> Result<(), String> {
    match std::env::var("BRUIT_TEST_INSTALL").as_deref() {
        Ok("1") => Ok(()),
        _ => Err(format!("not installed: {missing}; set BRUIT_TEST_INSTALL=1 to let the tests install what they need")),
    }
}

/// Makes programs available, each given as `(package, program)`, or returns the reason to skip the test.
///
/// # Panics
/// If installing is allowed and fails, so that CI never skips a test for a missing package.
#[track_caller]
pub(crate) fn have(programs: &[(&str, &str)]) -> Result<(), String> {
    /// Whether the package lists have been updated. The lock also keeps two runs of apt-get apart.
    static UPDATED: Mutex<bool> = Mutex::new(false);
    let missing = || programs.iter().filter(|(_, program)| !is_on_path(program)).map(|(package, _)| *package).collect::<Vec<_>>();
    // A program appears before its package is configured, so even a check waits for a running installation.
    let mut updated = UPDATED.lock().unwrap_or_else(PoisonError::into_inner);
    let packages = missing();
    if packages.is_empty() {
        return Ok(());
    }
    may_install(&packages.join(", "))?;
    if !*updated {
        apt_get(&["update"]);
        *updated = true;
    }
    apt_get(&[&["install", "--no-install-recommends"], &packages[..]].concat());
    assert!(missing().is_empty(), "{:?} are installed, but one of {programs:?} is not on PATH", missing());
    Ok(())
}

fn is_on_path(program: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|folder| folder.join(program).is_file())
}

#[track_caller]
fn apt_get(args: &[&str]) {
    let mut command = Command::new("apt-get");
    command.args(["-qy", "-o", "DPkg::Lock::Timeout=600"]).args(args).env("DEBIAN_FRONTEND", "noninteractive");
    if let Err(why) = run(&mut command) {
        panic!("cannot install packages; run as root, install them yourself, or unset BRUIT_TEST_INSTALL to skip: {why}");
    }
}
