//! Passes each incoming message to its handler, if the sender's role allows it.

use super::{Cx, Kv};
use crate::catch_up::Freshness;
use crate::codec::{self, Channel, END, Incoming};
use crate::compare::{self, Ranges, Repair};
use crate::copier::Allowance;
use crate::extended::{self, ExtendedMessage, GenerationProgress};
use crate::item::Item;
use crate::key_hash::KeyHash;
use crate::message::Message;
use crate::origin;
use crate::replicas::Role;
use crate::sync::SyncState;
use crate::tunnels::TUNNEL_PATH;
use bruit_antientropy as antientropy;
use bruit_proto::{Origin, PeerId, Protocol};

/// A handshake in either of its two forms.
struct Handshake {
    origin: origin::Origin,
    is_request: bool,
    progress: Option<GenerationProgress>,
}

impl Kv {
    /// Decodes and handles a message from the network.
    pub(super) fn receive(&mut self, cx: Cx<'_, '_>, from: Origin, message: Message) {
        match extended::payload(&message).map(ExtendedMessage::decode) {
            Some(Ok(Some(decoded))) => return self.on_extended_message(cx, from, decoded),
            Some(Ok(None)) => return,
            Some(Err(malformed)) => return cx.reject(from, malformed.0),
            None => {}
        }
        // This comes first, because a handshake turns its own stream into a tunnel.
        if let Message::Meet(_, is_request) = message {
            self.tunnels.on_handshake(cx, from, is_request);
        }
        match codec::decode(message, self.channel(cx, from)) {
            Incoming::Plain(message) => {
                if let Some(stream) = from.path.stream()
                    && self.dissemination.reassembly.expects(stream)
                {
                    self.dissemination.reassembly.finish(stream);
                    self.repair.transfers_mut().on_item(stream);
                }
                self.dispatch(cx, from, message)
            }
            Incoming::UpdatePiece(piece) => self.on_update_piece(cx, from, piece),
            Incoming::Receipt { peer, header } => self.on_receipt(cx.now, peer, header),
            Incoming::ItemStart { stream, root, last } => {
                if let Some(parent) = from.peer {
                    self.repair.transfers_mut().watch(stream, parent);
                }
                self.dissemination.reassembly.start(stream, root, last, cx.now)
            }
            Incoming::ItemPiece(piece) => self.on_item_piece(cx, from, piece),
            Incoming::PushEnd { stream } => cx.close(stream),
            Incoming::Tunnelled(message) => {
                self.dispatch(cx, Origin { path: TUNNEL_PATH, ..from }, message)
            }
            Incoming::TunnelEnd { stream } => self.tunnels.on_end(cx, stream),
        }
    }

    fn channel(&self, cx: Cx<'_, '_>, from: Origin) -> Channel {
        match (from.path.stream(), from.peer) {
            (Some(stream), _) if self.tunnels.contains(stream) => Channel::Tunnel { stream },
            (Some(stream), _) if !self.repair.has_stream(stream) => {
                let expects_piece = self.dissemination.reassembly.expects(stream);
                Channel::Push { stream, expects_piece }
            }
            (None, Some(peer)) if peer != self.me && cx.peers.is_member(peer) => {
                Channel::Datagram { peer }
            }
            _ => Channel::Other,
        }
    }

