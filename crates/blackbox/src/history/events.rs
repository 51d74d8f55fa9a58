//! What senders and receivers of user events saw.

use super::Outcome;
use crate::node::Node;
use std::collections::BTreeSet;
use std::fmt;

/// The default limits of an agent's window.
pub(crate) const WINDOW_EVENTS: usize = 4096;
pub(crate) const WINDOW_BYTES: usize = 1 << 20;

/// Identifies a user event. Every send uses a new one.
pub(crate) type Serial = u64;

#[derive(Clone, Debug)]
pub(crate) struct Send {
    pub(crate) node: Node,
    pub(crate) serial: Serial,
    /// The only addressee, or `None` for all members.
    pub(crate) to: Option<Node>,
    /// Whether the handlers run it.
    pub(crate) is_version: bool,
    pub(crate) payload_bytes: usize,
    pub(crate) outcome: Outcome,
}

/// An event on a node's stream. Its span starts when the stream was opened, so it includes a time
/// at which the process ran.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) node: Node,
    /// Identifies the agent's process.
    pub(crate) session: String,
    /// `None` if the name and the payload are not those of one event.
    pub(crate) serial: Option<Serial>,
    /// `None` if the agent does not know the sender's name yet.
    pub(crate) from: Option<Node>,
    pub(crate) ltime: u64,
    /// Whether the agent marked it as having arrived after a later event of its sender.
    pub(crate) is_late: bool,
}

/// What the current process of a node reports while no client is sending.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) node: Node,
    /// The events in its window.
    pub(crate) retained: BTreeSet<Serial>,
    /// The events that it counts as missed.
    pub(crate) missed: u64,
    /// The deliveries that its stream dropped, and reported as a gap, because the harness read too
    /// slowly.
    pub(crate) unobserved: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Send(Send),
    Delivery(Delivery),
    /// A node's stream has reported a successful join. The span is that of a [`Delivery`].
    Joined(Node),
    /// The accounts of all nodes, once they were complete or at the deadline.
    Snapshot(Vec<Account>),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Send(Send { outcome: Outcome::Acknowledged, .. }) => Some("event, sent"),
            Event::Send(_) => Some("event, refused or unknown outcome"),
            Event::Delivery(_) => Some("event, delivered"),
            Event::Joined(_) | Event::Snapshot(_) => None,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Send(Send { node, serial, to, is_version, outcome, .. }) => {
                let version = if *is_version { "version " } else { "" };
                let to = to.map(|to| format!(" to {to}")).unwrap_or_default();
                write!(f, "{node} sends {version}e{serial}{to} -> {outcome:?}")
            }
            Event::Delivery(Delivery { node, session, serial, from, ltime, is_late }) => {
                let late = if *is_late { " late" } else { "" };
                let name = serial.map_or_else(|| "garbage".into(), |serial| format!("e{serial}"));
                let from = from.map(|from| format!(" from {from}")).unwrap_or_default();
                write!(f, "{node} delivers {name}{from}{late} (ltime {ltime}, process {session})")
            }
            Event::Joined(node) => write!(f, "{node} has joined"),
            Event::Snapshot(accounts) => {
                f.write_str("snapshot of events")?;
                accounts.iter().try_for_each(|Account { node, retained, missed, unobserved }| {
                    write!(
                        f,
                        "\n        {node}: retained: {}, missed: {missed}, unobserved: \
                         {unobserved}",
                        retained.len()
                    )
                })
            }
        }
    }
}
