//! The interface that bruit's gossip protocols implement.
//!
//! A protocol is a sans-IO state machine. It never reads a clock, seeds an RNG, logs, opens a
//! socket or accesses a disk. Instead, every callback receives a [`Context`], which supplies the
//! time, an RNG and the peers, and collects the protocol's effects. The same code therefore runs in
//! a real node and in the deterministic simulator.
//!
//! ```text
//!            on_start  on_message  on_timer  on_peer  on_stream  on_stored  on_pause  fill
//!                 \________|___________|________|_________|__________|_________|______/
//!                                               v
//!  now, wall, rng, peers  ------------->  your Protocol
//!                                               |
//!                        send  send_group  reply  open  write  wake  close
//!                      set  cancel  persist  set_peer_record  reject  notify
//! ```
//!
//! # Concepts
//!
//! * **Callbacks** are the `on_*` methods of [`Protocol`], and [`Protocol::fill`], which piggybacks
//!   messages on outgoing packets.
//! * **Commands** are a protocol's own methods, which the application calls:
//!   `kv.put(cx, ..) -> Result<..>`.
//! * A **turn** is one callback or command.
//! * **Effects** are the methods of [`Context`]: sending messages, setting timers, persisting data
//!   and emitting events.
//! * [`harness::Harness`] runs N instances of a protocol in virtual time, and [`conformance`] holds
//!   the conformance tests.
//!
//! # Writing a protocol
//!
//! 1. Declare the `Message`, `Timer` and `Event` types and implement [`Protocol`].
//! 2. Use only a few timers. Keep per-peer deadlines in your own queue, driven by one timer.
//! 3. Reply to a request in the turn that receives it.
//! 4. Bound every queue and table.
//! 5. Run the conformance tests in [`conformance`].
//!
//! Start with the example `custom_protocol` of the crate `bruit`, and then read `mail.rs` in
//! `bruit-multicast`.

#[doc(hidden)]
pub mod boundary;
mod compose;
pub mod conformance;
mod context;
#[doc(hidden)]
pub mod custom;
pub mod harness;
mod mix;
mod mutant;
mod notation;
mod peer;
mod protocol;
mod record;
mod restored;
mod rng;
mod room;
#[cfg(feature = "serde")]
mod serialization;
mod sorted_rows;
mod stream;
mod table;
mod tick;
mod time;
mod timers;
mod wire;

#[doc(hidden)]
pub use compose::{Composition, Part, Wiring};
pub use context::{Batch, Context, Flush, PersistError, Receipt, Sink};
pub use mix::mix;
#[doc(hidden)]
pub use mutant::mutant;
#[doc(hidden)]
#[cfg(feature = "mutants")]
pub use mutant::plant;
pub use notation::Notation;
pub use peer::{Change, NoPeers, PeerId, PeerRange, PeerRangeExcept, Peers, Sorted, Subset};
pub use protocol::Protocol;
pub use record::{BadRecord, Record, Tags};
pub use restored::Restored;
pub use rng::Rng;
#[doc(hidden)]
pub use room::FillSink;
pub use room::{Offer, Room};
pub use sorted_rows::SortedRows;
pub use std::time::Duration;
pub use stream::{Class, CloseReason, Moved, Origin, Outlet, Path, StreamEvent, StreamId};
#[doc(hidden)]
pub use tick::Tick;
pub use time::{Time, Wall};
pub use timers::Timers;
pub use wire::{Malformed, Reader, Wire, put_bytes, put_varint, varint_size};

/// The largest message that every node can send in a datagram, encrypted or not: 1,150 bytes. A
/// larger message needs a stream, or nodes configured with a larger packet size.
pub const MAX_MESSAGE: usize = 1_150;

/// The maximum number of messages and other effects in one turn, across all peers and streams:
/// 10,000.
///
/// Exceeding it indicates an unbounded loop or queue in the protocol, so the sink panics.
pub const MAX_PER_TURN: u32 = 10_000;
