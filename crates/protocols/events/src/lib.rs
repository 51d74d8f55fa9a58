//! Cluster-wide broadcast of user events, with Lamport timestamps, deduplication and digest-based
//! repair.
//!
//! [`Events`] is a sans-IO state machine that implements [`bruit_proto::Protocol`]. Gossip delivers
//! an event to almost all nodes within a few hops, and anti-entropy repairs the rest.
//!
//! ```text
//!   Events::event ──stamp──> Store ── if new ──> deliver in order, if the filter matches;
//!                              ^                 relay now and piggyback later (Spread)
//!                              │                    │ no new event for Config::quiet
//!   Message::Event ────────────┘                    v
//!                                                Message::DigestRequest to each ring
//!                                                neighbour that has not confirmed
//!
//!   Message::Digest, on every packet:
//!     match             nothing to do
//!     first mismatch    push the newest events to the peer, in one datagram
//!     second mismatch   repair session: Hello, Reply, Want, and events in both directions
//! ```
//!
//! # Design
//!
//! * **Storage.** The [`Store`] is a window of the events with the highest stamps, bounded by count
//!   and by size. Its *floor* is the highest evicted stamp. Its contents do not depend on the order
//!   of arrival ([`bruit_data_structures::DedupWindow`]), so nodes that received the same events have the same
//!   digest, and a lasting mismatch always justifies a repair. Nothing expires by time.
//! * **Deduplication.** An event is not delivered again if its [`Stamp`] is in the window or below
//!   the floor. A stamp is (Lamport time, origin, serial). Serials start at a random value in each
//!   process, so a restarted origin does not reuse a stamp even if its clock was reset.
//! * **Order.** The events of one origin are delivered in the order in which it sent them, and a
//!   backlog in Lamport order. An event waits for earlier ones for at most [`MAX_ORDER_WAIT`]. One
//!   that arrives after that is [marked](Events::mark) as late.
//! * **Joining.** Each copy carries the event's age, and a node delivers only events sent after it
//!   became a member. A new node therefore stores older events, and serves them for repair, without
//!   delivering them, while a node that was partitioned delivers the events that it missed.
//!   [`Config::replay`] delivers the older events too.
//! * **Local events** are stamped only once the node has the cluster's clock, and never while it is
//!   [searching](Events::set_searching). [`Events::confirmed_time`] shows which of them another
//!   node has.
//! * **Restarts.** With persistence, an event's stamp is written before the event is delivered.
//!   After a restart, the node restores its stamps and clock, and delivers the events sent while it
//!   was down, provided that its peers still store them.
//! * **Dissemination.** [`Relay`] is the built-in gossip, and [`Events::carried`] delegates to a
//!   separate protocol instead. Digests and neighbour checks repair gaps in either case.
//! * **Load.** Above 250 events per second, [`Relay`]'s events are collected for 6 ms and forwarded
//!   together, with half as many copies. Events whose serials were skipped are requested by
//!   datagram. The window limits the sustainable rate, and [`Config::max_rate`] enlarges it.
//! * **Loss.** An event can be repaired as long as some node stores it. [`Events::missed`] counts
//!   the events that the peers evicted before they reached the local node.
//! * **Coverage.** The origin can track which nodes have delivered an event. Each node reports for
//!   its subtree of the infection tree, so the origin receives reports only from its few children.
//!   A report is a bitmap over the member list, a list of ids if that is shorter or the member
//!   lists differ, or a count above 2,000 members. It is retransmitted until acknowledged, and
//!   rerouted to another node closer to the origin if the parent fails.
//!
//! [`Relay`] documents the measured cost and latency, and this crate's `PAPER.md` cites the
//! sources.

mod batch;
mod bitmap;
mod broadcast;
mod carried_event;
mod carrier;
mod config;
mod confirmation;
mod counters;
mod coverage;
mod coverage_tracker;
mod delivery;
mod difference;
mod events;
mod gap_detection;
mod id;
mod infection;
mod ledger;
mod loss_detection;
mod losses;
mod message;
mod neighbour_check;
mod notation;
mod order;
mod persistence;
mod progress;
mod rate;
mod retransmission;
mod session;
mod spread;
mod store;
mod trace;
mod user_event;
mod want_list;
mod wire;

pub use bruit_data_structures::{BadFilter, Filter};
pub use carried_event::CarriedEvent;
pub use config::{BadConfig, Config};
pub use counters::Counters;
pub use coverage::Covered;
pub use delivery::Mark;
pub use events::{Event, Events, Timer};
pub use id::{EventId, ParseEventIdError, Stamp};
pub use infection::{Infection, InfectionState};
pub use message::{Answer, Have, Hello, Message, Reply, Report, Trace};
pub use order::MAX_ORDER_WAIT;
pub use rate::MaxRate;
pub use spread::Relay;
pub use store::Store;
pub use user_event::{Delivered, Refused, UserEvent, Wait};
pub use want_list::{LedgerEntry, WantList};
