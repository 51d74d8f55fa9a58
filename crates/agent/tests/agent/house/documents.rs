//! Documents cannot rot: what they name is there.

use super::repository::{Text, none_of, quoted, root, table, texts};
use std::collections::BTreeSet;
use std::path::Path;

const PAPER: [&str; 3] = ["clause", "our function", "our test"];
/// Clauses that there are at least: with fewer, a header has changed.
const CLAUSES: usize = 30;
const HOPS: [&str; 4] = ["hop", "file", "function", "what happens"];

/// Whether what is named is defined. Of a path the last segment counts, of `X::{a, b}` each.
fn has(defined: &BTreeSet<&str>, name: &str) -> bool {
    let last = name.rsplit("::").next().unwrap_or_default();
    last.trim_matches(['{', '}']).split(", ").all(|word| defined.contains(word))
}

/// The names of the functions, types, constants and variants of a file, or the name of a recorded story.
fn definitions(text: &Text) -> Vec<&str> {
    fn identifier(code: &str) -> (&str, &str) {
        code.split_at(code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len()))
    }
    if let Some((_, story)) = text.path.split_once("/stories/") {
        return story.strip_suffix(".txt").into_iter().collect();
    }
    let mut names = Vec::new();
    for line in text.text.lines() {
        let (first, rest) = identifier(line.trim_start());
        if line.starts_with("    ") && [",", " {", "("].iter().any(|tail| rest.starts_with(tail)) {
            names.push(first);
        }
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let items = words.windows(2).filter(|pair| matches!(pair[0], "fn" | "struct" | "enum" | "trait" | "const" | "type"));
        names.extend(items.map(|pair| identifier(pair[1]).0));
    }
    names
}

/// The headings of a page, as links name them.
fn headings(text: &str) -> impl Iterator<Item = String> {
    let heads = text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim().to_lowercase());
    heads.map(|head| head.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).collect::<String>().replace(' ', "-"))
}

#[test]
fn every_link_leads_somewhere() {
    let mut broken = Vec::new();
    for document in texts(&["md"]) {
        let folder = Path::new(&document.path).parent().expect("a folder").to_path_buf();
        for target in document.text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            if file.contains("://") {
                continue;
            }
            let file = if file.is_empty() { root().join(&document.path) } else { root().join(&folder).join(file) };
            let has = |heading| std::fs::read_to_string(&file).is_ok_and(|text| headings(&text).any(|h| h == heading));
            if !file.exists() || !heading.is_empty() && !has(heading) {
                broken.push(format!("{}: {target}", document.path));
            }
        }
    }
    none_of("a link that leads nowhere", &broken);
}

#[test]
fn every_path_that_is_named_is_there() {
    let mut missing = Vec::new();
    for document in texts(&["md"]) {
        let paths = quoted(&document.text).filter(|q| ["crates/", "docs/", ".ci/"].iter().any(|p| q.starts_with(p)));
        let absent = paths.filter(|q| !q.contains('*') && !root().join(q).exists());
        missing.extend(absent.map(|q| format!("{}: {q}", document.path)));
    }
    none_of("a path that is not there", &missing);
}

#[test]
fn every_clause_of_a_paper_has_its_function_and_its_test() {
    let code = texts(&["rs", "txt"]);
    let defined: BTreeSet<&str> = code.iter().flat_map(definitions).collect();
    let mut missing = Vec::new();
    let mut clauses = 0;
    for paper in texts(&["md"]).iter().filter(|t| t.path.starts_with("docs/papers/")) {
        for row in table(&paper.text, &PAPER) {
            clauses += 1;
            let names = row[1..3].iter().flat_map(|cell| quoted(cell));
            missing.extend(names.filter(|n| !has(&defined, n)).map(|n| format!("{}: {}: {n}", paper.path, row[0])));
        }
    }
    none_of("a function or test that is not there", &missing);
    assert!(clauses >= CLAUSES, "only {clauses} clauses found: has a header changed?");
}

