//! Connects [`Arrivals`] to membership and endpoint state, and sends and answers its queries.

use super::{Cx, Message, Protocols};
use crate::arrival::{Arrival, Arrivals, Evidence, Runs, Sources, Stagger, endpoint};
use crate::lifecycle::{self, Lifecycle};
use bruit_proto::{Class, Duration, Origin, PeerId, Peers, Time, mix, mutant};
use bruit_state::State;
use bruit_swim::Swim;

/// The first queries of all members are spread over this time for each of them, so a joiner
/// receives 500 a second.
const STAGGER_PER_MEMBER: Duration = Duration::from_millis(2);
/// The stagger stops growing at four seconds, which leaves time for four rounds of queries.
const MAX_STAGGERED_MEMBERS: u32 = 2_000;
/// The expected number of nodes that ask a restarted member whether it still has state.
const VERIFIERS: u64 = 12;
/// The idle timeout of a query over TCP, which allows for one retransmitted SYN.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of a stack that [`Arrivals`] reads.
struct Parts<'a> {
    swim: &'a Swim,
    lifecycle: &'a Lifecycle,
    state: &'a State,
}

impl Sources for Parts<'_> {
    fn evidence(&self, peer: PeerId) -> Option<Evidence> {
        let member = self.swim.member(peer)?;
        let received = endpoint::received(self.state, member);
        Some(Evidence { session: member.record.session(), is_live: member.is_live(), received })
    }

    fn checksum(&self) -> u64 {
        self.state.checksum()
    }

    fn is_searching(&self) -> bool {
        self.lifecycle.is_searching()
    }

    fn has_joined(&self) -> bool {
        self.lifecycle.status().wait.is_none() && !self.is_searching() && !self.swim.is_empty()
    }

    fn is_connected(&self, awaited: usize) -> bool {
        // Probes are small, so they pass a path that drops the packets with state.
        2 * awaited <= self.swim.len() as usize
            && self.swim.health() == 0
            && !self.swim.is_isolated()
            && self.swim.diagnostics().unreachable().is_none()
    }

    fn stagger(&self) -> Stagger {
        // A joiner is the only node that asks the established members.
        if self.is_searching() {
            return Stagger::NONE;
        }
        let me = self.swim.me();
        let askers = self.swim.len();
        let place = mix(me.record.session()) as u32 % askers.clamp(1, MAX_STAGGERED_MEMBERS);
        Stagger { askers, delay: STAGGER_PER_MEMBER * place, after: me.id() }
    }
}

impl Protocols {
    /// Makes the node track the arrival of endpoint state. Call this before it starts.
    pub(crate) fn track_arrivals(&mut self) {
        self.arrivals = Some(Arrivals::new());
    }

    /// Returns whether the state of some member from the time of this node's join is still awaited.
    pub(crate) fn awaits_initial_state(&self) -> bool {
        self.arrivals.as_ref().is_some_and(Arrivals::awaits_initial)
    }

    pub(crate) fn arrivals(&self) -> &Arrivals {
        self.arrivals.as_ref().expect("a feature that reads the tracker has enabled it")
    }

    /// Returns what is known about the endpoint state of `peer`. None ever arrives at a node that
    /// has no endpoint state itself.
    pub(crate) fn arrival(&self, peer: PeerId) -> Arrival {
        self.arrivals
            .as_ref()
            .zip(self.parts())
            .map_or(Arrival::Awaited, |(arrivals, parts)| arrivals.of(&parts, peer))
    }

