//! Decides when a node runs a [`Session`], and with whom.
//!
//! * **Each round**, it sends its checksum to a random peer. A session follows unless the peer
//!   confirms it, so counts also spread where datagrams do not.
//! * **After its start**, it copies from ready peers until one had all counts, or none is left.
//! * **Before its leave**, it hands everything over to a ready peer.

use crate::Cx;
use crate::counters::Timer;
use crate::members::Members;
use crate::message::{Message, Request};
use crate::session::Session;
use crate::table::Table;
use bruit_proto::{Class, CloseReason, Duration, PeerId, Peers, Room, Sorted, StreamId, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The idle timeout of a session, which allows for one retransmitted SYN.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A node refuses inbound sessions while it has this many, each of which holds a copy of its
/// sequence numbers. Their initiators try again in the next round.
const MAX_SESSIONS: usize = 16;
/// The most periodic sessions that a node has started: those that silent peers leave to time out.
const MAX_PERIODIC_SESSIONS: usize = 4;
/// A handover goes to this many peers at once, because one may have just failed.
const HANDOVER_PEERS: usize = 2;

#[derive(Debug)]
pub(crate) struct Repair {
    sessions: BTreeMap<StreamId, Running>,
    /// The peer that has not confirmed the checksum of this round.
    asked: Option<PeerId>,
    /// The peers that the node has copied from, or `None` once it is ready.
    copied: Option<BTreeSet<PeerId>>,
}

#[derive(Debug)]
struct Running {
    purpose: Purpose,
    session: Session,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Inbound,
    Periodic,
    Copy(PeerId),
    Handover,
}

/// The local data, which a session describes to its peer.
#[derive(Clone, Copy)]
pub(crate) struct Local<'a> {
    pub(crate) table: &'a Table,
    /// Whether another column fits into memory.
    pub(crate) has_room: bool,
}

impl Repair {
    pub(crate) fn new() -> Repair {
        Repair { sessions: BTreeMap::new(), asked: None, copied: Some(BTreeSet::new()) }
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.copied.is_none()
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        self.purposes().any(|purpose| purpose == Purpose::Handover)
    }

    pub(crate) fn start_round(&mut self, cx: Cx, local: Local, members: &Members) {
        if let Some(silent) = self.asked.take() {
            self.reconcile(cx, local, silent);
        }
        if !local.table.is_empty() && !mutant("lost counts are not repaired") {
            self.asked = Sorted(members.active()).one(cx.rng, &|_| false);
        }
        if let Some(peer) = self.asked {
            cx.send(peer, Message::Checksum(local.table.checksum()));
        }
    }

    pub(crate) fn on_verdict(&mut self, cx: Cx, local: Local, peer: PeerId, is_equal: bool) {
        if self.asked.take_if(|asked| *asked == peer).is_some() && !is_equal {
            self.reconcile(cx, local, peer);
        }
    }

    /// Starts to copy from the next ready peer. If there is none and the node knows all members,
    /// it is ready with the counts that it has.
    pub(crate) fn copy(&mut self, cx: Cx, local: Local, members: &Members, knows_members: bool) {
        let Some(copied) = &self.copied else { return };
        if self.purposes().any(|purpose| matches!(purpose, Purpose::Copy(_))) {
            return;
        }
        match members.ready(cx.rng).find(|peer| !copied.contains(peer)) {
            Some(_) if mutant("ready before the counts are copied") => self.copied = None,
            Some(donor) => self.open(cx, local, donor, Purpose::Copy(donor)),
            None if knows_members => self.copied = None,
            None => {}
        }
    }

    pub(crate) fn hand_over(&mut self, cx: Cx, local: Local, members: &Members) {
        if local.table.is_empty() || self.is_handing_over() || mutant("leave drops the counts") {
            return;
        }
        for peer in members.ready(cx.rng).take(HANDOVER_PEERS) {
            self.open(cx, local, peer, Purpose::Handover);
        }
    }

    /// Returns the session on a stream, which is new if the peer has opened it. Closes the stream
    /// if there are too many.
    pub(crate) fn accept(
        &mut self,
        cx: Cx,
        local: Local,
        stream: StreamId,
    ) -> Option<&mut Session> {
        if !self.sessions.contains_key(&stream) {
            if self.sessions.len() >= MAX_SESSIONS {
                cx.close(stream);
                return None;
            }
            self.add(cx, local, stream, Purpose::Inbound);
        }
        self.session(stream)
    }

    pub(crate) fn session(&mut self, stream: StreamId) -> Option<&mut Session> {
        self.sessions.get_mut(&stream).map(|running| &mut running.session)
    }

    pub(crate) fn fill(
        &mut self,
        cx: Cx,
        table: &Table,
        id: StreamId,
        room: &mut Room<'_, Message>,
    ) {
        let Some(session) = self.session(id) else { return };
        session.fill(table, room);
        if session.is_finished() {
            cx.set(Timer::Close, Duration::ZERO);
        }
    }

    /// Closes the finished sessions. To the peer, that confirms that its cells have arrived.
    pub(crate) fn close_finished(&self, cx: Cx) {
        for (stream, running) in &self.sessions {
            if running.session.is_finished() {
                cx.close(*stream);
            }
        }
    }

    /// Forgets a session. Returns whether the copy has advanced; a failed attempt is repeated only
    /// in the next round.
    pub(crate) fn on_closed(&mut self, stream: StreamId, reason: CloseReason) -> bool {
        let Some(Running { purpose, session }) = self.sessions.remove(&stream) else {
            return false;
        };
        match (purpose, &mut self.copied) {
            (Purpose::Copy(_), copied) if session.is_complete_copy() => *copied = None,
            (Purpose::Copy(donor), Some(copied)) if session.has_received_all() => {
                return copied.insert(donor);
            }
            (Purpose::Handover, _) if session.is_finished() && reason == CloseReason::Done => {
                for other in self.sessions.values_mut().filter(|it| it.purpose == purpose) {
                    other.purpose = Purpose::Periodic;
                }
            }
            _ => {}
        }
        false
    }

    fn purposes(&self) -> impl Iterator<Item = Purpose> {
        self.sessions.values().map(|running| running.purpose)
    }

    fn reconcile(&mut self, cx: Cx, local: Local, peer: PeerId) {
        let running = self.purposes().filter(|purpose| *purpose == Purpose::Periodic).count();
        if running < MAX_PERIODIC_SESSIONS && cx.peers.contains(peer) {
            self.open(cx, local, peer, Purpose::Periodic);
        }
    }

    fn open(&mut self, cx: Cx, local: Local, peer: PeerId, purpose: Purpose) {
        let stream = cx.open(peer, Class::Bulk, IDLE_TIMEOUT);
        cx.label(stream, "exchange of counts");
        self.add(cx, local, stream, purpose);
    }

    fn add(&mut self, cx: Cx, local: Local, stream: StreamId, purpose: Purpose) {
        let is_partial = local.table.columns().any(|(_, column)| column.is_partial());
        let request = Request {
            wall: cx.wall,
            is_full_exchange: matches!(purpose, Purpose::Copy(_) | Purpose::Handover),
            has_room: local.has_room,
            has_all: self.is_ready() && local.has_room && !is_partial,
        };
        self.sessions
            .insert(stream, Running { purpose, session: Session::new(local.table, request) });
    }
}
