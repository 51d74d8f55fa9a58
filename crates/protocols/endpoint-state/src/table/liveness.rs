//! Records which nodes are alive, as the configured [`Detector`] decides.
//!
//! * If **membership** decides, its members are the peers, and it also probes the dead ones.
//! * If **[phi](crate::heartbeats)** decides, as in Cassandra, membership only reports new members
//!   and graceful leaves.

use super::{Entry, LastSeen, Partners, Table};
use crate::{Cx, Detector, Event};
use bruit_proto::{PeerId, Peers, Sorted, Time};

impl Table {
    pub(crate) fn phi_decides(&self) -> bool {
        self.config.detector == Detector::Phi
    }

    pub(crate) fn is_alive(&self, node: PeerId) -> bool {
        self.get(node).is_some_and(|entry| entry.alive)
    }

    pub(crate) fn partners(&self) -> &Partners {
        &self.partners
    }

    pub(crate) fn set_stateless(&mut self, peer: PeerId, is_stateless: bool) {
        self.partners.set_stateless(peer, is_stateless);
    }

    /// Calls `f` with the peers to gossip with: the partners, or the `members` if they are the
    /// same, because their table may prefer nearby ones.
    pub(crate) fn with_peers<R>(&self, members: &dyn Peers, f: impl FnOnce(&dyn Peers) -> R) -> R {
        let are_same = !self.phi_decides() && self.partners.stateless_count() == 0;
        if are_same { f(members) } else { f(&Sorted(self.partners.ids())) }
    }

    /// Returns whether this node exchanges messages with `peer`.
    pub(crate) fn admits(&self, peer: Option<PeerId>, members: &dyn Peers) -> bool {
        self.phi_decides() || peer.is_some_and(|peer| members.is_member(peer))
    }

    /// Returns the remote nodes that are not alive. Skips the scan in the common case that there
    /// are none.
    pub(crate) fn dead_nodes(&self) -> impl Iterator<Item = (PeerId, &Entry)> {
        let all = if self.partners.live().len() + 1 < self.len() { self.len() } else { 0 };
        self.iter().take(all).filter(|(node, entry)| *node != self.me && !entry.alive)
    }

    /// Returns a predicate for dormant nodes, which have left or have long been dead, so that
    /// rounds omit them. If phi decides, a failed node becomes dormant after the quarantine, by
    /// which time its last state has reached every node.
    pub(crate) fn dormant_filter(&self, now: Time) -> impl Fn(&Entry) -> bool + use<> {
        let phi_decides = self.phi_decides();
        let quarantine = self.config.quarantine;
        move |entry| if phi_decides { entry.is_dormant(now, quarantine) } else { !entry.alive }
    }

    /// Handles a member that membership reports as alive, and returns whether to end its
    /// quarantine. If phi decides, rounds contact it as an unreachable peer until it responds.
    pub(crate) fn on_member_up(&mut self, cx: Cx, node: PeerId) -> bool {
        let phi_decides = self.phi_decides();
        let is_new = self.get(node).is_none();
        let Some(entry) = self.entry(node, cx.now) else { return false };
        if is_new {
            cx.notify(Event::Joined(node));
        }
        if phi_decides {
            entry.left = false;
        } else if !entry.alive {
            self.mark_alive(cx, node);
        }
        !phi_decides
    }

    /// Records a graceful leave. The node's heartbeats are no longer tracked.
    pub(crate) fn on_member_left(&mut self, node: PeerId) {
        if let Some(entry) = self.get_mut(node) {
            entry.left = true;
            entry.arrivals = None;
        }
    }

    /// Handles a removed node that runs again. A pruned member may refute its removal before
    /// membership on this node has seen it leave.
    pub(crate) fn on_return(&mut self, cx: Cx, node: PeerId) {
        if cx.peers.contains(node) && !self.phi_decides() && !self.is_alive(node) {
            self.mark_alive(cx, node);
        }
    }

    pub(crate) fn mark_alive(&mut self, cx: Cx, node: PeerId) {
        let Some(entry) = self.get_mut(node) else { return };
        entry.alive = true;
        entry.left = false;
        entry.is_needed_elsewhere = false;
        entry.phi_disagrees = false;
        entry.last_seen = LastSeen::from(cx.now);
        self.partners.set_live(node, true);
        cx.notify(Event::Alive(node));
        self.set_retired(node, false);
    }

    /// Marks a node as dead, and emits [`Event::Dead`] if it was alive.
    pub(crate) fn mark_dead(&mut self, cx: Cx, node: PeerId) {
        self.partners.set_live(node, false);
        let Some(entry) = self.get_mut(node) else { return };
        entry.echo = None;
        if std::mem::replace(&mut entry.alive, false) {
            entry.last_seen = LastSeen::from(cx.now);
            cx.notify(Event::Dead(node));
        }
    }

    /// Marks a node as not alive, without an event.
    pub(crate) fn clear_alive(&mut self, node: PeerId) {
        self.partners.set_live(node, false);
        if let Some(entry) = self.get_mut(node) {
            entry.alive = false;
        }
    }
}
