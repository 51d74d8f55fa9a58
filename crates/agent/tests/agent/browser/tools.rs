//! Installation of the programs that the browser tests need.

use crate::conda;
use crate::debian::{assert_may_install, require, run};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The required Debian packages, as `(package, program)`.
const PACKAGES: [(&str, &str); 2] =
    [("chromium-headless-shell", "chromium-headless-shell"), ("openssl", "openssl")];
/// The oldest Node that Playwright accepts. Debian 12 has Node 18.
const MIN_NODE_VERSION: u32 = 20;

/// Returns a command that finds a recent Node: that of the system, or else one from conda-forge.
pub(crate) fn with_node(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    if system_node_version().is_none_or(|version| version < MIN_NODE_VERSION) {
        let node = conda::install(&format!("nodejs>={MIN_NODE_VERSION}"), "node");
        let folder = node.parent().expect("a directory").display();
        command.env("PATH", format!("{folder}:{}", std::env::var("PATH").unwrap_or_default()));
    }
    command
}

fn system_node_version() -> Option<u32> {
    let version = run(Command::new("node").arg("--version")).ok()?;
    version.strip_prefix('v')?.split('.').next()?.parse().ok()
}

/// Installs the tools once and returns their directory.
pub(crate) fn installed() -> PathBuf {
    static ONCE: OnceLock<PathBuf> = OnceLock::new();
    ONCE.get_or_init(install).clone()
}

fn install() -> PathBuf {
    require(&PACKAGES);
    // Install into the build directory, so that the source tree is not modified.
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("page");
    let (lock, complete) =
        (Path::new(super::TEST_DIR).join("package-lock.json"), folder.join("installed-lock.json"));
    if fs::read(&complete).ok() == Some(fs::read(&lock).expect("the lock file")) {
        return folder;
    }
    assert_may_install("the npm packages of the browser tests");
    fs::create_dir_all(&folder).expect("a directory");
    for file in ["package.json", "package-lock.json", ".npmrc"] {
        fs::copy(Path::new(super::TEST_DIR).join(file), folder.join(file)).expect(file);
    }
    run(with_node("npm")
        .args(["ci", "--prefer-offline", "--no-audit", "--no-fund"])
        .current_dir(&folder))
    .expect("npm ci");
    fs::copy(lock, complete).expect("a record of what is installed");
    folder
}
