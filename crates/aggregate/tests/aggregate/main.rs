//! Integration tests of `bruit-aggregate`.

mod averaging;
mod common;
mod kept;
mod laws;
mod once;
