//! Faults that `docs/reference/guarantees.md` lists as exceptions to a guarantee.
//!
//! Each test asserts that its fault still occurs. When the fault is fixed, invert the assertion,
//! move the test to its feature, and remove the exception.

mod missed_events;
mod reads;
