//! Runs a unit test in a network namespace of its own.

use std::io::Write;
use std::process::{Command, Output};

const INSIDE: &str = "BRUIT_TEST_NAMESPACE";
/// Loopback, and two links on which no other host answers.
const LINKS: &str = "ip link set lo up && for i in 0 1; do ip link add eth$i type veth peer name far$i && \
    ip link set eth$i up && ip link set far$i up; done";

/// Returns true inside the namespace. Outside, runs the named test again in a new namespace that the shell line `setup` has
/// prepared, checks that it passes and returns false.
pub(crate) fn isolated(test: &str, setup: &str) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let unshare = |line: &str| {
        let binary = std::env::current_exe().expect("the test binary");
        Command::new("unshare").args(["-rn", "sh", "-c", line]).arg(binary).env(INSIDE, "1").output()
    };
    if !unshare(LINKS).is_ok_and(|output| output.status.success()) {
        // Written directly, because the harness captures what a passing test prints.
        let _ = writeln!(std::io::stderr(), "\nskipped: {test}: cannot create a network namespace with veth links\n");
        return false;
    }
    let Output { status, stdout, stderr } =
        unshare(&format!("{LINKS} && {setup} && exec \"$0\" --exact {test}")).expect("unshare");
    let output = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
    assert!(status.success() && output.contains("1 passed"), "{output}");
    false
}
