use crate::address_book::Destination;
use crate::output::Output;
use bruit_proto::StreamId;
use bruit_wire::Packer;
use std::collections::VecDeque;

/// A packet being assembled during the current call.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) to: Destination,
    pub(crate) packer: Packer,
}

/// Buffers that a node needs only during a call: unfinished packets, streams to process, and
/// outputs not yet polled.
///
/// A node allocates its own by default. A driver of many nodes can share one, with
/// [`Node::set_scratch`](crate::Node::set_scratch).
#[derive(Debug)]
pub struct Scratch<E> {
    pub(crate) drafts: Vec<Draft>,
    /// Whether the drafts stay open for the next call.
    pub(crate) holds_drafts: bool,
    /// Whether the timer that runs does periodic work, which shares no packet with the next.
    pub(crate) is_periodic: bool,
    touched: Vec<StreamId>,
    pub(crate) outputs: VecDeque<Output<E>>,
}

impl<E> Default for Scratch<E> {
    fn default() -> Self {
        Scratch {
            drafts: Vec::new(),
            holds_drafts: false,
            is_periodic: false,
            touched: Vec::new(),
            outputs: VecDeque::new(),
        }
    }
}

impl<E> Scratch<E> {
    /// Returns the packet being assembled for `to`, starting one with `new` if necessary.
    pub(crate) fn draft(&mut self, to: Destination, new: impl FnOnce() -> Packer) -> &mut Draft {
        let i = self.drafts.iter().rposition(|d| d.to == to).unwrap_or_else(|| {
            self.drafts.push(Draft { to, packer: new() });
            self.drafts.len() - 1
        });
        &mut self.drafts[i]
    }

    /// Marks a stream for processing after the protocol or the driver has changed it.
    pub(crate) fn touch(&mut self, stream: StreamId) {
        if !self.touched.contains(&stream) {
            self.touched.push(stream);
        }
    }

    /// Takes the next stream to process, in the order in which they were marked.
    pub(crate) fn next_touched(&mut self) -> Option<StreamId> {
        (!self.touched.is_empty()).then(|| self.touched.remove(0))
    }
}
