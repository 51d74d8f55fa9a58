//! Integration tests of `bruit-rumor`.

mod common;
mod epidemic;
mod laws;
