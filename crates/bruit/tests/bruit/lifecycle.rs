//! Finding the cluster and leaving it. The lifecycle campaign of the lab combines these situations.
#![cfg(all(feature = "kv", feature = "service"))]

mod agents;
mod events;
mod finding;
mod leaving;
mod missing;
