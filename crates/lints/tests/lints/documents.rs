//! Checks that the links, paths and code examples in the documents are up to date.

use bruit_lints::{TextFile, assert_none, files_with, quoted, root};
use std::path::Path;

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

/// A data directory may hold the only copy of some keys.
#[test]
fn every_remedy_that_empties_a_data_directory_exports_it_first() {
    /// How many words before the instruction may mention the export.
    const DISTANCE: usize = 30;
    let mut careless = Vec::new();
    for file in files_with(&["md", "rs"]) {
        if !file.path.starts_with("docs/") && !file.is_source() {
            continue;
        }
        let text = file.text.to_lowercase();
        let words: Vec<&str> =
            text.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).collect();
        for at in 0..words.len() {
            let ["empty" | "emptying" | "wipe", "the" | "its" | "their" | "this", rest @ ..] =
                &words[at..]
            else {
                continue;
            };
            let context = &words[at.saturating_sub(DISTANCE)..at];
            if rest.iter().take(4).any(|word| word.starts_with("director"))
                && !context.contains(&"export")
            {
                careless.push(format!("{}: after \"{}\"", file.path, context.join(" ")));
            }
        }
    }
    assert_none("remedies that empty a data directory without an export", &careless);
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
                "features/counters.rs",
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
