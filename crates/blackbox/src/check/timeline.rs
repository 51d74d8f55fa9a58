//! Queries about the faults in a history.

use crate::faults::Fault;
use crate::history::{ClusterEvent, Entry, History, Span};
use crate::node::{Node, NodeSet};
use std::time::Duration;

/// How many of the most recent faults the evidence shows.
const FAULTS_SHOWN: usize = 6;

/// The cluster events of a history. They do not overlap each other.
pub(super) struct Timeline<'a> {
    nodes: NodeSet,
    events: Vec<(&'a Entry, &'a ClusterEvent)>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(history: &'a History) -> Timeline<'a> {
        Timeline { nodes: history.nodes, events: history.cluster_events().collect() }
    }

    /// The spans of the events that match, in order.
    pub(super) fn spans(
        &self,
        matches: impl Fn(&ClusterEvent) -> bool,
    ) -> impl Iterator<Item = Span> {
        self.events.iter().filter(move |(_, event)| matches(event)).map(|(entry, _)| entry.span)
    }

    pub(super) fn faults(&self, fault: Fault) -> impl Iterator<Item = Span> {
        self.spans(move |event| matches!(event, ClusterEvent::Fault(other) if *other == fault))
    }

    /// The spans within which a process of the node ended.
    pub(super) fn stops(&self, node: Node) -> impl Iterator<Item = Span> {
        let stops = [Fault::Kill(node), Fault::Terminate(node), Fault::Leave(node)];
        self.spans(
            move |event| matches!(event, ClusterEvent::Fault(fault) if stops.contains(fault)),
        )
    }

    /// The times, between two of its processes, at which a node lost all its data.
    pub(super) fn erasures(&self, node: Node) -> impl Iterator<Item = Span> {
        self.spans(move |event| match event {
            ClusterEvent::Fault(Fault::Wipe(n)) | ClusterEvent::MemoryLost(n) => *n == node,
            _ => false,
        })
    }

    /// The number of a node's restarts before the process that got a request, unless one of several
    /// can have got it.
    pub(super) fn process(&self, node: Node, request: Span) -> Option<usize> {
        let ended = self.stops(node).filter(|stop| stop.end < request.start).count();
        let started =
            self.faults(Fault::Start(node)).filter(|start| start.start < request.end).count();
        (ended == started).then_some(started)
    }

    /// Whether a node had no process throughout `span`.
    pub(super) fn is_down(&self, node: Node, span: Span) -> bool {
        let stop = self.stops(node).filter(|stop| stop.end < span.start).last();
        stop.is_some_and(|stop| {
            self.faults(Fault::Start(node))
                .all(|start| start.end < stop.end || span.end < start.start)
        })
    }

    /// Whether a node had been seen ready since its last stop, and kept running throughout `span`.
    pub(super) fn is_ready(&self, node: Node, span: Span) -> bool {
        self.stops(node).filter(|stop| stop.start < span.end).last().is_none_or(|stop| {
            self.spans(|event| matches!(event, ClusterEvent::Ready(ready) if *ready == node))
                .any(|ready| stop.end < ready.end && ready.end < span.start)
        })
    }

    /// Whether one of a node's stops was graceful and reported success.
    pub(super) fn has_handed_over(&self, node: Node, stop: Span) -> bool {
        let next_stop = self.stops(node).find(|next| next.end > stop.end);
        self.spans(|event| matches!(event, ClusterEvent::HandedOver(left) if *left == node))
            .any(|at| stop.end <= at.end && next_stop.is_none_or(|next| at.end < next.start))
    }

    /// Whether no network fault and no pause can have delayed a packet within `span`. A pause
    /// counts until the next healing.
    pub(super) fn is_connected(&self, span: Span) -> bool {
        self.is_connected_despite(span, |_| false)
    }

    /// Like [`is_connected`](Timeline::is_connected), but ignores the partitions that do not cut
    /// the link between two nodes.
    pub(super) fn are_linked(&self, a: Node, b: Node, span: Span) -> bool {
        let cuts = |from: NodeSet, to: NodeSet| from.contains(a) && to.contains(b);
        self.is_connected_despite(span, |fault| {
            matches!(fault, Fault::Partition(left, right) if !cuts(left, right) && !cuts(right, left))
        })
    }

    fn is_connected_despite(&self, span: Span, is_harmless: impl Fn(Fault) -> bool) -> bool {
        use Fault::{
            BlockProbes, BlockTcp, BlockUdp, OneWayPartition, Partition, Pause, Throttle, WrongMtu,
        };
        let mut delays = self.spans(|event| {
            let ClusterEvent::Fault(fault) = event else { return false };
            if is_harmless(*fault) {
                return false;
            }
            let is_firewall =
                matches!(fault, BlockProbes(_) | BlockUdp(_) | BlockTcp(_) | WrongMtu { .. });
            is_firewall
                || matches!(
                    fault,
                    Partition(..) | OneWayPartition { .. } | Throttle { .. } | Pause(_)
                )
        });
        let is_over = |delay: Span| {
            self.faults(Fault::Heal).any(|heal| delay.end < heal.end && heal.end < span.start)
        };
        delays.all(|delay| delay.start > span.end || is_over(delay))
    }

    /// Whether no packet can have passed between two nodes within `span`, not even through a third
    /// node.
    pub(super) fn are_separated(&self, a: Node, b: Node, span: Span) -> bool {
        self.events.iter().any(|(entry, event)| {
            let ClusterEvent::Fault(Fault::Partition(left, right)) = event else { return false };
            let healed = self.faults(Fault::Heal).find(|heal| heal.end > entry.span.end);
            let lasts =
                entry.span.end < span.start && healed.is_none_or(|heal| heal.start > span.end);
            lasts && left.union(*right) == self.nodes && left.contains(a) != left.contains(b)
        })
    }

    /// Whether the process that answered a request had been separated from all other nodes since it
    /// started.
    pub(super) fn has_been_cut_off_since_start(&self, node: Node, request: Span) -> bool {
        let last_stop = self.stops(node).filter(|stop| stop.end < request.start).last();
        let since = last_stop.map_or(Duration::MAX, |stop| stop.end);
        self.faults(Fault::Start(node)).find(|start| start.start >= since).is_some_and(|start| {
            let span = Span { start: start.start, end: request.end };
            self.nodes.without(node).iter().all(|peer| self.are_separated(node, peer, span))
        })
    }

    pub(super) fn recent_faults(
        &self,
        before: &Entry,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let earlier: Vec<&Entry> = self
            .events
            .iter()
            .map(|(entry, _)| *entry)
            .take_while(|entry| entry.span.end < before.span.end)
            .collect();
        earlier.into_iter().rev().take(FAULTS_SHOWN)
    }
}
