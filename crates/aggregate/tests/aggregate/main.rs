//! Integration tests of `bruit-aggregate`.

mod averaging;
mod bursts;
mod common;
mod kept;
mod laws;
mod once;
