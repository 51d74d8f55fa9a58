//! A value that belongs to one node: a key of its endpoint state, a gauge, or the registration of a
//! service.

use super::Timeline;
use crate::faults::Fault;
use crate::history::{Outcome, Span};
use crate::node::Node;
use std::time::Duration;

pub(super) struct Register<T> {
    writes: Vec<Write<T>>,
    /// The spans within which the node lost the value.
    losses: Vec<Span>,
}

struct Write<T> {
    span: Span,
    value: Option<T>,
    is_certain: bool,
}

impl<T: PartialEq> Register<T> {
    /// A value that ends with its process.
    pub(super) fn new<'a>(
        timeline: &Timeline<'_>,
        node: Node,
        writes: impl Iterator<Item = (Span, Option<T>, &'a Outcome)>,
    ) -> Self {
        Register::with_losses(timeline.stops(node).collect(), writes)
    }

    /// A value that ends with its node's data. A restored backup may bring back any earlier value.
    pub(super) fn persistent<'a>(
        timeline: &Timeline<'_>,
        node: Node,
        writes: impl Iterator<Item = (Span, Option<T>, &'a Outcome)>,
    ) -> Self
    where
        T: Clone,
    {
        let mut register = Register::with_losses(timeline.erasures(node).collect(), writes);
        for span in timeline.faults(Fault::Restore(node)) {
            let earlier = register.writes.iter().filter(|write| write.span.start < span.start);
            let restored: Vec<_> = earlier
                .map(|write| Write { span, value: write.value.clone(), is_certain: true })
                .collect();
            register.writes.extend(restored);
        }
        register
    }

    fn with_losses<'a>(
        losses: Vec<Span>,
        writes: impl Iterator<Item = (Span, Option<T>, &'a Outcome)>,
    ) -> Self {
        let origin = Span { start: Duration::ZERO, end: Duration::ZERO };
        let resets = losses.iter().chain([&origin]).map(|span| Write {
            span: *span,
            value: None,
            is_certain: true,
        });
        let writes = writes.filter(|(.., outcome)| !matches!(outcome, Outcome::Refused(_)));
        let writes = writes.map(|(span, value, outcome)| Write {
            span,
            value,
            is_certain: *outcome == Outcome::Acknowledged,
        });
        Register { writes: resets.chain(writes).collect(), losses }
    }

    /// Whether the node can have had this value at some point of `span`.
    pub(super) fn may_hold(&self, value: &Option<T>, span: Span) -> bool {
        self.writes.iter().filter(|write| write.value == *value && write.span.start < span.end).any(
            |write| {
                let replaces = |later: Span| write.span.end < later.start && later.end < span.start;
                // A write with an unknown outcome may take effect until the value is lost.
                let is_overwritten = write.is_certain
                    && self.writes.iter().any(|later| later.is_certain && replaces(later.span));
                !is_overwritten && !self.losses.iter().copied().any(replaces)
            },
        )
    }
}
