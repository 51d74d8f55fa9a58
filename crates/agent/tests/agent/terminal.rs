//! On a terminal: what is coloured and drawn, and where not.

use crate::debian::have;
use crate::machine::{Machine, ends, skipped, text};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

/// An escape sequence begins so.
const ESCAPE: char = '\u{1b}';

/// Runs this on a terminal of its own, by script(1).
fn on_terminal(machine: &Machine, words: &str, (term, no_color): (&str, &str)) -> Child {
    let mut command = Command::new("script");
    command.args(["-qec", &format!("{} {words}", env!("CARGO_BIN_EXE_bruit")), "/dev/null"]);
    command.env("XDG_RUNTIME_DIR", &machine.0).env("TERM", term).env("NO_COLOR", no_color);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it starts")
}

#[test]
fn a_log_is_coloured_only_where_that_is_wanted() {
    if let Err(why) = have(&[("bsdutils", "script")]) {
        return skipped("a terminal", &why);
    }
    for (how, coloured) in [(("xterm", ""), true), (("xterm", "1"), false), (("dumb", ""), false)] {
        let machine = Machine::new();
        let mut child = on_terminal(&machine, "agent --node a --bind 127.0.0.1:0", how);
        let mut log = BufReader::new(child.stdout.take().expect("piped"));
        let mut said = String::new();
        while !said.contains("agent runs") {
            assert_ne!(log.read_line(&mut said).expect("text"), 0, "it has ended: {said}");
        }
        ends(&machine.bruit(&["leave", "--agent", "a"]), 0);
        log.read_to_string(&mut said).expect("text");
        assert_eq!(said.contains(ESCAPE), coloured, "{how:?}: {said}");
        assert!(child.wait().expect("it ends").success());
    }
}

#[test]
fn the_demo_draws_nothing_on_a_dumb_terminal() {
    if let Err(why) = have(&[("bsdutils", "script")]) {
        return skipped("a terminal", &why);
    }
    let machine = Machine::new();
    let mut child = on_terminal(&machine, "demo --nodes 3", ("dumb", ""));
    let mut first = [0; 4096];
    let read = child.stdout.take().expect("piped").read(&mut first);
    let _ = child.kill();
    let _ = child.wait();
    let first = text(&first[..read.expect("it says something")]);
    assert!(!first.is_empty() && !first.contains(ESCAPE), "{first:?}");
}
