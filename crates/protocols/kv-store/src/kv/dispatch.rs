//! Passes each incoming message to its handler, if the sender's role allows it.

use super::{Cx, Kv};
use crate::Message;
use crate::catch_up::Freshness;
use crate::channel::{self, Channel, Incoming};
use crate::compare::{self, RangeChecksums, Ranges, Repair};
use crate::deferred::Pending;
use crate::lineage::SurveyRequest;
use crate::message::entry_request;
use crate::repairer::{Inbound, Purpose};
use crate::tunnels::TUNNEL_PATH;
use bruit_proto::{Duration, Origin, PeerId};

impl Kv {
    /// Handles a message from the network.
    pub(super) fn receive(&mut self, cx: Cx, mut from: Origin, message: Message) {
        // This comes first, because a handshake turns its own stream into a tunnel.
        if let Message::Handshake { is_request, .. } = message {
            self.links.tunnels_mut().on_handshake(cx, from, is_request);
        }
        let channel = self.channel(from);
        match channel::interpret(message, member(cx, self.store.me(), from), channel) {
            Incoming::Plain(message) => {
                match channel {
                    Channel::Tunnel { .. } => from.path = TUNNEL_PATH,
                    // The announced update has arrived in one message.
                    Channel::Push { stream, expects_piece: true } => {
                        self.broadcast.reassembly_mut().finish(stream);
                        self.repair.transfers_mut().on_item(stream);
                    }
                    _ => {}
                }
                self.dispatch(cx, from, message)
            }
            Incoming::FetchNotice { peer } => {
                self.repair.copier_mut().on_fetch_notice(cx.now, peer)
            }
            Incoming::ItemStart { stream, root, last } => {
                if let Some(parent) = from.peer {
                    self.repair.transfers_mut().watch(stream, parent);
                }
                self.broadcast.reassembly_mut().start(stream, root, last, cx.now)
            }
            Incoming::ItemPiece(piece) => {
                let stream = piece.stream;
                if let Some((update, transit)) = self.broadcast.on_item_piece(cx, from, piece) {
                    self.repair.transfers_mut().on_item(stream);
                    self.store.table_mut().transit = transit.as_millis() as u64;
                    self.dispatch(cx, from, update);
                }
            }
            Incoming::PushEnd { stream } => cx.close(stream),
            Incoming::TunnelEnd { stream } => self.links.tunnels_mut().on_end(cx, stream),
        }
    }

    fn channel(&mut self, from: Origin) -> Channel {
        match from.path.stream() {
            None => Channel::Datagram,
            Some(stream) if self.links.tunnels().contains(stream) => Channel::Tunnel { stream },
            Some(stream) if self.repair.reconciler().has_stream(stream) => Channel::Session,
            Some(stream) => {
                let expects_piece = self.broadcast.reassembly_mut().expects(stream);
                Channel::Push { stream, expects_piece }
            }
        }
    }

