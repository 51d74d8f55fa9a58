//! The wire format around protocol messages: datagram envelopes, stream framing, encryption, the
//! rotation of its key, and the message tag registry.
//!
//! ```text
//! datagram:  version and flags 1 | CRC32C 4 | sender 8 | message | message | ...
//!            (at most 1,200 bytes by default)
//! encrypted: flags and key id 1 | session 8 | marks and counter 6 |
//!            [sender 8 | message | message | ...] AES-256-GCM-SIV | tag 16
//! stream:    hello: "bru" 1 | sender 8 | receiver 8 | CRC32C 4, each way once, then frames:
//!            length varint | CRC32C 4 | message | message | ...
//!            (at most 256 KiB a frame)
//! encrypted: Noise NNpsk0: flags and key id 1 | handshake, then records of [frames]
//! message:   [length, from tag 44 on] | tag 1 | payload, as documented in the protocol's crate
//! ```
//!
//! Numbers in the diagram are sizes in bytes, and integers are big-endian. Every CRC32C
//! (Castagnoli) is seeded with the cluster label, and a datagram's also with the receiver's id.
//! Neither seed is transmitted, so a packet for another cluster or node fails verification. An
//! encrypted datagram is likewise bound to the label and to the receiver's session, a random number
//! that identifies the receiving process.
//!
//! `docs/internals/wire.md` specifies the format, with test vectors.

mod channel;
mod cipher;
mod config;
mod dissect;
mod encryption;
mod envelope;
mod frames;
mod header;
mod keys;
mod link;
mod local_session;
mod message;
mod mismatch;
mod noise;
mod noise_resolver;
mod notes;
mod packer;
mod replay_window;
pub mod rotation;
mod session_discovery;
mod sessions;
pub mod tags;

pub use channel::Channel;
pub use config::{EncryptionConfig, EntropySource, Mode, Tally};
pub use dissect::{Captured, Unsealed, unseal, verifies};
pub use encryption::{Arrival, is_encrypted};
pub use envelope::{Envelope, Opened};
pub use frames::{Hello, MAX_FRAME, StreamItem};
pub use keys::{BadKeys, KeyId, KeyRing};
pub use link::{LinkMessage, Transport};
pub use message::{FIRST_LENGTH_PREFIXED_TAG, length_size, put_message, take_message};
pub use mismatch::Mismatch;
pub use notes::{Note, messages, notes};
pub use packer::{DEFAULT_PACKET, MAX_PACKET, MIN_PACKET, Packer, TooLarge};
pub use session_discovery::MAX_WAITING;
pub use sessions::{MAX_NON_MEMBERS, MAX_RETIRED, REPLAYED};

/// The revision of wire format 1 that this release understands. A node announces it in endpoint
/// state.
pub const REVISION: u8 = 7;