#[test]
fn every_hop_of_a_packet_is_there() {
    let code = texts(&["rs"]);
    let document = std::fs::read_to_string(root().join("docs/data-flow.md")).expect("docs/data-flow.md");
    let rows = table(&document, &HOPS);
    let mut missing = Vec::new();
    for row in &rows {
        let path = quoted(row[1]).next().unwrap_or_else(|| panic!("hop {}: no file", row[0]));
        let file = code.iter().find(|t| t.path == path);
        let absent = quoted(row[2]).filter(|n| !file.is_some_and(|f| definitions(f).contains(n)));
        missing.extend(absent.map(|n| format!("hop {}: {path}: {n}", row[0])));
    }
    none_of("a hop that is not there", &missing);
    assert!(rows.len() >= 8, "only {} hops found: has the header changed?", rows.len());
}

/// A page of the manual.
fn page(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// The pages that whoever uses bruit reads.
fn manual() -> Vec<Text> {
    let of = |path: &str| path == "README.md" || path.strip_prefix("docs/").is_some_and(|rest| !rest.contains('/'));
    texts(&["md"]).into_iter().filter(|t| of(&t.path)).collect()
}

#[test]
fn the_code_of_the_manual_is_compiled() {
    let compiled = |path: &str| {
        path.contains("/examples/") || ["lib.rs", "testkit.rs"].iter().any(|f| path == format!("crates/bruit/src/{f}"))
    };
    let lines = |text: &str| -> Vec<String> {
        let bare = text.lines().map(|l| l.trim_start_matches("//!").trim());
        bare.filter(|l| !l.is_empty() && !l.starts_with('#')).map(str::to_owned).collect()
    };
    let code: Vec<Vec<String>> = texts(&["rs"]).iter().filter(|t| compiled(&t.path)).map(|t| lines(&t.text)).collect();
    let mut blocks = 0;
    for page in manual() {
        for block in page.text.split("```rust\n").skip(1).map(|b| lines(b.split("```").next().unwrap_or_default())) {
            let is_there = code.iter().any(|text| text.windows(block.len()).any(|w| w == block));
            assert!(is_there, "{} shows code that no example compiles:\n{}", page.path, block.join("\n"));
            blocks += 1;
        }
    }
    assert!(blocks >= 2, "only {blocks} blocks of code found");
}

#[test]
fn the_first_screen_installs_runs_and_tests() {
    const SCREEN: usize = 25;
    let readme = page("README.md");
    let first: Vec<&str> = readme.lines().take(SCREEN).collect();
    for command in ["git clone ", "cargo run -- demo", "cargo test --workspace"] {
        assert!(first.iter().any(|line| line.starts_with(command)), "not on the first {SCREEN} lines of README.md: {command}");
    }
}

#[test]
fn every_page_is_reached_from_the_readme() {
    // Its table leads to ARCHITECTURE.md, which has pages of its own.
    let ways = page("README.md") + &page("ARCHITECTURE.md");
    let lost = manual().into_iter().map(|t| t.path).filter(|path| path != "README.md" && !ways.contains(&format!("]({path})")));
    none_of("README.md does not lead to", &lost.collect::<Vec<_>>());
}

#[test]
fn headline_figures_are_those_of_the_benchmarks() {
    let (readme, benchmarks) = (page("README.md"), page("docs/benchmarks.md"));
    let figures = readme.split("## Figures").nth(1).and_then(|rest| rest.split("\n## ").next()).expect("figures");
    let values = figures.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").nth(1));
    let values: Vec<&str> = values.collect();
    assert!(values.len() >= 6, "{values:?}");
    let other = values.into_iter().filter(|value| !benchmarks.contains(value)).map(str::to_owned);
    none_of("docs/benchmarks.md has another figure than README.md", &other.collect::<Vec<_>>());
}
