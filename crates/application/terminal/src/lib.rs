//! What all commands of `bruit` share: exit codes, output, tables, progress bars, files, signals.
//!
//! Import it with `#[macro_use]`, so that its printing macros replace the standard ones.

// First, because the modules below use its macros.
#[macro_use]
pub mod output;

pub mod exit;
pub mod files;
pub mod signals;
pub mod text;
