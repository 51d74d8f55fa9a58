//! Anti-entropy, after Demers et al. 1987 ("Epidemic algorithms for replicated database
//! maintenance", sections 1.3 and 2).
//!
//! Once per cycle each node reconciles its data with a random peer: they find their differences,
//! and each sends the items that the other lacks. For any item a node is *susceptible* (lacks it)
//! or *infective* (has it) and never removed, so every item reaches every node: the residue is
//! zero. The price is that the exchanges never stop. [`Config`] selects among the variants in the
//! literature:
//!
//! | variant | setting |
//! |---|---|
//! | direction | [`Exchange`]: push, pull, push-pull |
//! | full exchange | [`Compare::Full`]: lists all versions |
//! | checksum with recent-update list | [`Compare::Recent`]: lists recent versions, and all if a checksum of the rest differs |
//! | peel-back | [`Compare::PeelBack`]: lists versions from the newest backwards until the checksums match |
//! | Merkle tree | [`Compare::Merkle`]: compares checksums of ever smaller ranges, down to short lists |
//! | rateless sketch | [`Compare::Sketch`]: sends as many cells as are needed to decode the difference (Yang et al. 2024) |
//!
//! Lists contain versions, not items. Only the items that a side lacks are sent in full.
//!
//! The application supplies the data as a [`Ledger`](bruit_data_structures::Ledger). [`Database`]
//! is an in-memory ledger with death certificates. Items are ordered and divided into ranges by the
//! 64-bit hash of their key. [`AntiEntropy`] owns its ledger. A protocol that owns the data itself
//! embeds a [`Reconciler`], which borrows it.
//!
//! **Messages are self-contained.** Each fits in a packet and identifies the range that it covers.
//! The responder therefore keeps no state, messages may be lost, duplicated or delayed, and both
//! sides may start an exchange at once. A difference that is missed is found in a later cycle, and
//! each full exchange starts at a random position. If a *turn*, the handling of one input, exhausts
//! its send budget, the receiver requests the rest. Only a sketch is reassembled from several
//! packets, by its requester.
//!
//! **Streams** carry the data that does not suit packets: items larger than a packet, large
//! differences found by a sketch, and full transfers to a node that lacks most items
//! ([`Reconciler::fetch`]).

mod antientropy;
mod config;
mod database;
mod dispatch;
mod entry;
mod fetch;
mod intake;
mod listing;
mod message;
mod outbox;
mod pace;
mod part;
mod peel;
mod pull;
mod reconcile;
mod reconciler;
mod session;
mod sketching;
mod spans;
mod streams;
mod wire;

pub use antientropy::{AntiEntropy, Counters, Event, RepairContext, Timer};
pub use bruit_data_structures::Invalid;
pub use config::{Compare, Config, Exchange};
pub use database::{Database, Retention};
pub use entry::{Body, Entry, Key};
pub use intake::Source;
pub use message::{Flow, Message, Method, NextStep};
pub use part::Part;
pub use reconciler::Reconciler;
pub use streams::IDLE_TIMEOUT;
pub use wire::PIECE_SIZE;
