//! What `bruit keys rotate` did. The key ids of a node are listed with its primary key first, and
//! the nodes in order.

use crate::node::{Node, NodeSet};
use std::fmt;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// The command at this node was killed after it had requested this step.
    Interrupted { node: Node, step: usize },
    /// The command ran while nodes were down. It ended with this exit code, and named these nodes.
    Attempt { down: NodeSet, code: Option<i32>, named: NodeSet },
    /// The keys of the nodes, after an interruption and their restart.
    Restarted(Vec<Vec<String>>),
    /// The id of the key in the command's `--out` file and the keys of the nodes, after the command
    /// was run to its end.
    Completed { saved: Option<String>, keys: Vec<Vec<String>> },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Interrupted { node, step } => {
                write!(f, "** rotation at {node} killed in step {step}")
            }
            Event::Attempt { down, code, named } => {
                write!(f, "rotation with {down:?} down: exit {code:?}, named {named:?}")
            }
            Event::Restarted(keys) => write!(f, "keys after the restart: {keys:?}"),
            Event::Completed { saved, keys } => {
                write!(f, "keys after the rotation to {saved:?}: {keys:?}")
            }
        }
    }
}
