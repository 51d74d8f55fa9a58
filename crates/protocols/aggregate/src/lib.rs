//! Cluster-wide aggregation of gauges that each node publishes: count, sum, average, minimum,
//! maximum, quantiles and top k.
//!
//! [`Aggregate`] sends a query down a tree and merges the reports on the way up. The tree needs no
//! maintenance: the origin splits the ring of ids into segments and delegates each to its first
//! member, recursively, as in k-ary search ([`bruit_data_structures::SpanningTree`]).
//!
//! * **No node is counted twice, and missing nodes are listed.** A request carries a digest of the
//!   members in its segment. A node whose member list differs reports only its own value, and the
//!   requester splits the rest of the segment by its own list. A result therefore always covers the
//!   members that the origin knew at the start of the query.
//! * **Lost messages are retried**, initially every 20 ms. An unresponsive node is bypassed: its
//!   parent queries its children.
//! * **Under partial membership** ([`among_neighbours`](Aggregate::among_neighbours)) a query
//!   floods from neighbour to neighbour, and the reports return along the same paths. This is
//!   Chang's echo algorithm (1982).
//! * **A standing query** is run every second by a coordinator, the first member after the query's
//!   hash on the ring. Each round distributes the result of the previous one. It costs two messages
//!   per node and second, and none without subscribers.
//!
//! [`averaging`] contains the gossip protocols that compute an average without a tree.

mod aggregate;
pub mod averaging;
mod config;
mod counters;
mod gauge;
mod message;
mod overload;
mod query;
mod replies;
mod seen;
mod sketch;
mod standing_query;
mod task;
mod totals;
mod waves;

pub use aggregate::{Aggregate, Answer, Event, MAX_QUERIES, MAX_WAIT, Timer};
pub use bruit_data_structures::{Breach, Schema};
pub use config::Config;
pub use counters::Counters;
pub use gauge::{GaugeFn, MAX_GAUGES, MAX_NAME, Refused};
pub use message::{Message, Request, Round, Subtree, Wave};
pub use query::{MAX_TOP, Query};
pub use sketch::{MAX_SKETCH, QuantileSketch};
pub use standing_query::MAX_STANDING_QUERIES;
pub use totals::{MAX_MISSING, MAX_NAMES, Sample, Totals};
