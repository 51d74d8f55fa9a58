//! Invariants that are absences: what must not be in the repository, and is not.

use super::repository::{Text, none_of, texts};

/// The longest a source file may be, in lines: what one still reads in a sitting.
const MAX_LINES: usize = 600;

/// The crates that meet the real world. All others are told the time, handed their dice and lend their effects.
pub(crate) const REAL: [&str; 6] = ["bruit", "http", "observer", "daemon", "agent", "blackbox"];

/// This file names what must not be named.
const THIS: &str = "crates/agent/tests/agent/house/tidy.rs";

/// Files below the drivers that may do what others there may not.
const EXCEPT: [&str; 2] = [
    // Plants faults for the checkers, per thread; empty without the feature `mutants`.
    "crates/proto/src/mutant.rs",
    // Runs whole worlds side by side, which share nothing.
    "crates/sim/src/runner.rs",
];

/// Finds `words` in the code of `of`, its comments left out, and says where.
fn words(of: &[&Text], words: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for text in of {
        for (i, line) in text.text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            found.extend(words.iter().filter(|w| code.contains(**w)).map(|w| format!("{}:{}: {w}", text.path, i + 1)));
        }
    }
    found
}

/// Finds `marks` anywhere in `of`, comments and documents included.
fn marks(of: &[Text], marks: &[&str]) -> Vec<String> {
    let lines = of.iter().flat_map(|t| t.text.lines().enumerate().map(move |(i, line)| (t, i, line)));
    lines
        .flat_map(|(t, i, line)| marks.iter().filter(|m| line.contains(**m)).map(move |m| format!("{}:{}: {m}", t.path, i + 1)))
        .filter(|found| !found.starts_with(THIS))
        .collect()
}

#[test]
fn nothing_is_unfinished() {
    let marked = marks(&texts(&["rs", "md", "toml"]), &["FIXME", "XXX", "TODO", "todo!(", "unimplemented!("]);
    none_of("an unfinished place", &marked);
}

#[test]
fn no_file_is_too_long() {
    let rust = texts(&["rs"]);
    let long = rust.iter().map(|t| (t, t.text.lines().count())).filter(|(_, lines)| *lines > MAX_LINES);
    none_of("at most 600 lines a file", &long.map(|(t, lines)| format!("{}: {lines} lines", t.path)).collect::<Vec<_>>());
}

#[test]
fn no_machine_is_named() {
    let mut all = texts(&["rs", "md", "toml", "sh", "yml"]);
    all.extend(texts(&["lock"]).into_iter().filter(|t| t.path == "Cargo.lock"));
    none_of("a path of somebody's machine", &marks(&all, &["/work/", "/root/", "/home/", "/Users/", "C:\\"]));
}

#[test]
fn protocols_meet_no_real_world() {
    let rust = texts(&["rs"]);
    let pure: Vec<&Text> = rust
        .iter()
        .filter(|t| t.is_source() && !EXCEPT.contains(&t.path.as_str()) && t.krate().is_some_and(|k| !REAL.contains(&k)))
        .collect();
    assert!(pure.len() > 20, "only {} files of protocol crates found", pure.len());
    let banned = [
        "HashMap",
        "HashSet",
        "RandomState",
        "std::time::Instant",
        "SystemTime",
        "std::net::Udp",
        "std::net::Tcp",
        "std::fs",
        "std::thread",
        "std::env",
        "std::process",
        "tokio",
        "println!",
        "static mut",
        "thread_local!",
        "getrandom",
    ];
    none_of("a clock, dice, I/O, a thread or hash order below the drivers", &words(&pure, &banned));
    let escapes = ["clippy::disallowed", "allow(missing_docs", "allow(unused", "allow(dead_code", "allow(warnings"];
    none_of("a rule switched off below the drivers", &words(&pure, &escapes));
}

#[test]
fn every_crate_takes_the_rules_and_has_a_page() {
    let manifests = texts(&["toml"]);
    let rust = texts(&["rs"]);
    let mut offences = Vec::new();
    for manifest in manifests.iter().filter(|t| t.krate().is_some() && t.path.ends_with("/Cargo.toml")) {
        let folder = manifest.path.trim_end_matches("Cargo.toml");
        if !manifest.text.contains("[lints]\nworkspace = true") {
            offences.push(format!("{}: does not take the workspace's lints", manifest.path));
        }
        if !manifest.text.contains("license.workspace = true") || !manifest.text.contains("description = ") {
            offences.push(format!("{}: no licence or no description", manifest.path));
        }
        let page = rust.iter().find(|t| [format!("{folder}src/lib.rs"), format!("{folder}src/main.rs")].contains(&t.path));
        if !page.is_some_and(|t| t.text.starts_with("//! ")) {
            offences.push(format!("{folder}: no page at the top of lib.rs or main.rs"));
        }
    }
    let root = manifests.iter().find(|t| t.path == "Cargo.toml").expect("the workspace");
    assert!(root.text.contains("unsafe_code = \"forbid\""), "the workspace forbids unsafe code");
    none_of("a crate outside the rules", &offences);
}

