//! Integration tests of `bruit`.

mod aggregate;
mod cancellation;
mod cluster;
mod common;
mod data;
mod driver;
mod examples;
mod forward;
mod history;
mod kv;
mod kv_api;
mod live;
mod multicast;
mod own;
mod pressure;
mod programs;
mod ring;
mod sealed;
mod slots;
mod small_packets;
mod state;
mod view;
mod wait;
