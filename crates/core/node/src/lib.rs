//! `Node<P>` runs any protocol over packets and streams, without doing I/O.
//!
//! A driver owns the sockets, clocks and disk, and is independent of the protocol. Its loop is:
//!
//! 1. Create a [`Node`] and call [`start`](Node::start).
//! 2. Call [`poll`](Node::poll) until it returns `None`, and execute each [`Output`] in order.
//! 3. Wait for the [`deadline`](Node::deadline), a datagram, data or an event on a connection, a
//!    completed disk write, or a user command, whichever comes first.
//! 4. Pass the input to the node with the current [`Now`]: [`receive`](Node::receive), `stream_*`,
//!    [`stored`](Node::stored) or [`command`](Node::command). Once the deadline has passed and the
//!    sockets are drained, call [`tick`](Node::tick).
//! 5. Go to 2.
//!
//! Each call in step 4 runs one or more *turns*, that is, callbacks of the protocol. All messages
//! that they send to one peer are coalesced into one packet, and its spare room is offered to
//! [`fill`](bruit_proto::Protocol::fill) for piggybacking.
//!
//! | modules | purpose |
//! |---|---|
//! | `effect_sink`, `scratch` | the effects of a turn (timers, messages, outputs), and the buffers needed only during a call |
//! | `address_book` | the addresses of members and contacts |
//! | `stream`, `streams` | the state of one stream, and the table of all streams |
//! | `links` | the connections that carry packets in place of UDP |
//! | `settle` | the end of a call: streams are filled and flushed, and packets are finished |
//! | `counters` | traffic, drop and rejection counters |
//! | `mismatches` | peers with an incompatible label, key or name |
//! | `failures`, `blocked_tcp` | failed exchanges for the log, and detection of blocked TCP |
//! | `tap` | sampling of packets for inspection |

mod address_book;
mod blocked_tcp;
mod counters;
mod diagnostics;
mod effect_sink;
mod failures;
mod idle_timeout;
mod links;
mod mismatches;
mod node;
mod output;
mod refusals;
mod scratch;
mod settings;
mod settle;
mod stream;
mod streams;
mod tap;

pub use address_book::{
    Directory, MAX_CONTACTS, MAX_PACKET_LIMITS, MAX_REPLY_ADDRESSES, RouteCheck,
};
#[doc(hidden)]
pub use bruit_data_structures::text;
/// The reason why two nodes cannot communicate.
pub use bruit_wire::Mismatch;
/// How a node's packets travel.
pub use bruit_wire::Transport;
/// The steps, messages and stored state of a key rotation.
pub use bruit_wire::rotation;
/// Encryption settings, keys and statistics.
pub use bruit_wire::{BadKeys, EncryptionConfig, EntropySource, KeyId, KeyRing, Mode, Tally};
/// Decoding of captured packets.
pub use bruit_wire::{Captured, Note, Unsealed, messages, notes, unseal, verifies};
pub use counters::{Counters, Dropped, Group, LinkCounters, MAX_REASONS, TransportCounters};
pub use effect_sink::MIN_TIMER_DELAY;
pub use failures::Failure;
pub use links::MAX_LINKS;
pub use mismatches::MAX_MISMATCHES;
pub use node::{Node, PAUSE_THRESHOLD};
pub use output::{Output, Wake};
pub use refusals::Refusal;
pub use scratch::Scratch;
pub use settings::{Now, Settings};
pub use stream::{INBOUND_IDLE_TIMEOUT, STREAM_BUFFER_SIZE};
pub use streams::{MAX_INBOUND, MAX_OUTBOUND, MAX_PARTIAL_BYTES};
pub use tap::{Direction, TAP_CAPACITY, Tapped};