    /// Handles a plain message, which may have been reassembled or have waited for a handshake.
    pub(super) fn dispatch(&mut self, cx: Cx<'_, '_>, from: Origin, message: Message) {
        let peer = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer));
        self.table_mut().set_sender(peer);
        let replica = peer.filter(|peer| self.replicas.is_active(*peer));
        let unknown = peer.filter(|peer| self.replicas.role(*peer).is_none());
        match (message, peer, replica) {
            (Message::Meet(origin, is_request), ..) => {
                self.dispatch_handshake(cx, from, Handshake { origin, is_request, progress: None })
            }
            // No node receives its own updates, so this notice is about none.
            (Message::Tell(root, _, items), Some(peer), _) if items.is_empty() && root == peer => {
                self.copier.on_fetch_notice(cx.now, peer)
            }
            (Message::Tell(root, last, items), _, Some(parent)) if items.is_empty() => {
                self.copier.on_update_notice(cx.now, cx.peers.round_trip(parent));
                self.send_notice(cx, root, last);
            }
            (Message::Tell(root, last, items), _, Some(_)) => {
                self.on_updates(cx, root, last, items)
            }
            (Message::Have(id, versions), _, Some(peer)) => {
                self.on_ack_request(cx.now, peer, id, versions)
            }
            (Message::Kept(id, disk), _, Some(peer)) => {
                self.disks.on_ack(peer, disk);
                self.on_ack(cx.now, peer, id, disk);
                self.on_handover_ack(cx, peer, id, disk);
            }
            // Anti-entropy's streams cannot wait for a handshake: one that closed in the meantime
            // would leave a session behind.
            (Message::Repair(message), ..) if unknown.is_none() || from.path.stream().is_some() => {
                if let Some(peer) = unknown {
                    self.request_handshake(cx.now, peer);
                }
                self.on_repair(cx, from, peer, message);
            }
            (message, Some(peer), _) if unknown.is_some() => {
                self.on_unverified(cx, peer, from, message)
            }
            _ => self.counters.strangers += 1,
        }
    }

    fn on_extended_message(&mut self, cx: Cx<'_, '_>, from: Origin, decoded: ExtendedMessage) {
        let peer = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer));
        match (decoded, peer, from.path.stream()) {
            (ExtendedMessage::Handshake { origin, is_request, progress }, _, stream) => {
                self.tunnels.on_handshake(cx, from, is_request);
                let path = if stream.is_some() { TUNNEL_PATH } else { from.path };
                let handshake = Handshake { origin, is_request, progress: Some(progress) };
                self.dispatch_handshake(cx, Origin { path, ..from }, handshake);
            }
            (ExtendedMessage::Donation(source), _, Some(stream)) => {
                self.on_donation(cx, stream, peer, source)
            }
            (ExtendedMessage::Survey { id, horizon }, Some(peer), _) => {
                self.on_survey(cx, peer, id, horizon)
            }
            (ExtendedMessage::Report(report), Some(peer), _) => {
                if let Some(purger) = &mut self.purger {
                    purger.on_report(peer, &report, cx.now, cx.wall);
                }
                self.on_donor_report(cx.now, &report);
            }
            (ExtendedMessage::LifetimeRequest { version, id }, Some(peer), _) => {
                self.on_lifetime_request(cx, peer, version, id)
            }
            (ExtendedMessage::Probe, Some(peer), _) => {
                if self.replicas.is_active(peer) && self.shares_generation(peer) {
                    self.answer_probe(cx, peer);
                }
                self.request_handshake(cx.now, peer);
            }
            (ExtendedMessage::Checksums { freshness, checksums }, Some(peer), _) => {
                if self.replicas.is_readable(peer) && self.shares_generation(peer) {
                    let own = compare::range_checksums(self.table());
                    self.on_probe_reply(cx, peer, Ranges::matching(&own, &checksums), freshness);
                }
            }
            (ExtendedMessage::Verifying, Some(peer), _) => self.expiry.on_peer_verifying(peer),
            (ExtendedMessage::Lifetime(answer), Some(_), _) => {
                self.table_mut().set_sender(peer);
                self.on_lifetime(cx.now, answer);
            }
            _ => self.counters.strangers += 1,
        }
    }

    fn dispatch_handshake(&mut self, cx: Cx<'_, '_>, from: Origin, handshake: Handshake) {
        let sender = from.peer.filter(|peer| *peer != self.me);
        let Some(peer) = sender.filter(|peer| cx.peers.is_member(*peer)) else {
            self.counters.strangers += 1;
            if let Some(sender) = sender {
                self.discovery.on_unlisted(sender);
            }
            return;
        };
        let Handshake { origin, is_request, progress } = handshake;
        let answer = if self.note_generation(cx, peer, &origin, progress) {
            self.on_handshake(cx, peer, &origin, is_request)
        } else {
            Some(self.handshake_request(cx, peer))
        };
        // The answer takes the way of the request, so that an answer by datagram proves both
        // directions.
        match answer {
            Some(answer) if from.path == TUNNEL_PATH => self.tunnels.send(cx, peer, answer),
            Some(answer) => cx.send(peer, answer),
            None => {}
        }
        if self.replicas.role(peer).is_some() {
            self.release(cx, peer);
        }
    }

    fn on_repair(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        peer: Option<PeerId>,
        message: antientropy::Message<KeyHash, Item>,
    ) {
        // An open stream is read to its end even if failure detection drops the peer meanwhile;
        // otherwise it would have gaps.
        let is_open = from.path.stream().is_some_and(|stream| self.repair.has_stream(stream));
        // A peer that joins or merges a purged database copies it before it becomes a replica.
        let is_fetch = matches!(message, antientropy::Message::Fetch(_));
        let is_accepted = |peer| {
            let may_copy = self.generations.contains_key(&peer)
                && self.replicas.role(peer) != Some(Role::Outdated);
            self.replicas.is_active(peer) || (is_fetch && may_copy)
        };
        if !is_open && !peer.is_some_and(is_accepted) {
            self.counters.strangers += 1;
            if let Some(stream) = from.path.stream() {
                // Refuse the session, so that the peer need not wait for its timeout before it
                // tries again.
                cx.reply(from.path, END);
                cx.close(stream);
            }
            return;
        }
        if !self.admit_repair(cx, from.path, peer, &message) {
            return;
        }
        let readable = peer.filter(|peer| self.replicas.is_readable(*peer));
        if let Some(ranges) = compare::matching_ranges(self.table(), &message) {
            // A replica that is not synced answers with `Checksums` instead.
            if let Some(peer) = readable {
                self.on_probe_reply(cx, peer, ranges, Freshness::Synced);
            }
            return;
        }
        if compare::is_probe(&message)
            && self.state() != SyncState::Synced
            && let Some(peer) = peer
        {
            self.answer_probe(cx, peer);
            return;
        }
        if readable.is_some() && self.comparisons.observe(self.repair.ledger(), &message, cx.now) {
            self.saver.set_unreplicated_writes(false);
        }
        match (self.copier.allowance(&self.evidence(cx), from, &message), peer) {
            (Allowance::All, _) => {}
            (Allowance::Nothing, Some(peer)) => {
                // An empty request tells the peer that data is arriving.
                self.tunnels.send(cx, peer, Message::Repair(Repair::Places(Vec::new())));
                return;
            }
            // This lasts until the end of the turn.
            _ => self.repair.set_busy(true),
        }
        if let Some(peer) = readable {
            self.note_checksum(cx.now, peer, &message);
        }
        match &message {
            antientropy::Message::Fetch(_)
                if !peer.is_some_and(|peer| {
                    self.may_donate_to(peer) && self.announce_donation(cx, from.path, peer)
                }) =>
            {
                return;
            }
            antientropy::Message::Want(version) if self.expiry.declines(version) => return,
            antientropy::Message::Want(version) if self.is_audit_of_large_entry(*version) => {
                // Anti-entropy would only offer the entry, and the auditor has that version.
                if let Some(peer) = peer {
                    self.in_repair(cx, |repair, cx| repair.push(cx, peer, [*version]));
                }
                return;
            }
            // Anti-entropy would only keep fetching the entries that do not fit.
            _ if self.is_over_capacity() && !is_open => return,
            antientropy::Message::Items(_) | antientropy::Message::Piece { .. } => {
                self.copier.on_activity(cx.now)
            }
            _ => {}
        }
        if let (antientropy::Message::Piece { at, .. }, Some(stream)) =
            (&message, from.path.stream())
        {
            self.table_mut().transit =
                self.expiry.on_piece(stream, *at == 0, cx.now).as_millis() as u64;
        }
        let is_copy = self.follower.is_copying() && self.follower.is_verified(from.path);
        self.table_mut().set_receiving_copy(is_copy);
        self.in_repair(cx, |repair, cx| repair.on_message(cx, from, message));
        self.table_mut().set_receiving_copy(false);
        if let Some(peer) = readable {
            self.note_findings(cx.now, peer);
        }
    }
}
