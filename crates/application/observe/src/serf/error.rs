use crate::PollError;

/// The reason why a reply could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The reply ends within a value.
    #[error("the reply is incomplete; the node may be shutting down")]
    Truncated,
    /// A value has the wrong type or content.
    #[error("the reply is malformed: expected {0}")]
    Expected(&'static str),
    /// A length or count exceeds a limit.
    #[error("the reply exceeds the limit of {limit} {what}")]
    TooLarge {
        /// The unit of the limit.
        what: &'static str,
        /// The largest value that is accepted.
        limit: usize,
    },
    /// The reply does not start as a memberlist message does. Holds its first bytes, escaped.
    #[error("this is not a gossip port of Serf or Consul: the reply starts with \"{0}\"")]
    OtherProtocol(String),
    /// The node replied with an error message.
    #[error("the node rejected the request: {0}")]
    Rejected(String),
    /// The reply is encrypted, and the client has no key.
    #[error("the node uses encryption; pass the cluster's key with --key-file")]
    KeyMissing,
    /// The node has no key, and the client has one.
    #[error("the node does not use encryption; omit --key-file")]
    KeyUnexpected,
    /// None of the client's keys decrypts the reply.
    #[error(
        "the node encrypts with another key; check that --key-file contains the cluster's primary \
         key"
    )]
    WrongKey,
    /// The reply is encrypted without the client's label, by a version of memberlist that has no
    /// labels.
    #[error("the node is too old to support labels; omit --label")]
    LabelUnsupported,
}

impl DecodeError {
    /// Returns `value` if it is at most `limit`.
    pub(super) fn check_limit(
        value: u64,
        limit: usize,
        what: &'static str,
    ) -> Result<usize, DecodeError> {
        usize::try_from(value)
            .ok()
            .filter(|value| *value <= limit)
            .ok_or(DecodeError::TooLarge { what, limit })
    }
}

impl From<DecodeError> for PollError {
    fn from(error: DecodeError) -> PollError {
        let text = error.to_string();
        match error {
            DecodeError::Truncated => PollError::Unreachable(text),
            DecodeError::Expected(_)
            | DecodeError::TooLarge { .. }
            | DecodeError::OtherProtocol(_) => PollError::Protocol(text),
            DecodeError::Rejected(_)
            | DecodeError::KeyMissing
            | DecodeError::KeyUnexpected
            | DecodeError::WrongKey
            | DecodeError::LabelUnsupported => PollError::Denied(text),
        }
    }
}
