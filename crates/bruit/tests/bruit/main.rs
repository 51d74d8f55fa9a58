//! Integration tests of `bruit`.

mod aggregate;
mod cluster;
mod common;
mod data;
#[cfg(target_os = "linux")]
#[path = "../../../agent/tests/agent/debian.rs"]
mod debian;
mod driver;
mod examples;
mod history;
mod kv;
mod live;
mod multicast;
mod namespaces;
mod own;
mod pressure;
mod programs;
mod ring;
mod sealed;
mod small_packets;
mod state;
mod view;
mod wait;
