//! Error responses.

use crate::left_out::LeftOut;
use serde::{Deserialize, Serialize};

keywords! {
    /// The machine-readable cause of an error. The meaning of a code never changes.
    pub enum ProblemCode {
        AgainstSchema = "against-schema",
        AlreadyClaimed = "already-claimed",
        Answers = "answers",
        BadConfig = "bad-config",
        BadRequest = "bad-request",
        BrokenOff = "broken-off",
        Busy = "busy",
        Changed = "changed",
        CheckIdTaken = "check-id-taken",
        ConfiguredService = "configured-service",
        Denied = "denied",
        DiskFailing = "disk-failing",
        ForbiddenTarget = "forbidden-target",
        ForeignPage = "foreign-page",
        Full = "full",
        InitRefused = "init-refused",
        Itself = "itself",
        Joining = "joining",
        KnowsAll = "knows-all",
        Leaving = "leaving",
        MergeRefused = "merge-refused",
        Misdirected = "misdirected",
        MissingScope = "missing-scope",
        NameTaken = "name-taken",
        NeedsAllMembers = "needs-all-members",
        NeedsForce = "needs-force",
        NoCounters = "no-counters",
        NoExchange = "no-exchange",
        NoHeartbeats = "no-heartbeats",
        NoKey = "no-key",
        NoOwner = "no-owner",
        NoPurge = "no-purge",
        NoRing = "no-ring",
        NoSeedAnswered = "no-seed-answered",
        NoSuchRoute = "no-such-route",
        NoTtlCheck = "no-ttl-check",
        NotReady = "not-ready",
        NotRunning = "not-running",
        TooFewAcks = "not-safe",
        NotSynced = "not-synced",
        ReplicaUnavailable = "not-whole",
        NothingToMerge = "nothing-to-merge",
        OutOfBounds = "out-of-bounds",
        OwnersUnreachable = "owners-unreachable",
        PurgeRefused = "purge-refused",
        PurgeRunning = "purge-running",
        ReadOnly = "read-only",
        Rebuilding = "rebuilding",
        RefusedNumber = "refused-number",
        ReservedKey = "reserved-key",
        Silent = "silent",
        Starting = "starting",
        Stopped = "stopped",
        Timeout = "timeout",
        TlsRequired = "tls-required",
        TooLarge = "too-large",
        TooManyEvents = "too-many-events",
        TooManyStreams = "too-many-streams",
        Unauthenticated = "unauthenticated",
        UnknownCheck = "unknown-check",
        UnknownEvent = "unknown-event",
        UnknownKey = "unknown-key",
        UnknownMember = "unknown-member",
        UnknownNamespace = "unknown-namespace",
        UnknownNode = "unknown-node",
        UnknownNumber = "unknown-number",
        UnknownQuery = "unknown-query",
        UnknownService = "unknown-service",
        UnresolvedSeed = "unresolved-seed",
        WrittenElsewhere = "written-elsewhere",
        WrongCluster = "wrong-cluster",
        WrongMethod = "wrong-method",
    }
}

/// Problem details, as defined by RFC 9457.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Problem"))]
#[serde(default)]
pub struct ProblemDetails {
    /// `urn:bruit:problem:` followed by the code.
    #[serde(rename = "type")]
    pub uri: String,
    /// The code, in words.
    pub title: String,
    /// For a delete by prefix: how many keys were deleted before it stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<usize>,
    /// The HTTP status.
    pub status: u16,
    /// The cause of the error. `not-safe` means that a change is applied, but too few nodes
    /// confirmed or saved it in time.
    /// `not-whole` means that the local replica is unavailable: it has no complete copy, or is
    /// handing its data over in order to leave.
    pub code: ProblemCode,
    /// A description for humans.
    pub detail: String,
    /// For `bad-config`: the individual errors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub errors: Option<Vec<SettingError>>,
    /// For a write with too few acknowledgements, or an unknown gauge: the dead members.
    #[serde(flatten)]
    pub left_out: LeftOut,
}

/// An error in the settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SettingError {
    /// What is wrong.
    pub detail: String,
    /// The file and position, variable or flag.
    pub at: String,
    /// A suggested remedy.
    pub help: Option<String>,
}
