//! A persistent, replicated history of the joins and leaves that operators requested.
//!
//! The design follows DeCandia et al. 2007, "Dynamo: Amazon's highly available key-value store",
//! section 4.8.1. The node that serves a request persists the change and its time. Every second,
//! each node contacts a random peer, and the two reconcile their histories.
//!
//! ```text
//!   append(..) ──persist──> on_stored:
//!     success ──> EntryLog ──> Event::Stored: acknowledge the request
//!     failure ──> Event::Lost: the entry is discarded
//!
//!   a stored entry ──datagram──> the root of a spanning tree ──batches──> all nodes
//!
//!   Message::Digest, piggybacked each second to one random peer:
//!     match      nothing to do
//!     mismatch   the receiver starts a sync session
//!
//!   sync session: the nodes take turns comparing checksums of id ranges, split differing ranges in
//!                 eight, list short ranges, and send each other the missing entries
//! ```
//!
//! # Design
//!
//! * **Ordering.** An [`EntryId`] is (Lamport time, origin, serial), and both identifies and orders
//!   an entry. Serials start at a random value in each process, so a node that has lost its disk
//!   does not reuse an id.
//! * **Retention.** The [`EntryLog`] retains the 10,000 highest entries and a [`Checkpoint`] of the
//!   rest. Its documentation explains why both converge, and why a peer's checkpoint cannot remove
//!   an entry.
//! * **Persistence.** Writes are asynchronous and may fail. A local entry becomes part of the
//!   history only once it is persisted. Received entries are added in memory immediately and
//!   written in batches, which are retried until they succeed.
//! * **Push.** Dynamo has only the periodic comparison, which takes a connection per node for every
//!   entry. Here new entries are also pushed, in one copy per node, and a node suspends the
//!   comparison while it knows of entries in flight.
//! * **Cost.** While histories match, each node piggybacks three bytes per second. Among 10,000
//!   entries, finding the newest takes 281 bytes in two turns, and finding any other takes 1.2 KB
//!   in six (see this crate's `PAPER.md`).
//! * **Why not `bruit-antientropy`.** Usually only the newest entries differ, and the first turn
//!   lists sixteen of them.
//!
//! This crate does not authenticate entries, and relies on encryption to exclude non-members. A
//! faulty member can add entries, and can displace old ones by adding 10,000 new ones, but cannot
//! otherwise change or remove an entry.

mod checkpoint;
mod config;
mod counters;
mod entry;
mod entry_log;
mod history;
mod journal;
mod message;
mod notation;
mod push;
mod reconcile;
mod session;
mod wire;

pub use checkpoint::Checkpoint;
pub use config::{BadConfig, Config};
pub use counters::Counters;
pub use entry::{Entry, EntryId, Operation, Refused};
pub use entry_log::EntryLog;
pub use history::{Event, History, Timer};
pub use message::{Checksum, Message, Range, RangeSummary, Turn};
