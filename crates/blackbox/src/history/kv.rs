//! What clients of the key-value store saw.

use crate::node::Node;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Identifies a value. Every put writes a new one.
pub(crate) type ValueId = u64;
pub(crate) type Listing = BTreeMap<String, Stored>;

/// A timestamp and its writer. Of two writes to a key, the one with the greater version wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u64, pub(crate) u64);

impl Version {
    /// The wall-clock part of the timestamp, which precedes a counter of 16 bits.
    pub(crate) fn unix_ms(self) -> u64 {
        self.0 >> 16
    }

    pub(crate) fn parse(text: &str) -> Option<Version> {
        let (time, writer) = text.split_once('-')?;
        Some(Version(u64::from_str_radix(time, 16).ok()?, u64::from_str_radix(writer, 16).ok()?))
    }
}

/// A value as an agent returned it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    /// `None` if the bytes are not a value that the workload could have written.
    pub(crate) value: Option<ValueId>,
    /// `None` if the interface does not show it.
    pub(crate) version: Option<Version>,
    pub(crate) ttl_left: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interface {
    Http,
    Cli,
    /// The keys that a watch sends between `gap` and `caught`.
    Watch,
    /// An HTTP request directly after `/readyz` passed.
    AfterReady,
    /// An HTTP put with `If-None-Match: *`.
    CreateOnly,
}

#[derive(Clone, Debug)]
pub(crate) struct Mutation {
    pub(crate) key: String,
    /// `None` deletes the key.
    pub(crate) value: Option<ValueId>,
    pub(crate) ttl: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) enum WriteOutcome {
    /// Stored on this many nodes, including the one that took the write.
    Acknowledged { version: Version, copies: usize },
    /// It had no effect.
    Refused(String),
    /// It may take effect at any time after its start, or never.
    Unknown(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: Node,
    pub(crate) interface: Interface,
    pub(crate) mutations: Vec<Mutation>,
    pub(crate) outcome: WriteOutcome,
}

#[derive(Clone, Debug)]
pub(crate) enum Scope {
    Key(String),
    Prefix(String),
}

#[derive(Clone, Debug)]
pub(crate) enum ReadOutcome {
    /// The keys in the scope that have a value. All others were reported as absent.
    Answered(Listing),
    /// The node is not synced.
    Unavailable,
    /// The node answered with another HTTP error.
    Rejected(String),
    Failed(String),
}

impl ReadOutcome {
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, ReadOutcome::Unavailable | ReadOutcome::Rejected(_))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) node: Node,
    pub(crate) interface: Interface,
    pub(crate) scope: Scope,
    pub(crate) outcome: ReadOutcome,
}

#[derive(Clone, Debug)]
pub(crate) enum Notification {
    Put(String, Stored),
    Gone(String),
    /// Changes were missed; all keys follow.
    Gap,
    /// All keys have been sent after a gap.
    Caught,
}

impl Notification {
    /// Updates a watcher's copy of the data.
    pub(crate) fn apply(&self, view: &mut Listing) {
        match self {
            Notification::Put(key, stored) => drop(view.insert(key.clone(), *stored)),
            Notification::Gone(key) => drop(view.remove(key)),
            Notification::Gap => view.clear(),
            Notification::Caught => {}
        }
    }
}

/// The state of one node while no client is writing.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub(crate) node: Node,
    pub(crate) ready: bool,
    /// The number of other nodes that it replicates with.
    pub(crate) peers: usize,
    /// Covers the tombstones, which a listing does not show.
    pub(crate) checksum: String,
    /// `None` if the node did not answer.
    pub(crate) keys: Option<Listing>,
    /// How many notifications its watch had delivered.
    pub(crate) notifications: usize,
}

