//! Reads the repository's files and parses their Markdown, for the lints in `tests/lints`.
//!
//! `cargo test -p bruit-lints` runs them without compiling the product.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Returns the root directory of the repository.
pub fn root() -> PathBuf {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in crates/");
    crates.parent().expect("crates/ is in the repository").to_path_buf()
}

/// A text file of the repository.
pub struct TextFile {
    /// The path from the root, with forward slashes.
    pub path: String,
    /// The contents.
    pub text: String,
}

impl TextFile {
    /// Returns the name of the package that contains the file, without `bruit-`.
    pub fn krate(&self) -> Option<&'static str> {
        Some(&self.owner()?.name)
    }

    /// Returns the [folder name](folder_name) of the crate that contains the file.
    pub fn crate_folder_name(&self) -> Option<&'static str> {
        Some(folder_name(Path::new(&self.owner()?.folder)))
    }

    /// Returns the file's path from the folder of its crate.
    pub fn path_in_crate(&self) -> Option<&str> {
        self.path.strip_prefix(&self.owner()?.folder)
    }

    /// Returns whether the file is in a crate's `src/`, as opposed to its tests, examples and
    /// benches.
    pub fn is_source(&self) -> bool {
        self.path.contains("/src/")
    }

    fn owner(&self) -> Option<&'static Crate> {
        CRATES.iter().find(|krate| self.path.starts_with(&krate.folder))
    }
}

struct Crate {
    name: String,
    /// The path from the root, with a final slash.
    folder: String,
}

/// The crates below `crates/`.
static CRATES: LazyLock<Vec<Crate>> = LazyLock::new(|| {
    let mut crates = Vec::new();
    for file in files_with(&["toml"]) {
        if let Some(folder) = file.path.strip_suffix("Cargo.toml")
            && folder.starts_with("crates/")
        {
            let package = file
                .text
                .lines()
                .find_map(|line| line.strip_prefix("name = "))
                .expect("a package name");
            crates.push(Crate {
                name: short_name(package.trim_matches('"')).to_owned(),
                folder: folder.to_owned(),
            });
        }
    }
    crates
});

/// Returns the last component of a crate's folder, by which ARCHITECTURE.md refers to the crate.
pub fn folder_name(folder: &Path) -> &str {
    folder.file_name().and_then(|name| name.to_str()).expect("a folder with a name")
}

/// Returns the name of a package without its prefix, which is also the name of its test binary.
fn short_name(package: &str) -> &str {
    package.strip_prefix("bruit-").unwrap_or(package)
}

/// Returns every file with one of these extensions, sorted by path. Skips build output and hidden
/// directories.
pub fn files_with(extensions: &[&str]) -> Vec<TextFile> {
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
            } else if path
                .extension()
                .and_then(|e| e.to_str())
                .is_some_and(|e| extensions.contains(&e))
            {
                let text =
                    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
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
pub fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}

/// Returns the cells of each row of every Markdown table in `text` whose header begins with
/// `header`.
pub fn table<'t>(text: &'t str, header: &[&str]) -> Vec<Vec<&'t str>> {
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
pub fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
