//! Use of colour and drawing on terminals.

use crate::machine::{Machine, assert_exit, text};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

/// The first character of an ANSI escape sequence.
const ESCAPE: char = '\u{1b}';

/// Runs `bruit` with these arguments on a pseudo-terminal, using script(1).
fn on_terminal(machine: &Machine, words: &str, (term, no_color): (&str, &str)) -> Child {
    let mut command = Command::new("script");
    command.args(["-qec", &format!("{} {words}", env!("CARGO_BIN_EXE_bruit")), "/dev/null"]);
    command.env("XDG_RUNTIME_DIR", &machine.0).env("TERM", term).env("NO_COLOR", no_color);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("the process starts")
}

#[test]
fn log_colour_respects_term_and_no_color() {
    for (environment, coloured) in
        [(("xterm", ""), true), (("xterm", "1"), false), (("dumb", ""), false)]
    {
        let machine = Machine::new();
        let mut child = on_terminal(&machine, "agent --node a --bind 127.0.0.1:0", environment);
        let mut log = BufReader::new(child.stdout.take().expect("piped"));
        let mut output = String::new();
        while !output.contains("agent started") {
            assert_ne!(
                log.read_line(&mut output).expect("UTF-8 text"),
                0,
                "the agent exited: {output}"
            );
        }
        assert_exit(&machine.bruit(&["leave", "--agent", "a"]), 0);
        log.read_to_string(&mut output).expect("UTF-8 text");
        assert_eq!(output.contains(ESCAPE), coloured, "{environment:?}: {output}");
        assert!(child.wait().expect("the process exits").success());
    }
}

#[test]
fn the_overlay_benchmark_shows_progress_within_a_run() {
    let machine = Machine::new();
    let child =
        on_terminal(&machine, "bench overlay --virtual --nodes 20 --settle 1", ("xterm", ""));
    let output = text(&child.wait_with_output().expect("the process exits").stdout);
    assert!(output.contains("3/20 nodes joined"), "{output}");
}

#[test]
fn the_demo_draws_nothing_on_a_dumb_terminal() {
    let machine = Machine::new();
    let mut child = on_terminal(&machine, "demo --nodes 3", ("dumb", ""));
    let mut first = [0; 4096];
    let read = child.stdout.take().expect("piped").read(&mut first);
    let _ = child.kill();
    let _ = child.wait();
    let first = text(&first[..read.expect("the demo prints output")]);
    assert!(!first.is_empty() && !first.contains(ESCAPE), "{first:?}");
}
