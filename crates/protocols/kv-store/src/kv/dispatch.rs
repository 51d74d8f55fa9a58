//! Passes each incoming message to its handler, if the sender's role allows it.

use super::{Cx, Kv};
use crate::catch_up::Freshness;
use crate::channel::{self, Channel, Incoming};
use crate::compare::Repair;
use crate::copier::Allowance;
use crate::message::{END, Message, entry_request};
use crate::origin;
use crate::peer_generations::GenerationProgress;
use crate::replicas::Role;
use crate::sync::SyncState;
use crate::tunnels::TUNNEL_PATH;
use bruit_proto::{Duration, Origin, PeerId, Protocol};

/// Why a peer has sent an anti-entropy message.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Repair,
    /// It requests an entry whose version it has, for an [audit](super::expiry).
    Audit,
}

impl Kv {
    /// Handles a message from the network.
    pub(super) fn receive(&mut self, cx: Cx<'_, '_>, mut from: Origin, message: Message) {
        // This comes first, because a handshake turns its own stream into a tunnel.
        if let Message::Handshake { is_request, .. } = message {
            self.tunnels.on_handshake(cx, from, is_request);
        }
        let channel = self.channel(from);
        match channel::interpret(message, self.member(cx, from), channel) {
            Incoming::Plain(message) => {
                match channel {
                    Channel::Tunnel { .. } => from.path = TUNNEL_PATH,
                    // The announced update has arrived in one message.
                    Channel::Push { stream, expects_piece: true } => {
                        self.dissemination.reassembly.finish(stream);
                        self.repair.transfers_mut().on_item(stream);
                    }
                    _ => {}
                }
                self.dispatch(cx, from, message)
            }
            Incoming::FetchNotice { peer } => self.copier.on_fetch_notice(cx.now, peer),
            Incoming::ItemStart { stream, root, last } => {
                if let Some(parent) = from.peer {
                    self.repair.transfers_mut().watch(stream, parent);
                }
                self.dissemination.reassembly.start(stream, root, last, cx.now)
            }
            Incoming::ItemPiece(piece) => self.on_item_piece(cx, from, piece),
            Incoming::PushEnd { stream } => cx.close(stream),
            Incoming::TunnelEnd { stream } => self.tunnels.on_end(cx, stream),
        }
    }

    fn channel(&self, from: Origin) -> Channel {
        match from.path.stream() {
            None => Channel::Datagram,
            Some(stream) if self.tunnels.contains(stream) => Channel::Tunnel { stream },
            Some(stream) if self.repair.has_stream(stream) => Channel::Session,
            Some(stream) => Channel::Push {
                stream,
                expects_piece: self.dissemination.reassembly.expects(stream),
            },
        }
    }

