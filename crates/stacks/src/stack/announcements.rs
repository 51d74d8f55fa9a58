//! Announcements in endpoint state: which optional protocols a member runs, and which wire revision
//! it understands.
//!
//! A node announces a custom protocol, aggregation, the key-value store and counters. The peers of
//! such a part are only the members that announce it too. Every node runs membership, events and the
//! history, so these need none.

use super::{Cx, Protocols};
use crate::counting;
use crate::participants::{Capability, Participants};
use bruit_proto::{Change, Malformed, Origin, PeerId, Peers, Protocol, Time};
use bruit_state::{self as state, REVISION_KEY, REVISION_MARKER_KEY};
use bruit_wire::REVISION;

/// The keys under which a node announces its custom protocol, aggregation and the key-value store.
pub(crate) const PROTOCOLS_KEY: &str = "protocols";
pub(crate) const AGGREGATE_KEY: &str = "aggregate";
pub(crate) const KV_KEY: &str = "kv";
/// The key under which it announces that its store has a disk.
pub(crate) const DISK_KEY: &str = "bruit.disk";

const KEYS: [&str; 6] =
    [PROTOCOLS_KEY, AGGREGATE_KEY, KV_KEY, DISK_KEY, REVISION_KEY, REVISION_MARKER_KEY];

/// A protocol whose peers are the members that announce it.
#[derive(Clone, Copy)]
enum Announced {
    Custom,
    Aggregate,
    Kv,
}

const ANNOUNCED: [Announced; 3] = [Announced::Custom, Announced::Aggregate, Announced::Kv];

impl Protocols {
    fn participants(&mut self, protocol: Announced) -> &mut Participants {
        match protocol {
            Announced::Custom => &mut self.custom.peers,
            Announced::Aggregate => &mut self.aggregate.peers,
            Announced::Kv => &mut self.kv.peers,
        }
    }

    /// Publishes this node's announcements in its first turn.
    pub(super) fn announce_capabilities(&mut self, cx: Cx<'_, '_>) {
        if std::mem::replace(&mut self.has_announced, true) {
            return;
        }
        let mut capabilities: Vec<_> = ANNOUNCED
            .into_iter()
            .filter_map(|protocol| self.participants(protocol).capability().cloned())
            .collect();
        if self.kv().is_some_and(|kv| kv.links().disks().has_disk()) {
            // Ahead of the store, so that no peer takes this node for a replica without a disk.
            capabilities.insert(0, (DISK_KEY, "1".into()));
        }
        if self.counters.is_some() {
            capabilities.push((counting::KEY, counting::COPYING.into()));
        }
        if !capabilities.is_empty() {
            // The revision goes first, so that peers have it when they learn of a protocol. A node
            // without one uses an unlisted key, so that its state shows only the application's
            // keys.
            capabilities.insert(0, (REVISION_KEY, REVISION.to_string().into()));
        } else if self.announces_revision {
            self.call_state(cx, |state, cx| state.announce_revision(cx, REVISION));
        }
        for (key, value) in capabilities {
            self.call_state(cx, |state, cx| state.advertise(cx, key, &value));
        }
    }

    /// Passes a message to endpoint state. To a node without it, the message is unknown instead of
    /// an error, because members send theirs until they have learnt that it has none.
    pub(super) fn on_state_message(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        message: state::Message,
    ) {
        if self.call_state(cx, |state, cx| state.on_message(cx, from, message)).is_none() {
            cx.reject(from, Malformed::UNKNOWN.0);
            if let Some(stream) = from.path.stream() {
                cx.close(stream);
            }
        }
    }

    /// Updates the participants when the endpoint state of a peer may have added or withdrawn an
    /// announcement.
    pub(super) fn on_state_event(&mut self, cx: Cx<'_, '_>, event: &state::Event) {
        let peer = match event {
            state::Event::Changed { node, key, .. }
                if !key.is_shared() && KEYS.contains(&&*key.name) =>
            {
                *node
            }
            state::Event::Restarted(node) | state::Event::Removed(node) => *node,
            _ => return,
        };
        self.invalidate_outlook();
        self.update_arrival(peer, cx.now);
        self.update_disk(peer, matches!(event, state::Event::Removed(_)));
        self.update_participation(cx, peer);
    }

    /// Tells the store whether a member has a disk. One that has restarted keeps it until the new
    /// process has announced the store without one.
    fn update_disk(&mut self, peer: PeerId, is_removed: bool) {
        let Some(state) = self.state().filter(|_| peer != self.swim.me().id()) else { return };
        let announces = |key| state.get(peer, key).is_some_and(|held| &*held.value == "1");
        let has_disk = announces(DISK_KEY);
        if (has_disk || is_removed || announces(KV_KEY) || self.knows_capabilities(peer))
            && let Some(kv) = self.kv.get_mut()
        {
            kv.links_mut().disks_mut().set_has_disk(peer, has_disk);
        }
    }

    /// Tells the store which members are listed as dead or left, if its next write depends on that.
    pub(super) fn list_stopped_members(&mut self, now: Time) {
        if !self.kv().is_some_and(|kv| kv.links().disks().needs_stopped_members(now)) {
            return;
        }
        let left = self.left_members().into_iter().map(|name| PeerId::named(&name));
        let stopped = self.swim.missing().iter().map(|member| member.id()).chain(left).collect();
        if let Some(kv) = self.kv.get_mut() {
            kv.links_mut().disks_mut().set_stopped_members(now, &stopped);
        }
    }

    /// Adds a member to the protocols that it runs, and removes it from the others.
    pub(super) fn update_participation(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        for protocol in ANNOUNCED {
            let change = if self.participates(protocol, peer) { Change::Up } else { Change::Left };
            self.notify_announced(cx, protocol, peer, change);
        }
    }

    /// Passes a membership change to the protocols that the member runs.
    pub(super) fn notify_announced_protocols(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        change: Change,
    ) {
        for protocol in ANNOUNCED {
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
        cx: Cx<'_, '_>,
        protocol: Announced,
        peer: PeerId,
        change: Change,
    ) {
        let is_relevant = match change {
            Change::Up => {
                self.swim.contains(peer)
                    && self.participates(protocol, peer)
                    && self.participants(protocol).add(peer)
            }
            Change::Down | Change::Left => self.participants(protocol).remove(peer),
            Change::Changed | Change::Suspected => self.participants(protocol).contains(peer),
        };
        if !is_relevant {
            return;
        }
        match protocol {
            Announced::Custom => self.call_custom(cx, |it, cx| it.on_peer(cx, peer, change)),
            Announced::Aggregate => self.call_aggregate(cx, |it, cx| it.on_peer(cx, peer, change)),
            Announced::Kv => self.call_kv(cx, |it, cx| it.on_peer(cx, peer, change)),
        };
    }

    fn participates(&mut self, protocol: Announced, peer: PeerId) -> bool {
        let peers = self.participants(protocol);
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
            None => self
                .state()
                .is_none_or(|state| state.get(peer, key).is_some_and(|held| held.value == *value)),
        }
    }

    /// Returns whether `peer` is the local node or a member that is known to run aggregation.
    pub fn runs_aggregation(&self, peer: PeerId) -> bool {
        peer == self.swim.me().id() || self.aggregate.peers.contains(peer)
    }

    /// Returns whether a member has said that it does not run aggregation, which this node runs.
    pub fn lacks_aggregation(&self, peer: PeerId) -> bool {
        !self.runs_aggregation(peer)
            && self.knows_capabilities(peer)
            && self.aggregate.peers.capability().is_some_and(|it| !self.has_capability(peer, it))
    }
}
