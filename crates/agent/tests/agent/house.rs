//! Checks of the repository against the rules stated in ARCHITECTURE.md and the other documents.

mod documents;
mod fresh_seeds;
mod health_checks;
mod imports;
mod layers;
mod licences;
pub(crate) mod repository;
mod scripts;
mod surface;
mod tidy;
