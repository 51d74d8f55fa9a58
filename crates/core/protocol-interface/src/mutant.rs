//! Injected bugs (mutants), used to verify that invariant checks detect them. They require the
//! `mutants` feature.

#![allow(
    clippy::disallowed_methods,
    reason = "each simulation runs on one thread, with its own mutant"
)]

#[cfg(feature = "mutants")]
mod planted {
    use std::cell::Cell;

    thread_local! {
        static PLANTED: Cell<&'static str> = const { Cell::new("") };
    }

    /// Enables the named mutant for all protocols on this thread, replacing any other. An empty
    /// name disables it.
    pub fn plant(name: &'static str) {
        PLANTED.set(name);
    }

    /// Returns whether the named mutant is enabled.
    pub fn mutant(name: &str) -> bool {
        PLANTED.get() == name
    }
}

#[cfg(feature = "mutants")]
pub use planted::{mutant, plant};

/// Returns whether the named mutant is enabled. Always `false` without the `mutants` feature.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn mutant(_name: &str) -> bool {
    false
}
