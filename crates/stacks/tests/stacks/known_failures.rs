//! The faults of `docs/known-issues.md` that are exceptions to a guarantee.
//!
//! Each test asserts that its fault still occurs. When the fault is fixed, invert the assertion,
//! move the test to its feature, and remove the entry and the exception.
#![cfg(feature = "state")]

mod missed_events;
mod reads;
