//! The place of an optional protocol in a stack.

use crate::participants::Participants;
use bruit_proto::{Protocol, Rng};

/// An optional protocol, with everything that the stack keeps for it.
///
/// Events leave through the sink during the node's turn. They bypass the stack's own event type,
/// which cannot gain variants without breaking callers. `E` is the type that the sink receives, and
/// `Reply` the type that it returns.
pub(crate) struct Slot<P: Protocol, E = <P as Protocol>::Event, Reply = ()> {
    /// The protocol, or `None` if this node does not run it.
    pub(crate) protocol: Option<P>,
    /// The protocol's own random stream, so that enabling it does not change the random numbers of
    /// another.
    pub(crate) rng: Rng,
    /// The members that have announced the protocol. Empty for a protocol that needs no
    /// announcement and addresses all members.
    pub(crate) peers: Participants,
    sink: Option<Box<dyn FnMut(E) -> Reply + Send>>,
}

impl<P: Protocol, E, Reply> Slot<P, E, Reply> {
    pub(crate) fn empty(rng: Rng) -> Self {
        Slot { protocol: None, rng, peers: Participants::default(), sink: None }
    }

    /// Installs the protocol and the receiver of its events.
    pub(crate) fn install(&mut self, protocol: P, sink: Box<dyn FnMut(E) -> Reply + Send>) {
        self.protocol = Some(protocol);
        self.sink = Some(sink);
    }

    pub(crate) fn get(&self) -> Option<&P> {
        self.protocol.as_ref()
    }

    pub(crate) fn get_mut(&mut self) -> Option<&mut P> {
        self.protocol.as_mut()
    }

    /// Passes an event to the sink, and returns its reply. Returns `None` if there is no sink.
    pub(crate) fn emit(&mut self, event: E) -> Option<Reply> {
        self.sink.as_mut().map(|sink| sink(event))
    }
}
