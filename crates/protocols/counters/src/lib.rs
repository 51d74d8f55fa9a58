//! Counters that all nodes share, for rate limits and quotas. Each node decides from its own copy.
//!
//! **Data.** Time is divided into *windows*. In each, a node counts in a *column* of its own, whose
//! *cell* for a counter holds the total that it has added. Only that node writes the cell, and its
//! total only grows, so copies merge by maximum. A counter's count is the sum of its cells: a
//! grow-only counter (Shapiro et al. 2011). A node stores the previous, current and next window by
//! its own clock, so there are no tombstones.
//!
//! ```text
//!   take, add, get ──> Tally ── own totals ──> Table ──> Tree ──> all nodes, within milliseconds
//!     (any thread)       ^                      │ ^
//!                        └── others' increases ─┘ └─── Session <──> one peer, after a loss
//! ```
//!
//! | part | purpose |
//! |---|---|
//! | [`Tally`] | the sums, the decisions and the memory limit; shared with the callers |
//! | `Table` | the cells, and which updates of each column have arrived |
//! | `Members` | the peers that run counters |
//! | `Tree` | spreads updates by datagram |
//! | `Session` | exchanges the missing cells with one peer, over a stream |
//! | `Repair` | starts sessions: periodically, to copy after a start, and before a leave |
//!
//! **Repair** uses sequence numbers, with which a writer numbers the updates of its column. The
//! checksums and sketches of `bruit-antientropy` cannot tell a lost update from one in flight, or
//! from one that a node with a wrong clock or a full table has declined.

mod counters;
mod error;
mod id;
mod limit;
mod members;
mod message;
mod repair;
mod sequences;
mod session;
mod table;
mod tally;
mod tree;

pub use counters::{Counters, Timer};
pub use error::Error;
pub use id::CounterId;
pub use limit::{Limit, Usage, Window};
pub use members::Peer;
pub use message::{Cell, ColumnId, Message, Request};
pub use sequences::Sequences;
pub use tally::{Config, Problem, SharedTally, Stats, Tally};

/// The context of a turn.
type Cx<'a, 'b> = &'a mut bruit_proto::Context<'b, Counters>;