    fn parts(&self) -> Option<Parts<'_>> {
        Some(Parts { swim: &self.swim, lifecycle: &self.lifecycle, state: self.state()? })
    }

    /// Runs `f` on the tracker, if the node has both a tracker and endpoint state.
    fn with_arrivals<T>(&mut self, f: impl FnOnce(&mut Arrivals, &Parts<'_>) -> T) -> Option<T> {
        let mut arrivals = self.arrivals.take()?;
        let result = self.parts().map(|parts| f(&mut arrivals, &parts));
        self.arrivals = Some(arrivals);
        result
    }

    /// Reports a change of a member or of its endpoint state to the tracker.
    pub(super) fn update_arrival(&mut self, peer: PeerId, now: Time) {
        if peer != self.swim.me().id() {
            self.with_arrivals(|arrivals, parts| arrivals.on_change(parts, peer, now));
        }
    }

    /// Updates the tracker, before the features read it at the end of a turn.
    pub(super) fn advance_arrivals(&mut self, cx: Cx<'_, '_>) {
        if self.swim.is_leaving() {
            return;
        }
        for peer in self
            .with_arrivals(|arrivals, parts| arrivals.advance(parts, cx.now))
            .unwrap_or_default()
        {
            self.query_state(cx, peer);
            // The wait can time out from now on, and must not do so for a healthy member.
            let is_searching = self.parts().is_none_or(|parts| parts.is_searching());
            if !is_searching && !mutant("awaited state is left to gossip") {
                self.call_state(cx, |state, cx| state.request_state_of(cx, peer));
            }
            let answered_at = cx.now + Peers::round_trip(&self.swim, peer) * 2;
            self.with_arrivals(|arrivals, _| arrivals.postpone_round(answered_at));
        }
        if let Some(arrivals) = self.arrivals.as_ref().filter(|_| self.aggregate.peers.includes_all)
        {
            let completed = arrivals.completed().to_vec();
            for peer in completed {
                self.update_participation(cx, peer);
            }
        }
        if let Some(deadline) = self.arrivals.as_ref().and_then(Arrivals::deadline) {
            self.wake_at(cx, deadline);
        }
    }

    /// Asks a member whether it has endpoint state. This is also done if it ignores a protocol that
    /// it has announced: it may have restarted without state, and then cannot withdraw that.
    pub(super) fn query_state(&self, cx: Cx<'_, '_>, peer: PeerId) {
        if let Some(query) = self.state_query(peer).filter(|_| self.arrivals.is_some()) {
            cx.send(peer, Message::Lifecycle(query));
        }
    }

    /// Asks a member that may have restarted whether the state held for it is still its own. A few
    /// nodes suffice, because the removal of a state spreads. A replica of the store is asked only
    /// if it stays silent.
    pub(super) fn verify_state(&self, cx: Cx<'_, '_>, peer: PeerId) {
        let (Some(arrivals), Some(parts)) = (&self.arrivals, self.parts()) else { return };
        let with_state = (parts.swim.len() as usize).saturating_sub(arrivals.count_without_state());
        let is_verifier =
            mix(parts.swim.me().id().0 ^ peer.0) % (with_state as u64 + 1) < VERIFIERS;
        if is_verifier && !self.kv.peers.contains(peer) && self.arrival(peer) == Arrival::Complete {
            self.query_state(cx, peer);
        }
    }

    /// Returns what a member runs, if it has said that it has no endpoint state.
    pub(super) fn without_state(&self, peer: PeerId) -> Option<Runs> {
        let session = self.swim.member(peer)?.record.session();
        match self.arrivals.as_ref()?.verdict(peer, session)? {
            Arrival::PublishesNone(runs) => Some(runs),
            _ => None,
        }
    }

    /// Tells endpoint state whether to gossip with a member.
    pub(super) fn update_state_partner(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let runs_state = self.without_state(peer).is_none();
        self.call_state(cx, |state, cx| state.set_runs_state(cx, peer, runs_state));
    }

    /// Asks a member that datagrams do not reach whether it has endpoint state, if that is awaited.
    pub(crate) fn query_state_over_tcp(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if self.with_arrivals(|arrivals, parts| arrivals.of(parts, peer)) == Some(Arrival::Awaited)
            && let Some(query) = self.state_query(peer)
        {
            self.call_lifecycle(cx, |_, cx| {
                let stream = cx.open(peer, Class::Ask, STREAM_TIMEOUT);
                cx.label(stream, "query for endpoint state");
                // If this fails, the next probe leads to another attempt.
                _ = cx.write(stream, query);
            });
        }
    }

    fn state_query(&self, peer: PeerId) -> Option<lifecycle::Message> {
        self.swim
            .member(peer)
            .filter(|_| peer != self.swim.me().id())
            .map(|member| lifecycle::Message::StateQuery { session: member.record.session() })
    }

    /// Answers a query, unless this node has endpoint state, which is its own answer.
    pub(super) fn on_state_query(&mut self, cx: Cx<'_, '_>, from: Origin, session: u64) {
        if self.state.is_none() && session == self.swim.me().record.session() {
            cx.reply(
                from.path,
                Message::Lifecycle(lifecycle::Message::NoState {
                    session,
                    runs_kv: self.kv.get().is_some(),
                    runs_aggregation: self.aggregate.get().is_some(),
                }),
            );
        }
    }

    pub(super) fn on_no_state(&mut self, cx: Cx<'_, '_>, from: Origin, session: u64, runs: Runs) {
        if let Some(stream) = from.path.stream() {
            self.call_lifecycle(cx, |_, cx| cx.close(stream));
        }
        let Some(peer) = from.peer else { return };
        self.with_arrivals(|arrivals, parts| arrivals.on_no_state(parts, peer, session, runs));
        if self.without_state(peer).is_some() {
            self.update_state_partner(cx, peer);
            self.update_participation(cx, peer);
        }
    }
}
