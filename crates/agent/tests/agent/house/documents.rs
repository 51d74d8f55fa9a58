//! Checks that the links, paths, functions and code examples in the documents are up to date.

use super::repository::{TextFile, assert_none, files_with, quoted, root, table};
use std::collections::BTreeSet;
use std::path::Path;

const PAPER_HEADER: [&str; 3] = ["clause", "our function", "our test"];
/// A lower bound on the number of clauses. Finding fewer means that a table header has changed, or
/// that a note has moved.
const MIN_CLAUSES: usize = 220;
const HOPS_HEADER: [&str; 4] = ["hop", "file", "function", "what happens"];

/// Returns whether `name` is defined. Only the last segment of a path is checked; for `X::{a, b}`,
/// both `a` and `b` are.
fn has(defined: &BTreeSet<&str>, name: &str) -> bool {
    let last = name.rsplit("::").next().unwrap_or_default();
    last.trim_matches(['{', '}']).split(", ").all(|word| defined.contains(word))
}

/// Returns the names of the functions, types, constants and variants in a source file, or the name
/// of a golden trace.
fn definitions(text: &TextFile) -> Vec<&str> {
    fn identifier(code: &str) -> (&str, &str) {
        code.split_at(code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len()))
    }
    if let Some((_, trace)) = text.path.split_once("/stories/") {
        return trace.strip_suffix(".txt").into_iter().collect();
    }
    let mut names = Vec::new();
    for line in text.text.lines() {
        let (first, rest) = identifier(line.trim_start());
        if line.starts_with("    ") && [",", " {", "("].iter().any(|tail| rest.starts_with(tail)) {
            names.push(first);
        }
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let items = words.windows(2).filter(|pair| {
            matches!(pair[0], "fn" | "struct" | "enum" | "trait" | "const" | "type")
        });
        names.extend(items.map(|pair| identifier(pair[1]).0));
    }
    names
}

/// Returns the link anchors of the headings in a Markdown page.
fn headings(text: &str) -> impl Iterator<Item = String> {
    let heads = text
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim().to_lowercase());
    heads.map(|head| {
        head.chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c))
            .collect::<String>()
            .replace(' ', "-")
    })
}

#[test]
fn every_link_resolves() {
    let mut broken = Vec::new();
    for document in files_with(&["md"]) {
        let folder = Path::new(&document.path).parent().expect("a directory").to_path_buf();
        for target in document.text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            if file.contains("://") {
                continue;
            }
            let file = if file.is_empty() {
                root().join(&document.path)
            } else {
                root().join(&folder).join(file)
            };
            let has = |heading| {
                std::fs::read_to_string(&file)
                    .is_ok_and(|text| headings(&text).any(|h| h == heading))
            };
            if !file.exists() || !heading.is_empty() && !has(heading) {
                broken.push(format!("{}: {target}", document.path));
            }
        }
    }
    assert_none("broken links", &broken);
}

#[test]
fn every_mentioned_path_exists() {
    let mut missing = Vec::new();
    for document in files_with(&["md"]) {
        let paths = quoted(&document.text)
            .filter(|q| ["crates/", "docs/", ".ci/"].iter().any(|p| q.starts_with(p)));
        let absent = paths.filter(|q| !q.contains('*') && !root().join(q).exists());
        missing.extend(absent.map(|q| format!("{}: {q}", document.path)));
    }
    assert_none("paths that do not exist", &missing);
}

#[test]
fn every_page_that_code_or_settings_name_exists() {
    let mut missing = Vec::new();
    for file in files_with(&["rs", "sh", "toml", "yml", "yaml"]) {
        let words = file.text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-".contains(c));
        for page in words.map(|word| word.trim_end_matches('.')) {
            if page.starts_with("docs/") && page.ends_with(".md") && !root().join(page).exists() {
                missing.push(format!("{}: {page}", file.path));
            }
        }
    }
    assert_none("pages that do not exist", &missing);
}

