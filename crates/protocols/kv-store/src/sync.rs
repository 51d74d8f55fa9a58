//! The sync state of a replica and its transitions.
//!
//! ```text
//!  new node --> Discovering --- no member has data ------------------------+
//!                   | a member has data                                    v
//!                   +---------> Bootstrapping --- verified transfer ---> Synced
//!  damaged log, out of room --> Degraded -------- verified transfer ------>|
//!  restart, absence, merge ---> CatchingUp ------ matching checksums ----->|
//! ```
//!
//! No [`Input`] stands for a timeout: a replica becomes synced through evidence or through the
//! operator.

use bruit_proto::{Duration, Time};
use std::fmt;

/// How complete a replica's copy is. Reads, writes, watches, donating and readiness all follow from
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SyncState {
    /// The node is new and does not know yet whether the cluster has data.
    Discovering,
    /// The cluster has data, and this node does not have a complete copy yet.
    Bootstrapping,
    /// The copy is known to be incomplete and must be transferred again.
    Degraded(Degradation),
    /// The copy was complete at some point, but may have missed writes since. It is served while
    /// the gap is repaired.
    CatchingUp,
    /// The copy is complete, apart from writes that are still being replicated.
    Synced,
}

/// Why a replica is [degraded](SyncState::Degraded).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Degradation {
    /// Records of its log were damaged.
    DamagedLog,
    /// The cluster holds more data than this node has room for.
    OverCapacity,
}

/// The condition that a replica is waiting for before it can become synced and ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Awaiting {
    /// A seed that has not been reached. It may hold data.
    Seeds,
    /// A failed member that may hold data.
    FailedMembers,
    /// Replies from the live members.
    Members,
    /// A replica with a complete copy. None is reachable.
    Donor,
    /// The end of a transfer, to this node or to another one of its zone.
    Transfer,
    /// Room for the cluster's data.
    Room,
    /// A successful comparison with its peers.
    Comparison,
    /// The operator. The node has joined with a database of its own, and the cluster has another.
    Merge,
    /// A replica that has followed the last purge. The reachable ones may still hold deleted keys.
    PurgedDonor,
    /// The operator. The complete replicas have diverged, and an empty or damaged one
    /// copies neither [side](crate::Links::diverged_sides).
    EndOfDivergence,
}

/// A replica's report on its own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncStatus {
    /// How complete the copy is.
    pub state: SyncState,
    /// Whether the node should receive traffic: it is readable, has its cluster's database and,
    /// after a restart, has caught up with a synced replica, or with all that it reaches.
    pub ready: bool,
    /// The condition that the replica is waiting for; `None` when it is synced and ready.
    pub awaiting: Option<Awaiting>,
    /// Progress of the running transfer, in thousandths.
    pub progress: Option<u16>,
    /// An estimate of the entries that this replica lacks, from its largest difference from a peer.
    pub lag: u64,
    /// Time since its checksum last matched a peer's, or since its last verified transfer.
    pub last_comparison: Option<Duration>,
}

/// A fact that can change the sync state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// The node has a database without values that it has never shared, and has restarted or joined
    /// a cluster.
    JoinedCluster,
    /// The node holds no data and has met a database that does.
    DataFound,
    /// The node has learned that it may have missed writes.
    FellBehind,
    /// A replicated entry was refused for lack of room.
    OutOfRoom,
    /// The members have confirmed that there is no data to copy.
    NoDataExists,
    /// A donor's entire copy has been received, checked and stored.
    TransferVerified,
    /// Every key range has matched a peer's checksum, or no other replica exists.
    CaughtUp,
    /// The operator has accepted the local copy as complete.
    OperatorAccepted,
}

impl SyncState {
    /// Returns `true` if the replica serves reads and accepts writes in this state.
    pub fn is_readable(self) -> bool {
        matches!(self, SyncState::CatchingUp | SyncState::Synced)
    }

    /// Returns the name of the state in status output and metrics.
    pub fn name(self) -> &'static str {
        match self {
            SyncState::Discovering => "discovering",
            SyncState::Bootstrapping => "bootstrapping",
            SyncState::Degraded(_) => "degraded",
            SyncState::CatchingUp => "catching-up",
            SyncState::Synced => "synced",
        }
    }

    fn next(self, input: Input) -> SyncState {
        use SyncState::{Bootstrapping, CatchingUp, Degraded, Discovering, Synced};
        match (self, input) {
            (CatchingUp | Synced, Input::JoinedCluster) => Discovering,
            (Discovering | CatchingUp | Synced, Input::DataFound) => Bootstrapping,
            (Synced, Input::FellBehind) => CatchingUp,
            (Bootstrapping | Degraded(_) | CatchingUp | Synced, Input::OutOfRoom) => {
                Degraded(Degradation::OverCapacity)
            }
            (Discovering, Input::NoDataExists)
            | (Bootstrapping | Degraded(_) | CatchingUp, Input::TransferVerified)
            | (CatchingUp, Input::CaughtUp)
            | (_, Input::OperatorAccepted) => Synced,
            _ => self,
        }
    }
}

impl fmt::Display for SyncState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Owns the sync state, so that it changes only through an [`Input`].
#[derive(Debug)]
pub(crate) struct SyncMachine {
    state: SyncState,
    /// When the current state was entered.
    since: Time,
    /// When the replica last became readable.
    readable_since: Time,
}

impl SyncMachine {
    pub(crate) fn new(state: SyncState) -> SyncMachine {
        SyncMachine { state, since: Time::ZERO, readable_since: Time::ZERO }
    }

    pub(crate) fn start(&mut self, now: Time) {
        self.since = now;
        self.readable_since = now;
    }

    pub(crate) fn state(&self) -> SyncState {
        self.state
    }

    pub(crate) fn since(&self) -> Time {
        self.since
    }

    pub(crate) fn readable_since(&self) -> Time {
        self.readable_since
    }

    /// Returns the previous state if `input` changed it.
    pub(crate) fn apply(&mut self, input: Input, now: Time) -> Option<SyncState> {
        let old = self.state;
        let new = self.state.next(input);
        if new == old {
            return None;
        }
        self.state = new;
        self.since = now;
        if new.is_readable() && !old.is_readable() {
            self.readable_since = now;
        }
        Some(old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_copy_becomes_readable_only_by_transfer_or_operator() {
        let others = [
            Input::JoinedCluster,
            Input::DataFound,
            Input::FellBehind,
            Input::OutOfRoom,
            Input::NoDataExists,
            Input::CaughtUp,
        ];
        let degraded =
            [Degradation::DamagedLog, Degradation::OverCapacity].map(SyncState::Degraded);
        for state in degraded.into_iter().chain([SyncState::Bootstrapping]) {
            for input in others {
                assert!(!state.next(input).is_readable(), "{state:?} on {input:?}");
            }
            assert_eq!(state.next(Input::TransferVerified), SyncState::Synced);
            assert_eq!(state.next(Input::OperatorAccepted), SyncState::Synced);
        }
    }
}
