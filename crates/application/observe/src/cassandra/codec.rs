//! Cassandra's internode wire format, without I/O.
//!
//! A connection starts with an [`Initiate`] and an [`Accept`]. Its initiator then sends frames,
//! which carry [`Message`]s, whose payload is a [`Syn`] or an [`Ack`].

mod frame;
mod gossip;
mod handshake;
mod message;
mod primitives;

pub use frame::Framing;
pub use gossip::{Ack, Digest, EndpointState, Syn, Value, VersionedValue, key};
pub use handshake::{Accept, Category, Initiate, MAX_VERSION, MIN_VERSION};
pub use message::{Decoder, Message, verb};

/// The reason why bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends within a field.
    #[error("the data is truncated")]
    Truncated,
    /// A field has an impossible value.
    #[error("invalid {0}")]
    Invalid(&'static str),
    /// A size or a count exceeds its limit.
    #[error("{size} {what} exceed the limit of {limit}")]
    TooLarge {
        /// What was counted, in the plural.
        what: &'static str,
        /// The declared size.
        size: u64,
        /// The largest size that is accepted.
        limit: usize,
    },
}

/// Returns `size` if it does not exceed `limit`.
fn within(what: &'static str, size: u64, limit: usize) -> Result<usize, DecodeError> {
    usize::try_from(size).ok().filter(|size| *size <= limit).ok_or(DecodeError::TooLarge {
        what,
        size,
        limit,
    })
}

/// Turns [`DecodeError::Truncated`] into `None`, for input of which more may arrive.
fn if_complete<T>(result: Result<T, DecodeError>) -> Result<Option<T>, DecodeError> {
    match result {
        Err(DecodeError::Truncated) => Ok(None),
        other => other.map(Some),
    }
}
