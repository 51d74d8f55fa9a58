//! Coverage marks: rare code paths that a long check run must exercise, since otherwise a pass would prove little about them.

use bruit_aggregate::{Aggregate, Counters};
use bruit_sim::Traffic;
use bruit_stacks::Full;
use std::collections::BTreeSet;

/// The number of cases from which a run must hit every mark.
pub const LONG: u64 = 200;

/// Returns how often a node took a code path.
type Count = fn(&Full) -> u64;
/// Returns how often a condition occurred on a host, outside the view of its process.
type OfHost = fn(Traffic) -> u64;

/// The marks for protocol code. Their names are keys in the JSON output of `bruit lab check`, so they must not change.
const ALL: [(&str, Count); 24] = [
    ("swim: an indirect probe", |full| full.swim().counters().probes_indirect),
    ("swim: a suspicion refuted", |full| full.swim().counters().refuted),
    ("swim: an accusation refuted by the accused", |full| full.swim().counters().refutations),
    ("swim: a death declared", |full| full.swim().counters().declared_dead),
    ("swim: a delta", |full| full.swim().counters().deltas),
    ("swim: a full sync", |full| full.swim().counters().full_syncs),
    ("events: a copy that was no news", |full| full.events().counters().duplicates),
    ("events: a copy in spare room", |full| full.events().counters().piggybacked),
    ("events: a copy pushed because a digest differed", |full| full.events().counters().pushed),
    ("events: a copy in a conversation", |full| full.events().counters().repaired),
    ("events: a ring neighbour asked", |full| full.events().counters().checked),
    ("events: a conversation turned away", |full| full.events().counters().turned_away),
    ("events: a conversation that failed", |full| full.events().counters().failed),
    ("events: news by a group", |full| full.events().counters().overheard),
    ("events: a report of who has one", |full| full.events().counters().reports),
    ("history: an entry learned", |full| full.history().counters().learned),
    ("history: a conversation that failed", |full| full.history().counters().failed),
    ("history: a conversation turned away", |full| full.history().counters().turned_away),
    ("aggregate: an answer that came again", |full| added(full).late),
    ("aggregate: a view that differed", |full| added(full).differing),
    ("aggregate: a question of this node's", |full| added(full).asked),
    ("carried: by rumor", |full| carried(full, "rumor")),
    ("carried: by mail", |full| carried(full, "mail")),
    ("carried: by tree", |full| carried(full, "tree")),
];

/// The marks for simulated hosts.
const OF_HOSTS: [(&str, OfHost); 1] = [("host: too slow for what it was sent", |traffic| traffic.overrun)];

fn added(full: &Full) -> Counters {
    full.aggregate().map(Aggregate::counters).unwrap_or_default()
}

fn carried(full: &Full, way: &str) -> u64 {
    full.core().carrier().filter(|carrier| carrier.way() == way).map_or(0, |carrier| carrier.sent())
}

/// Returns the names of all marks.
pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|mark| mark.0).chain(OF_HOSTS.map(|mark| mark.0))
}

/// Adds the marks that a node and its host have hit to `marks`.
pub(super) fn hit(full: &Full, traffic: Traffic, marks: &mut BTreeSet<&'static str>) {
    marks.extend(OF_HOSTS.iter().filter(|mark| mark.1(traffic) > 0).map(|mark| mark.0));
    marks.extend(ALL.iter().filter(|mark| mark.1(full) > 0).map(|mark| mark.0));
}
