//! Integration tests of `bruit-kv`.

mod behaviour;
mod common;
mod filling;
mod laws;
