//! Builds histories of three nodes for the tests of the rules.

use super::Rule;
use crate::faults::Fault;
use crate::history::{ClusterEvent, Entry, Event, History, Outcome, Span};
use crate::node::{Node, NodeSet};
use std::time::Duration;

pub(super) const N1: Node = Node(0);
pub(super) const N2: Node = Node(1);
pub(super) const N3: Node = Node(2);
pub(super) const NODES: [Node; 3] = [N1, N2, N3];
pub(super) const OK: [Rule; 0] = [];

pub(super) fn refused() -> Outcome {
    Outcome::Refused("not sent".into())
}

pub(super) fn unknown() -> Outcome {
    Outcome::Unknown("timeout".into())
}

/// Each event takes 10 ms.
#[derive(Clone, Default)]
pub(super) struct Builder {
    entries: Vec<Entry>,
    now: Duration,
}

pub(super) fn history() -> Builder {
    Builder::default()
}

impl Builder {
    pub(super) fn push(mut self, event: Event) -> Self {
        let start = self.now + Duration::from_millis(1);
        self.now += Duration::from_millis(10);
        self.entries.push(Entry { span: Span { start, end: self.now }, event });
        self
    }

    /// Makes the last event start before the `count` events that precede it.
    pub(super) fn overlapping(mut self, count: usize) -> Self {
        let last = self.entries.len() - 1;
        self.entries[last].span.start =
            self.entries[last - count].span.start - Duration::from_micros(1);
        self
    }

    /// Gives the last `count` events the start of the first of them.
    pub(super) fn starting_together(mut self, count: usize) -> Self {
        let first = self.entries.len() - count;
        let start = self.entries[first].span.start;
        for entry in &mut self.entries[first..] {
            entry.span.start = start;
        }
        self
    }

    pub(super) fn wait(mut self, duration: Duration) -> Self {
        self.now += duration;
        self
    }

    pub(super) fn cluster(self, event: ClusterEvent) -> Self {
        self.push(Event::Cluster(event))
    }

    pub(super) fn fault(self, fault: Fault) -> Self {
        self.cluster(ClusterEvent::Fault(fault))
    }

    pub(super) fn restart(self, node: Node) -> Self {
        self.fault(Fault::Kill(node)).fault(Fault::Start(node))
    }

    pub(super) fn isolate(self, node: Node) -> Self {
        self.fault(Fault::Partition(NodeSet::of(node), NodeSet::first(3).without(node)))
    }

    pub(super) fn build(self) -> History {
        History { nodes: NodeSet::first(3), entries: self.entries }
    }

    /// The rules that the history violates.
    pub(super) fn violations(self) -> Vec<Rule> {
        super::run(&self.build()).violations.into_keys().collect()
    }
}
