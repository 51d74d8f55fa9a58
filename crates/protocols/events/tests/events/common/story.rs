//! Golden traces: recorded output that turns a change in protocol behaviour into a reviewable diff.

#![allow(dead_code, unreachable_pub)]
#![allow(
    clippy::disallowed_methods,
    reason = "tests read their golden traces, and rewrite them on request"
)]

use std::path::{Path, PathBuf};

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stories").join(name).with_extension("txt")
}

/// Like [`check`], for a table of which a sample has only some rows.
pub fn check_rows(name: &str, table: &str, is_complete: bool) {
    if is_complete {
        return check(name, table);
    }
    let recorded = std::fs::read_to_string(path(name)).unwrap_or_default();
    for row in table.lines() {
        assert!(
            recorded.lines().any(|line| line == row),
            "golden table {name} lacks the row\n  {row}\nset BRUIT_TEST_EXHAUSTIVE=1 and \
             UPDATE_STORIES=1 to update it"
        );
    }
}

/// Compares `text` with `tests/stories/{name}.txt`. If `UPDATE_STORIES=1` is set, rewrites the file
/// first.
pub fn check(name: &str, text: &str) {
    let path = path(name);
    if std::env::var("UPDATE_STORIES").is_ok_and(|v| v == "1") {
        std::fs::write(&path, text).expect("the golden trace is writable");
    }
    let recorded = std::fs::read_to_string(&path).unwrap_or_default();
    if let Some((n, (old, new))) =
        recorded.lines().zip(text.lines()).enumerate().find(|(_, (old, new))| old != new)
    {
        panic!(
            "golden trace {name}, line {}:\n  expected {old}\n  actual   {new}\nset \
             UPDATE_STORIES=1 to update it",
            n + 1
        );
    }
    assert_eq!(
        recorded.lines().count(),
        text.lines().count(),
        "golden trace {name} differs in length; set UPDATE_STORIES=1 to update it"
    );
}
