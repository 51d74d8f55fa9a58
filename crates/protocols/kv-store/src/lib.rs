//! An eventually consistent key-value store, fully replicated on every node.
//!
//! [`Kv`] is one node's replica. It serves reads and writes locally, even during a partition.
//! Conflicts are resolved by last write wins, on the [`Version`] of a hybrid logical clock.
//!
//! ```text
//!  Kv             passes messages, timers and results between its parts
//!   +- Broadcast  sends updates down a tree             \
//!   +- Acks       waits for the copies of a write        |
//!   +- Repairer   anti-entropy, transfers and catch-up   |  each borrows the two parts below,
//!   +- Expiry     audits TTLs                            |  and knows none of the others
//!   +- Handover   hands the data over before a leave     |
//!   +- Lineage    discovery, merges and purges          /
//!   +- Links      the peers: handshakes, roles, tunnels; borrows the store
//!   +- Store      the table, its log, its identity and its sync state
//! ```
//!
//! 1. **A write** is acknowledged when it is on the local disk and on as many other replicas as
//!    requested. Start at `kv/replicate.rs`, which follows it through the parts.
//! 2. **Updates** travel down a broadcast tree, batched into packets or, if they are large, on
//!    streams (`broadcast`).
//! 3. **Anti-entropy** repairs what the tree missed: [`bruit_antientropy`], run by `repairer`.
//! 4. **Tombstones are kept**, 64 bytes each, so a node may be away for any time and an old
//!    backup does no harm. A key whose values all had a TTL needs none once the last has expired
//!    (`expiry`), because a returning node learns from its peers how long it was away
//!    (`store/downtime`). The operator can replace old tombstones with a horizon, which starts a
//!    [`Generation`] that the other replicas adopt whenever they return (`lineage`).
//! 5. **A replica serves only a complete copy.** [`SyncState`] changes on evidence, never on a
//!    timeout (`sync`). One that has been away catches up as after a restart (`absence`).
//! 6. **A leaving node hands its data over** first (`handover`).
//! 7. **Independently created databases** stay separate until the operator merges them, unless one
//!    is young and yields to the other (`meeting`). Data flows only between nodes that have
//!    compared theirs in a handshake (`links`). A node that brings another database to a cluster is
//!    not ready (`admission`).
//! 8. **A peer whose UDP is blocked** receives the same messages on a stream (`tunnels`).
//! 9. **A copy from another cluster** keeps its timestamp, and names its origin (`mirror`).
//!
//! The store is not linearizable: one of two concurrent writes is lost, and there are no locks,
//! elections or unique names.

mod absence;
mod acks;
mod admission;
mod broadcast;
mod catch_up;
mod changes;
mod channel;
mod clock;
mod compare;
mod config;
mod copier;
mod counters;
mod deferred;
mod divergence;
mod expiry;
mod generation;
mod handover;
mod item;
mod key_hash;
mod keys;
mod kv;
mod lineage;
mod links;
mod meeting;
mod message;
mod mirror;
mod origin;
mod outbox;
mod peer_generations;
mod protection;
mod purge;
mod push;
mod reassembly;
mod receipts;
mod refused;
mod repairer;
mod replicas;
mod row;
mod saver;
mod shared;
mod sides;
mod store;
mod sync;
mod table;
#[cfg(test)]
mod testing;
mod tree;
mod tunnels;
mod unconfirmed;
mod unsaved;
mod version;

pub use acks::Durability;
pub use bruit_antientropy::{Compare, Config as RepairConfig, Exchange};
pub use changes::{Change, Changes, Cursor, ParseCursorError};
pub use config::Config;
pub use counters::Counters;
pub use generation::{Generation, PURGE_WRITER};
pub use handover::{Handover, HandoverState};
pub use item::{Gone, Item};
pub use key_hash::KeyHash;
pub use keys::KeyIndex;
pub(crate) use kv::Cx;
pub use kv::{Event, Kv, Timer};
pub use lineage::{Lineage, MergeEffect};
pub use links::{Disks, Links};
pub use message::Message;
pub use mirror::{CopyOrigin, CopyOutcome, KeyState, is_same_ttl};
pub use origin::Origin;
pub use purge::{PurgeError, PurgeOptions, PurgeStage, PurgeStatus};
pub use refused::{MAX_CHANGES, MAX_WRITE, Refused};
pub use repairer::Repairer;
pub use replicas::Outlook;
pub use row::{MAX_KEY, MAX_VALUE, Row};
pub use saver::{DAMAGE_KEY, GENERATION_KEY};
pub use shared::{LastWrite, SHARED_PREFIX};
pub use store::{Accepted, Ack, Copied, Expected, Mutation, Store, check_entry};
pub use sync::{Awaiting, Degradation, SyncState, SyncStatus};
pub use table::{LossCause, LostWrite, Table};
pub use tree::Root;
pub use version::{ParseVersionError, Version};
