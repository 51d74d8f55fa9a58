use bruit_proto::{CloseReason, Offer, StreamEvent, StreamId};

/// One step on a stream. Each step takes one wave.
pub(super) enum Step<M> {
    /// A connection request.
    Connect,
    /// A protocol message.
    Message(M),
    /// A stream event for the protocol at the receiving end.
    Event(StreamEvent),
}

/// A step in flight to node `to`.
pub(super) struct Due<M> {
    pub(super) to: u32,
    pub(super) stream: StreamId,
    pub(super) step: Step<M>,
}

/// The two nodes of a stream, initiator first, and whether each has closed its side.
struct Ends {
    nodes: [u32; 2],
    shut_down: [bool; 2],
}

/// All streams of a run. Connecting takes two waves and a message one. There is no flow control.
/// Both ends share a stream id.
pub(super) struct Streams<M> {
    /// Indexed by stream id.
    all: Vec<Ends>,
    due: Vec<Due<M>>,
    woken: Vec<StreamId>,
}

impl<M> Default for Streams<M> {
    fn default() -> Self {
        Streams { all: Vec::new(), due: Vec::new(), woken: Vec::new() }
    }
}

impl<M> Streams<M> {
    pub(super) fn open(&mut self, from: u32, to: u32) -> StreamId {
        let stream = StreamId(self.all.len() as u64);
        self.all.push(Ends { nodes: [from, to], shut_down: [false; 2] });
        self.due.push(Due { to, stream, step: Step::Connect });
        stream
    }

    /// Sends a message to the other end, if the stream exists.
    pub(super) fn send_message(&mut self, from: u32, stream: StreamId, message: M) {
        self.pass(from, stream, Step::Message(message));
    }

    /// Schedules a step for delivery to the other end in the next wave.
    pub(super) fn pass(&mut self, from: u32, stream: StreamId, step: Step<M>) {
        if stream.0 < self.all.len() as u64 {
            self.due.push(Due { to: self.other(from, stream), stream, step });
        }
    }

    /// Returns the node at the other end of an existing stream.
    pub(super) fn other(&self, end: u32, stream: StreamId) -> u32 {
        let nodes = self.all[stream.0 as usize].nodes;
        nodes[usize::from(nodes[0] == end)]
    }

    /// Closes one side of a stream. Once both sides are closed, both ends are notified.
    pub(super) fn close(&mut self, from: u32, stream: StreamId) {
        let Some(ends) = self.all.get_mut(stream.0 as usize) else { return };
        let before = ends.shut_down;
        ends.shut_down[usize::from(ends.nodes[0] != from)] = true;
        if ends.shut_down == [true; 2] && before != ends.shut_down {
            let closed = |to: u32| Due {
                to,
                stream,
                step: Step::Event(StreamEvent::Closed(CloseReason::Done)),
            };
            self.due.extend(ends.nodes.map(closed));
        }
    }

    pub(super) fn wake(&mut self, stream: StreamId) {
        self.woken.push(stream);
    }

    pub(super) fn next_woken(&mut self) -> Option<StreamId> {
        self.woken.pop()
    }

    /// Takes the steps to be delivered in this wave.
    pub(super) fn take_due(&mut self) -> Vec<Due<M>> {
        std::mem::take(&mut self.due)
    }

    pub(super) fn has_in_flight(&self) -> bool {
        !self.due.is_empty()
    }
}

/// An output buffer with unlimited room.
pub(super) struct Unbounded<M>(pub(super) Vec<M>);

impl<M> Offer<M> for Unbounded<M> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        self.0.push(message);
        Ok(())
    }
    fn left(&self) -> usize {
        usize::MAX
    }
}
