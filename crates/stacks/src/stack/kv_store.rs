//! Connects the key-value store to the stack at the end of each turn.

use super::{Cx, Protocols};
use bruit_proto::{Change, Duration, Peers, Protocol, Time};
use bruit_swim::Unreachable;

/// The interval at which the store is told of members that answer only over TCP.
const DATAGRAM_TEST_INTERVAL: Duration = Duration::from_secs(1);

impl Protocols {
    /// Passes the store what it needs from membership, and synchronises the shared keys. Call this
    /// before dispatching the queued events.
    pub(super) fn synchronise_kv(&mut self, cx: Cx<'_, '_>) {
        self.admit_unlisted(cx);
        self.report_blocked_udp(cx);
        self.sync_shared_keys(cx);
        if let Some(kv) = self.kv.get_mut() {
            kv.set_round_trip(self.swim.diagnostics().round_trip());
        }
    }

    /// Lets the store turn to streams when UDP stops working after its handshakes, or keeps
    /// announcements from arriving. Also finds the silent peers that no longer run it.
    fn report_blocked_udp(&mut self, cx: Cx<'_, '_>) {
        if self.kv.get().is_none() || cx.now < self.next_datagram_test {
            return;
        }
        self.next_datagram_test = cx.now + DATAGRAM_TEST_INTERVAL;
        if let Some(kv) = self.kv.get_mut() {
            kv.links_mut().set_network_slow(self.swim.diagnostics().slowdown() > 1.0);
        }
        let silent: Vec<_> =
            self.kv.get().into_iter().flat_map(|kv| kv.links().unanswered_peers()).collect();
        if !silent.is_empty() {
            let turn = cx.now.since(Time::ZERO).as_secs() as usize;
            self.query_state(cx, silent[turn % silent.len()]);
        }
        if let Some(Unreachable::Datagrams { peers, .. }) = self.swim.diagnostics().unreachable() {
            for peer in peers {
                if self.kv.peers.contains(peer) || !self.knows_capabilities(peer) {
                    self.call_kv(cx, |kv, cx| kv.test_datagrams(cx, peer));
                }
            }
        }
    }

    /// Adds a member that has contacted the store to its peers, even if that member has no endpoint
    /// state to announce the store in.
    fn admit_unlisted(&mut self, cx: Cx<'_, '_>) {
        if let Some(peer) = self.kv.get_mut().and_then(|kv| kv.links_mut().take_unlisted())
            && self.swim.contains(peer)
            && self.kv.peers.add(peer)
        {
            self.call_kv(cx, |kv, cx| kv.on_peer(cx, peer, Change::Up));
        }
    }
}
