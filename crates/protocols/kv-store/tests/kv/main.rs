//! Integration tests of `bruit-kv`.

mod acks;
mod behaviour;
mod blocked_udp;
mod clocks;
mod common;
mod conformance;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod handover;
mod handshakes;
mod merge;
mod mirror;
mod purge;
mod sync;
mod tombstones;
