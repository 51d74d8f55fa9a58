//! Protocol stacks: compositions of protocols that a driver runs as a single protocol.
//!
//! This crate contains the wiring between protocols. [`Core`] is membership and user events,
//! [`Composite`] extends it with further protocols, and [`Full`] is the stack that an agent runs.

mod arrival;
pub mod carrier;
mod catch_up;
pub mod composite;
mod core;
mod event_set;
pub mod extension;
mod full;
#[cfg(feature = "state")]
mod internal_keys;
pub mod lifecycle;
mod never;
#[cfg(feature = "state")]
mod own_keys;
mod participants;
pub mod parts;
pub mod progress;
pub mod query;
mod removal;
#[cfg(feature = "state")]
pub mod ring_membership;
#[cfg(feature = "state")]
pub mod service;
mod slot;

#[cfg(feature = "state")]
pub use bruit_state as state;
pub use carrier::{Carrier, Spread};
pub use composite::Composite;
pub use core::{Core, CoreConfig, Event, Membership, Message, Said, Timer};
pub use full::{Full, FullEvent, OptionalState};
pub use never::Never;
/// The protocol crates, for configuring and inspecting the protocols of a stack.
pub use {
    bruit_aggregate as aggregate, bruit_events as events, bruit_history as history,
    bruit_hyparview as hyparview, bruit_kv as kv, bruit_multicast as multicast, bruit_ring as ring,
    bruit_rumor as rumor, bruit_swim as swim, bruit_unicast as unicast,
};
