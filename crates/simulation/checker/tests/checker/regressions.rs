//! The stored cases in `cases/`. Unlike a seed, a file keeps its faults when the generator changes.

use bruit_checker::case::Case;
use bruit_checker::check::verify;
use std::path::{Path, PathBuf};

#[allow(clippy::disallowed_methods, reason = "the cases are files")]
fn stored(folder: &str) -> Vec<(PathBuf, Case)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("cases").join(folder);
    let read = |path: PathBuf| {
        let case = Case::parse(&std::fs::read_to_string(&path).unwrap()).unwrap();
        (path, case)
    };
    // Git does not keep an empty folder.
    folder.read_dir().into_iter().flatten().map(|entry| read(entry.unwrap().path())).collect()
}

fn assert_passes(path: &Path, case: &Case) {
    assert_eq!(verify(case).violation, None, "bruit lab replay {}", path.display());
}

/// Asserts that a case violates the invariant with which the name of its file begins.
fn assert_fails(path: &Path, case: &Case) {
    let expected = path.file_name().unwrap().to_str().unwrap().split('-').next();
    let violated: Vec<_> =
        verify(case).violations().map(|it| format!("{:?}", it.invariant)).collect();
    let is_expected = violated.contains(&expected.unwrap().to_uppercase());
    assert!(is_expected, "violates {violated:?}: bruit lab replay {}", path.display());
}

#[test]
#[ignore = "takes minutes"]
fn cases_that_once_failed_pass() {
    let cases = stored("regressions");
    assert!(!cases.is_empty());
    for (path, case) in cases {
        assert_passes(&path, &case);
    }
}

/// Move a case to `regressions` when its cause is fixed.
#[test]
#[ignore = "any change of timing can make one pass"]
fn known_failures_still_fail() {
    for (path, case) in stored("known-failures") {
        assert_fails(&path, &case);
    }
}

#[test]
#[cfg(feature = "mutants")]
fn cases_with_a_mutant_fail_only_with_it() {
    let cases = stored("mutants");
    assert!(!cases.is_empty());
    for (path, case) in cases {
        assert_fails(&path, &case);
        assert_passes(&path, &Case { mutant: String::new(), ..case });
    }
}
