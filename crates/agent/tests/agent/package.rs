//! The Debian package that `contrib/debian/build` makes of the binary under test.

use crate::debian::{require, require_root, run};
use crate::machine::{Machine, assert_exit, assert_stderr};
use std::process::Command;

const BUILD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/debian/build");
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/package");

/// One test, because building the package takes several seconds. At low priority it would finish
/// long after all other tests.
#[test]
#[ignore = "needs root and Debian's packaging tools"]
fn package_passes_lintian_installs_runs_and_uninstalls() {
    require_root();
    require(&[
        ("debhelper", "dh"),
        ("lintian", "lintian"),
        ("systemd", "systemd-sysusers"),
        ("curl", "curl"),
        ("iproute2", "ss"),
    ]);
    let machine = Machine::new();
    let mut build = Command::new(BUILD);
    build
        .args(["--binary", env!("CARGO_BIN_EXE_bruit"), "--out", &machine.path("with space")])
        .env("CARGO_NET_OFFLINE", "true");
    // The default, xz, would take a minute for an unoptimised binary.
    build.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    let package = run(&mut build).unwrap_or_else(|why| panic!("{why}"));
    let package = package.trim_end();

    let scratch = machine.path("scratch");
    std::fs::create_dir(&scratch).expect("a directory");
    let mut sandbox = Command::new("unshare");
    sandbox.args([
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "bash",
        &format!("{SCRIPTS}/sandbox.sh"),
    ]);
    run(sandbox.args([&scratch, package, &format!("{SCRIPTS}/lifecycle.sh")]))
        .unwrap_or_else(|why| panic!("{why}"));

    let lintian = Command::new("lintian")
        .args(["--allow-root", "--fail-on", "error,warning", package])
        .output();
    assert_exit(&lintian.expect("lintian runs"), 0);
}

#[test]
fn build_script_names_a_wrong_argument() {
    for (args, cause) in [
        (&["--binray", "x"][..], "unknown argument --binray"),
        (&["--out"], "--out needs a value"),
        (&["--binary=no-such-file"], "no-such-file is not an executable file"),
    ] {
        assert_stderr(
            &Command::new(BUILD).args(args).output().expect("the script runs"),
            2,
            &[cause],
        );
    }
}