/// The state of all nodes, once they agreed or at the deadline.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) replicas: Vec<Replica>,
    /// Whether all nodes acknowledged a later write, which shows that the listed state has reached
    /// their logs.
    pub(crate) flushed: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Write(Write),
    Read(Read),
    Watch(Node, Notification),
    Snapshot(Snapshot),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        Some(match self {
            Event::Write(Write { outcome: WriteOutcome::Acknowledged { .. }, .. }) => {
                "kv write, acknowledged"
            }
            Event::Write(Write { outcome: WriteOutcome::Refused(_), .. }) => "kv write, refused",
            Event::Write(Write { outcome: WriteOutcome::Unknown(_), .. }) => {
                "kv write, unknown outcome"
            }
            Event::Read(Read {
                outcome: ReadOutcome::Answered(_), scope: Scope::Key(_), ..
            }) => "kv get, answered",
            Event::Read(Read { outcome: ReadOutcome::Answered(_), .. }) => {
                "kv list or export, answered"
            }
            Event::Read(Read { outcome: ReadOutcome::Unavailable, .. }) => {
                "kv read, node not synced"
            }
            Event::Read(Read {
                outcome: ReadOutcome::Failed(_) | ReadOutcome::Rejected(_),
                ..
            }) => "kv read, no answer",
            Event::Watch(..) | Event::Snapshot(_) => return None,
        })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.0, self.1)
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value {
            Some(id) => write!(f, "#{id}")?,
            None => f.write_str("garbage")?,
        }
        if let Some(version) = self.version {
            write!(f, " (version {version})")?;
        }
        self.ttl_left.map_or(Ok(()), |left| write!(f, " (expires in {left:?})"))
    }
}

/// The alternate form (`{:#}`) lists all keys of a listing.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Write(write) => write.fmt(f),
            Event::Read(read) => read.fmt(f),
            Event::Watch(node, Notification::Put(key, stored)) => {
                write!(f, "{node} watch: {key} = {stored}")
            }
            Event::Watch(node, notification) => write!(f, "{node} watch: {notification:?}"),
            Event::Snapshot(snapshot) => {
                write!(f, "snapshot (flushed: {})", snapshot.flushed)?;
                for Replica { node, ready, peers, checksum, keys, .. } in &snapshot.replicas {
                    write!(
                        f,
                        "\n        {node}: ready: {ready}, peers: {peers}, checksum: {checksum}, "
                    )?;
                    match keys {
                        Some(keys) => write_listing(f, keys)?,
                        None => f.write_str("no listing")?,
                    }
                }
                Ok(())
            }
        }
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.node, self.interface)?;
        let shown = if f.alternate() { self.mutations.len() } else { 1 };
        for Mutation { key, value, ttl } in self.mutations.iter().take(shown) {
            match (value, ttl) {
                (Some(id), Some(ttl)) => write!(f, " put {key} = #{id} for {ttl:?}")?,
                (Some(id), None) => write!(f, " put {key} = #{id}")?,
                (None, _) => write!(f, " delete {key}")?,
            }
        }
        if shown < self.mutations.len() {
            write!(f, " and {} more", self.mutations.len() - shown)?;
        }
        match &self.outcome {
            WriteOutcome::Acknowledged { version, copies } => {
                write!(f, " -> version {version}, copies: {copies}")
            }
            WriteOutcome::Refused(reason) => write!(f, " -> refused ({reason})"),
            WriteOutcome::Unknown(reason) => write!(f, " -> unknown ({reason})"),
        }
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.scope {
            Scope::Key(key) => write!(f, "{} {:?} get {key} -> ", self.node, self.interface)?,
            Scope::Prefix(prefix) => {
                write!(f, "{} {:?} list {prefix} -> ", self.node, self.interface)?
            }
        }
        match (&self.outcome, &self.scope) {
            (ReadOutcome::Answered(keys), Scope::Prefix(_)) => write_listing(f, keys),
            (ReadOutcome::Answered(keys), Scope::Key(key)) => match keys.get(key) {
                Some(stored) => write!(f, "{stored}"),
                None => f.write_str("not found"),
            },
            (ReadOutcome::Unavailable, _) => f.write_str("not synced"),
            (ReadOutcome::Failed(reason) | ReadOutcome::Rejected(reason), _) => {
                write!(f, "failed ({reason})")
            }
        }
    }
}

fn write_listing(f: &mut fmt::Formatter<'_>, keys: &Listing) -> fmt::Result {
    write!(f, "{} keys", keys.len())?;
    if f.alternate() {
        keys.iter().try_for_each(|(key, stored)| write!(f, "\n            {key} = {stored}"))
    } else {
        Ok(())
    }
}
