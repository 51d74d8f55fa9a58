//! Integration tests of `bruit-stacks`.

mod agent_world;
mod arrival;
mod blocked_udp;
mod carrier;
mod cluster;
mod composite;
mod core;
mod custom_protocol;
mod event_load;
mod event_phases;
mod full;
mod join_traffic;
mod kv_identity;
mod kv_traffic;
mod partial_aggregation;
mod partial_membership;
mod pauses;
mod publication;
mod queries;
mod removal;
mod service_world;
mod shared_keys;
mod state;
mod suspend;
mod wide_area;
