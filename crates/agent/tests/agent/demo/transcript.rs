//! The story that the demo prints to a pipe.

use crate::machine::{Agent, assert_contains_all};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

#[test]
#[expect(clippy::disallowed_methods, reason = "the stall is the fault that is injected")]
fn a_stalled_demo_tells_its_story_and_succeeds() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bruit"));
    command.args(["demo", "--nodes", "3"]).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the demo starts");
    let output = BufReader::new(child.stdout.take().expect("piped"));
    let demo = Agent::of(child);
    let mut story = String::new();
    for line in output.lines().map_while(Result::ok) {
        assert!(line.len() <= 80, "{line}");
        if line.starts_with("An event spreads") {
            // Once the scene has begun, stall it beyond its time limit and that of the next.
            std::thread::sleep(Duration::from_millis(50));
            demo.signal("-STOP");
            std::thread::sleep(Duration::from_secs(3));
            demo.signal("-CONT");
        }
        story.extend([line.trim(), " "]);
    }
    assert_eq!(demo.wait().0.code(), Some(0), "{story}");
    assert_contains_all(
        &story,
        &[
            "A node crashes, and its peers detect the failure. n2 stopped answering probes",
            "That is SWIM, which finished after ",
            "14 of 14 scenes reached their goal",
            "--http",
        ],
    );
}
