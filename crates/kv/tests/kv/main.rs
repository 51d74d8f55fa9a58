//! Integration tests of `bruit-kv`.

mod acks;
mod behaviour;
mod clocks;
mod common;
mod conformance;
mod handover;
mod sync;
