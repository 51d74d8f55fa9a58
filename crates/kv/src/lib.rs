//! A small database that is whole on every node.
//!
//! [`Kv`] is one node's copy. It is read and written there, cut off or not; of two writes of a key the later [`Stamp`] holds, by
//! a hybrid logical clock, and so all agree once they are connected.
//!
//! 1. **A write** is on this node's disk when it is acknowledged, and at as many others' as was asked for.
//! 2. **News** goes down a tree that each node cuts from the ring of those it knows, many changes in a packet, in milliseconds.
//! 3. **What that missed** is found by comparing with another node each second: [`bruit_antientropy`].
//! 4. **Deletes are kept for good**, in 64 bytes each, so a node may be away for any time and an old backup does no harm. A key
//!    whose values all had an end needs none once the last of them has passed.
//! 5. **A new node** asks for all there is, and is read and written when it has it. The first is whole by itself.
//! 6. **Two databases that were written apart** stay so until somebody says that they belong together.
//!
//! It is not linearizable: of two concurrent writes one is gone, and there are no locks, elections or unique names.

mod base;
mod changes;
mod config;
mod counters;
mod handshake;
mod item;
mod keys;
mod kv;
mod message;
mod name;
mod origin;
mod outbox;
mod pending_write;
mod refused;
mod row;
mod saver;
mod shared;
mod stamp;
mod unsaved;
mod write;

pub use base::Base;
pub use changes::{BadPlace, Change, Changes, Place};
pub use config::Config;
pub use counters::Counters;
pub use item::{Gone, Item};
pub use kv::{Event, Kv, Stage, Timer};
pub use message::Message;
pub use name::Name;
pub use origin::Origin;
pub use pending_write::Safe;
pub use refused::{MAX_CHANGES, MAX_WRITE, Refused};
pub use row::{MAX_KEY, MAX_VALUE, Row};
pub use shared::{Done, SHARED};
pub use stamp::{BadStamp, Stamp};
pub use write::{Accepted, Ack, Expected, Order};
