//! Integration tests of `bruit-kv`.

mod acks;
mod behaviour;
mod blocked_udp;
mod clocks;
mod common;
mod conformance;
mod handover;
mod handshakes;
mod merge;
mod purge;
mod sync;
mod tombstones;
