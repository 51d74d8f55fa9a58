//! Decides which messages of its peers anti-entropy may handle.

use super::Repairer;
use crate::compare::Repair;
use crate::copier::Allowance;
use crate::item::KeyVersion;
use crate::message::END;
use crate::replicas::Role;
use crate::{Cx, Links, Message, Store, SyncState};
use bruit_data_structures::Set;
use bruit_proto::{Origin, Path, PeerId, Time, Wire};

/// Why a peer has sent an anti-entropy message.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Repair,
    /// It requests an entry whose version it has, for an [audit](crate::expiry).
    Audit {
        /// Whether the local deadlines are verified.
        is_verified: bool,
    },
}

/// A message of anti-entropy, and where it comes from.
#[derive(Clone, Copy)]
pub(crate) struct Inbound<'a> {
    pub(crate) from: Origin,
    /// The sender, if it is another member.
    pub(crate) peer: Option<PeerId>,
    pub(crate) message: &'a Repair,
    pub(crate) purpose: Purpose,
}

impl Repairer {
    /// Returns `true` if the sender may exchange data with this node. Otherwise its stream is
    /// closed.
    pub(crate) fn accepts_sender(&self, cx: Cx, links: &Links, inbound: Inbound) -> bool {
        let Inbound { from, peer, message, .. } = inbound;
        // A peer that joins or merges a purged database copies it before it becomes a replica.
        let is_fetch = matches!(message, Repair::TransferRequest { .. });
        let is_accepted = |peer| {
            let may_copy = links.generations().contains_key(&peer)
                && links.replicas().role(peer) != Some(Role::UnknownGeneration);
            links.replicas().is_active(peer) || (is_fetch && may_copy)
        };
        // An open stream is read to its end even if failure detection drops the peer meanwhile;
        // otherwise it would have gaps.
        if self.is_session(from.path) || peer.is_some_and(is_accepted) {
            return true;
        }
        if let Some(stream) = from.path.stream() {
            // Refuse the session, so that the peer need not wait for its timeout before it tries
            // again.
            cx.reply(from.path, END);
            cx.close(stream);
        }
        false
    }

    /// Returns `true` if `path` is a stream with a session of anti-entropy.
    pub(crate) fn is_session(&self, path: Path) -> bool {
        path.stream().is_some_and(|stream| self.reconciler.has_stream(stream))
    }

    /// Notes what a message shows about its sender. Returns `true` if anti-entropy is to handle it.
    pub(crate) fn admit(&mut self, cx: Cx, store: &mut Store, links: &Links, it: Inbound) -> bool {
        let Inbound { from, peer, message, .. } = it;
        if matches!(message, Repair::RangeChecksumsRequest { .. })
            && store.state() != SyncState::Synced
            && let Some(peer) = peer
        {
            self.answer_probe(cx, store, links, peer);
            return false;
        }
        let readable = peer.filter(|peer| links.replicas().is_readable(*peer));
        if let Some(peer) = readable
            && self.comparisons.observe(cx.now, store.table(), peer, message)
        {
            store.saver_mut().set_unreplicated_writes(false);
        }
        match (self.copier.allowance(&self.evidence(cx, store), from, message), peer) {
            (Allowance::All, _) => {}
            (Allowance::Nothing, Some(peer)) => {
                links.send(cx, peer, Message::Repair(Repair::Busy));
                return false;
            }
            // This lasts until the end of the turn.
            _ => self.reconciler.set_busy(true),
        }
        if let Some(peer) = readable {
            self.note_checksum(store, cx.now, peer, message);
        }
        self.admit_kind(cx, store, links, it)
    }

    /// Applies the rules for transfers, audits and a full store.
    fn admit_kind(&mut self, cx: Cx, store: &Store, links: &Links, inbound: Inbound) -> bool {
        let Inbound { from: Origin { path, .. }, peer, message, purpose } = inbound;
        match message {
            Repair::TransferRequest { .. }
                if !peer.is_some_and(|to| links.donate(cx, store, path, to)) =>
            {
                false
            }
            // Unverified deadlines are no reference for a peer.
            _ if purpose == Purpose::Audit { is_verified: false } => false,
            Repair::ItemRequest { version }
                if purpose != Purpose::Repair && is_large_entry(store, *version) =>
            {
                // Anti-entropy would only offer the entry, and the auditor has that version.
                if let Some(peer) = peer {
                    self.run(cx, links, |repair, cx| repair.push(cx, peer, [*version]));
                }
                false
            }
            // Anti-entropy would only keep fetching the entries that do not fit.
            _ if store.is_over_capacity() && !self.is_session(path) => false,
            Repair::Items(_) | Repair::Piece { .. } => {
                self.copier.on_activity(cx.now);
                true
            }
            _ => true,
        }
    }

    /// Handles a checksum that equals the local one, from a peer of unknown role.
    pub(crate) fn on_match(&mut self, store: &mut Store, now: Time, peer: PeerId) {
        if store.state().is_readable() {
            self.comparisons.on_match(now, peer);
            store.saver_mut().set_unreplicated_writes(false);
        }
    }
}

/// Returns `true` if the answer to an entry request needs a stream.
fn is_large_entry(store: &Store, version: KeyVersion) -> bool {
    store.table().get(version).is_some_and(|item| item.size() >= store.config().repair.packet)
}
