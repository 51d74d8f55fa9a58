//! Integration tests of `bruit`.

mod aggregate;
mod backpressure;
mod cancellation;
mod cluster;
mod common;
mod custom_protocol;
mod data;
mod driver;
mod encryption;
mod examples;
mod forward;
mod history;
mod kv;
mod kv_api;
mod live;
mod multicast;
mod programs;
mod query;
mod ring;
mod slots;
mod small_packets;
mod state;
mod streams;
mod testkit;
mod view;
mod wait;
