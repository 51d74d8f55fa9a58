use super::timing::Overrun;
use std::fmt;
use std::time::Duration;

macro_rules! invariants {
    ($($code:ident: $description:literal,)+) => {
        /// A property that every run must satisfy. This crate's `INVARIANTS.md` has the same table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Invariant {
            $(#[doc = $description] $code,)+
        }

        /// The description of each invariant, in declaration order.
        pub const DESCRIPTIONS: &[(Invariant, &str)] = &[$((Invariant::$code, $description)),+];
    };
}

invariants! {
    M1: "no node lists a member with an incarnation that the member has not issued",
    M2: "no node's view of a member regresses to an older incarnation or status",
    M3: "in the absence of faults, a crash or a change reaches all nodes within its deadline, and \
         each member probes every other within three passes over its member list",
    M4: "without severe faults, no live node is declared dead",
    M5: "after the faults, all live nodes have the same view, and members that left are listed as \
         left",
    M6: "a member that is dead or left returns only with a higher incarnation or as a new process",
    M7: "of two processes with the same name, one continues and the other is notified of the \
         conflict",
    M8: "packet sizes, traffic rates and open streams stay within their limits",
    M9: "a live node is alive in all views soon after the faults end",
    M10: "the members that a node has reported as up are the live members in its table",
    D1: "every delivered event was sent, with an identical payload",
    D2: "a process delivers an event at most once",
    D3: "an event that any node has, or that a running node has accepted on its disk, is delivered \
         at every node that was a member when it was sent",
    D4: "a node that is reported to have an event has delivered it",
    D5: "a node with a disk does not deliver an event again after a crash, and each event sent \
         since a node was listed is delivered or counted as missed",
    D6: "the events of one process are delivered in the order in which it sent them, except for \
         one that has been missing for seconds and is marked as late",
    D7: "a new member, even on a copy of another node's disk, neither delivers nor counts the \
         events that its first peer had",
    D8: "a sender refuses an event as unconfirmed only if a window of its own events may have \
         reached no peer",
    S1: "after the faults, all members have the endpoint state that each owner publishes, even \
         after restarts without a disk",
    H1: "after the faults, all histories are equal and no acknowledged entry is missing",
    A1: "the result of a query is the sum of the gauges of the members that it reports as covered",
    A2: "after the faults, the result of a standing query at every node is the sum over all \
         members",
    K1: "a replica that becomes readable has the data that the others had when it started, unless \
         the operator accepted its copy; after the faults, all members are ready and have the same \
         data",
    K2: "a write is on as many disks as its acknowledgement reports; after the faults, all members \
         have it or a later write of its key, unless every disk that had it was lost or a merge \
         or purge has saved it as discarded",
    K3: "applying the changes that a watcher reads reproduces the data of its node",
    K4: "no node reverts to an earlier version of a key, so no delete is undone",
    K5: "every value that a node stores was written, and no two writes have the same version",
    K6: "a node stores no more keys than were written, and its pending state is bounded",
    K7: "a key does not return at a node that has stored its delete, or has followed a purge of \
         that delete",
    K8: "a purge drops a value only if it is at or below the horizon, the purger lacked it, and \
         the node reports it as lost; new writes are above the horizon",
    K9: "reads continue during and after a purge; after the faults, all purges have ended and all \
         members are in one generation",
    K10: "a mirror's offer never replaces an exact copy of its origin that is at least as late, \
         and no copy is reported as a fast clock",
    K11: "copies alone make no replicas diverge, and a purge without faults drops no value",
    L1: "the accusers of a suspicion are distinct members, and the suspect is not among them",
    N1: "starting a node never destroys data: it creates no second database, an established \
         database keeps its values, and what a merge discards is saved",
    N2: "no false answer: a node reports no key, instance, ring owner or member of its cluster as \
         absent, unless it marks the answer as stale",
    N3: "no needless refusal: a node keeps serving when others start, and nodes that have the data \
         and reach each other become ready",
    N4: "a ready node serves every feature, has caught up, and its peers have its services",
    N5: "a node that is not ready names a remedy, and the remedy ends the wait",
    N6: "a leave hands the node's writes over or reports that it failed, and fails only if no \
         replica is reachable",
    O1: "with partial membership, the overlay is connected and every neighbour link is symmetric",
    R1: "nodes with the same set of owners compute the same ring",
    R2: "after the faults, all nodes have the same ring, and exactly one running owner serves each \
         slot",
    R3: "during planned ring joins and leaves, an owner serves each request after at most two \
         forwards",
    R4: "after the faults, each node has the ring status that it was last commanded to take",
    P1: "nothing panics, and the sizes, checksums and states inside each protocol are consistent",
    T1: "a replica that a wrong MTU has kept for a minute from a value that its peers have \
         reports stalled repair",
    T2: "no node reports stalled repair unless a fault has hindered repair within the last two \
         minutes",
    T3: "a host with a broken path keeps no other replica from a value for more than a minute",
    Q1: "a query runs at most once on a member, and never starts after its deadline",
    Q2: "each addressed member gets one outcome, which agrees with what it ran; without faults, \
         every running member answers",
    V1: "a node lists an instance with one whole description that was registered, and keeps \
         listing it while a new one arrives",
    V2: "after the faults, every member lists the instances of the running members as registered, \
         and no others as passing",
}

/// A violation of an invariant: a safety failure, which ends the run, or a timing miss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The virtual time at which a safety failure was detected, or a timing miss was largest.
    pub at: Duration,
    /// The violated invariant.
    pub invariant: Invariant,
    /// The node at which the violation was detected, if it is specific to one.
    pub node: Option<u32>,
    /// A description of the violation.
    pub message: String,
    /// The size of a timing miss, or `None` for a safety failure.
    pub overrun: Option<Overrun>,
}

impl Violation {
    /// Returns whether only a bound on time or traffic was exceeded.
    pub fn is_timing_miss(&self) -> bool {
        self.overrun.is_some()
    }

    /// Returns whether both violations have the same kind, invariant and description, ignoring
    /// words with digits, such as ids and times.
    pub fn is_similar(&self, other: &Violation) -> bool {
        fn words(message: &str) -> impl Iterator<Item = &str> {
            message.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()))
        }
        self.is_timing_miss() == other.is_timing_miss()
            && self.invariant == other.invariant
            && words(&self.message).eq(words(&other.message))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3} s: {:?}", self.at.as_secs_f64(), self.invariant)?;
        if let Some(node) = self.node {
            write!(f, " at node {node}")?;
        }
        write!(f, ": {}", self.message)?;
        if let Some(overrun) = self.overrun {
            write!(f, "; timing miss: {overrun}")?;
        }
        write!(f, " (must hold: {})", DESCRIPTIONS[self.invariant as usize].1)
    }
}
