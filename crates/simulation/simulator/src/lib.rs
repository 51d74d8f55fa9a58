//! A deterministic simulator that runs any [`Protocol`](bruit_proto::Protocol) in virtual time. A
//! run depends only on its seed.
//!
//! | engine | runs | used for |
//! |---|---|---|
//! | [`World`] | complete nodes, with packets, streams, disks and clocks | testing applications, and bruit under faults |
//! | [`Solo`] | one protocol, event-driven, without encoding | up to ten million nodes |
//! | [`Cycles`](cycles::Cycles) | one protocol in synchronous rounds | reproducing published tables |

mod clock;
mod crash_mid_send;
pub mod cycles;
mod links;
mod node_ids;
mod overlay;
pub mod runner;
mod solo;
mod sort;
mod wheel;
mod world;

pub use crash_mid_send::CrashMidSend;
pub use links::{Bandwidth, Burst, Delay, Direction, Links, PathFault, PathMtu, Uplink};
pub use node_ids::NodeIds;
pub use solo::{Observer, Order, SentTraffic, Solo, Stalls};
#[doc(hidden)]
pub use sort::sort_by_key;
pub use wheel::{Entry, Wheel};
pub use world::{Disk, NodeEvent, ProcessStart, Traffic, World, id, name};

/// The number of nodes prefetched together: about as many loads as a CPU keeps in flight.
const PREFETCH_GROUP: usize = 16;
