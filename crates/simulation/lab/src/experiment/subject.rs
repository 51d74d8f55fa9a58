use super::{Experiment, PacketKind};
use crate::topology::{Graph, LinkCounters};
use bruit_proto::{Context, PeerId, Peers, Protocol, Wall};
use bruit_sim::cycles::Overlay;
use std::rc::Rc;

/// The state of a node in an epidemic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The node does not have the item.
    Susceptible,
    /// The node has the item and spreads it.
    Infective,
    /// The node has the item and no longer spreads it.
    Removed,
}

impl State {
    pub(super) fn of(has_item: bool, is_spreading: bool) -> State {
        match (has_item, is_spreading) {
            (false, _) => State::Susceptible,
            (true, true) => State::Infective,
            (true, false) => State::Removed,
        }
    }
}

/// The state of a node in an averaging protocol.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The node's own input value.
    pub value: f64,
    /// The node's estimate of the average.
    pub average: f64,
    /// The relative tolerance within which the estimate counts as correct.
    pub within: f64,
}

/// A protocol with its settings, adapted to run in an experiment.
pub trait Subject {
    /// The protocol that each node runs.
    type Protocol: Protocol;
    /// The topology that determines the peers of each node.
    type Overlay: Overlay;

    /// Whether the protocol never terminates. If so, the experiment ends when all live nodes have
    /// the item, or none has.
    const ENDLESS: bool = false;
    /// Whether each message takes one cycle. Otherwise a contact and its replies complete within a
    /// cycle.
    const HOP_BY_HOP: bool = false;
    /// Whether nodes take turns within a cycle, so that contacts do not overlap. Otherwise all act
    /// simultaneously.
    const IN_TURN: bool = false;

    /// Creates the topology for `experiment`.
    fn overlay(&self, experiment: &Experiment) -> Self::Overlay;
    /// Returns the counters for the traffic per link, if the overlay is a graph.
    fn links(&self) -> Option<&Rc<LinkCounters>> {
        None
    }
    /// Returns the overlay's graph if it is disconnected or crashes may split it. The run then also
    /// ends when the item can spread no further.
    fn split_graph(&self) -> Option<&Graph> {
        None
    }
    /// Returns the wall-clock time at which the item is injected.
    fn wall_start(&self) -> Wall {
        Wall(0)
    }
    /// Creates the protocol instance of node `me`.
    fn node(&self, me: PeerId) -> Self::Protocol;
    /// Injects the item at the origin.
    fn begin(&self, protocol: &mut Self::Protocol, cx: &mut Context<'_, Self::Protocol>);
    /// Returns the epidemic state of a node. For a protocol that [estimates](Subject::estimate),
    /// this applies only while the estimate is within the tolerance.
    fn state(&self, protocol: &Self::Protocol) -> State;
    /// Returns the estimate of a node, if the item is the average of the values of all live nodes.
    fn estimate(&self, _: &Self::Protocol) -> Option<Estimate> {
        None
    }
    /// Returns whether a node has no spontaneous activity left for the item. By default, this is
    /// true unless it is infective.
    fn is_quiet(&self, protocol: &Self::Protocol) -> bool {
        self.state(protocol) != State::Infective
    }
    /// Returns the number of copies of the item that a node has sent, including redundant ones.
    fn copies_sent(&self, protocol: &Self::Protocol) -> u64;
    /// Returns the number of sends in the send loop of origin `me`, given its peers, or `None` if
    /// the protocol has no such loop. A [root crash](super::Crash::Root) occurs after a fraction of
    /// these sends.
    fn sends(&self, _me: PeerId, _peers: &dyn Peers) -> Option<u32> {
        None
    }
    /// Returns the parent of node `me`, given its peers, if the item travels down a tree from
    /// `origin`.
    fn parent(&self, _me: PeerId, _origin: PeerId, _peers: &dyn Peers) -> Option<PeerId> {
        None
    }
    /// Returns whether a message is a copy of the item that counts towards a root crash. If the
    /// protocol has a send loop, only the messages of that loop count.
    fn is_send(_: &<Self::Protocol as Protocol>::Message) -> bool {
        false
    }
    /// Returns the encoded size of a message in bytes, without a packet's envelope. By default, no
    /// bytes are counted.
    fn message_size(_: &<Self::Protocol as Protocol>::Message) -> usize {
        0
    }
    /// Returns the purpose of a message.
    fn kind(_: &<Self::Protocol as Protocol>::Message) -> PacketKind {
        PacketKind::Other
    }
    /// Returns how often a node received the item from backup anti-entropy instead of the primary
    /// protocol.
    fn repaired(&self, _: &Self::Protocol) -> u64 {
        0
    }
}
