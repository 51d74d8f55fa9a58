//! Runs the examples and checks their output.

use crate::programs::example;
use std::path::Path;
use std::process::Command;

fn assert_prints(name: &str, lines: &[&str]) {
    let out = Command::new(example(name)).output().expect("the example starts");
    let text = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success(), "{name}: {text}{}", String::from_utf8_lossy(&out.stderr));
    for line in lines {
        assert!(
            text.lines().any(|l| l.starts_with(line)),
            "{name} does not print {line:?}:\n{text}"
        );
    }
}

#[test]
fn two_nodes() {
    let lines = [
        "two sees member one",
        "one sees two join",
        "one receives deploy v2",
        "one sees two leave",
    ];
    assert_prints("two_nodes", &lines);
}

#[cfg(feature = "state")]
#[test]
fn custom_protocol() {
    assert_prints(
        "custom_protocol",
        &[
            "oldest version on each simulated node: [3, 3, 3, 3, 3]",
            "oldest version on real sockets: 1",
        ],
    );
}

#[test]
fn invalidation() {
    let lines = [r#"after the invalidation: {"user-18": "bob"}"#, "after a missed event: {}"];
    assert_prints("invalidation", &lines);
}

#[cfg(feature = "ring")]
#[test]
fn ring() {
    assert_prints("ring", &["user-17 belongs to ", "user-18 belongs to "]);
}

#[test]
fn testkit() {
    assert_prints("testkit", &["converged after", "leaders during the partition", "healed"]);
}

/// An example of several files must be readable in ten minutes.
#[test]
fn examples_have_at_most_80_lines_or_320_in_a_directory() {
    let entries = |folder: &Path| {
        std::fs::read_dir(folder).expect("a directory").map(|entry| entry.expect("an entry").path())
    };
    for example in entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("examples")) {
        let (files, limit) = if example.is_dir() {
            (entries(&example).collect(), 320)
        } else {
            (vec![example.clone()], 80)
        };
        let lines: usize = files
            .iter()
            .map(|file| std::fs::read_to_string(file).expect("text").lines().count())
            .sum();
        assert!(lines <= limit, "{} has {lines} lines", example.display());
    }
}
