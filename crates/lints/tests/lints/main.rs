//! Checks of the repository against the rules stated in ARCHITECTURE.md and the other documents.
//!
//! They need Linux, for symbolic links and Debian's programs.
#![cfg(target_os = "linux")]

#[path = "../../../agent/tests/agent/debian.rs"]
#[expect(dead_code, reason = "no lint needs root")]
mod debian;
mod documents;
mod fresh_seeds;
mod health_checks;
mod imports;
mod layers;
mod licences;
mod parts;
mod scripts;
mod tidy;
