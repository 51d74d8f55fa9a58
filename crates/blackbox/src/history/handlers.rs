//! What the event handlers did. A version is a [user event](super::events::Send), and its number is
//! the event's serial.

use super::events::Serial;
use crate::node::Node;
use std::collections::BTreeSet;
use std::fmt;

/// A run of a handler's command. It is recorded some time after it happened, in the order of the
/// node's runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) node: Node,
    pub(crate) version: Serial,
    pub(crate) ltime: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Run(Run),
    /// The first handler of a node with a new name started and created its cursor.
    NewCursor(Node),
    /// The harness stopped a handler with SIGKILL or SIGTERM.
    Stop {
        node: Node,
        is_kill: bool,
    },
    /// A handler exited without being asked to, did not exit when it was, or passed on something
    /// that is not a version.
    Failure {
        node: Node,
        what: String,
    },
    /// The events in any node's window, once the handlers had caught up without a further send, or
    /// at the deadline.
    CatchUp {
        retained: BTreeSet<Serial>,
    },
    /// The version sent after a catch-up, once all handlers had run it or at the deadline. `None`
    /// if no node accepted one.
    LastVersion(Option<Serial>),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Run(_) => Some("handler, run"),
            Event::Stop { .. } => Some("handler, stopped"),
            Event::NewCursor(_)
            | Event::Failure { .. }
            | Event::CatchUp { .. }
            | Event::LastVersion(_) => None,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Run(Run { node, version, ltime }) => {
                write!(f, "the handler of {node} runs e{version} (ltime {ltime})")
            }
            Event::NewCursor(node) => {
                write!(f, "** the handler of {node} starts with a new cursor")
            }
            Event::Stop { node, is_kill } => {
                write!(
                    f,
                    "** the handler of {node} gets {}",
                    if *is_kill { "SIGKILL" } else { "SIGTERM" }
                )
            }
            Event::Failure { node, what } => write!(f, "the handler of {node} {what}"),
            Event::CatchUp { retained } => {
                write!(f, "end of the handlers' catch-up; retained events: {}", retained.len())
            }
            Event::LastVersion(Some(version)) => {
                write!(f, "end of the wait for the last version, e{version}")
            }
            Event::LastVersion(None) => f.write_str("no node accepted a last version"),
        }
    }
}
