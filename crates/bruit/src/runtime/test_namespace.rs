//! Runs a unit test in a network namespace of its own.
//!
//! Many systems do not let an ordinary user create one, so these tests are ignored by default.

use std::process::Command;

const INSIDE: &str = "BRUIT_TEST_NAMESPACE";
/// Loopback, and two links on which no other host answers.
const LINKS: &str = "ip link set lo up && for i in 0 1; do ip link add eth$i type veth peer name \
                     far$i && ip link set eth$i up && ip link set far$i up; done";
/// Gives eth0 the address fd08::2 and a temporary one, which outgoing connections prefer.
pub(crate) const TEMPORARY_ADDRESS: &str = "\
    echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr &&
    echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad &&
    ip addr add fd08::2/64 dev eth0 nodad mngtmpaddr &&
    timeout 60 sh -c 'until ip addr show temporary -tentative | grep -q fd08; do sleep 0.1; done'";

/// Runs `body` in a new namespace that the shell line `setup` has prepared, by running the calling
/// test again in a child process.
///
/// # Panics
/// Panics if the namespace cannot be created, or if `body` panics.
pub(crate) async fn isolated(setup: &str, body: impl Future<Output = ()>) {
    if std::env::var_os(INSIDE).is_some() { body.await } else { run_in_child(setup) }
}

fn run_in_child(setup: &str) {
    let thread = std::thread::current();
    let test = thread.name().expect("the harness names each thread after its test");
    let script = format!("{LINKS} && {setup} && exec \"$0\" --include-ignored --exact {test}");
    let binary = std::env::current_exe().expect("the test binary");
    let child = Command::new("unshare")
        .args(["-rn", "sh", "-c", &script])
        .arg(binary)
        .env(INSIDE, "1")
        .output();
    let child = child.expect("`unshare` is installed");
    let output = String::from_utf8_lossy(&[child.stdout, child.stderr].concat()).into_owned();
    assert!(
        output.contains("running 1 test"),
        "cannot run the test in a network namespace, which needs root and `ip`: {output}"
    );
    assert!(child.status.success() && output.contains("1 passed"), "{output}");
}