    /// Handles a message, which may have been reassembled or have waited for a handshake.
    fn dispatch(&mut self, cx: Cx, from: Origin, message: Message) {
        let member = member(cx, self.store.me(), from);
        match (message, member) {
            (Message::UpdatePiece(piece), Some(_)) => {
                if let Some(update) = self.broadcast.on_piece(cx, from, piece) {
                    self.dispatch(cx, from, update);
                }
            }
            (Message::Receipt { header }, Some(peer)) => {
                if self.links.replicas().is_active(peer) {
                    self.broadcast.on_receipt(cx.now, peer, header, self.acks.pending_writes());
                }
            }
            (Message::Probe, Some(peer)) => {
                if self.links.replicas().is_active(peer)
                    && self.links.shares_generation(&self.store, peer)
                {
                    self.repair.answer_probe(cx, &self.store, &self.links, peer);
                }
                self.links.request_handshake(cx.now, peer);
            }
            (Message::ProbeReply { freshness, checksums }, Some(peer)) => {
                if self.links.replicas().is_readable(peer)
                    && self.links.shares_generation(&self.store, peer)
                {
                    self.on_probe_reply(cx, peer, &checksums, freshness);
                }
            }
            (Message::LifetimeRequest { version, id }, Some(peer)) => {
                self.expiry.on_lifetime_request(cx, &self.store, &self.links, peer, version, id)
            }
            (Message::Lifetime(answer), Some(_)) => {
                self.store.table_mut().set_sender(member);
                self.expiry.on_lifetime(&mut self.store, cx.now, answer);
            }
            (Message::Verifying, Some(peer)) => self.expiry.on_peer_verifying(peer),
            (Message::Absence { millis }, Some(peer)) if cx.peers.is_member(peer) => {
                self.links.absences_mut().on_report(cx.now, peer, Duration::from_millis(millis))
            }
            (Message::StoppedDisks { members }, Some(_)) => {
                self.links.disks_mut().on_stopped_report(cx.now, &members)
            }
            (Message::Survey { id, horizon }, Some(peer)) => {
                let survey = SurveyRequest { peer, id, horizon };
                self.lineage.on_survey(
                    cx,
                    &self.store,
                    &self.links,
                    survey,
                    self.handover.is_leaving(),
                )
            }
            (Message::Report(report), Some(peer)) => {
                self.lineage.on_report(cx, &mut self.store, peer, &report)
            }
            (Message::Donation { source }, _) => match from.path.stream() {
                Some(stream) => {
                    if self.repair.reconciler().is_fetching_on(stream)
                        && !self.lineage.verify_copy(&self.store, stream, source)
                    {
                        self.reject_donor(cx, member);
                    }
                }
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
    fn dispatch_data(&mut self, cx: Cx, from: Origin, message: Message) {
        let member = member(cx, self.store.me(), from);
        self.store.table_mut().set_sender(member);
        if let Some(peer) = member.filter(|peer| self.links.replicas().role(*peer).is_none()) {
            // Anti-entropy's streams cannot wait: one that closed in the meantime would leave a
            // session behind.
            if from.path.stream().is_none() || !matches!(message, Message::Repair(_)) {
                return self.on_unverified(cx, peer, from, message);
            }
            self.links.request_handshake(cx.now, peer);
        }
        match (message, member.filter(|peer| self.links.replicas().is_active(*peer))) {
            (Message::Update { root, last, items }, Some(_)) => {
                self.on_updates(cx, root, last, items)
            }
            (Message::UpdateNotice { root, last }, Some(parent)) => {
                self.repair.copier_mut().on_update_notice(cx.now, cx.peers.round_trip(parent));
                self.links.send_notice(cx, root, last);
            }
            (Message::AckRequest { id, versions }, Some(peer)) => {
                // A replica that is leaving the cluster does not count as a copy.
                if !self.handover.is_leaving() {
                    self.acks.on_request(&mut self.store, cx.now, peer, id, versions);
                }
            }
            (Message::Barrier { id }, Some(peer)) => {
                if self.handover.admit_barrier(&self.store, peer) {
                    self.acks.on_request(&mut self.store, cx.now, peer, id, Vec::new());
                }
            }
            (Message::Ack { id, on_disk }, Some(peer)) => {
                self.links.disks_mut().on_ack(peer, on_disk);
                self.acks.on_ack(cx, &self.store, peer, id, on_disk);
                self.handover.on_ack(cx, &self.store, &mut self.links, peer, id, on_disk);
            }
            (Message::EntryRequest { version }, _) => {
                let purpose = Purpose::Audit { is_verified: self.expiry.is_verified() };
                self.on_repair(cx, from, entry_request(version), purpose)
            }
            (Message::Repair(message), _) => self.on_repair(cx, from, message, Purpose::Repair),
            _ => self.counters.strangers += 1,
        }
    }

    /// Handles a message from a peer of unknown role. It waits for a handshake, unless it only
    /// shows that the data is equal.
    fn on_unverified(&mut self, cx: Cx, peer: PeerId, from: Origin, message: Message) {
        match message {
            Message::Repair(check) if compare::is_matching_check(self.table(), &check) => {
                self.repair.on_match(&mut self.store, cx.now, peer);
                self.repair.on_message(cx, &mut self.store, &self.links, from, check);
            }
            message => {
                let pending = Pending::Inbound(from, message);
                let is_kept = self.links.deferred_mut().add(peer, cx.now, pending);
                self.counters.strangers += u64::from(!is_kept);
            }
        }
    }

    /// Handles the messages that waited for `peer`, whose role is now known or which is gone.
    pub(super) fn release(&mut self, cx: Cx, peer: PeerId) {
        for pending in self.links.deferred_mut().take(peer) {
            match pending {
                Pending::Inbound(from, message) => self.dispatch(cx, from, message),
                Pending::Outbound(message) => {
                    self.broadcast.send_deferred(cx, &self.store, &mut self.links, peer, message)
                }
            }
        }
    }

    /// Handles a readable replica's reply to a probe, whichever part has sent that.
    fn on_probe_reply(&mut self, cx: Cx, peer: PeerId, theirs: &RangeChecksums, fresh: Freshness) {
        let matching = Ranges::matching(&compare::range_checksums(self.table()), theirs);
        self.repair.on_probe_reply(cx, &self.store, &mut self.links, peer, matching, fresh);
        self.handover.on_match(cx, &mut self.links, peer, matching);
        self.links.on_probe_reply(cx, &mut self.store, peer);
    }

    fn on_repair(&mut self, cx: Cx, from: Origin, message: Repair, purpose: Purpose) {
        let peer = member(cx, self.store.me(), from);
        let inbound = Inbound { from, peer, message: &message, purpose };
        if !self.repair.accepts_sender(cx, &self.links, inbound) {
            self.counters.strangers += 1;
            return;
        }
        if !self.admit_repair(cx, inbound) {
            return;
        }
        if let Repair::RangeChecksums { checksums } = &message {
            // A replica that is not synced answers with a `ProbeReply` instead.
            if let Some(peer) = peer.filter(|peer| self.links.replicas().is_readable(*peer)) {
                self.on_probe_reply(cx, peer, checksums, Freshness::Synced);
            }
            return;
        }
        if !self.repair.admit(cx, &mut self.store, &self.links, inbound) {
            return;
        }
        if let (Repair::Piece { at, .. }, Some(stream)) = (&message, from.path.stream()) {
            self.store.table_mut().transit =
                self.expiry.on_piece(stream, *at == 0, cx.now).as_millis() as u64;
        }
        let is_copy =
            self.lineage.follower().is_copying() && self.lineage.follower().is_verified(from.path);
        self.store.table_mut().horizon.set_receiving_copy(is_copy);
        self.repair.on_message(cx, &mut self.store, &self.links, from, message);
        self.store.table_mut().horizon.set_receiving_copy(false);
    }
}

/// Returns the sender, if it is another member.
fn member(cx: Cx, me: PeerId, from: Origin) -> Option<PeerId> {
    from.peer.filter(|peer| *peer != me && cx.peers.is_member(*peer))
}
