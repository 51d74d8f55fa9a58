//! Lints the repository's shell scripts.

use crate::debian::require;
use bruit_lints::root;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the shell scripts below `folder`. Most have no extension, so they are recognised by
/// their first line.
fn scripts(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a readable directory") {
        let path = entry.expect("a directory entry").path();
        if !path.is_dir() {
            let first = std::fs::File::open(&path)
                .ok()
                .and_then(|file| BufReader::new(file).lines().next()?.ok());
            found.extend(
                first.filter(|line| line.starts_with("#!") && line.ends_with("sh")).map(|_| path),
            );
        } else if ![".git", "corpus", "node_modules", "target"]
            .iter()
            .any(|name| path.ends_with(name))
        {
            found.extend(scripts(&path));
        }
    }
    found
}

#[test]
#[ignore = "needs shellcheck"]
fn shell_scripts_pass_shellcheck() {
    require(&[("shellcheck", "shellcheck")]);
    let scripts = scripts(&root());
    assert!(scripts.contains(&root().join(".ci/run")), "{scripts:?}");
    let mut shellcheck = Command::new("shellcheck");
    shellcheck.arg("--external-sources").args(scripts).current_dir(root());
    let out = shellcheck.output().expect("shellcheck runs");
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&[out.stdout, out.stderr].concat())
    );
}
