//! Helpers that read the repository's files and parse their Markdown.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the root directory of the repository.
pub(crate) fn root() -> PathBuf {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in crates/");
    crates.parent().expect("crates/ is in the repository").to_path_buf()
}

/// A text file of the repository. `path` is relative to the root and uses forward slashes.
pub(crate) struct TextFile {
    pub(crate) path: String,
    pub(crate) text: String,
}

impl TextFile {
    /// Returns the directory below `crates/` that contains the file.
    pub(crate) fn krate(&self) -> Option<&str> {
        self.path.strip_prefix("crates/")?.split('/').next()
    }

    /// Returns whether the file is in a crate's `src/`, as opposed to its tests, examples and benches.
    pub(crate) fn is_source(&self) -> bool {
        self.path.split('/').nth(2) == Some("src")
    }
}

/// Returns every file with one of these extensions, sorted by path. Skips build output and hidden directories.
pub(crate) fn files_with(extensions: &[&str]) -> Vec<TextFile> {
    let root = root();
    let mut found = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable directory") {
            let path = entry.expect("a directory entry").path();
            let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
            if path.is_dir() {
                if !name.starts_with('.') && name != "target" {
                    folders.push(path);
                }
            } else if path.extension().and_then(|e| e.to_str()).is_some_and(|e| extensions.contains(&e)) {
                let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
                let below = path.strip_prefix(&root).expect("below the root");
                found.push(TextFile { path: below.to_string_lossy().replace('\\', "/"), text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(!found.is_empty(), "no matching files below {}", root.display());
    found
}

/// Asserts that `violations` is empty, and otherwise lists them one per line.
pub(crate) fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}

/// Returns the cells of each row of every Markdown table in `text` whose header begins with `header`.
pub(crate) fn table<'t>(text: &'t str, header: &[&str]) -> Vec<Vec<&'t str>> {
    let mut rows = Vec::new();
    let mut inside = false;
    for line in text.lines() {
        let Some(row) = line.trim().strip_prefix('|').and_then(|l| l.strip_suffix('|')) else {
            inside = false;
            continue;
        };
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        if cells.starts_with(header) {
            inside = true;
        } else if inside && !cells.iter().all(|c| c.chars().all(|c| "-: ".contains(c))) {
            rows.push(cells);
        }
    }
    rows
}

/// Returns the parts of `text` that are between backticks.
pub(crate) fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
