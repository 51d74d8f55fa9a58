//! Checks of the repository against the rules stated in ARCHITECTURE.md and the other documents.

mod documents;
mod imports;
mod layers;
mod licences;
mod problems;
mod repository;
mod surface;
mod tidy;
