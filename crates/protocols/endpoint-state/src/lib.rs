//! Endpoint state: key-value pairs that each node publishes about itself, replicated to all nodes
//! by a three-way exchange.
//!
//! ```text
//!   per node    HeartBeat { generation, version }   the incarnation, and its last heartbeat
//!               key -> Value { value, version }     published values; one counter numbers
//!                                                   heartbeats and values
//!
//!   A ── SYN: the generation and highest version that A has of each node ──> B
//!   A <── ACK: the state that is newer at B; requests for the rest ───────── B
//!   A ── ACK2: the requested state ────────────────────────────────────────> B
//! ```
//!
//! A version implies that all earlier versions are present. Values are therefore sent in version
//! order without gaps, and a delta that does not fit into a packet is truncated at the end.
//! [`Order`] selects which nodes' deltas are sent first.
//!
//! * **With heartbeats** ([`Detector::Phi`]), each round ([`Config::every`]) advances the heartbeat
//!   and sends a SYN to one live peer, and sometimes to an unreachable peer and a seed ([`Round`]).
//!   Heartbeats may arrive through any peer, and phi grows while none arrives
//!   ([`bruit_data_structures::ArrivalWindow`]). A node is alive once it has answered an echo. A
//!   starting node first looks up its previous generation (the shadow round), and starts a higher
//!   one. If the stack has a membership protocol, the members that it discovers are contacted until
//!   they respond, and those that leave are marked as dead.
//! * **With membership** ([`Detector::Swim`], the default), peers come from
//!   [`on_peer`](bruit_proto::Protocol::on_peer) and there are no heartbeats. A six-byte checksum
//!   is piggybacked on every packet, which is the only cost while states are equal. Nodes whose
//!   checksums differ locate the difference with range checksums, and exchange only those ranges.
//! * **Changes** are also pushed to peers immediately, unless [`Config::spread`] is off.
//! * **Without UDP**, the same exchange runs over a stream when the stack requests it
//!   ([`State::catch_up`]).
//! * **Joins** would push every node's state to every node several times. Nodes that
//!   [advertise](State::advertise) their first keys send them in batches along a spanning tree
//!   instead.
//! * **Removing a node** leaves a tombstone that ranks above every version of its generation. No
//!   node has to forge a version that the owner never published, and only a higher generation can
//!   return. Copies of tombstones and dead nodes carry their age, so all nodes drop them at about
//!   the same time and reject late copies.
//! * **Removing a key** publishes a short list of the keys that remain in its hash bucket, so keys
//!   need no tombstones.
//! * **Departed nodes** are replicated for a limited time and in limited numbers. Afterwards they
//!   cause no traffic, and joiners do not learn of them.
//! * **Clocks are never compared.** A new generation is higher than the last known one, and a node
//!   that finds a higher generation of itself at a peer moves above it.
//! * **There are two kinds of keys**: a node's own, and shared keys in a namespace, for which the
//!   last write wins by hybrid logical clock. Shared keys are held in the key-value store, and are
//!   published here for members that lack it ([`StoreStatus`]). Without a store, another node
//!   republishes them before their writer expires.
//! * **[`Schema`]s** restrict the values of a key. Local writes that violate them are refused, and
//!   received values are dropped.
//!
//! # Parts
//!
//! [`State`] passes messages, timers and commands between parts that cannot reach it. Each part
//! borrows only the table and the outbox.
//!
//! ```text
//!   State
//!   ├ Gossip, one of   Heartbeats   Cassandra's rounds: Round, Phi, echoes; the Shadow round
//!   │                  Checksums    Pacer, Fetches, Tree
//!   ├ Writer           own keys, generations, removals, persistence
//!   ├ StoreLink        shared keys in the key-value store
//!   ├ Expiry           retires, drops and quarantines departed nodes
//!   ├ Repair, Confirmations, Rebuild, Copies, Progress      check and correct copies
//!   │
//!   ├ Outbox           sends datagrams, pushes and streams
//!   │
//!   └ Table            the copies, their liveness and their Validator; computes SYN, ACK and
//!                      ACK2, and merges deltas
//! ```
//!
//! To follow an exchange, read `exchange.rs`, `state/exchange.rs` and `table/merge.rs`.
//! `heartbeats.rs` starts one in each round (`State::round` in `state/lifecycle.rs`), and
//! `checksums.rs` after a mismatch.
//!
//! The notes in this crate's folder `papers`, on Cassandra, phi and Scuttlebutt, give the source of
//! each rule and the deviations from it.

mod carried;
mod checksums;
mod config;
mod copies;
mod counters;
mod delta;
mod digest;
mod endpoint;
mod event;
mod exchange;
mod expiry;
mod gossip;
mod heart_beat;
mod heartbeats;
mod inherit;
mod key_list;
mod meaning;
mod message;
mod node_map;
pub mod notation;
mod outbox;
mod process;
mod progress;
mod ranges;
mod rebuild;
mod repair;
mod revision;
mod round;
mod state;
mod store;
mod store_cache;
mod table;
#[cfg(test)]
mod tests;
mod validator;
mod value;
mod wire;
mod writer;

pub use bruit_data_structures::{Breach, Schema};
pub use config::{BadConfig, Config, Detector, PhiDistribution};
pub use counters::Counters;
pub use delta::{Delta, Order};
pub use digest::Digest;
pub use endpoint::{Endpoint, Status, is_marker};
pub use event::{Disagreement, Event, Refused, SharedValue};
pub use heart_beat::HeartBeat;
pub use heartbeats::phi::{HeartbeatStats, SuspicionRecord};
pub use key_list::is_key_list;
pub use message::{Ack, Ack2, Message, RangeChecksums, Syn};
pub use notation::Exchange;
pub use process::PROCESS_MARKER_KEY;
pub use revision::{REVISION_KEY, REVISION_MARKER_KEY, is_revision_marker};
pub use round::{Candidates, Round};
pub use state::{State, Timer, wiki};
pub use store::StoreStatus;
pub use store_cache::SharedWrite;
pub use value::{Key, Value};
pub use writer::NotRemoved;

use exchange::{Difference, MAX_ID, MIN_ID, Missing};
use meaning::Meaning;
use outbox::{Outbox, To, Update};
use table::Table;

/// The context of a turn. A part uses it for the time, random numbers and its own effects.
type Cx<'a, 'b> = &'a mut bruit_proto::Context<'b, State>;

/// The maximum number of nodes that one turn declares dead or asks for a new generation; the rest
/// follow a round later. It keeps a turn within its limit of 10,000 events.
const MAX_NODES_PER_ROUND: usize = 2_000;
