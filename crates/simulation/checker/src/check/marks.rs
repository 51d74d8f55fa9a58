//! Coverage marks: rare code paths that a long check run must exercise, since otherwise a pass
//! would prove little about them.

use bruit_aggregate::{Aggregate, Counters};
use bruit_sim::Traffic;
use bruit_stacks::Stack;
use std::collections::BTreeSet;

/// The number of cases from which a run must hit every mark.
pub const MIN_CASES: u64 = 200;

/// Returns how often a node took a code path.
type Count = fn(&Stack) -> u64;
/// Returns how often a condition occurred on a host, outside the view of its process.
type HostCount = fn(Traffic) -> u64;

/// The marks for protocol code. Their names are keys in the JSON output of `bruit lab check`, so
/// they must not change.
const NODE_MARKS: [(&str, Count); 24] = [
    ("swim: an indirect probe", |stack| stack.swim().counters().probes_indirect),
    ("swim: a suspicion refuted", |stack| stack.swim().counters().refuted),
    ("swim: an accusation refuted by the accused", |stack| stack.swim().counters().refutations),
    ("swim: a death declared", |stack| stack.swim().counters().declared_dead),
    ("swim: a delta", |stack| stack.swim().counters().deltas),
    ("swim: a full sync", |stack| stack.swim().counters().full_syncs),
    // A duplicate event was received.
    ("events: a copy that was no news", |stack| stack.events().counters().duplicates),
    // An event was piggybacked on another packet.
    ("events: a copy in spare room", |stack| stack.events().counters().piggybacked),
    ("events: a copy pushed because a digest differed", |stack| stack.events().counters().pushed),
    // A "conversation" is a sync session over a stream. It is "turned away" if the receiver rejects
    // it.
    ("events: a copy in a conversation", |stack| stack.events().counters().repaired),
    ("events: a ring neighbour asked", |stack| stack.events().counters().checked),
    ("events: a conversation turned away", |stack| stack.events().counters().turned_away),
    ("events: a conversation that failed", |stack| stack.events().counters().failed),
    // A new event arrived by IP multicast.
    ("events: news by a group", |stack| stack.events().counters().overheard),
    // A delivery report was received.
    ("events: a report of who has one", |stack| stack.events().counters().reports),
    ("history: an entry learned", |stack| stack.history().counters().learned),
    ("history: a conversation that failed", |stack| stack.history().counters().failed),
    ("history: a conversation turned away", |stack| stack.history().counters().turned_away),
    // A duplicate or late reply was received.
    ("aggregate: an answer that came again", |stack| aggregate_counters(stack).late),
    ("aggregate: a view that differed", |stack| aggregate_counters(stack).differing),
    ("aggregate: a question of this node's", |stack| aggregate_counters(stack).asked),
    // Events were sent with each of the alternative dissemination protocols.
    ("carried: by rumor", |stack| sent_by_protocol(stack, "rumor")),
    ("carried: by mail", |stack| sent_by_protocol(stack, "mail")),
    ("carried: by tree", |stack| sent_by_protocol(stack, "tree")),
];

/// The marks for simulated hosts.
const HOST_MARKS: [(&str, HostCount); 1] =
    [("host: too slow for what it was sent", |traffic| traffic.overrun)];

/// The mark of a case in which invariant T1 has required a report.
pub const STALL_REPORTED: &str = "repair: stalled by a wrong MTU";
/// The mark of a case in which a purge has started a generation.
pub const PURGED: &str = "purge: committed";
/// The mark of a case with two generations of which neither descends from the other.
pub const PURGE_FORKED: &str = "purge: forked";
/// The mark of a case in which a process has ended while it ran or followed a purge.
pub const PURGE_INTERRUPTED: &str = "purge: interrupted";
/// The mark of a case in which a replica has dropped a value because of a purge.
pub const PURGE_DROPPED_VALUE: &str = "purge: a value dropped";

fn aggregate_counters(stack: &Stack) -> Counters {
    stack.aggregate().map(Aggregate::counters).unwrap_or_default()
}

fn sent_by_protocol(stack: &Stack, protocol: &str) -> u64 {
    stack
        .carrier()
        .filter(|carrier| carrier.protocol_name() == protocol)
        .map_or(0, |carrier| carrier.sent())
}

/// Returns the names of all marks.
pub fn names() -> impl Iterator<Item = &'static str> {
    NODE_MARKS.iter().map(|mark| mark.0).chain(HOST_MARKS.map(|mark| mark.0)).chain([
        STALL_REPORTED,
        PURGED,
        PURGE_FORKED,
        PURGE_INTERRUPTED,
        PURGE_DROPPED_VALUE,
    ])
}

/// Adds the marks that a node and its host have hit to `marks`.
pub(super) fn hit(stack: &Stack, traffic: Traffic, marks: &mut BTreeSet<&'static str>) {
    marks.extend(HOST_MARKS.iter().filter(|mark| mark.1(traffic) > 0).map(|mark| mark.0));
    marks.extend(NODE_MARKS.iter().filter(|mark| mark.1(stack) > 0).map(|mark| mark.0));
}
