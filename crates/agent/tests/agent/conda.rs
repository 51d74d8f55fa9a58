//! Programs from conda-forge that tests need, because Debian lacks them or a feature of theirs.

use crate::debian::{assert_may_install, assert_test_is_ignored, run};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the path of a program on `PATH`, or else that of [`install`].
pub(crate) fn program(name: &str) -> PathBuf {
    assert_test_is_ignored();
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|folder| folder.join(name))
        .find(|program| program.is_file())
        .unwrap_or_else(|| install(name, name))
}

/// Returns the path of the program `name` in `package`, or fails the test.
pub(crate) fn install(package: &str, name: &str) -> PathBuf {
    static INSTALLING: Mutex<()> = Mutex::new(());
    assert_test_is_ignored();
    let _installing = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    let prefix = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let program = prefix.join("bin").join(name);
    if !program.is_file() {
        assert_may_install(name);
        let mut install = Command::new("micromamba");
        install.args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel",
            "conda-forge",
            "--prefix",
        ]);
        if let Err(why) = run(install.arg(&prefix).arg(package)) {
            panic!("cannot install {name}; put micromamba on PATH: {why}");
        }
    }
    program
}
