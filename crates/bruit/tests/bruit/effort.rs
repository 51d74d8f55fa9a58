//! How much of a sweep over seeds, crash points or sizes a test runs: a sample, or all of it with
//! `BRUIT_TEST_EXHAUSTIVE=1`. The tests of other crates include this file.

#![allow(dead_code, reason = "no crate uses every function")]

#[allow(clippy::disallowed_methods, reason = "the variable only selects which cases run")]
pub(crate) fn is_exhaustive() -> bool {
    std::env::var_os("BRUIT_TEST_EXHAUSTIVE").is_some_and(|value| value == "1")
}

/// Returns `whole` in an exhaustive run, and otherwise `sample`.
pub(crate) fn sample_or<T>(sample: T, whole: T) -> T {
    if is_exhaustive() { whole } else { sample }
}

/// Returns all cases in an exhaustive run, and otherwise the first fifth, rounded up.
pub(crate) fn sample<T>(cases: impl IntoIterator<Item = T>) -> std::vec::IntoIter<T> {
    let mut cases = Vec::from_iter(cases);
    cases.truncate(cases.len().div_ceil(sample_or(5, 1)));
    cases.into_iter()
}
