//! An embeddable gossip node for tokio: cluster membership, failure detection and event broadcast.
//!
//! ```no_run
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let builder = bruit::Node::bind("127.0.0.1:0").name("web-3").seeds(["127.0.0.1:7946"]);
//! let (node, mut events) = builder.start_with(|node| node.events()).await?;
//! node.event("deploy", b"v2").await?;
//! while let Some(event) = events.next().await {
//!     println!("{event:?}");
//! }
//! # Ok(()) }
//! ```
//!
//! # Getting started
//!
//! A node needs a tokio runtime and a bind address; port 0 selects a free port. Here a second node
//! joins the first:
//!
//! ```
//! use bruit::{Event, Node};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (one, mut events) = Node::bind("127.0.0.1:0").name("one").start_with(Node::events).await?;
//! let two = Node::bind("127.0.0.1:0").name("two").tag("role", "web").start().await?;
//! two.join([one.local_addr().to_string()]).await?;
//! assert_eq!(two.members().await?.len(), 2);
//!
//! // Each member delivers an event once.
//! two.event("deploy", b"v2").await?;
//! while let Some(event) = events.next().await {
//!     match event {
//!         Event::Up(member) => println!("{} is up", member.name()),
//!         Event::Down(member) => println!("{} has failed", member.name()),
//!         Event::Delivered(event) => {
//!             assert_eq!((&*event.name, &event.payload[..]), ("deploy", &b"v2"[..]));
//!             break;
//!         }
//!         _ => {}
//!     }
//! }
//!
//! // After a graceful leave, peers see `Event::Left`. A node that is only dropped is detected as
//! // failed: `Event::Down`.
//! two.leave().await?;
//! # Ok(()) }
//! ```
//!
//! **Live members and their keys.** [`Node::watch_members`] follows the members that are alive.
#![cfg_attr(
    feature = "state",
    doc = "With the feature `state`, each can also publish keys, such as its address and whether it \
           is ready, and [`State::watch`] follows the live members with their keys. The module \
           [`state`] shows how to keep a pool of ready peers."
)]
#![cfg_attr(
    not(feature = "state"),
    doc = "With the feature `state`, each can also publish keys, which `State::watch` follows."
)]
//!
//! **Seeds.** In production, pass the addresses of members to [`Builder::seeds`]. One seed that
//! answers is enough to join a running cluster, but **a new cluster forms only once every seed has
//! answered**, or once you call [`Node::init`]. [`Builder::start`] does not wait for the seeds:
//! the node retries in the background, and [`Node::wait_for_cluster`] waits for the result.
//!
//! **Lost events.** A program that derives state from events, such as a cache that they invalidate,
//! must rebuild that state after [`Event::Missed`] and [`Event::Lagged`].
//!
//! **Encryption.** A node on a non-loopback address needs the cluster's key, set with
//! [`Builder::key_file`], and encrypts all traffic with it. [`Builder::key_rotation`] lets
//! `bruit keys rotate` [replace that key](rotation).
//!
//! **Restarts.** With a [data directory](Builder::data_dir), a restarted node rejoins as the same
//! member without seeds and does not deliver an event twice. It catches up as soon as it runs, so
//! subscribe in [`Builder::start_with`]:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use bruit::Node;
//! let (node, (events, inbox, handler)) = Node::bind("127.0.0.1:0")
//!     .start_with(|node| (node.events(), node.inbox(), node.handle_queries(["deploy"])))
//!     .await?;
//! let handler = handler?;
//! # Ok(()) }
//! ```
//!
//! **Addressing and confirmation.** [`Node::event_to`] sends an event to the members with matching
//! tags. [`Node::event_wait`] also waits until enough of them have delivered it. [`Node::send_to`]
//! sends a [direct message](inbox) to one member. [`Node::query`] runs a [query] on many members
//! and collects their answers.
//!
//! # Cargo features
//!
//! [`Node`] always provides membership, failure detection, events, direct messages, queries and a
//! history of operator actions.
//!
//! | Feature | Module | Adds |
//! |---|---|---|
//! | `state` | `state` | endpoint state: key-value pairs that each node publishes by gossip, and a watch of the live members with their keys |
//! | `kv` | `kv` | an eventually consistent key-value store, fully replicated on every node |
//! | `aggregate` | `aggregate` | cluster-wide sums, averages and quantiles of per-node gauges |
//! | `counters` | `counters` | counters and rate limits that all nodes share |
//! | `ring` | `ring` | consistent hashing over the members |
//! | `forward` | `ring::forward` | HTTP middleware that forwards each request to the owner of its key |
//! | `service` | `service` | service discovery: register, resolve and watch the instances of a service |
//! | `srv` | | seed discovery through DNS SRV records |
//! | `serde` | | `Serialize` and `Deserialize` for the data types |
//! | `testkit` | `testkit` | runs your program on a simulated network, in virtual time and with seeded faults |
//!
//! # Custom protocols and fault injection
//!
//! [`Builder::custom_protocol`] adds your own protocol to a node, sharing its sockets and member
//! list. [`Faults`] injects pauses, partitions and packet loss into a running node.
//!
//! # Logging and runtime
//!
//! A node logs through [`tracing`], in a [span](SPAN_TARGET) that has its name.
//!
//! | Target | Lines |
//! |---|---|
//! | `bruit::cluster` | a member is `up`, `suspect` or `dead`, has `left`, has `refuted` a suspicion, or has `changed` its process, tags or addresses |
//! | `bruit::driver` | a failed exchange, at most once in 30 seconds for each peer and reason; this node was stalled, suspected or declared dead; every packet at `trace` |
//! | [`bruit::setup`](SETUP_LOG_TARGET) | a name conflict, an incompatible peer, a seed that does not resolve, missed events |
//!
//! A node is one task, woken by packets, commands, connections and timers. Each TCP connection has
//! its own task, and each log in the data directory has a writer thread.
//!
//! # Where to look
//!
//! Start with [`Node`], [`Builder`] and [`Event`], and then the module of each feature that you
//! use. [`protocols`] has the settings and errors of the built-in protocols.

