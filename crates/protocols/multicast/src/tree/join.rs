use super::ack::ack_for;
use super::message::{MAX_PATH, Message};
use super::{Cx, Repairer, Timer, Tree};
use crate::config::Build;
use bruit_data_structures::{Edges, Set};
use bruit_proto::{Duration, Origin, PeerId};

/// How long a node waits for a prospective parent to reply before it starts again from the root.
const JOIN_TIMEOUT: Duration = Duration::from_millis(500);

/// The local node's position in a joined tree.
#[derive(Debug, Default)]
pub(super) struct Joined {
    /// The ancestors, nearest first. Empty at the root, and while the node has no parent.
    path: Vec<PeerId>,
    pub(super) children: Vec<PeerId>,
    /// The peer to which a join request is outstanding.
    asked: Option<PeerId>,
}

impl Joined {
    pub(super) fn parent(&self) -> Option<PeerId> {
        self.path.first().copied()
    }

    pub(super) fn edges(&self) -> Edges {
        Edges { parent: self.parent(), children: self.children.clone() }
    }
}

/// Tree construction by joining, as in Overcast (Jannotti et al. 2000): a node starts at the root,
/// and a full node redirects it to a child.
impl<S: Set> Tree<S> {
    /// Returns the root: the configured one or, if that is not a member, its successor in id order.
    fn root(&self, cx: Cx<'_, '_, S>) -> Option<PeerId> {
        let Build::Joined(root) = self.node.config.build else { return None };
        if root == self.node.me || cx.peers.is_member(root) {
            return Some(root);
        }
        let distance = |peer: &PeerId| peer.0.wrapping_sub(root.0);
        cx.peers.next(root).into_iter().chain([self.node.me]).min_by_key(distance)
    }

    /// Requests a parent, starting at the root.
    pub(super) fn join(&mut self, cx: Cx<'_, '_, S>) {
        if let Some(root) = self.root(cx).filter(|root| *root != self.node.me) {
            self.ask_parent(cx, root);
        }
    }

    fn ask_parent(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        self.node.joined.asked = Some(peer);
        cx.set(Timer::JoinTimeout, JOIN_TIMEOUT);
        self.node.send_control(cx, peer, Message::Join);
    }

    pub(super) fn on_join(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.node.me) else { return };
        let root = self.root(cx);
        // Ignore the request if the local node is detached, or is a descendant of the requester:
        // accepting could form a cycle.
        let attached = root == Some(self.node.me) || self.node.joined.parent().is_some();
        if !attached || self.node.joined.path.contains(&peer) {
            return;
        }
        let children = &mut self.node.joined.children;
        if !children.contains(&peer) {
            if children.len() >= self.node.config.fan_out as usize {
                let other = children[cx.rng.below(children.len() as u32) as usize];
                return self.node.reply_control(cx, from, Message::Redirect { to: other });
            }
            children.push(peer);
        }
        self.welcome(cx, peer);
        self.resume(cx, peer);
    }

    fn welcome(&mut self, cx: Cx<'_, '_, S>, child: PeerId) {
        let path = std::iter::once(self.node.me)
            .chain(self.node.joined.path.iter().copied())
            .take(MAX_PATH)
            .collect();
        self.node.send_control(cx, child, Message::Welcome { ancestors: path });
    }

    pub(super) fn on_welcome(&mut self, cx: Cx<'_, '_, S>, from: Origin, mut path: Vec<PeerId>) {
        let Some(peer) = from.peer else { return };
        let asked = self.node.joined.asked == Some(peer);
        let parent = self.node.joined.parent() == Some(peer);
        if !asked && !parent {
            return;
        }
        if path.first() != Some(&peer)
            || path.contains(&self.node.me)
            || self.node.joined.children.contains(&peer)
        {
            cx.reject(from, "cycle in the multicast tree");
            return self.orphaned(cx, None);
        }
        path.truncate(MAX_PATH);
        let changed = self.node.joined.path != path;
        self.node.joined.path = path;
        if asked {
            self.node.joined.asked = None;
            cx.cancel(Timer::JoinTimeout);
            self.resume(cx, peer);
        }
        if changed {
            for child in self.node.joined.children.clone() {
                self.welcome(cx, child);
            }
        }
    }

    pub(super) fn on_redirect(&mut self, cx: Cx<'_, '_, S>, from: Origin, other: PeerId) {
        let known = cx.peers.is_member(other) && !self.node.joined.children.contains(&other);
        if from.peer.is_some() && from.peer == self.node.joined.asked && known {
            self.ask_parent(cx, other);
        }
    }

    pub(super) fn on_detach(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let Some(peer) = from.peer else { return };
        self.node.joined.children.retain(|child| *child != peer);
        if self.node.joined.parent() == Some(peer) {
            self.orphaned(cx, None);
        }
    }

    /// Handles the loss of the parent: the node rejoins with its subtree at `next`, its former
    /// grandparent, or else at the root.
    fn orphaned(&mut self, cx: Cx<'_, '_, S>, next: Option<PeerId>) {
        self.node.joined.path.clear();
        match next.filter(|peer| cx.peers.is_member(*peer)) {
            Some(next) => self.ask_parent(cx, next),
            None => self.join(cx),
        }
    }

    /// Repairs a joined tree after a peer has failed or left.
    pub(super) fn on_peer_lost(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        let Build::Joined(_) = self.node.config.build else { return };
        self.node.joined.children.retain(|child| *child != peer);
        if self.root(cx) == Some(self.node.me) {
            // The local node is now the root, so it must have no parent.
            let parent = std::mem::take(&mut self.node.joined.path)
                .first()
                .copied()
                .filter(|parent| *parent != peer);
            if let Some(parent) = parent {
                self.node.send_control(cx, parent, Message::Detach);
            }
        } else if self.node.joined.parent() == Some(peer) {
            let next = self.node.joined.path.get(1).copied();
            self.orphaned(cx, next);
        }
    }

    /// In a joined tree, replies with `Detach` to a peer that sends items but is not a neighbour.
    pub(super) fn detach_from_non_neighbour(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let Build::Joined(_) = self.node.config.build else { return };
        let neighbour = |peer| {
            self.node.joined.parent() == Some(peer) || self.node.joined.children.contains(&peer)
        };
        if from.peer.is_some_and(|peer| !neighbour(peer)) {
            self.node.reply_control(cx, from, Message::Detach);
        }
    }

    /// Sends the state of every stream to a new neighbour, which does the same in return.
    fn resume(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        for i in 0..self.node.streams.len() {
            let stream = &self.node.streams[i];
            let message = match &self.repair {
                Repairer::None => return,
                Repairer::Ack(_) => ack_for(stream),
                Repairer::Nak(nak) => nak.session_for(stream),
            };
            self.node.send_control(cx, peer, message);
        }
    }
}
