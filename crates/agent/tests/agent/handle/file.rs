//! The encodings and spellings of a file of handlers.

use super::Process;
use crate::machine::{Machine, assert_stderr, start_one};

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| c as u8).collect()
}

#[test]
fn encodings_and_spellings_of_the_settings_are_accepted() {
    let (machine, _a) = start_one(&[]);
    let text = r#"# Jürgen
        [Handlers.list]
        filter = ["member-join", "user"]
        command = ["echo", 5, 1.10]
        queue = "1_000"
        Timeout = "5 minutes"
        max-age = "1h"
        skipLate = "true"
        [Handlers.word]
        filter = "member-join"
        command = "cat"
        queue = 0x10
        skip_late = "no"
    "#;
    let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes().to_vec(), utf16] {
        machine.write("handle.out", "");
        let path = machine.write("handlers.toml", bytes);
        let handler = Process::handle(&machine, &["--file", &path], &[]);
        handler.wait_for_output("5 1.10\n");
        handler.wait_for_output("127.0.0.1");
    }
}

#[test]
fn ambiguous_and_invalid_values_are_refused_with_their_line() {
    let machine = Machine::new();
    for (fields, cause) in [
        ("command = ['echo', 'Jürgen']", "line 3 is not valid text"),
        ("command = ['echo', 0x10]", "line 3: command: expected a list of strings, each in quotes"),
        ("command = 'echo a'", "without a shell"),
        ("command = 'true'\nqueue = 'many'", "line 4: queue: `many` is not a whole number"),
        ("command = 'true'\nqueue = '0'", "must be 1 to 65536"),
        ("command = 'true'\ntimeout = 10", "10s for seconds"),
        ("command = 'true'\ntimeout = '0s'", "greater than zero"),
        ("command = 'true'\nmax_age = '1s'\nmax-age = '2s'", "set twice"),
        ("", "missing field `command`"),
    ] {
        let text = format!("[handlers.a]\nfilter = 'user'\n{fields}");
        let path = machine.write("handlers.toml", latin1(&text));
        assert_stderr(&machine.bruit(&["handle", "--file", &path]), 78, &[cause]);
    }
}
