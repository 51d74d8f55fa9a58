//! What the clients of two mirrored clusters saw.

use super::kv::{ValueId, Version, WriteOutcome};
use crate::node::Node;
use crate::sites::{Mirror, Route, Site};
use std::collections::BTreeMap;
use std::fmt;

/// The keys that have a value or a tombstone.
pub(crate) type States = BTreeMap<String, State>;

/// What the writer of a version says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// An ordinary write. So are the copies of 0.8.0.
    None,
    /// A copy with the timestamp of its original.
    Exact,
    /// A copy with another timestamp.
    Lifted,
}

/// A value or a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct State {
    /// `None` for a tombstone.
    pub(crate) value: Option<ValueId>,
    /// It is zero in a lookup at 0.8.0, which omits it.
    pub(crate) version: Version,
}

impl State {
    pub(crate) fn timestamp(self) -> u64 {
        self.version.0
    }

    pub(crate) fn mark(self) -> Mark {
        let Version(_, writer) = self.version;
        match (writer >> 62, writer & 1) {
            (0b10, 0) => Mark::Exact,
            (0b10, _) => Mark::Lifted,
            _ => Mark::None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: Node,
    pub(crate) key: String,
    /// `None` deletes the key.
    pub(crate) value: Option<ValueId>,
    pub(crate) outcome: WriteOutcome,
    /// The harness's wall clock at the start of the write.
    pub(crate) unix_ms: u64,
}

/// An event of a node's `/v1/database/stream`.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) node: Node,
    pub(crate) key: String,
    pub(crate) state: State,
    /// Whether it is part of the snapshot that follows a gap.
    pub(crate) is_listed: bool,
}

/// The numbers of keys that a mirror reports as `ahead` and as `extra`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reported {
    pub(crate) ahead: usize,
    pub(crate) extra: usize,
}

/// The keys of a route at both sites, while no client is writing. A side is an error if its agents
/// differ or do not answer.
#[derive(Clone, Debug)]
pub(crate) struct Sides {
    pub(crate) route: Route,
    pub(crate) source: Result<States, String>,
    pub(crate) destination: Result<States, String>,
    /// The metrics of each mirror, if the harness has made them run a pass.
    pub(crate) reports: Option<BTreeMap<Mirror, Option<Reported>>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Write(Write),
    Change(Change),
    /// A node's stream starts again with all its values.
    Gap(Node),
    Sides(Sides),
    /// A mirror exited without being asked to, with this status.
    Exit(Mirror, String),
}

/// Whether `node` is at the site that writes `key`. A write elsewhere is an *edit*.
pub(crate) fn is_at_source(node: Node, key: &str) -> bool {
    Route::of(key).is_some_and(|route| route.source() == Site::of(node))
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        Some(match self {
            Event::Write(write) => match write.outcome {
                WriteOutcome::Refused(_) => "mirrored write, refused",
                WriteOutcome::Unknown(_) => "mirrored write, unknown outcome",
                _ if is_at_source(write.node, &write.key) => "mirrored write, acknowledged",
                _ => "edit at the destination",
            },
            Event::Sides(Sides { reports: Some(_), .. }) => "pass over differing sides",
            _ => return None,
        })
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value {
            Some(id) => write!(f, "#{id}")?,
            None => f.write_str("tombstone")?,
        }
        let mark = match self.mark() {
            Mark::None => "",
            Mark::Exact => ", exact",
            Mark::Lifted => ", lifted",
        };
        write!(f, " (version {}{mark})", self.version)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Write(Write { node, key, value, outcome, .. }) => {
                match value {
                    Some(id) => write!(f, "{node} put {key} = #{id} -> ")?,
                    None => write!(f, "{node} delete {key} -> ")?,
                }
                match outcome {
                    WriteOutcome::Acknowledged { version, .. } => write!(f, "version {version}"),
                    other => write!(f, "{other:?}"),
                }
            }
            Event::Change(Change { node, key, state, is_listed }) => {
                let part = if *is_listed { "snapshot" } else { "stream" };
                write!(f, "{node} {part}: {key} = {state}")
            }
            Event::Gap(node) => write!(f, "{node} stream: gap"),
            Event::Sides(Sides { route, reports: None, .. }) => write!(f, "sides of {route:?}"),
            Event::Sides(Sides { route, reports: Some(reports), .. }) => {
                write!(f, "sides of {route:?} after a pass, with the reports {reports:?}")
            }
            Event::Exit(mirror, status) => write!(f, "** mirror {mirror:?} ended with {status}"),
        }
    }
}