/// A crate has one note in `PAPER.md`, or several in `papers/`.
fn is_note_on_paper(text: &TextFile) -> bool {
    text.path_in_crate().is_some_and(|path| path == "PAPER.md" || path.starts_with("papers/"))
}

#[test]
fn every_paper_clause_names_existing_function_and_test() {
    let code = files_with(&["rs", "txt"]);
    let defined: BTreeSet<&str> = code.iter().flat_map(definitions).collect();
    let mut missing = Vec::new();
    let mut clauses = 0;
    for paper in files_with(&["md"]).iter().filter(|t| is_note_on_paper(t)) {
        for row in table(&paper.text, &PAPER_HEADER) {
            clauses += 1;
            let names = row[1..3].iter().flat_map(|cell| quoted(cell));
            missing.extend(
                names
                    .filter(|n| !has(&defined, n))
                    .map(|n| format!("{}: {}: {n}", paper.path, row[0])),
            );
        }
    }
    assert_none("functions or tests that do not exist", &missing);
    assert!(clauses >= MIN_CLAUSES, "only {clauses} clauses found: has a header changed?");
}

#[test]
fn every_data_flow_hop_names_existing_function() {
    let code = files_with(&["rs"]);
    let document = std::fs::read_to_string(root().join("docs/internals/data-flow.md"))
        .expect("docs/internals/data-flow.md");
    let rows = table(&document, &HOPS_HEADER);
    let mut missing = Vec::new();
    for row in &rows {
        let path = quoted(row[1]).next().unwrap_or_else(|| panic!("hop {}: no file", row[0]));
        let file = code.iter().find(|t| t.path == path);
        let absent = quoted(row[2]).filter(|n| !file.is_some_and(|f| definitions(f).contains(n)));
        missing.extend(absent.map(|n| format!("hop {}: {path}: {n}", row[0])));
    }
    assert_none("functions that do not exist in the file of their hop", &missing);
    assert!(rows.len() >= 8, "only {} hops found: has the header changed?", rows.len());
}

/// Reads a file, given its path from the repository root.
fn page(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Returns README.md and the pages in `docs/`.
fn manual() -> Vec<TextFile> {
    let is_user_page = |path: &str| path == "README.md" || path.starts_with("docs/");
    files_with(&["md"]).into_iter().filter(|t| is_user_page(&t.path)).collect()
}

#[test]
fn rust_blocks_of_the_manual_are_compiled() {
    let compiled = |path: &str| {
        path.contains("/examples/")
            || [
                "lib.rs",
                "testkit.rs",
                "features/kv.rs",
                "features/query.rs",
                "features/rotation.rs",
                "features/service.rs",
                "features/state.rs",
            ]
            .iter()
            .any(|f| path == format!("crates/bruit/src/{f}"))
    };
    let lines = |text: &str| -> Vec<String> {
        let bare = text.lines().map(|l| l.trim_start_matches("//!").trim());
        bare.filter(|l| !l.is_empty() && !l.starts_with('#')).map(str::to_owned).collect()
    };
    let code: Vec<Vec<String>> =
        files_with(&["rs"]).iter().filter(|t| compiled(&t.path)).map(|t| lines(&t.text)).collect();
    let mut blocks = 0;
    for page in manual() {
        for block in page
            .text
            .split("```rust\n")
            .skip(1)
            .map(|b| lines(b.split("```").next().unwrap_or_default()))
        {
            let is_compiled = code.iter().any(|text| text.windows(block.len()).any(|w| w == block));
            assert!(
                is_compiled,
                "{} shows code that no example compiles:\n{}",
                page.path,
                block.join("\n")
            );
            blocks += 1;
        }
    }
    assert!(blocks >= 2, "only {blocks} blocks of code found");
}

#[test]
fn every_page_is_linked_from_the_index() {
    let index = page("docs/README.md");
    let pages =
        manual().into_iter().filter_map(|t| t.path.strip_prefix("docs/").map(str::to_owned));
    let unlinked =
        pages.filter(|name| name != "README.md" && !index.contains(&format!("]({name})")));
    assert_none("pages that docs/README.md does not link to", &unlinked.collect::<Vec<_>>());
}