    /// Returns the sender, if it is another member.
    fn member(&self, cx: Cx<'_, '_>, from: Origin) -> Option<PeerId> {
        from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer))
    }

    /// Handles a message, which may have been reassembled or have waited for a handshake.
    pub(super) fn dispatch(&mut self, cx: Cx<'_, '_>, from: Origin, message: Message) {
        let member = self.member(cx, from);
        match (message, member) {
            (Message::UpdatePiece(piece), Some(peer)) => {
                self.on_update_piece(cx, from, peer, piece)
            }
            (Message::Receipt { header }, Some(peer)) => self.on_receipt(cx.now, peer, header),
            (Message::Probe, Some(peer)) => {
                if self.replicas.is_active(peer) && self.shares_generation(peer) {
                    self.answer_probe(cx, peer);
                }
                self.request_handshake(cx.now, peer);
            }
            (Message::ProbeReply { freshness, checksums }, Some(peer)) => {
                if self.replicas.is_readable(peer) && self.shares_generation(peer) {
                    self.on_probe_reply(cx, peer, &checksums, freshness);
                }
            }
            (Message::LifetimeRequest { version, id }, Some(peer)) => {
                self.on_lifetime_request(cx, peer, version, id)
            }
            (Message::Lifetime(answer), Some(_)) => {
                self.table_mut().set_sender(member);
                self.on_lifetime(cx.now, answer);
            }
            (Message::Verifying, Some(peer)) => self.expiry.on_peer_verifying(peer),
            (Message::Absence { millis }, Some(peer)) if cx.peers.is_member(peer) => {
                self.absences.on_report(cx.now, peer, Duration::from_millis(millis))
            }
            (Message::StoppedDisks { members }, Some(_)) => self.on_stopped_disks(cx.now, &members),
            (Message::Survey { id, horizon }, Some(peer)) => self.on_survey(cx, peer, id, horizon),
            (Message::Report(report), Some(peer)) => {
                if let Some(purger) = &mut self.purger {
                    purger.on_report(peer, &report, cx.now, cx.wall);
                }
                self.on_donor_report(cx.now, &report);
            }
            (Message::Donation { source }, _) => match from.path.stream() {
                Some(stream) => self.on_donation(cx, stream, member, source),
                None => self.counters.strangers += 1,
            },
            (Message::Handshake { origin, is_request, progress }, _) => {
                self.dispatch_handshake(cx, from, &origin, is_request, progress.map(|it| *it))
            }
            (Message::Unknown { .. }, _) => {}
            (message, _) => self.dispatch_data(cx, from, message),
        }
    }

    /// Handles a message that only replicas exchange. If the sender's role is unknown, it waits for
    /// a handshake.
    fn dispatch_data(&mut self, cx: Cx<'_, '_>, from: Origin, message: Message) {
        let member = self.member(cx, from);
        self.table_mut().set_sender(member);
        if let Some(peer) = member.filter(|peer| self.replicas.role(*peer).is_none()) {
            // Anti-entropy's streams cannot wait: one that closed in the meantime would leave a
            // session behind.
            if from.path.stream().is_none() || !matches!(message, Message::Repair(_)) {
                return self.on_unverified(cx, peer, from, message);
            }
            self.request_handshake(cx.now, peer);
        }
        match (message, member.filter(|peer| self.replicas.is_active(*peer))) {
            (Message::Update { root, last, items }, Some(_)) => {
                self.on_updates(cx, root, last, items)
            }
            (Message::UpdateNotice { root, last }, Some(parent)) => {
                self.copier.on_update_notice(cx.now, cx.peers.round_trip(parent));
                self.send_notice(cx, root, last);
            }
            (Message::AckRequest { id, versions }, Some(peer)) => {
                self.on_ack_request(cx.now, peer, id, versions)
            }
            (Message::Barrier { id }, Some(peer)) => self.on_barrier(cx.now, peer, id),
            (Message::Ack { id, on_disk }, Some(peer)) => {
                self.disks.on_ack(peer, on_disk);
                self.on_ack(cx.now, peer, id, on_disk);
                self.on_handover_ack(cx, peer, id, on_disk);
            }
            (Message::EntryRequest { version }, _) => {
                self.on_repair(cx, from, member, entry_request(version), Purpose::Audit)
            }
            (Message::Repair(message), _) => {
                self.on_repair(cx, from, member, message, Purpose::Repair)
            }
            _ => self.counters.strangers += 1,
        }
    }

    fn dispatch_handshake(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        origin: &origin::Origin,
        is_request: bool,
        progress: Option<GenerationProgress>,
    ) {
        let sender = from.peer.filter(|peer| *peer != self.me);
        let Some(peer) = sender.filter(|peer| cx.peers.is_member(*peer)) else {
            self.counters.strangers += 1;
            if let Some(sender) = sender {
                self.discovery.on_unlisted(sender);
            }
            return;
        };
        if self.postpones_handshake(cx, peer, origin) {
            return;
        }
        let absence = self.absence_report(peer);
        let answer = if self.note_generation(cx, peer, origin, progress) {
            self.on_handshake(cx, peer, origin, is_request)
        } else {
            Some(self.handshake_request(cx, peer))
        };
        let reports = answer.is_some().then(|| [absence, self.stopped_disks_report(cx, peer)]);
        // The answer takes the way of the request, so that an answer by datagram proves both
        // directions.
        for message in reports.into_iter().flatten().flatten().chain(answer) {
            if from.path == TUNNEL_PATH {
                self.tunnels.send(cx, peer, message);
            } else {
                cx.send(peer, message);
            }
        }
        self.absences.on_handshake(peer);
        if self.replicas.role(peer).is_some() {
            self.release(cx, peer);
        }
    }

    fn on_repair(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        peer: Option<PeerId>,
        message: Repair,
        purpose: Purpose,
    ) {
        // An open stream is read to its end even if failure detection drops the peer meanwhile;
        // otherwise it would have gaps.
        let is_open = from.path.stream().is_some_and(|stream| self.repair.has_stream(stream));
        // A peer that joins or merges a purged database copies it before it becomes a replica.
        let is_fetch = matches!(message, Repair::TransferRequest { .. });
        let is_accepted = |peer| {
            let may_copy = self.generations.contains_key(&peer)
                && self.replicas.role(peer) != Some(Role::UnknownGeneration);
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
        if let Repair::RangeChecksums { checksums } = &message {
            // A replica that is not synced answers with a `ProbeReply` instead.
            if let Some(peer) = readable {
                self.on_probe_reply(cx, peer, checksums, Freshness::Synced);
            }
            return;
        }
        if matches!(message, Repair::RangeChecksumsRequest { .. })
            && self.state() != SyncState::Synced
            && let Some(peer) = peer
        {
            self.answer_probe(cx, peer);
            return;
        }
        if let Some(peer) = readable
            && self.comparisons.observe(cx.now, self.repair.ledger(), peer, &message)
        {
            self.saver.set_unreplicated_writes(false);
        }
        match (self.copier.allowance(&self.evidence(cx), from, &message), peer) {
            (Allowance::All, _) => {}
            (Allowance::Nothing, Some(peer)) => {
                self.tunnels.send(cx, peer, Message::Repair(Repair::Busy));
                return;
            }
            // This lasts until the end of the turn.
            _ => self.repair.set_busy(true),
        }
        if let Some(peer) = readable {
            self.note_comparison(cx.now, peer, &message);
        }
        match &message {
            Repair::TransferRequest { .. }
                if !peer.is_some_and(|peer| {
                    self.may_donate_to(peer) && self.announce_donation(cx, from.path, peer)
                }) =>
            {
                return;
            }
            // Unverified deadlines are no reference for a peer.
            _ if purpose == Purpose::Audit && !self.expiry.is_verified() => return,
            Repair::ItemRequest { version }
                if purpose == Purpose::Audit && self.is_large_entry(*version) =>
            {
                // Anti-entropy would only offer the entry, and the auditor has that version.
                if let Some(peer) = peer {
                    self.in_repair(cx, |repair, cx| repair.push(cx, peer, [*version]));
                }
                return;
            }
            // Anti-entropy would only keep fetching the entries that do not fit.
            _ if self.is_over_capacity() && !is_open => return,
            Repair::Items(_) | Repair::Piece { .. } => self.copier.on_activity(cx.now),
            _ => {}
        }
        if let (Repair::Piece { at, .. }, Some(stream)) = (&message, from.path.stream()) {
            self.table_mut().transit =
                self.expiry.on_piece(stream, *at == 0, cx.now).as_millis() as u64;
        }
        let is_copy = self.follower.is_copying() && self.follower.is_verified(from.path);
        self.table_mut().horizon.set_receiving_copy(is_copy);
        self.in_repair(cx, |repair, cx| repair.on_message(cx, from, message));
        self.table_mut().horizon.set_receiving_copy(false);
    }
}
