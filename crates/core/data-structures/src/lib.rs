//! Data structures shared by several gossip protocols. They perform no I/O; the caller supplies
//! time and randomness.

mod backoff;
mod checksum_index;
mod dedup_window;
mod deprecated;
mod filter;
mod hlc;
mod iblt;
mod invalid;
mod lamport;
mod lazy;
mod ledger;
mod permutation;
mod phi;
mod retransmit_queue;
mod roster;
mod schema;
mod sessions;
mod set;
mod spanning_tree;
mod stalls;
mod targets;
pub mod text;
mod token_bucket;

pub use backoff::{Backoff, Delay};
pub use checksum_index::ChecksumIndex;
pub use dedup_window::{DedupWindow, Seen};
pub use filter::{BadFilter, Filter};
pub use hlc::Hlc;
pub use iblt::{RatelessIblt, Symbol};
pub use invalid::Invalid;
pub use lamport::{Lamport, TooFarAhead};
pub use lazy::{Idle, Lazy};
pub use ledger::{Checksum, Ledger, MergeOutcome, Order, Position, Span, Version};
pub use permutation::Permutation;
pub use phi::ArrivalWindow;
pub use retransmit_queue::{Offered, RetransmitQueue, transmit_limit};
pub use roster::Roster;
pub use schema::{Breach, Schema};
pub use sessions::{Limits, Session, Sessions};
pub use set::Set;
pub use spanning_tree::{Edges, Segment, SpanningTree};
pub use stalls::{Recheck, STALL_AFTER, Stall, StallCause, Stalls};
pub use targets::targets;
pub use token_bucket::TokenBucket;
