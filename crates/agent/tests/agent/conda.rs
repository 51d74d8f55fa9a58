//! Programs from conda-forge that tests need, because Debian lacks them or a feature of theirs.

use crate::debian::{may_install, run};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the path of a program on `PATH`, or else that of [`install`].
pub(crate) fn program(name: &str) -> Result<PathBuf, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|folder| folder.join(name))
        .find(|program| program.is_file())
        .map_or_else(|| install(name), Ok)
}

/// Returns the path of the program in the package of the same name, or the reason to skip the test.
///
/// # Panics
/// If installing is allowed and fails.
pub(crate) fn install(name: &str) -> Result<PathBuf, String> {
    static INSTALLING: Mutex<()> = Mutex::new(());
    let _installing = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    let prefix = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let program = prefix.join("bin").join(name);
    if !program.is_file() {
        may_install(name)?;
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
        if let Err(why) = run(install.arg(&prefix).arg(name)) {
            panic!("cannot install {name}; put micromamba on PATH, or unset BRUIT_TEST_INSTALL to skip: {why}");
        }
    }
    Ok(program)
}
