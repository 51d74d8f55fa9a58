//! Locates the example binaries for tests that run them.

use std::path::PathBuf;
use std::process::Command;

/// Returns the path of an example's binary. Builds it first if `cargo test` has not, as happens with `--test`.
pub(crate) fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test runs from a file");
    let profile = test.ancestors().nth(2).expect("target/PROFILE/deps/test");
    let program = profile.join("examples").join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    if !program.exists() {
        let mut build = Command::new(env!("CARGO"));
        build.args(["build", "--workspace", "--all-features", "--example", name, "--target-dir"]);
        build.arg(profile.parent().expect("target"));
        build.args(["--profile", if cfg!(debug_assertions) { "test" } else { "release" }]);
        assert!(build.status().expect("cargo runs").success(), "{name} builds");
    }
    program
}
