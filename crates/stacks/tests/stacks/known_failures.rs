//! Faults that the manual lists as known issues, or as exceptions to a guarantee.
//!
//! Each test asserts that its fault still occurs. When the fault is fixed, invert the assertion,
//! move the test to its feature, and remove that entry.

mod missed_events;
mod reads;
