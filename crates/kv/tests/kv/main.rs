//! Integration tests of `bruit-kv`.

mod acks;
mod behaviour;
mod clocks;
mod common;
mod handover;
mod laws;
mod sync;
