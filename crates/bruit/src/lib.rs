//! A gossip node in your own program: who is in the cluster, who has failed, and events that reach every member.
//!
//! ```no_run
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let node = bruit::Node::bind("127.0.0.1:0").name("web-3").seeds(["127.0.0.1:7946"]).start().await?;
//! node.event("deploy", b"v2").await?;
//! let mut events = node.events();
//! while let Some(event) = events.next().await {
//!     println!("{event:?}");
//! }
//! # Ok(()) }
//! ```
//!
//! # The first ten minutes
//!
//! **Two nodes.** A node needs tokio and an address; port 0 takes a free one. A second node joins through the first:
//!
//! ```
//! use bruit::{Event, Node};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let one = Node::bind("127.0.0.1:0").name("one").start().await?;
//! let mut events = one.events();
//! let two = Node::bind("127.0.0.1:0").name("two").tag("role", "web").start().await?;
//! two.join([one.local_addr().to_string()]).await?;
//! assert_eq!(two.members().await?.len(), 2);
//!
//! // Each member delivers an event once.
//! two.event("deploy", b"v2").await?;
//! while let Some(event) = events.next().await {
//!     match event {
//!         Event::Up(member) => println!("{} is up", member.record.name()),
//!         Event::Down(member) => println!("{} has failed", member.record.name()),
//!         Event::Delivered(event) => {
//!             assert_eq!((&*event.name, &event.payload[..]), ("deploy", &b"v2"[..]));
//!             break;
//!         }
//!         _ => {}
//!     }
//! }
//!
//! // A goodbye: the others see `Left`. A node that is dropped stops without one, and is found to have failed.
//! two.leave().await?;
//! # Ok(()) }
//! ```
//!
//! **Seeds.** In production give the addresses of a few members to [`Builder::seeds`]. [`Builder::start`] does not wait for them;
//! the node tries again until it knows somebody.
//!
//! **More than loopback.** There a node needs the cluster's key, and seals all traffic with it: [`Builder::key_file`].
//!
//! **Restarts.** With a [data directory](Builder::data_dir) a node comes back as the same member, without seeds, and delivers no
//! event twice.
//!
//! **A group, and who has it.** [`Node::event_to`] sends to members by their tags. [`Node::event_wait`] returns when a share of them
//! has delivered the event.
//!
//! **Tests.** The feature `testkit` runs the cluster of your program in virtual time, with partitions and crashes: `testkit`.
//!
//! # Where to go on
//!
//! * [`Node`]: membership, failure detection, events, and the history of what operators asked for, on UDP and TCP.
//! * `Node::state` (feature `state`): values that each node publishes, and values that all share.
//! * `Node::aggregate` (feature `aggregate`): a number that each node says, and what all of them add up to.
//! * `Node::kv` (feature `kv`): a small database that is whole on every node.
//! * `Node::ring` (feature `ring`): who owns a key, and who is to handle a request for it. With the feature `forward`, a layer that
//!   brings HTTP requests there.
//! * [`Faults`] pauses a running node, cuts it off and loses its packets.
//! * [`Builder::beside`] puts a protocol of yours beside all that, over the same sockets and members. [`Driver`] runs any protocol,
//!   or a composition of yours and ours, without the rest.
//! * Feature `srv`: seeds by the name of a service (DNS SRV).
//!
//! Failed exchanges with peers are logged through [`tracing`] under the target `bruit::driver`, at most once in 30 seconds for each
//! peer and reason. At the `trace` level every packet is.
//!
//! A node is one task, woken by packets, orders, connections and the next deadline. Each connection is a small task of its own,
//! and each log of the data directory has a thread, if there is one.

mod address;
#[cfg(feature = "aggregate")]
mod aggregate;
mod builder;
pub mod capture;
mod connection;
mod disk;
mod driver;
mod encrypt;
mod error;
mod event;
mod faults;
mod handle;
mod inbox;
mod interfaces;
mod ip_multicast;
#[cfg(feature = "kv")]
pub mod kv;
mod live;
mod mismatch;
mod network_fault;
mod node;
mod operator_log;
mod own;
mod release;
mod request;
#[cfg(feature = "ring")]
pub mod ring;
mod seeds;
mod sockets;
#[cfg(feature = "srv")]
mod srv;
mod starting;
#[cfg(feature = "state")]
mod state;
mod subscribers;
mod task;
#[cfg(all(test, target_os = "linux"))]
mod test_namespace;
#[cfg(feature = "testkit")]
pub mod testkit;
mod traffic;
mod tree;
mod view;
mod wait;
mod write_ahead;

#[cfg(feature = "aggregate")]
pub use aggregate::{Aggregates, Known, Owned, Summary, Watch};
pub use bruit_node::{BadKeys, Counters, Direction, Group, KeyId, KeyRing, Mismatch, TAPPED, Tally as Sealing, Tapped};
/// The seam, for protocols of your own.
pub use bruit_proto as proto;
pub use bruit_proto::{PeerId, Record, Tags};
/// The stacks and their parts, for compositions of your own.
pub use bruit_stacks as stacks;
#[cfg(any(feature = "aggregate", feature = "state"))]
pub use bruit_stacks::aggregate::Schema;
#[cfg(feature = "aggregate")]
pub use bruit_stacks::aggregate::{Config as AggregateConfig, Question, Sketch};
pub use bruit_stacks::events::{Delivered, EventId, Filter, Infection, Standing};
pub use bruit_stacks::history::{Entry, EntryId, What};
#[cfg(feature = "state")]
pub use bruit_stacks::state::{
    Config as StateConfig, Detector, Disagreement, Doubt, Endpoint, Exchange, Key, NotRemoved, Pulse, Value,
};
pub use bruit_stacks::swim::{Case, Ended, Member, Profile, Status, Step, Tried};
pub use bruit_stacks::unicast::Undelivered;
pub use bruit_stacks::{Core, CoreConfig, Full, Membership, Spread};
pub use bruit_store::Damage;
pub use builder::Builder;
pub use disk::Storage;
pub use driver::{Driver, Local, Stack, Told};
pub use encrypt::{Encrypt, read_keys};
pub use error::{CallError, JoinError, KeyFileError, StartError, Stopped};
pub use event::Event;
pub use faults::{Cut, Faults, Paused};
pub use handle::Handle;
pub use inbox::{Inbox, Received};
pub use live::Live;
pub use network_fault::{NetworkFault, NetworkFaultKind};
pub use node::Node;
pub use own::Own;
pub use seeds::{Contact, resolve};
pub use starting::Starting;
#[cfg(feature = "state")]
pub use state::{Shared, State};
pub use subscribers::{EVENTS_KEPT, Events, Lagged, News};
pub use traffic::Traffic;
pub use tree::{Branch, Recent, Tree};
pub use view::View;
pub use wait::{BadShare, Share, Waited};
