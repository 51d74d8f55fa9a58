//! Helpers for the tests of the repository's other files, such as manifests and alert rules.

use std::path::{Path, PathBuf};

/// Returns the root directory of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Asserts that `violations` is empty, and otherwise lists them one per line.
pub(crate) fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}
