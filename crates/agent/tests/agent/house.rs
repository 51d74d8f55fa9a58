//! The house rules: what ARCHITECTURE.md and the other documents claim, checked.

mod documents;
mod imports;
mod problems;
mod repository;
mod tidy;
