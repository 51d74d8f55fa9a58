//! The programs that the checks need.

use crate::debian::{have, run};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Debian's packages, and the program of each.
const PACKAGES: [(&str, &str); 3] = [("chromium", "chromium"), ("nodejs", "node"), ("npm", "npm")];

/// Where everything is installed; `None`, said loudly, where that cannot be done.
pub(crate) fn installed() -> Option<PathBuf> {
    static ONCE: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    match ONCE.get_or_init(install) {
        Ok(folder) => Some(folder.clone()),
        Err(why) => {
            let _ = writeln!(std::io::stderr(), "\nSKIPPED: the page in a browser: {why}\n");
            None
        }
    }
}

fn install() -> Result<PathBuf, String> {
    have(&PACKAGES)?;
    // Beside the build, not in the sources: they stay as they are.
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("page");
    std::fs::create_dir_all(&folder).map_err(|e| e.to_string())?;
    for file in ["package.json", "package-lock.json", ".npmrc"] {
        std::fs::copy(Path::new(super::HERE).join(file), folder.join(file)).map_err(|e| format!("{file}: {e}"))?;
    }
    run(Command::new("npm").args(["ci", "--prefer-offline", "--no-audit", "--no-fund"]).current_dir(&folder))?;
    Ok(folder)
}
