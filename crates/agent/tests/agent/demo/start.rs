//! When the demo starts its scenes.

use super::{Demo, discard};
use crate::machine::Agent;
use crate::wait::{Deadline, poll};
use std::io::{Read, Write};
use std::process::{ChildStdin, Command, Stdio};

/// Starts the demo on a pseudo-terminal, and asserts that it offers its page and waits. Returns the
/// demo and its keyboard.
fn waiting_demo() -> (Demo, ChildStdin) {
    let mut script = Command::new("script");
    script.args(["-qec", r#"stty rows 24 cols 80; exec "$BRUIT" demo --nodes 3"#, "/dev/null"]);
    script.env("BRUIT", env!("CARGO_BIN_EXE_bruit")).env("TERM", "xterm").env("SHELL", "/bin/sh");
    let mut child =
        script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("script(1) starts");
    let keyboard = child.stdin.take().expect("piped");
    let mut output = child.stdout.take().expect("piped");
    let process = Agent::of(child);

    let deadline = Deadline::new();
    let mut screen = String::new();
    while !screen.contains("Enter.") {
        deadline.check(screen.escape_debug());
        let mut buffer = [0; 4096];
        let length = output.read(&mut buffer).expect("the terminal's output");
        assert_ne!(length, 0, "the demo exited: {screen:?}");
        screen.push_str(&String::from_utf8_lossy(&buffer[..length]));
    }
    discard(output);
    let at = screen
        .split("http://")
        .nth(1)
        .and_then(|rest| rest.split('/').next())
        .expect("the page's address");
    let demo = Demo { _process: process, at: at.to_owned() };
    // A demo that does not wait begins `join` before it answers its first request.
    assert_eq!(demo.picture()["caption"]["step"], "start");
    (demo, keyboard)
}

#[test]
fn on_a_terminal_enter_starts_the_scenes_and_earlier_keys_are_ignored() {
    let (demo, mut keyboard) = waiting_demo();
    keyboard.write_all(b"k\r").expect("the keys are sent");
    assert_eq!(demo.wait_for_scene("join"), "3 of 3 nodes are alive in every view");
}

#[test]
fn on_a_terminal_opening_the_page_starts_the_scenes() {
    let (demo, _keyboard) = waiting_demo();
    demo.raw("GET", "/", "");
    demo.wait_for_scene("join");
}

#[test]
fn on_a_terminal_a_page_that_reconnects_starts_the_scenes() {
    let (demo, _keyboard) = waiting_demo();
    let _stream = demo.stream("");
    demo.wait_for_scene("join");
}

/// Plays `step` during the tour, and returns the scene that follows it.
fn scene_after(demo: &Demo, step: &str) -> serde_json::Value {
    let captions = demo.stream("").filter(|item| item["kind"] == "caption");
    demo.execute("play", serde_json::json!({ "step": step }));
    let steps = captions.map(|item| item["step"].clone());
    steps.skip_while(|name| name != step).find(|name| name != step).expect("another scene")
}

#[test]
fn on_a_terminal_pause_and_resume_wait_for_a_click() {
    let (demo, _keyboard) = waiting_demo();
    assert_eq!(scene_after(&demo, "restart"), "cut");
    assert_eq!(scene_after(&demo, "pause"), "resume");
}

#[test]
fn on_a_terminal_the_tour_announces_the_scenes_that_it_skips() {
    let (demo, _keyboard) = waiting_demo();
    demo.execute("play", serde_json::json!({ "step": "restart" }));
    let story = || demo.raw("GET", "/story.json", "").1;
    poll("the notice", story, |story| story.contains("skips pause and resume"));
}

#[test]
fn without_a_terminal_the_tour_includes_pause() {
    assert_eq!(scene_after(&Demo::with_options(&["--nodes", "3"]), "restart"), "pause");
}

#[test]
fn fault_before_the_scenes_is_injected_into_a_joined_cluster() {
    let (demo, _keyboard) = waiting_demo();
    demo.execute("kill", serde_json::json!({ "node": "n1" }));
    demo.until("n1 is dead", |picture| {
        ["n2", "n3"].iter().all(|by| picture["views"][by]["n1"]["status"] == "dead")
    });
}

#[test]
fn without_a_terminal_the_scenes_start_by_themselves() {
    Demo::with_options(&["--nodes", "3"]).wait_for_scene("join");
}
