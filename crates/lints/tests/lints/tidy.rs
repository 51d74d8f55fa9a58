//! Lints over the repository's files: size limits, forbidden constructs and the layout of crates
//! and tests.

use bruit_lints::{TextFile, assert_none, files_with};

/// The maximum length of a source file, chosen so that it can be read in one sitting.
const MAX_LINES: usize = 600;

/// The folder names of the crates that may perform I/O. All others receive the time and an RNG from
/// their caller and return their effects.
pub(crate) const IO_CRATES: [&str; 12] = [
    "bruit",
    "api-types",
    "tls-client",
    "http-server",
    "dashboard",
    "daemon",
    "observe",
    "terminal",
    "commands",
    "agent",
    "blackbox",
    "lints",
];

/// This file, which is exempt from [`find_anywhere`] because it contains the forbidden strings.
const THIS_FILE: &str = "crates/lints/tests/lints/tidy.rs";

/// Files in sans-I/O crates that are exempt from the ban on I/O and threads.
const EXEMPT_FILES: [&str; 2] = [
    // Keeps the enabled mutant in a thread-local. It is empty without the feature `mutants`.
    "crates/core/protocol-interface/src/mutant.rs",
    // Runs independent simulations on several threads.
    "crates/simulation/simulator/src/runner.rs",
];

/// Returns the location of each of `words` in the code of `files`, ignoring comments.
fn find_in_code(files: &[&TextFile], words: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for text in files {
        let mut code = String::new();
        for (i, line) in text.text.lines().enumerate() {
            // rustfmt breaks a long attribute after its opening parenthesis.
            if !code.ends_with('(') {
                code.clear();
            }
            code.push_str(line.split("//").next().unwrap_or_default().trim());
            found.extend(
                words
                    .iter()
                    .filter(|w| code.contains(**w))
                    .map(|w| format!("{}:{}: {w}", text.path, i + 1)),
            );
        }
    }
    found
}

/// Returns the location of each of `marks` in `files`, including comments and documents.
fn find_anywhere(files: &[TextFile], marks: &[&str]) -> Vec<String> {
    let lines =
        files.iter().flat_map(|t| t.text.lines().enumerate().map(move |(i, line)| (t, i, line)));
    lines
        .flat_map(|(t, i, line)| {
            marks
                .iter()
                .filter(|m| line.contains(**m))
                .map(move |m| format!("{}:{}: {m}", t.path, i + 1))
        })
        .filter(|found| !found.starts_with(THIS_FILE))
        .collect()
}

#[test]
fn no_unfinished_work_markers() {
    let marked = find_anywhere(
        &files_with(&["rs", "md", "toml"]),
        &["FIXME", "XXX", "TODO", "todo!(", "unimplemented!("],
    );
    assert_none("markers of unfinished work", &marked);
}

#[test]
fn no_file_is_too_long() {
    let rust = files_with(&["rs"]);
    let long =
        rust.iter().map(|t| (t, t.text.lines().count())).filter(|(_, lines)| *lines > MAX_LINES);
    assert_none(
        "at most 600 lines a file",
        &long.map(|(t, lines)| format!("{}: {lines} lines", t.path)).collect::<Vec<_>>(),
    );
}

#[test]
fn no_machine_specific_paths() {
    let mut all = files_with(&["rs", "md", "toml", "sh", "yml"]);
    all.extend(files_with(&["lock"]).into_iter().filter(|t| t.path == "Cargo.lock"));
    assert_none(
        "machine-specific paths",
        &find_anywhere(&all, &["/work/", "/root/", "/home/", "/Users/", "C:\\"]),
    );
}

/// Clippy enforces their determinism, with the lists in `clippy.toml`.
#[test]
fn sans_io_crates_disable_no_lints() {
    let rust = files_with(&["rs"]);
    let sans_io: Vec<&TextFile> = rust
        .iter()
        .filter(|t| {
            t.is_source()
                && !EXEMPT_FILES.contains(&t.path.as_str())
                && t.crate_folder_name().is_some_and(|k| !IO_CRATES.contains(&k))
        })
        .collect();
    assert!(sans_io.len() > 20, "only {} files of protocol crates found", sans_io.len());
    let escapes = [
        "clippy::disallowed",
        "allow(missing_docs",
        "allow(unused",
        "allow(dead_code",
        "allow(warnings",
    ];
    assert_none("lints disabled in a sans-I/O crate", &find_in_code(&sans_io, &escapes));
}

#[test]
fn every_crate_has_workspace_lints_metadata_and_docs() {
    let manifests = files_with(&["toml"]);
    let rust = files_with(&["rs"]);
    let mut violations = Vec::new();
    for manifest in
        manifests.iter().filter(|t| t.krate().is_some() && t.path.ends_with("/Cargo.toml"))
    {
        let folder = manifest.path.trim_end_matches("Cargo.toml");
        if !manifest.text.contains("[lints]\nworkspace = true") {
            violations.push(format!("{}: does not inherit the workspace's lints", manifest.path));
        }
        if !manifest.text.contains("license.workspace = true")
            || !manifest.text.contains("description = ")
        {
            violations.push(format!("{}: no licence or no description", manifest.path));
        }
        let page = rust.iter().find(|t| {
            [format!("{folder}src/lib.rs"), format!("{folder}src/main.rs")].contains(&t.path)
        });
        if !page.is_some_and(|t| t.text.starts_with("//! ")) {
            violations
                .push(format!("{folder}: no crate documentation at the top of lib.rs or main.rs"));
        }
    }
    let root = manifests.iter().find(|t| t.path == "Cargo.toml").expect("the workspace");
    assert!(root.text.contains("unsafe_code = \"forbid\""), "the workspace forbids unsafe code");
    assert_none("crates that break the workspace conventions", &violations);
}

