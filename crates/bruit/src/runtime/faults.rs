//! Fault injection for nodes on real sockets.

use crate::runtime::driver::Stack;
use crate::runtime::task::ControlMessage;
use crate::types::error::Stopped;
use bruit_proto::{PeerId, Rng};
use std::net::SocketAddr;
use tokio::sync::{mpsc, oneshot};

/// Injects pauses, partitions and packet loss into a running node, for testing. Returned by
/// [`Node::faults`](crate::Node::faults).
///
/// Faults go through the node's command queue, in order with other commands. A paused node
/// processes none of them.
#[derive(Debug)]
pub struct Faults<'a, P: Stack>(pub(crate) &'a mpsc::Sender<ControlMessage<P>>);

/// The peers from which [`Faults::partition`] cuts a node off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Partition {
    /// No partition.
    #[default]
    Nobody,
    /// All peers. No packets or connections pass in either direction.
    Everyone,
    /// The peers bound to these addresses. Apply the partition on both sides, because incoming
    /// connections use ephemeral source ports and cannot be matched.
    These(Vec<SocketAddr>),
    /// An asymmetric partition. Connections need both directions, so they fail with the peers in
    /// either list.
    OneWay {
        /// The peers whose packets are dropped on receipt.
        from: Vec<SocketAddr>,
        /// The peers to which no packets are sent.
        to: Vec<SocketAddr>,
    },
}

/// The direction of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    In,
    Out,
}

/// A guard that keeps a node paused until it is dropped. Returned by [`Faults::pause`].
#[derive(Debug)]
#[must_use = "dropping the guard resumes the node"]
pub struct Paused {
    _gate: oneshot::Sender<()>,
}

impl<P: Stack> Faults<'_, P> {
    /// Pauses the node as SIGSTOP would: it receives nothing, sends nothing and runs no timers
    /// until the returned guard is dropped. Returns once the node is paused.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// The node may pause briefly and then resumes.
    pub async fn pause(&self) -> Result<Paused, Stopped> {
        let (gate, closed) = oneshot::channel();
        let (paused, is_paused) = oneshot::channel();
        self.0.send(ControlMessage::Pause { paused, until: closed }).await.map_err(|_| Stopped)?;
        is_paused.await.map_err(|_| Stopped)?;
        Ok(Paused { _gate: gate })
    }

    /// Replaces the node's partition, and resets the connections that cross it.
    /// [`Partition::Nobody`] heals it.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// The partition may or may not have been applied.
    pub async fn partition(&self, partition: Partition) -> Result<(), Stopped> {
        self.0.send(ControlMessage::Partition(partition)).await.map_err(|_| Stopped)
    }

    /// Drops this fraction of datagrams in each direction, in parts per million.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// The loss rate may or may not have been set.
    pub async fn set_packet_loss(&self, ppm: u32) -> Result<(), Stopped> {
        self.0.send(ControlMessage::SetPacketLoss(ppm)).await.map_err(|_| Stopped)
    }
}

/// The faults that the node's task currently applies.
#[derive(Debug)]
pub(crate) struct InjectedFaults {
    pub(crate) partition: Partition,
    pub(crate) loss_ppm: u32,
    rng: Rng,
}

impl InjectedFaults {
    pub(crate) fn none(seed: u64, id: PeerId) -> InjectedFaults {
        InjectedFaults {
            partition: Partition::Nobody,
            loss_ppm: 0,
            rng: Rng::named(seed, id, "damage"),
        }
    }

    /// Returns whether the partition blocks connections with this peer.
    pub(crate) fn blocks_connections(&self, peer: SocketAddr) -> bool {
        self.blocks(peer, Direction::In) || self.blocks(peer, Direction::Out)
    }

    fn blocks(&self, peer: SocketAddr, direction: Direction) -> bool {
        match (&self.partition, direction) {
            (Partition::Nobody, _) => false,
            (Partition::Everyone, _) => true,
            (Partition::These(peers), _) => peers.contains(&peer),
            (Partition::OneWay { from: peers, .. }, Direction::In)
            | (Partition::OneWay { to: peers, .. }, Direction::Out) => peers.contains(&peer),
        }
    }

    /// Returns whether to drop a datagram from or to this peer.
    pub(crate) fn drops(&mut self, peer: SocketAddr, direction: Direction) -> bool {
        self.blocks(peer, direction) || self.loss_ppm > 0 && self.rng.chance(self.loss_ppm)
    }

    /// Returns whether incoming connections are accepted.
    pub(crate) fn accepts_connections(&self) -> bool {
        self.partition != Partition::Everyone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_way_partition_blocks_one_direction_and_all_connections() {
        let [a, b, c] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut faults = InjectedFaults::none(1, PeerId(1));
        faults.partition = Partition::OneWay { from: vec![a], to: vec![b] };
        let lost = |faults: &mut InjectedFaults, at| {
            (faults.drops(at, Direction::In), faults.drops(at, Direction::Out))
        };
        assert_eq!(
            (lost(&mut faults, a), lost(&mut faults, b), lost(&mut faults, c)),
            ((true, false), (false, true), (false, false))
        );
        assert_eq!([a, b, c].map(|at| faults.blocks_connections(at)), [true, true, false]);
    }
}
