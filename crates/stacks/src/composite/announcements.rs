//! Announcements in endpoint state: which optional protocols a member runs, and which wire revision
//! it understands.
//!
//! A node announces a custom protocol, aggregation and the key-value store. The peers of such a
//! part are only the members with the same announcement. Every node runs membership, events and the
//! history, so these need none.

use super::Composite;
use crate::participants::{Capability, Participants};
use bruit_proto::reserved::STATE_REVISION_MARKER_KEY;
use bruit_proto::{Change, Context, PeerId, Peers, Protocol};
use bruit_swim::Member;
use bruit_wire::REVISION;

/// The keys under which a node announces its custom protocol, aggregation and the key-value store.
pub(crate) const PROTOCOLS_KEY: &str = "protocols";
pub(crate) const AGGREGATE_KEY: &str = "aggregate";
pub(crate) const KV_KEY: &str = "kv";
/// The key under which a node announces its wire revision. A node without other announcements uses
/// an unlisted key instead, so that its endpoint state shows only the application's keys.
pub(crate) const REVISION_KEY: &str = bruit_proto::reserved::STATE_REVISION_KEY;

/// The wire revision of 0.7.0, the oldest release that can share a cluster with this one.
const OLDEST_REVISION: u8 = 7;

const KEYS: [&str; 5] =
    [PROTOCOLS_KEY, AGGREGATE_KEY, KV_KEY, REVISION_KEY, STATE_REVISION_MARKER_KEY];

/// A protocol of the stack `W` whose peers are the members that announce it.
struct Announced<W: Protocol> {
    peers: fn(&mut W) -> &mut Participants,
    on_peer: fn(&mut W, &mut Context<'_, W>, PeerId, Change),
}

/// Builds an [`Announced`] from the slot and the accessor in a row of the stack's table.
macro_rules! announced {
    ($slot:ident, $call:ident) => {
        Announced {
            peers: |stack| &mut stack.$slot.peers,
            on_peer: |stack, cx, peer, change| {
                _ = stack.$call(cx, |protocol, cx| protocol.on_peer(cx, peer, change))
            },
        }
    };
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    const ANNOUNCED: [Announced<Self>; 3] = [
        announced!(custom, call_custom),
        announced!(aggregate, call_aggregate),
        announced!(kv, call_kv),
    ];

    /// Publishes this node's announcements in its first turn.
    pub(super) fn announce_capabilities(&mut self, cx: &mut Context<'_, Self>) {
        if std::mem::replace(&mut self.has_announced, true) {
            return;
        }
        let mut capabilities: Vec<_> = Self::ANNOUNCED
            .iter()
            .filter_map(|it| (it.peers)(self).capability().cloned())
            .collect();
        if !capabilities.is_empty() {
            // The revision goes first, so that peers have it when they learn of a protocol.
            capabilities.insert(0, (REVISION_KEY, REVISION.to_string().into()));
        } else if self.announces_revision {
            self.call_state(cx, |state, cx| state.announce_revision(cx, REVISION));
        }
        for capability in capabilities {
            self.call_state(cx, |state, cx| state.announce(cx, &capability));
        }
    }

    /// Updates the participants when the endpoint state of a peer may have added or withdrawn an
    /// announcement.
    pub(super) fn on_state_event(&mut self, cx: &mut Context<'_, Self>, event: &R::Event) {
        let Some(peer) = self.endpoint_state().and_then(|state| state.affected_peer(event, &KEYS))
        else {
            return;
        };
        self.invalidate_outlook();
        self.update_arrival(peer, cx.now);
        self.update_participation(cx, peer);
    }

    /// Adds a member to the protocols that it runs, and removes it from the others.
    pub(super) fn update_participation(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        for protocol in &Self::ANNOUNCED {
            let change = if self.participates(protocol, peer) { Change::Up } else { Change::Left };
            self.notify_announced(cx, protocol, peer, change);
        }
    }

    /// Passes a membership change to the protocols that the member runs.
    pub(super) fn notify_announced_protocols(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        change: Change,
    ) {
        for protocol in &Self::ANNOUNCED {
            self.notify_announced(cx, protocol, peer, change);
            if change == Change::Changed {
                // An earlier process may have said that it does not run the protocol.
                self.notify_announced(cx, protocol, peer, Change::Up);
            }
        }
    }

    /// Updates the participants of a protocol, and notifies the protocol if the change concerns one
    /// of them.
    fn notify_announced(
        &mut self,
        cx: &mut Context<'_, Self>,
        protocol: &Announced<Self>,
        peer: PeerId,
        change: Change,
    ) {
        let is_relevant = match change {
            Change::Up => {
                self.core.swim().contains(peer)
                    && self.participates(protocol, peer)
                    && (protocol.peers)(self).add(peer)
            }
            Change::Down | Change::Left => (protocol.peers)(self).remove(peer),
            Change::Changed | Change::Suspected => (protocol.peers)(self).contains(peer),
        };
        if is_relevant {
            (protocol.on_peer)(self, cx, peer, change);
        }
    }

    fn participates(&mut self, protocol: &Announced<Self>, peer: PeerId) -> bool {
        let peers = (protocol.peers)(self);
        let includes_all = peers.includes_all;
        peers.capability().cloned().is_some_and(|capability| {
            (includes_all && !self.knows_capabilities(peer))
                || self.has_capability(peer, &capability)
        })
    }

    /// Returns whether `peer` has announced `capability`. Without endpoint state, every member is
    /// assumed to have it.
    pub(super) fn has_capability(&self, peer: PeerId, (key, value): &Capability) -> bool {
        match self.without_state(peer) {
            Some(runs) => {
                (*key == KV_KEY && runs.kv) || (*key == AGGREGATE_KEY && runs.aggregation)
            }
            None => self.endpoint_state().is_none_or(|state| state.value(peer, key) == Some(value)),
        }
    }

    /// Returns the sorted names of the live members that announce a release before 0.7.0. The first
    /// releases announce only the key-value store, or nothing.
    pub fn outdated_members(&self) -> Vec<String> {
        let Some(state) = self.endpoint_state() else { return Vec::new() };
        let is_outdated = |member: &&Member| match state.revision(member.id()) {
            Some(revision) => revision < OLDEST_REVISION,
            None => state.value(member.id(), KV_KEY) == Some("1"),
        };
        let live = self.core.swim().members().filter(|member| member.is_live());
        let mut names: Vec<String> =
            live.filter(is_outdated).map(|member| member.name().to_owned()).collect();
        names.sort_unstable();
        names
    }

    /// Returns whether a member has said that it does not run aggregation, which this node runs.
    pub fn lacks_aggregation(&self, peer: PeerId) -> bool {
        !self.runs_aggregation(peer)
            && self.knows_capabilities(peer)
            && self.aggregate.peers.capability().is_some_and(|it| !self.has_capability(peer, it))
    }
}
