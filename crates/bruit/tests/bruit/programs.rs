//! Locates the example binaries for tests that run them.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the path of an example's binary. Builds it first if it is missing or outdated, as
/// happens with `--test`.
pub(crate) fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test runs from a file");
    let profile = test.ancestors().nth(2).expect("target/PROFILE/deps/test");
    let program = profile.join("examples").join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    if !is_current(&program) {
        let mut build = Command::new(env!("CARGO"));
        build.args(["build", "--workspace", "--all-features", "--example", name, "--target-dir"]);
        build.arg(profile.parent().expect("target"));
        build.args(["--profile", if cfg!(debug_assertions) { "test" } else { "release" }]);
        // Build scripts watch the variables that cargo sets for a test, and would run again.
        for (name, _) in std::env::vars().filter(|(name, _)| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        }) {
            build.env_remove(name);
        }
        assert!(build.status().expect("cargo runs").success(), "{name} builds");
    }
    program
}

/// Returns whether a program is newer than all its sources, which cargo lists beside it as a rule
/// for make.
fn is_current(program: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let Ok(rule) = std::fs::read_to_string(program.with_extension("d")) else { return false };
    let rule = rule.replace("\\ ", "\0");
    let mut sources =
        rule.split_whitespace().skip(1).map(|source| PathBuf::from(source.replace('\0', " ")));
    sources
        .all(|source| modified(&source).is_some_and(|changed| Some(changed) <= modified(program)))
}
