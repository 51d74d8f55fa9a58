//! Integration tests of `bruit-stacks`.

mod agent_world;
mod arrival;
mod blocked_udp;
mod carrier;
mod cluster;
mod cold_start;
mod composite;
mod core;
mod custom_protocol;
#[path = "../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod event_load;
mod event_phases;
mod full;
mod join_traffic;
mod known_failures;
mod kv_identity;
mod kv_traffic;
mod own_keys;
mod partial_aggregation;
mod partial_membership;
mod pauses;
mod progress;
mod publication;
mod purges;
mod queries;
mod removal;
mod service_world;
mod shared_keys;
mod slow_links;
mod state;
mod state_churn;
mod state_cost;
mod state_world;
mod suspend;
mod wide_area;
