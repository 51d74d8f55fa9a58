//! A client for Serf, Consul and other programs that are built on HashiCorp's memberlist.
//!
//! It sends a push/pull without members, without user state and with `Join` false. The node replies
//! with its whole state and has nothing to merge, so the client never becomes a member. It uses
//! only TCP.
//!
//! ```text
//! label header (requests only) | encryption | compression | push/pull: header, nodes, Serf's state
//! ```

mod client;
mod error;
mod events;
mod frame;
mod keyring;
mod msgpack;
mod push_pull;
mod state;

pub use client::{Client, ClientSession};
pub use error::DecodeError;
pub use frame::{Codec, LabelError};
pub use keyring::{Keyring, KeyringError};
pub use state::ViewDecoder;

/// The default gossip port of Serf.
pub const SERF_PORT: u16 = 7946;
/// The default port of Consul's LAN gossip pool.
pub const CONSUL_PORT: u16 = 8301;
