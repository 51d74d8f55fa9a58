//! Programs from Debian packages that tests need.
//!
//! A test that needs more than a base system is marked with `#[ignore]`, and fails if it is run
//! without what it needs. Tests change the machine only when `BRUIT_TEST_INSTALL=1` is set.
//!
//! ```ignore
//! #[test]
//! #[ignore = "needs promtool"]
//! fn rules_are_valid() {
//!     require(&[("prometheus", "promtool")]);
//! }
//! ```

use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// Runs a program and returns its standard output, or the reason that it failed.
pub(crate) fn run(command: &mut Command) -> Result<String, String> {
    let out = command.stdin(Stdio::null()).output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if out.status.success() {
        Ok(text(&out.stdout))
    } else {
        Err(format!("{command:?}: {}", text(&out.stderr).trim()))
    }
}

/// Fails unless ignored tests were requested, so that a forgotten `#[ignore]` is also noticed on a
/// machine that has everything.
#[track_caller]
pub(crate) fn assert_test_is_ignored() {
    let is_requested =
        std::env::args().any(|argument| argument == "--ignored" || argument == "--include-ignored");
    assert!(
        is_requested,
        "this test needs more than a base system; mark it with #[ignore = \"needs ...\"]"
    );
}

/// Fails unless the tests run as root.
#[track_caller]
pub(crate) fn require_root() {
    assert_test_is_ignored();
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
}

/// Fails unless tests may install `missing`.
#[track_caller]
pub(crate) fn assert_may_install(missing: &str) {
    let is_allowed = std::env::var("BRUIT_TEST_INSTALL").as_deref() == Ok("1");
    assert!(
        is_allowed,
        "not installed: {missing}; set BRUIT_TEST_INSTALL=1 to let the tests install what they \
         need"
    );
}

/// Makes programs available, each given as `(package, program)`, or fails the test.
#[track_caller]
pub(crate) fn require(programs: &[(&str, &str)]) {
    /// Whether the package lists have been updated. The lock also keeps two runs of apt-get apart.
    static UPDATED: Mutex<bool> = Mutex::new(false);
    assert_test_is_ignored();
    let missing = || {
        programs
            .iter()
            .filter(|(_, program)| !is_on_path(program))
            .map(|(package, _)| *package)
            .collect::<Vec<_>>()
    };
    // A program appears before its package is configured, so even a check waits for a running
    // installation.
    let mut updated = UPDATED.lock().unwrap_or_else(PoisonError::into_inner);
    let packages = missing();
    if packages.is_empty() {
        return;
    }
    assert_may_install(&packages.join(", "));
    if !*updated {
        apt_get(&["update"]);
        *updated = true;
    }
    apt_get(&[&["install", "--no-install-recommends"], &packages[..]].concat());
    assert!(
        missing().is_empty(),
        "{:?} are installed, but one of {programs:?} is not on PATH",
        missing()
    );
}

fn is_on_path(program: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .any(|folder| folder.join(program).is_file())
}

#[track_caller]
fn apt_get(args: &[&str]) {
    let mut command = Command::new("apt-get");
    command
        .args(["-qy", "-o", "DPkg::Lock::Timeout=600"])
        .args(args)
        .env("DEBIAN_FRONTEND", "noninteractive");
    if let Err(why) = run(&mut command) {
        panic!("cannot install packages; run as root, or install them yourself: {why}");
    }
}
