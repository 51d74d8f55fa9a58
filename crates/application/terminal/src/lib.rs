//! What all commands of `bruit` share: exit codes, output, text tables, progress bars and files.
//!
//! Import it with `#[macro_use]`, so that its printing macros replace the standard ones.

// First, because the modules below use its macros.
#[macro_use]
pub mod output;

pub mod exit;
pub mod files;
pub mod text;
