//! The record of a round: what the clients saw, and what was done to the cluster.

pub(crate) mod aggregates;
pub(crate) mod availability;
pub(crate) mod counters;
pub(crate) mod events;
pub(crate) mod handlers;
pub(crate) mod keys;
pub(crate) mod kv;
pub(crate) mod mirrors;
pub(crate) mod purge;
pub(crate) mod queries;
pub(crate) mod reception;
pub(crate) mod ring;
pub(crate) mod services;
pub(crate) mod state;

use crate::faults::Fault;
use crate::node::{Node, NodeSet};
use crate::report::Counts;
use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, Instant};

#[derive(Clone, Debug)]
pub(crate) enum ClusterEvent {
    Fault(Fault),
    /// A graceful stop reported success, so another node has everything that this one had.
    HandedOver(Node),
    /// A node without a data directory stopped.
    MemoryLost(Node),
    /// `/readyz` passed for the first time since the node was started.
    Ready(Node),
    /// `/readyz` still failed at the deadline, with this response.
    NeverReady(Node, String),
    /// An agent panicked or exited without being asked to, with this status.
    Crashed(Node, String),
    /// An agent that was asked to stop still ran at the deadline.
    NeverExited(Node),
}

/// Each workload has a variant.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Cluster(ClusterEvent),
    Kv(kv::Event),
    Events(events::Event),
    Handlers(handlers::Event),
    State(state::Event),
    Ring(ring::Event),
    Aggregates(aggregates::Event),
    Counters(counters::Event),
    Queries(queries::Event),
    Services(services::Event),
    Reception(reception::Reception),
    /// The nodes that still report stalled repair at the deadline after the faults.
    StillStalled(NodeSet),
    Availability(availability::Availability),
    Keys(keys::Event),
    Purge(purge::Event),
    Mirrors(mirrors::Event),
}

/// The result of a request that changes something at one node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    Acknowledged,
    /// It had no effect.
    Refused(String),
    /// It may take effect at any time after its start, or never.
    Unknown(String),
}

/// An interval on the harness's monotonic clock, measured from the start of the round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) start: Duration,
    pub(crate) end: Duration,
}

/// An event that took effect at some point of its span. An operation with an unknown outcome may
/// also take effect later.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) span: Span,
    pub(crate) event: Event,
}

#[derive(Debug)]
pub(crate) struct History {
    pub(crate) nodes: NodeSet,
    /// The entries, ordered by their end time.
    pub(crate) entries: Vec<Entry>,
}

impl History {
    pub(crate) fn cluster_events(&self) -> impl Iterator<Item = (&Entry, &ClusterEvent)> {
        self.entries.iter().filter_map(|entry| {
            if let Event::Cluster(event) = &entry.event { Some((entry, event)) } else { None }
        })
    }

    pub(crate) fn kv_events(&self) -> impl Iterator<Item = (&Entry, &kv::Event)> {
        self.entries.iter().filter_map(|entry| {
            if let Event::Kv(event) = &entry.event { Some((entry, event)) } else { None }
        })
    }

    pub(crate) fn purge_events(&self) -> impl Iterator<Item = (&Entry, &purge::Event)> {
        self.select(|event| if let Event::Purge(event) = event { Some(event) } else { None })
    }

    /// The entries for which `pick` returns something.
    pub(crate) fn select<'a, T>(
        &'a self,
        pick: impl Fn(&'a Event) -> Option<T>,
    ) -> impl Iterator<Item = (&'a Entry, T)> {
        self.entries.iter().filter_map(move |entry| Some((entry, pick(&entry.event)?)))
    }

    /// Counts the operations and the faults by kind.
    pub(crate) fn counts(&self) -> (Counts, Counts) {
        let mut operations = Counts::default();
        let mut faults = Counts::default();
        for entry in &self.entries {
            let (counts, kind) = match &entry.event {
                Event::Cluster(ClusterEvent::Fault(fault)) => (&mut faults, fault.kind()),
                Event::Cluster(ClusterEvent::MemoryLost(_)) => {
                    (&mut faults, Some("restart without a data directory"))
                }
                Event::Keys(keys::Event::Interrupted { .. }) => {
                    (&mut faults, Some("interrupted key rotation"))
                }
                Event::Cluster(_)
                | Event::Keys(_)
                | Event::Reception(_)
                | Event::StillStalled(_)
                | Event::Availability(_) => continue,
                Event::Kv(event) => (&mut operations, event.kind()),
                Event::Purge(event) => (&mut operations, event.kind()),
                Event::Mirrors(event) => (&mut operations, event.kind()),
                Event::Events(event) => (&mut operations, event.kind()),
                Event::Handlers(event) => (&mut operations, event.kind()),
                Event::State(event) => (&mut operations, event.kind()),
                Event::Ring(event) => (&mut operations, event.kind()),
                Event::Aggregates(event) => (&mut operations, event.kind()),
                Event::Counters(event) => (&mut operations, event.kind()),
                Event::Services(event) => (&mut operations, event.kind()),
                Event::Queries(event) => (&mut operations, event.kind()),
            };
            if let Some(kind) = kind {
                counts.add(kind, 1);
            }
        }
        (operations, faults)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:7.3} ..{:7.3}  ", self.span.start.as_secs_f64(), self.span.end.as_secs_f64())?;
        match &self.event {
            Event::Cluster(ClusterEvent::Fault(fault)) => write!(f, "** {fault:?}"),
            Event::Cluster(event) => write!(f, "** {event:?}"),
            Event::Kv(event) => event.fmt(f),
            Event::Events(event) => event.fmt(f),
            Event::Handlers(event) => event.fmt(f),
            Event::State(event) => event.fmt(f),
            Event::Ring(event) => write!(f, "ring {event:?}"),
            Event::Aggregates(event) => write!(f, "aggregate {event:?}"),
            Event::Counters(event) => write!(f, "counter {event:?}"),
            Event::Queries(queries::Event::Query { node, query, .. }) => {
                write!(f, "at {node}: {query:?}")
            }
            Event::Queries(queries::Event::Run(run)) => write!(f, "query {run:?}"),
            Event::Keys(event) => event.fmt(f),
            Event::Mirrors(event) => event.fmt(f),
            Event::Purge(event) => write!(f, "** purge {event:?}"),
            Event::Services(event) => write!(f, "services {event:?}"),
            Event::Reception(reception) => reception.fmt(f),
            Event::StillStalled(nodes) => write!(f, "still stalled: {nodes:?}"),
            Event::Availability(availability) => write!(f, "{availability:?}"),
        }
    }
}

/// One entry a line, with listings in full.
impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.iter().try_for_each(|entry| writeln!(f, "{entry:#}"))
    }
}

/// A history that several threads append to.
pub(crate) struct Recorder {
    origin: Instant,
    history: Mutex<History>,
}

impl Recorder {
    pub(crate) fn new(nodes: NodeSet) -> Recorder {
        Recorder {
            origin: Instant::now(),
            history: Mutex::new(History { nodes, entries: Vec::new() }),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    /// Appends an event that began at `start` and ends now.
    pub(crate) fn record(&self, start: Duration, event: Event) {
        let mut history = self.history.lock().expect("no thread panics with the lock");
        history.entries.push(Entry { span: Span { start, end: self.now() }, event });
    }

    pub(crate) fn inspect<T>(&self, inspect: impl FnOnce(&History) -> T) -> T {
        inspect(&self.history.lock().expect("no thread panics with the lock"))
    }

    pub(crate) fn into_history(self) -> History {
        self.history.into_inner().expect("no thread panics with the lock")
    }
}
