//! Installation of the programs that the browser tests need.

use crate::debian::{assert_may_install, require, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The required Debian packages, as `(package, program)`.
const PACKAGES: [(&str, &str); 4] = [
    ("chromium-headless-shell", "chromium-headless-shell"),
    ("nodejs", "node"),
    ("npm", "npm"),
    ("openssl", "openssl"),
];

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
    run(Command::new("npm")
        .args(["ci", "--prefer-offline", "--no-audit", "--no-fund"])
        .current_dir(&folder))
    .expect("npm ci");
    fs::copy(lock, complete).expect("a record of what is installed");
    folder
}
