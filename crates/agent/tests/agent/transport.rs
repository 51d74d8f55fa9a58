//! The setting `transport`. The black-box test runs it with UDP blocked.

use crate::machine::{Machine, assert_contains, assert_exit, assert_stderr, text};
use crate::metrics::wait_for_metrics;

#[test]
fn agents_with_different_transports_share_a_link() {
    let machine = Machine::new();
    let (_a, address) = machine.start("a", &["--transport", "tcp"]);
    let (b, _) = machine.start("b", &["--join", &address]);
    machine.wait_until_ready(&["a", "b"]);
    assert_exit(&machine.run("tags --set role=web --agent a"), 0);
    for change in ["--set bruit.transport=udp", "--delete bruit.transport"] {
        assert_stderr(&machine.run(&format!("tags {change} --agent a")), 2, &["`transport`"]);
    }
    assert_contains(&text(&machine.run("members --agent b").stdout), "bruit.transport=tcp");
    b.terminate();
    wait_for_metrics(&machine, &["bruit_links 0"]);
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let machine = Machine::new();
    let multicast = machine.run("config validate --transport tcp --multicast 239.77.0.1");
    assert_stderr(&multicast, 78, &["IP multicast needs UDP"]);
    let partial = machine.run("config validate --transport tcp --membership partial");
    assert_stderr(&partial, 78, &["requires full membership"]);
    let tag = machine.run("config validate --tag bruit.transport=tcp");
    assert_stderr(&tag, 78, &["the setting `transport`"]);
}
