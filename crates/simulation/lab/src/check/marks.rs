//! Coverage marks: rare code paths that a long check run must exercise, since otherwise a pass
//! would prove little about them.

use bruit_aggregate::{Aggregate, Counters};
use bruit_sim::Traffic;
use bruit_stacks::Full;
use std::collections::BTreeSet;

/// The number of cases from which a run must hit every mark.
pub const MIN_CASES: u64 = 200;

/// Returns how often a node took a code path.
type Count = fn(&Full) -> u64;
/// Returns how often a condition occurred on a host, outside the view of its process.
type HostCount = fn(Traffic) -> u64;

/// The marks for protocol code. Their names are keys in the JSON output of `bruit lab check`, so
/// they must not change.
const NODE_MARKS: [(&str, Count); 24] = [
    ("swim: an indirect probe", |full| full.swim().counters().probes_indirect),
    ("swim: a suspicion refuted", |full| full.swim().counters().refuted),
    ("swim: an accusation refuted by the accused", |full| full.swim().counters().refutations),
    ("swim: a death declared", |full| full.swim().counters().declared_dead),
    ("swim: a delta", |full| full.swim().counters().deltas),
    ("swim: a full sync", |full| full.swim().counters().full_syncs),
    // A duplicate event was received.
    ("events: a copy that was no news", |full| full.events().counters().duplicates),
    // An event was piggybacked on another packet.
    ("events: a copy in spare room", |full| full.events().counters().piggybacked),
    ("events: a copy pushed because a digest differed", |full| full.events().counters().pushed),
    // A "conversation" is a sync session over a stream. It is "turned away" if the receiver rejects
    // it.
    ("events: a copy in a conversation", |full| full.events().counters().repaired),
    ("events: a ring neighbour asked", |full| full.events().counters().checked),
    ("events: a conversation turned away", |full| full.events().counters().turned_away),
    ("events: a conversation that failed", |full| full.events().counters().failed),
    // A new event arrived by IP multicast.
    ("events: news by a group", |full| full.events().counters().overheard),
    // A delivery report was received.
    ("events: a report of who has one", |full| full.events().counters().reports),
    ("history: an entry learned", |full| full.history().counters().learned),
    ("history: a conversation that failed", |full| full.history().counters().failed),
    ("history: a conversation turned away", |full| full.history().counters().turned_away),
    // A duplicate or late reply was received.
    ("aggregate: an answer that came again", |full| aggregate_counters(full).late),
    ("aggregate: a view that differed", |full| aggregate_counters(full).differing),
    ("aggregate: a question of this node's", |full| aggregate_counters(full).asked),
    // Events were sent with each of the alternative dissemination protocols.
    ("carried: by rumor", |full| sent_by_protocol(full, "rumor")),
    ("carried: by mail", |full| sent_by_protocol(full, "mail")),
    ("carried: by tree", |full| sent_by_protocol(full, "tree")),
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

fn aggregate_counters(full: &Full) -> Counters {
    full.aggregate().map(Aggregate::counters).unwrap_or_default()
}

fn sent_by_protocol(full: &Full, protocol: &str) -> u64 {
    full.core()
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
pub(super) fn hit(full: &Full, traffic: Traffic, marks: &mut BTreeSet<&'static str>) {
    marks.extend(HOST_MARKS.iter().filter(|mark| mark.1(traffic) > 0).map(|mark| mark.0));
    marks.extend(NODE_MARKS.iter().filter(|mark| mark.1(full) > 0).map(|mark| mark.0));
}
