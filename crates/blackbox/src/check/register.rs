//! A value that one node keeps in memory, and that ends with its process: a key of its endpoint state, or a gauge.

use super::Timeline;
use crate::history::{Outcome, Span};
use crate::node::Node;
use std::time::Duration;

pub(super) struct Register<T> {
    writes: Vec<Write<T>>,
    stops: Vec<Span>,
}

struct Write<T> {
    span: Span,
    value: Option<T>,
    is_certain: bool,
}

impl<T: PartialEq> Register<T> {
    pub(super) fn new<'a>(
        timeline: &Timeline<'_>,
        node: Node,
        writes: impl Iterator<Item = (Span, Option<T>, &'a Outcome)>,
    ) -> Self {
        let stops: Vec<Span> = timeline.stops(node).collect();
        let origin = Span { start: Duration::ZERO, end: Duration::ZERO };
        let resets = stops.iter().chain([&origin]).map(|span| Write { span: *span, value: None, is_certain: true });
        let writes = writes.filter(|(.., outcome)| !matches!(outcome, Outcome::Refused(_)));
        let writes = writes.map(|(span, value, outcome)| Write { span, value, is_certain: *outcome == Outcome::Acknowledged });
        Register { writes: resets.chain(writes).collect(), stops }
    }

    /// Whether the node can have had this value at some point of `span`.
    pub(super) fn may_hold(&self, value: &Option<T>, span: Span) -> bool {
        self.writes.iter().filter(|write| write.value == *value && write.span.start < span.end).any(|write| {
            let replaces = |later: Span| write.span.end < later.start && later.end < span.start;
            // A write with an unknown outcome may take effect for as long as its process runs.
            let is_overwritten = write.is_certain && self.writes.iter().any(|later| later.is_certain && replaces(later.span));
            !is_overwritten && !self.stops.iter().copied().any(replaces)
        })
    }
}
