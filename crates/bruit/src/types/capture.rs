//! Decoding of captured packets, both plaintext and encrypted. [`notes`] describes the messages in
//! a packet.

pub use bruit_node::{Captured, Note, Unsealed, messages, notes, unseal, verifies};