/// Each further binary is compiled, linked and run by itself, and a file that no `mod` names is never run.
#[test]
fn integration_tests_are_one_binary_per_crate() {
    /// Measures the memory of its whole process.
    const ALONE: &str = "crates/bruit/tests/flood.rs";
    let rust = texts(&["rs"]);
    let mut offences = Vec::new();
    for text in rust.iter().filter(|t| t.path != ALONE) {
        let ["crates", krate, "tests", below @ ..] = &text.path.split('/').collect::<Vec<_>>()[..] else { continue };
        let main = format!("crates/{krate}/tests/{krate}/main.rs");
        let declares = |name: &str| rust.iter().any(|t| t.path == main && t.text.contains(&format!("mod {name};")));
        let is_in_binary = match below {
            [folder, "main.rs"] => folder == krate,
            [folder, module, ..] => folder == krate && declares(module.trim_end_matches(".rs")),
            _ => false,
        };
        if !is_in_binary {
            offences.push(format!("{}: make it a module of {main}", text.path));
        }
    }
    none_of("a test outside its crate's test binary", &offences);
}

fn has_unit_tests(source: &str) -> bool {
    source.contains("#[test]") || source.contains("#[tokio::test")
}

fn has_doctests(source: &str) -> bool {
    let fences = source.lines().filter(|line| line.contains("/// ```") || line.contains("//! ```"));
    fences.step_by(2).any(|opening| !opening.ends_with("```text"))
}

/// A crate without unit tests or doctests switches their harness off, and would silently skip any that are added later.
#[test]
fn no_test_is_switched_off() {
    let all = texts(&["rs", "toml"]);
    let mut offences = Vec::new();
    for manifest in all.iter().filter(|t| t.path.ends_with("/Cargo.toml")) {
        let lib = manifest.text.split("[lib]\n").nth(1).and_then(|rest| rest.split("\n\n").next()).unwrap_or_default();
        for (setting, is_present) in [("test = false", has_unit_tests as fn(&str) -> bool), ("doctest = false", has_doctests)] {
            let has_tests = |t: &&Text| t.is_source() && t.krate() == manifest.krate() && is_present(&t.text);
            if lib.lines().any(|line| line == setting) {
                offences.extend(
                    all.iter().filter(has_tests).map(|t| format!("{}: remove `{setting}` from {}", t.path, manifest.path)),
                );
            }
        }
    }
    none_of("a test that is never run", &offences);
}

#[test]
fn what_is_absent_would_be_seen() {
    let text = Text { path: "crates/x/src/y.rs".into(), text: "use std::fs; // std::thread\n".into() };
    assert_eq!(words(&[&text], &["std::fs", "std::thread"]), ["crates/x/src/y.rs:1: std::fs"]);
    assert_eq!(marks(&[text], &["std::thread"]), ["crates/x/src/y.rs:1: std::thread"]);
}

#[test]
fn every_file_of_a_page_is_served() {
    let all = texts(&["rs", "html", "js", "css", "svg"]);
    for (folder, list) in [
        ("crates/observer/src/page/", "crates/observer/src/page.rs"),
        ("crates/agent/src/lab_page/", "crates/agent/src/lab/serve/page.rs"),
    ] {
        let list = &all.iter().find(|t| t.path == list).expect(list).text;
        let files: Vec<String> = all.iter().filter_map(|t| Some(format!("{:?}", t.path.strip_prefix(folder)?))).collect();
        assert!(files.len() > 10, "{folder}: {files:?}");
        none_of("a file that is not served", &files.into_iter().filter(|file| !list.contains(file)).collect::<Vec<_>>());
    }
}

/// Operators filter the log by these names, so they must not change when a file moves.
#[test]
fn every_line_of_the_log_names_its_target() {
    let rust = texts(&["rs"]);
    let is_bare = |t: &Text, call| t.text.split(call).skip(1).any(|rest: &str| !rest.trim_start().starts_with("target: "));
    let bare = rust
        .iter()
        .filter(|t| t.is_source() && [" error!(", " warn!(", " info!(", " debug!("].iter().any(|call| is_bare(t, *call)));
    none_of("logs under its module's path", &bare.map(|t| t.path.clone()).collect::<Vec<_>>());
}