// Marks each item with the Cargo feature that it needs. Only a nightly rustdoc supports this.
#![cfg_attr(docsrs, feature(doc_cfg))]

// The layers, from the bottom up. Each imports only from those before it.
mod types;

mod runtime;

mod node;

mod features;

mod builder;

#[cfg(feature = "testkit")]
pub mod testkit;

#[cfg(feature = "aggregate")]
pub use features::aggregate;
#[cfg(feature = "counters")]
pub use features::counters;
pub use features::inbox;
#[cfg(feature = "kv")]
pub use features::kv;
pub use features::query;
#[cfg(feature = "ring")]
pub use features::ring;
pub use features::rotation;
#[cfg(feature = "service")]
pub use features::service;
#[cfg(feature = "state")]
pub use features::state;
pub use types::{capture, protocols};

/// Whether a node has found its cluster, as [`Node::lifecycle`] reports it.
pub mod lifecycle {
    pub use crate::node::identity::{InitError, RefusedCluster};
    pub use bruit_stacks::lifecycle::{
        Bootstrap, InitRefusal, Obstacle, Phase, Status, Unready, Wait,
    };
}

pub use bruit_disk_log::Damage;
pub use bruit_node::{
    BadKeys, Counters, Direction, Dropped, Group, KeyId, KeyRing, LinkCounters, Mismatch,
    TAP_CAPACITY, Tally as EncryptionStats, Tapped, Transport, TransportCounters,
};
/// The protocol interface, for implementing custom protocols.
pub use bruit_proto as proto;
pub use bruit_proto::{PeerId, Record, Tags};
#[doc(hidden)]
pub use bruit_stacks as stacks;
#[cfg(any(feature = "aggregate", feature = "state"))]
pub use bruit_stacks::aggregate::Schema;
#[cfg(feature = "aggregate")]
pub use bruit_stacks::aggregate::{
    Config as AggregateConfig, QuantileSketch, Query as AggregateQuery,
};
pub use bruit_stacks::events::{Delivered, EventId, Filter, Infection, InfectionState, MaxRate};
pub use bruit_stacks::history::{Entry as HistoryEntry, EntryId, Operation};
pub use bruit_stacks::progress::{DataSet, StallCause, StalledRepair};
#[cfg(feature = "state")]
pub use bruit_stacks::state::{
    Config as StateConfig, Detector, Disagreement, Endpoint, Exchange, HeartbeatStats, Key,
    NotRemoved, Value,
};
pub use bruit_stacks::swim::{
    DEFAULT_PAUSE_TOLERANCE, MAX_OUTAGE_TOLERANCE, MAX_PAUSE_TOLERANCE, Member, ProbeAction,
    ProbeStep, Profile, Status, SuspicionOutcome, SuspicionRecord,
};
pub use bruit_stacks::unicast::Undelivered;
pub use bruit_stacks::{CoreConfig, Membership, Spread};
pub use builder::starting::Starting;
#[cfg(feature = "aggregate")]
#[doc(inline)]
pub use features::aggregate::{Aggregates, NodeValue, StandingResult, Summary, Watch};
pub use features::custom::CustomProtocol;
#[doc(inline)]
pub use features::inbox::{Inbox, Received};
#[cfg(feature = "state")]
#[doc(inline)]
pub use features::state::{SharedValue, State};
pub use node::Node;
pub use node::broadcast::QueuedEvent;
pub use node::events::SETUP_LOG_TARGET;
#[doc(hidden)]
pub use node::health::Verdicts;
pub use node::member_watch::MemberWatch;
pub use node::network_fault::{NetworkFault, NetworkFaultKind};
pub use node::settings::Builder;
pub use node::tree::{Branch, RecentEvents, Tree};
pub use node::view::View;
pub use node::wait::{Coverage, DeliveryReport, ParseCoverageError};
pub use runtime::disk::Storage;
#[doc(hidden)]
pub use runtime::disk::{
    SmallFiles, check_format as check_data_format, replace_file, sync_directory,
};
#[doc(hidden)]
pub use runtime::driver::Driver;
pub use runtime::driver::{Local, SPAN_TARGET, Stack, SubscriberEvent};
pub use runtime::encrypt::{Encrypt, read_keys};
pub use runtime::faults::{Faults, Partition, Paused};
#[doc(hidden)]
pub use runtime::handle::Handle;
pub use runtime::resolve::{Contact, resolve};
pub use runtime::subscribers::{EVENT_QUEUE_CAPACITY, Events, Lagged, Notification};
pub use runtime::traffic::Traffic;
#[doc(hidden)]
pub use types::address;
pub use types::error::{CallError, JoinError, KeyFileError, StartError, Stopped};
pub use types::event::Event;
#[doc(hidden)]
pub use types::exposition;
#[doc(hidden)]
pub use types::text;
