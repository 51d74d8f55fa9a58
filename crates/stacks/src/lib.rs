//! The protocol stack: the composition of all protocols, which a driver runs as a single protocol.
//!
//! [`Stack`] holds the protocols, and the features that span several of them: the lifecycle, the
//! removal of members, the ring and service discovery. [`parts`] assembles it.

mod arrival;
pub mod carrier;
mod catch_up;
mod config;
mod counting;
mod event;
mod event_set;
mod internal_keys;
pub mod lifecycle;
mod own_keys;
mod participants;
pub mod parts;
pub mod progress;
pub mod query;
mod removal;
pub mod ring_membership;
pub mod service;
mod slot;
pub mod stack;

pub use bruit_wire::Transport;
pub use carrier::{Carrier, Spread};
pub use config::{CoreConfig, Membership};
pub use event::Event;
pub use stack::{Message, Protocols, Stack, Timer};
/// The protocol crates, for configuring and inspecting the protocols of a stack.
pub use {
    bruit_aggregate as aggregate, bruit_counters as counters, bruit_events as events,
    bruit_history as history, bruit_hyparview as hyparview, bruit_kv as kv,
    bruit_multicast as multicast, bruit_ring as ring, bruit_rumor as rumor, bruit_state as state,
    bruit_swim as swim, bruit_unicast as unicast,
};
