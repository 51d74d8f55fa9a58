//! Installation of the programs that the browser tests need.

use crate::debian::{have, may_install, run, skipped};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The required Debian packages, as `(package, program)`.
const PACKAGES: [(&str, &str); 4] =
    [("chromium-headless-shell", "chromium-headless-shell"), ("nodejs", "node"), ("npm", "npm"), ("openssl", "openssl")];

/// Installs the tools once and returns their directory. If that is not allowed, reports the test as skipped and returns `None`.
pub(crate) fn installed() -> Option<PathBuf> {
    static ONCE: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    match ONCE.get_or_init(install) {
        Ok(folder) => Some(folder.clone()),
        Err(why) => {
            skipped("the page in a browser", why);
            None
        }
    }
}

fn install() -> Result<PathBuf, String> {
    have(&PACKAGES)?;
    // Install into the build directory, so that the source tree is not modified.
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("page");
    let (lock, complete) = (Path::new(super::TEST_DIR).join("package-lock.json"), folder.join("installed-lock.json"));
    if fs::read(&complete).ok() == Some(fs::read(&lock).expect("the lock file")) {
        return Ok(folder);
    }
    may_install("the npm packages of the browser tests")?;
    fs::create_dir_all(&folder).expect("a directory");
    for file in ["package.json", "package-lock.json", ".npmrc"] {
        fs::copy(Path::new(super::TEST_DIR).join(file), folder.join(file)).expect(file);
    }
    run(Command::new("npm").args(["ci", "--prefer-offline", "--no-audit", "--no-fund"]).current_dir(&folder)).expect("npm ci");
    fs::copy(lock, complete).expect("a record of what is installed");
    Ok(folder)
}