/// Each additional binary must be compiled, linked and run separately, and a file that no `mod`
/// declares is never run.
#[test]
fn integration_tests_are_one_binary_per_crate() {
    /// This test needs its own binary because it measures the memory of the whole process.
    const SEPARATE_BINARY: &str = "crates/bruit/tests/flood.rs";
    let rust = files_with(&["rs"]);
    let mut violations = Vec::new();
    for text in rust.iter().filter(|t| t.path != SEPARATE_BINARY) {
        let Some((krate, path)) = text.krate().zip(text.path_in_crate()) else { continue };
        let ["tests", below @ ..] = &path.split('/').collect::<Vec<_>>()[..] else { continue };
        let main = format!("{}tests/{krate}/main.rs", text.path.trim_end_matches(path));
        let declares = |name: &str| {
            rust.iter().any(|t| t.path == main && t.text.contains(&format!("mod {name};")))
        };
        let is_in_binary = match below {
            [folder, "main.rs"] => *folder == krate,
            [folder, module, ..] => *folder == krate && declares(module.trim_end_matches(".rs")),
            _ => false,
        };
        if !is_in_binary {
            violations.push(format!("{}: make it a module of {main}", text.path));
        }
    }
    assert_none("a test outside its crate's test binary", &violations);
}

fn has_unit_tests(source: &str) -> bool {
    source.contains("#[test]") || source.contains("#[tokio::test")
}

fn has_doctests(source: &str) -> bool {
    let fences = source.lines().filter(|line| line.contains("/// ```") || line.contains("//! ```"));
    fences.step_by(2).any(|opening| !opening.ends_with("```text"))
}

/// A crate without unit tests or doctests switches their harness off, and would silently skip any
/// that are added later.
#[test]
fn no_test_is_disabled() {
    let all = files_with(&["rs", "toml"]);
    let mut violations = Vec::new();
    for manifest in all.iter().filter(|t| t.path.ends_with("/Cargo.toml")) {
        let lib = manifest
            .text
            .split("[lib]\n")
            .nth(1)
            .and_then(|rest| rest.split("\n\n").next())
            .unwrap_or_default();
        for (setting, is_present) in [
            ("test = false", has_unit_tests as fn(&str) -> bool),
            ("doctest = false", has_doctests),
        ] {
            let has_tests = |t: &&TextFile| {
                t.is_source() && t.krate() == manifest.krate() && is_present(&t.text)
            };
            if lib.lines().any(|line| line == setting) {
                violations.extend(
                    all.iter()
                        .filter(has_tests)
                        .map(|t| format!("{}: remove `{setting}` from {}", t.path, manifest.path)),
                );
            }
        }
    }
    assert_none("a test that is never run", &violations);
}

#[test]
fn forbidden_strings_are_detected() {
    let text =
        TextFile { path: "crates/x/src/y.rs".into(), text: "use std::fs; // std::thread\n".into() };
    assert_eq!(
        find_in_code(&[&text], &["std::fs", "std::thread"]),
        ["crates/x/src/y.rs:1: std::fs"]
    );
    assert_eq!(find_anywhere(&[text], &["std::thread"]), ["crates/x/src/y.rs:1: std::thread"]);
    let wrapped = TextFile { path: "y.rs".into(), text: "#[allow(\n    unused,\n)]\n".into() };
    assert_eq!(find_in_code(&[&wrapped], &["allow(unused"]), ["y.rs:2: allow(unused"]);
}

#[test]
fn every_file_of_a_page_is_served() {
    let all = files_with(&["rs", "html", "js", "css", "svg"]);
    for (folder, list) in [
        ("crates/application/dashboard/src/page/", "crates/application/dashboard/src/page.rs"),
        (
            "crates/simulation/commands/src/lab_page/",
            "crates/simulation/commands/src/lab/serve/page.rs",
        ),
    ] {
        let list = &all.iter().find(|t| t.path == list).expect(list).text;
        let files: Vec<String> = all
            .iter()
            .filter_map(|t| Some(format!("{:?}", t.path.strip_prefix(folder)?)))
            .collect();
        assert!(files.len() > 10, "{folder}: {files:?}");
        assert_none(
            "a file that is not served",
            &files.into_iter().filter(|file| !list.contains(file)).collect::<Vec<_>>(),
        );
    }
}

/// Operators filter the log by these names, so they must not change when a file moves.
#[test]
fn every_log_call_sets_its_target() {
    let rust = files_with(&["rs"]);
    let is_bare = |t: &TextFile, call| {
        t.text.split(call).skip(1).any(|rest: &str| !rest.trim_start().starts_with("target: "))
    };
    let bare = rust.iter().filter(|t| {
        t.is_source()
            && [" error!(", " warn!(", " info!(", " debug!("].iter().any(|call| is_bare(t, *call))
    });
    assert_none(
        "log calls without an explicit target",
        &bare.map(|t| t.path.clone()).collect::<Vec<_>>(),
    );
}
