//! The replica's use of [`tunnels`](crate::tunnels): the handshakes that open them, keep them open
//! and end them.

use super::{Cx, Kv};
use bruit_proto::{Context, PeerId, StreamEvent, StreamId};

impl Kv {
    /// Tests whether datagrams can be exchanged with `peer`, and uses a stream for them if not.
    /// Call it on evidence that the peer's UDP is blocked: an idle replica expects no replies, so
    /// it cannot notice that itself.
    ///
    /// `peer` may be a member that is not among the peers, because its announcement of the store
    /// cannot arrive. If it answers, it is [unlisted](Kv::take_unlisted).
    pub fn test_datagrams(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.tunnels.suspect(peer, cx.now) {
            cx.send(peer, self.handshake_request(cx, peer));
        }
    }

    /// Sets whether round trips are slower than expected. An unanswered handshake is then no sign
    /// of a firewall, and a stream would add to the congestion, so only
    /// [`test_datagrams`](Kv::test_datagrams) leads to one.
    pub fn set_network_slow(&mut self, is_slow: bool) {
        self.tunnels.set_network_slow(is_slow);
    }

    pub(super) fn on_tunnel_stream(
        &mut self,
        cx: Cx<'_, '_>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if event == StreamEvent::Opened {
            if let Some(peer) = self.tunnels.on_opened(stream, cx.now) {
                self.send_both_ways(cx, stream, peer);
            }
        } else if let Some(peer) =
            self.tunnels.on_closed(stream).filter(|peer| cx.peers.is_member(*peer))
        {
            self.test_datagrams(cx, peer);
        }
    }

    pub(super) fn maintain_tunnels(&mut self, cx: Cx<'_, '_>) {
        for (stream, peer) in self.tunnels.tick(cx) {
            self.send_both_ways(cx, stream, peer);
            // In a large cluster, the random partners of anti-entropy rarely have a tunnel.
            if self.state().is_readable() && self.replicas.is_active(peer) {
                self.in_repair(cx, |repair, cx| repair.begin(cx, peer));
            }
        }
    }

    /// Sends a handshake on a tunnel, and one by datagram, whose answer ends the tunnel.
    fn send_both_ways(&mut self, cx: Cx<'_, '_>, stream: StreamId, peer: PeerId) {
        let request = self.handshake_request(cx, peer);
        _ = cx.write(stream, request.clone());
        cx.send(peer, request);
    }
}
