use bruit_proto::{PeerId, Record};
use std::sync::Arc;

/// The maximum number of accusers in a suspect update: the initiator plus the confirmations that
/// count.
pub const MAX_ACCUSERS: usize = 4;
/// The maximum number of fingerprints in one message. At four bytes each, 32,768 fill half of the
/// largest frame.
pub const MAX_FINGERPRINTS: usize = 32_768;
/// The maximum depth of a bucket comparison in a delta sync: 2^10 sums of four bytes.
pub const MAX_DEPTH: u8 = 10;

/// A SWIM protocol message.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Message {
    /// A liveness probe, with the digest of the sender's live members.
    Ping { seq: u32, digest: u32 },
    /// The reply to a ping, with the digest of the sender's live members. A helper sends it on
    /// behalf of the target.
    Ack { seq: u32, digest: u32 },
    /// A request to ping `target` on the sender's behalf.
    PingReq { seq: u32, target: PeerId },
    /// A helper's report that the target of a ping request did not answer (Lifeguard section IV-A).
    Nack { seq: u32 },
    /// Asks whether the receiver runs queries. One that does answers with a query hello.
    QueryProbe { digest: u32 },
    /// The reply to a `QueryProbe` from a node that does not run queries.
    QueryProbeAck { digest: u32 },
    /// Asks for the receiver's cluster status, with which its lifecycle answers.
    LifecycleProbe { probe: LifecycleProbe, digest: u32 },
    /// The reply to a `LifecycleProbe` from a node with partial membership.
    LifecycleProbeAck { probe: LifecycleProbe, digest: u32 },
    /// Asks the target of a probe over TCP whether it exchanges endpoint state over streams.
    StateStreamsQuery,
    /// The reply to a `StateStreamsQuery` from a node that does.
    StateStreamsReply,
    /// A membership update.
    Update(Update),
    /// A request for the receiver's record, which the sender lacks.
    RecordRequest,
    /// Checks whether the process with `session` is still running. Sent to the holder of a name
    /// that a joiner claims.
    NameCheck { seq: u32, session: u64 },
    /// The reply to a `NameCheck`: the process is running.
    NameCheckAck { seq: u32 },
    /// Starts a join and requests a full sync. Carries the joiner's record and incarnation.
    Join { incarnation: u64, record: Arc<Record> },
    /// A reply to `Join`: the name is known at `incarnation`, so the joiner must retry with a
    /// higher one.
    StaleIncarnation { incarnation: u64 },
    /// A reply to `Join`: a running process holds the name.
    NameTaken,
    /// Declines a join or sync. `ask` is a member to try instead.
    Busy { ask: Option<Arc<Record>> },
    /// The fingerprints of the sender's most recently changed members. Starts a delta sync if
    /// `is_request`; otherwise it is the reply.
    RecentMembers { is_request: bool, fingerprints: Vec<u32> },
    /// Requests the members with these fingerprints.
    MemberRequest { fingerprints: Vec<u32> },
    /// Marks the end of the requested members. Carries the sender's current digest and Lamport
    /// clock.
    SyncEnd { digest: u32, clock: u64 },
    /// The sums of the fingerprints of the sender's live members, in 2^`depth` buckets.
    Checksums { depth: u8, sums: Vec<u32> },
    /// The reply to `Checksums`: the buckets that differ, and the sender's fingerprints in them.
    DifferingBuckets { depth: u8, buckets: Vec<u16>, fingerprints: Vec<u32> },
}

/// The content of a [`Message::LifecycleProbe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifecycleProbe {
    /// Identifies the seed that was probed, or is zero. The answer repeats it.
    pub token: u16,
    /// Whether the sender belongs to a cluster that lacks the receiver.
    pub knows_cluster: bool,
}

impl LifecycleProbe {
    /// The highest token.
    pub const MAX_TOKEN: u16 = (1 << 12) - 1;
}

/// A membership update, which nodes relay unchanged.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Update {
    /// The member with `record` is alive at `incarnation`. Originates from that member.
    Alive { incarnation: u64, record: Arc<Record> },
    /// The `accusers` could not reach `peer`.
    Suspect { peer: PeerId, incarnation: u64, accusers: Vec<PeerId> },
    /// `by` declared `peer` dead after an unrefuted suspicion.
    Dead { peer: PeerId, incarnation: u64, by: PeerId },
    /// `peer` left, gracefully or by force, at Lamport time `clock`. With `prune` it is also
    /// removed from member lists.
    Left { peer: PeerId, incarnation: u64, clock: u64, prune: bool },
}

impl Update {
    /// Returns the id of the member that the update concerns.
    pub fn about(&self) -> PeerId {
        match self {
            Update::Alive { record, .. } => record.id(),
            Update::Suspect { peer, .. }
            | Update::Dead { peer, .. }
            | Update::Left { peer, .. } => *peer,
        }
    }

    pub(crate) fn incarnation(&self) -> u64 {
        match self {
            Update::Alive { incarnation, .. }
            | Update::Suspect { incarnation, .. }
            | Update::Dead { incarnation, .. }
            | Update::Left { incarnation, .. } => *incarnation,
        }
    }
}
