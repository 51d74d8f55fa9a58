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
//!     second mismatch   repair session: runs, requests and events, in both directions
//! ```
//!
//! # Design
//!
//! * **Ledger.** A [`Stamp`] is (Lamport time, origin, serial). Each process numbers its events
//!   consecutively from a random serial, so a [`Run`] stands for any number of them. Sets of runs
//!   record which events a node has, knows of and has delivered. They detect duplicates, give the
//!   digest, and show exactly what was missed.
//! * **Window.** The [`Store`] also caches the events that arrived last, bounded by count and by
//!   size, to repair other nodes. Nothing expires by time.
//! * **Order.** The events of one origin are delivered in the order in which it sent them, and a
//!   backlog in Lamport order. An event waits for earlier ones for at most [`MAX_ORDER_WAIT`]. One
//!   that arrives after that is [marked](Events::mark) as late.
//! * **Joining.** Each copy carries the event's age, and a node delivers only events sent after it
//!   asked to join. It stores older events, and serves them for repair, without delivering them.
//!   [`Config::replay`] delivers the older events too.
//! * **Local events** are stamped only once the node has the cluster's clock, and never while it is
//!   [searching](Events::set_searching). They are [accepted](Events::accepted) once they are on its
//!   disk, and stay in its window until [another node has them](Events::confirmed_time).
//! * **Restarts.** With persistence, an event's stamp is written before the event is delivered.
//!   After a restart, the node restores its ledger and its own events, and delivers the events sent
//!   while it was down, provided that some node still stores them.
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
mod deferred;
mod delivery;
mod events;
mod exchange;
mod gap_detection;
mod id;
mod infection;
mod joining;
mod ledger;
mod legacy;
mod message;
mod neighbour_check;
mod notation;
mod order;
mod persistence;
mod progress;
mod rate;
mod retransmission;
mod rows;
mod run;
mod session;
mod spread;
mod store;
mod table;
mod trace;
mod user_event;
mod window;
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
pub use legacy::{Hello, LedgerEntry, LegacyMessage, Reply, WantList};
pub use message::{Answer, Have, Message, Report, Trace};
pub use order::MAX_ORDER_WAIT;
pub use rate::MaxRate;
pub use run::Run;
pub use spread::Relay;
pub use store::Store;
pub use table::{Buckets, List, Standing, Step};
pub use user_event::{Delivered, Refused, UserEvent, Wait};
