//! Connects the key-value store to the stack: its commands, and its work at the end of each turn.

use super::{Composite, KV_KEY, Watcher};
use crate::participants::Participants;
use bruit_kv::Kv;
use bruit_proto::{Change, Context, Duration, Peers, Protocol, Time};
use bruit_swim::Unreachable;

/// The interval at which the store is told of members that answer only over TCP.
const DATAGRAM_TEST_INTERVAL: Duration = Duration::from_secs(1);

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Adds a replica of the key-value store. Call this before the node starts. `watcher` receives
    /// the store's events during the node's turn.
    ///
    /// The replica's peers are the members that announce the store in endpoint state, or all
    /// members if the stack has no endpoint state.
    #[must_use]
    pub fn with_kv(mut self, mut kv: Kv, watcher: Watcher) -> Self {
        if !self.core.swim().has_stored_members() {
            kv.set_no_stored_members();
        }
        self.kv.peers = Participants::new((KV_KEY, "1".into()));
        self.kv.install(kv, watcher);
        self.track_arrivals();
        self.invalidate_outlook();
        self
    }

    /// Returns the local replica of the key-value store, if it is enabled.
    pub fn kv(&self) -> Option<&Kv> {
        self.kv.get()
    }

    /// Runs a command on the key-value store. Returns `None` if it is not enabled.
    pub fn in_kv<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> T,
    ) -> Option<T> {
        let result = self.call_kv(cx, f);
        self.end_command(cx);
        result
    }

    /// Passes the store what it needs from membership, and synchronises the shared keys. Call this
    /// before dispatching the queued events.
    pub(super) fn synchronise_kv(&mut self, cx: &mut Context<'_, Self>) {
        self.admit_unlisted(cx);
        self.report_blocked_udp(cx);
        self.sync_shared_keys(cx);
        if let Some(kv) = self.kv.get_mut() {
            kv.set_round_trip(self.core.swim().round_trip());
        }
    }

    /// Lets the store act on a changed outlook, and dispatches the resulting events. Call this
    /// after advancing the arrivals, on which the outlook depends.
    pub(super) fn advance_kv(&mut self, cx: &mut Context<'_, Self>) {
        if self.refresh_outlook(cx) {
            self.dispatch(cx);
        }
        self.share_horizon();
    }

    /// Lets the store turn to streams when UDP stops working after its handshakes, or keeps
    /// announcements from arriving. Also finds the silent peers that no longer run it.
    fn report_blocked_udp(&mut self, cx: &mut Context<'_, Self>) {
        if self.kv.get().is_none() || cx.now < self.next_datagram_test {
            return;
        }
        self.next_datagram_test = cx.now + DATAGRAM_TEST_INTERVAL;
        if let Some(kv) = self.kv.get_mut() {
            kv.set_network_slow(self.core.swim().slowdown() > 1.0);
        }
        let silent: Vec<_> = self.kv.get().into_iter().flat_map(Kv::unanswered_peers).collect();
        if !silent.is_empty() {
            let turn = cx.now.since(Time::ZERO).as_secs() as usize;
            self.query_state(cx, silent[turn % silent.len()]);
        }
        if let Some(Unreachable::Datagrams { peers, .. }) = self.core.swim().unreachable() {
            for peer in peers {
                if self.kv.peers.contains(peer) || !self.knows_capabilities(peer) {
                    self.call_kv(cx, |kv, cx| kv.test_datagrams(cx, peer));
                }
            }
        }
    }

    /// Adds a member that has contacted the store to its peers, even if that member has no endpoint
    /// state to announce the store in.
    fn admit_unlisted(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(peer) = self.kv.get_mut().and_then(|kv| kv.take_unlisted())
            && self.core.swim().contains(peer)
            && self.kv.peers.add(peer)
        {
            self.call_kv(cx, |kv, cx| kv.on_peer(cx, peer, Change::Up));
        }
    }
}
