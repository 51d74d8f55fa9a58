//! Programs of Debian's packages, which tests install where they are missing.

use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// Runs a program; what it prints, or why it failed.
pub(crate) fn run(command: &mut Command) -> Result<String, String> {
    let out = command.stdin(Stdio::null()).output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if out.status.success() { Ok(text(&out.stdout)) } else { Err(format!("{command:?}: {}", text(&out.stderr).trim())) }
}

/// Has the programs of these packages, each with its package first, or says why it cannot.
pub(crate) fn have(programs: &[(&str, &str)]) -> Result<(), String> {
    // apt-get gives up where another one updates its lists.
    static ALONE: Mutex<()> = Mutex::new(());
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let missing = programs.iter().filter(|x| run(Command::new(x.1).arg("--version")).is_err()).map(|x| x.0);
    let missing: Vec<&str> = missing.collect();
    if !missing.is_empty() {
        run(Command::new("apt-get").args(["update", "-q"]))?;
        let install = ["install", "-qy", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=120"];
        run(Command::new("apt-get").args(install).args(&missing).env("DEBIAN_FRONTEND", "noninteractive"))?;
    }
    Ok(())
}
