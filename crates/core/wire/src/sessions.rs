use crate::cipher::Cipher;
use crate::replay_window::ReplayWindow;
use bruit_proto::{Malformed, PeerId};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The error for a datagram that has already been received, or is too old to tell.
pub const REPLAYED: Malformed = Malformed("encrypted packet replayed, or too late");

/// The maximum number of peers without a member record whose sessions are kept: joining nodes and
/// removed members. At 400 to 600 bytes each, including their boxes and index entries, 1,024 take
/// 600 KiB.
pub const MAX_NON_MEMBERS: usize = 1_024;

/// The maximum number of retired sessions that are kept with their replay windows. At about 100
/// bytes each, 4,096 take 400 KiB.
pub const MAX_RETIRED: usize = 4_096;

/// The number of packets without a reply after which a peer may have restarted. An ack and then a
/// ping are normal.
const MAX_UNANSWERED: u8 = 2;

/// The replay windows of one remote session.
#[derive(Clone, Copy, Debug, Default)]
struct Windows {
    /// The window for packets bound to the local session.
    unicast: ReplayWindow,
    /// The window for multicast packets. They share the counter with unicast packets, but take a
    /// different path.
    group: ReplayWindow,
}

/// One session of a peer.
#[derive(Clone, Copy, Debug)]
struct PeerSession {
    session: u64,
    windows: Windows,
    /// The source address of the session's last packet.
    at: Option<SocketAddr>,
    /// The address in the peer's record.
    record_address: Option<SocketAddr>,
    /// Whether the peer has encrypted a packet for the current local session, which proves that it
    /// supports encryption.
    is_confirmed: bool,
    /// Whether such a packet carried messages. Replies to hellos do not, so the peer can map the
    /// local session to this node's id.
    knows_local_id: bool,
    /// The cipher that the session reads, as far as its packets have shown.
    cipher: Cipher,
    /// The number of short packets that were encrypted for the session since its last packet.
    unanswered: u8,
    /// The logical time of the session's last packet, or of its registration from a record.
    last_active: u64,
}

/// The remote session for which a packet is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Binding {
    pub(crate) session: u64,
    pub(crate) cipher: Cipher,
    /// Whether the peer has encrypted a packet for the current local session.
    pub(crate) is_confirmed: bool,
    /// Whether the peer can map the local session to this node's id, so that packets may omit the
    /// id.
    pub(crate) knows_local_id: bool,
}

/// The state that is kept for a retired session.
#[derive(Clone, Copy, Debug)]
struct EndedSession {
    windows: Windows,
    cipher: Cipher,
    last_active: u64,
}

impl PeerSession {
    fn new(session: u64) -> PeerSession {
        PeerSession {
            session,
            windows: Windows::default(),
            at: None,
            record_address: None,
            is_confirmed: false,
            knows_local_id: false,
            cipher: Cipher::Gcm,
            unanswered: 0,
            last_active: 0,
        }
    }

    fn is_at(&self, address: SocketAddr) -> bool {
        [self.at, self.record_address].contains(&Some(address))
    }

    /// Returns whether the sessions share an address. Concurrent processes with the same name have
    /// different addresses, so such sessions belong to one process or to consecutive ones.
    fn shares_address(&self, with: &PeerSession) -> bool {
        [self.at, self.record_address].into_iter().flatten().any(|address| with.is_at(address))
    }
}

/// The active sessions of one peer id. There are up to three, so that two processes with the same
/// name are both accepted even if their sessions are no longer the one in the record. Most peers
/// have one, so the others are boxed.
#[derive(Debug, Default)]
struct Peer {
    /// The session in the peer's record.
    recorded: Option<PeerSession>,
    /// Another session at the record's address: the previous one, or the latest one learned only
    /// from packets.
    same_address: Option<Box<PeerSession>>,
    /// A session at a different address.
    other_address: Option<Box<PeerSession>>,
    member: bool,
}

impl Peer {
    fn all(&self) -> impl Iterator<Item = &PeerSession> {
        self.recorded
            .iter()
            .chain(self.same_address.as_deref())
            .chain(self.other_address.as_deref())
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut PeerSession> {
        self.recorded
            .iter_mut()
            .chain(self.same_address.as_deref_mut())
            .chain(self.other_address.as_deref_mut())
    }

    fn find(&self, session: u64) -> Option<&PeerSession> {
        self.all().find(|k| k.session == session)
    }

    /// Adds a session learned only from a packet sent by `from`. Returns the session that it
    /// evicts.
    fn add_from_packet(&mut self, session: u64, from: SocketAddr) -> Option<PeerSession> {
        let slot = if self.recorded.is_some_and(|recorded| recorded.is_at(from)) {
            &mut self.same_address
        } else {
            &mut self.other_address
        };
        slot.replace(Box::new(PeerSession::new(session))).map(|old| *old)
    }

    /// Installs the session from a new record. Returns the sessions that it evicts.
    fn set_from_record(&mut self, recorded: PeerSession) -> Vec<PeerSession> {
        let unbox = |slot: &mut Option<Box<PeerSession>>| slot.take().map(|known| *known);
        // A session at the record's address may have been first seen at the source of a link.
        let mut moved = self.other_address.take_if(|known| recorded.shares_address(known));
        let mut before =
            [self.recorded.replace(recorded), unbox(&mut self.same_address), unbox(&mut moved)];
        // With duplicate names, the displaced process may be alive and using its latest session.
        // Accept both until a third appears. A session that only a record has named goes first,
        // since that record can revive it.
        before.sort_by_key(|known| Reverse(known.map(|k| (k.at.is_some(), k.last_active))));
        let old = before.into_iter().chain([unbox(&mut self.other_address)]).flatten();
        let mut evicted = Vec::new();
        for old in old.filter(|old| old.session != recorded.session) {
            let slot = if recorded.shares_address(&old) {
                &mut self.same_address
            } else {
                &mut self.other_address
            };
            if slot.is_some() { evicted.push(old) } else { *slot = Some(Box::new(old)) }
        }
        evicted
    }
}

/// The table of remote sessions, with their owners and replay windows.
///
/// No packet is accepted twice, because every session seen is either active with its window, or
/// retired. When a limit is [exceeded](Sessions::is_full), the node renews its own session. That
/// invalidates all captured packets, so the retired sessions and those of non-members can be
/// dropped.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    peers: BTreeMap<PeerId, Peer>,
    owners: BTreeMap<u64, PeerId>,
    non_members: usize,
    /// The retired sessions. Packets cannot revive them, but a record can: with duplicate names, a
    /// process may be presumed dead only temporarily.
    retired: BTreeMap<u64, EndedSession>,
    clock: u64,
}

impl Sessions {
    /// Registers the session and address from a member's record. A session of `None` means that the
    /// record was removed.
    pub(crate) fn set_peer_session(
        &mut self,
        peer: PeerId,
        session: Option<u64>,
        at: Option<SocketAddr>,
    ) {
        let Some(session) = session else {
            if let Some(p) = self.peers.get_mut(&peer).filter(|p| p.member) {
                p.member = false;
                self.non_members += 1;
            }
            return;
        };
        // A forged record may claim another peer's session.
        let foreign = self.owners.get(&session).is_some_and(|owner| *owner != peer);
        if session == 0 || foreign {
            return;
        }
        let p = self.peers.entry(peer).or_insert_with(|| {
            self.non_members += 1;
            Peer::default()
        });
        if !p.member {
            p.member = true;
            self.non_members -= 1;
        }
        if let Some(known) = p.recorded.as_mut().filter(|k| k.session == session) {
            known.record_address = at;
            return;
        }
        self.clock += 1;
        let new = PeerSession {
            last_active: self.clock,
            ..p.find(session).copied().unwrap_or(PeerSession::new(session))
        };
        // A revived session keeps its old activity time, so that a later session from the same
        // address still takes precedence.
        let revived = self.retired.remove(&session);
        let known = revived.map_or(new, |EndedSession { windows, cipher, last_active }| {
            PeerSession { windows, cipher, last_active, ..new }
        });
        let old = p.set_from_record(PeerSession { record_address: at, ..known });
        self.owners.insert(session, peer);
        for old in old {
            self.retire(old);
        }
    }

    /// Returns the peer that owns an active session.
    pub(crate) fn owner(&self, session: u64) -> Option<PeerId> {
        self.owners.get(&session).copied()
    }

    /// Rejects a replayed packet, or one from a retired session, before it is decrypted. Changes no
    /// state.
    pub(crate) fn precheck(&self, session: u64, counter: u64) -> Result<(), Malformed> {
        if self.retired.contains_key(&session) {
            return Err(Malformed("encrypted packet from an earlier session of the sender"));
        }
        let peer = self.owner(session).and_then(|peer| self.peers.get(&peer));
        match peer.and_then(|p| p.find(session)) {
            Some(known) if !known.windows.unicast.is_fresh(counter) => Err(REPLAYED),
            _ => Ok(()),
        }
    }

    /// Records an authenticated packet that is bound to the local session, and activates the
    /// sender's session. Returns whether it is the first such packet from that session.
    pub(crate) fn accept(
        &mut self,
        peer: PeerId,
        session: u64,
        counter: u64,
        from: SocketAddr,
        has_messages: bool,
    ) -> Result<bool, Malformed> {
        self.precheck(session, counter)?;
        let owner = self.owner(session);
        if owner.is_some_and(|owner| owner != peer) {
            return Err(Malformed("the session belongs to another sender"));
        }
        let p = self.peers.entry(peer).or_insert_with(|| {
            self.non_members += 1;
            Peer::default()
        });
        let old = if owner.is_none() { p.add_from_packet(session, from) } else { None };
        self.clock += 1;
        let mut was_confirmed = false;
        if let Some(known) = p.all_mut().find(|k| k.session == session) {
            known.windows.unicast.mark(counter);
            known.at = Some(from);
            known.last_active = self.clock;
            was_confirmed = std::mem::replace(&mut known.is_confirmed, true);
            known.knows_local_id |= has_messages;
            known.unanswered = 0;
        }
        self.owners.insert(session, peer);
        if let Some(old) = old {
            self.retire(old);
        }
        Ok(!was_confirmed)
    }

    /// Rejects a replayed multicast packet, or one from an unknown session, before it is decrypted.
    /// Changes no state.
    ///
    /// A multicast packet is not bound to the local session, so only its counter shows that it was
    /// not captured before this node learned of the session. It must therefore be less than one
    /// window behind the session's unicast and multicast packets.
    pub(crate) fn precheck_group(&self, session: u64, counter: u64) -> Result<(), Malformed> {
        let peer = self.owner(session).and_then(|peer| self.peers.get(&peer));
        let Some(Windows { unicast, group }) =
            peer.and_then(|p| p.find(session)).map(|k| k.windows)
        else {
            return Err(Malformed("multicast packet from an unverified session"));
        };
        if unicast.is_too_old(counter) || !group.is_fresh(counter) {
            return Err(Malformed("multicast packet replayed, or too late"));
        }
        Ok(())
    }

    /// Marks an authenticated multicast packet in its replay window, changing nothing else. Returns
    /// the owner of the session.
    pub(crate) fn accept_group(&mut self, session: u64, counter: u64) -> Result<PeerId, Malformed> {
        self.precheck_group(session, counter)?;
        let owner = self.owner(session).expect("the precheck found the session");
        let known =
            self.peers.get_mut(&owner).and_then(|p| p.all_mut().find(|k| k.session == session));
        if let Some(known) = known {
            known.windows.group.mark(counter);
        }
        Ok(owner)
    }

    /// Returns the session to encrypt for when sending to `peer` at `at`. Among several, it prefers
    /// one associated with that address, and then the most recently active one.
    pub(crate) fn binding(&self, peer: PeerId, at: SocketAddr) -> Option<Binding> {
        let known = self.peers.get(&peer)?.all().max_by_key(|k| (k.is_at(at), k.last_active))?;
        Some(Binding {
            session: known.session,
            cipher: known.cipher,
            is_confirmed: known.is_confirmed,
            knows_local_id: known.knows_local_id,
        })
    }

    /// Records the cipher that an authenticated packet of an active session has asked for. A session
    /// never falls back to GCM.
    pub(crate) fn set_cipher(&mut self, session: u64, cipher: Cipher) {
        let peer = self.owners.get(&session).and_then(|peer| self.peers.get_mut(peer));
        if let Some(known) = peer.and_then(|p| p.all_mut().find(|k| k.session == session)) {
            known.cipher = known.cipher.max(cipher);
        }
    }

    /// Returns the cipher for a session, if it is active.
    pub(crate) fn cipher(&self, session: u64) -> Option<Cipher> {
        Some(self.peers.get(&self.owner(session)?)?.find(session)?.cipher)
    }

    /// Returns whether the latest session of `peer` reads GCM-SIV.
    pub(crate) fn reads_siv(&self, peer: PeerId) -> bool {
        let latest = self.peers.get(&peer).and_then(|p| p.all().max_by_key(|k| k.last_active));
        latest.is_some_and(|known| known.cipher == Cipher::Siv)
    }

    /// Counts a short packet for a session, and returns whether the peer has been silent for so
    /// long that it may have restarted.
    pub(crate) fn count_short_packet(&mut self, peer: PeerId, session: u64) -> bool {
        let known =
            self.peers.get_mut(&peer).and_then(|p| p.all_mut().find(|k| k.session == session));
        known.is_some_and(|known| {
            known.unanswered = known.unanswered.saturating_add(1);
            known.unanswered > MAX_UNANSWERED
        })
    }

    /// Returns whether a limit is exceeded, so that the local session must be renewed.
    pub(crate) fn is_full(&self) -> bool {
        self.non_members > MAX_NON_MEMBERS || self.retired.len() > MAX_RETIRED
    }

    /// Resets the table after the local session was renewed. Captured packets are now invalid, and
    /// no peer has used the new session.
    pub(crate) fn renewed(&mut self) {
        self.peers.retain(|_, p| p.member);
        let peers = &self.peers;
        self.owners.retain(|_, peer| peers.contains_key(peer));
        self.non_members = 0;
        self.retired.clear();
        for known in self.peers.values_mut().flat_map(Peer::all_mut) {
            known.is_confirmed = false;
            known.knows_local_id = false;
        }
    }

    fn retire(&mut self, old: PeerSession) {
        self.owners.remove(&old.session);
        self.retired.insert(
            old.session,
            EndedSession { windows: old.windows, cipher: old.cipher, last_active: old.last_active },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(7);

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    /// The first packets on a link have the address of its connection.
    #[test]
    fn record_keeps_the_latest_session_wherever_it_was_first_seen() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), Some(at(1)));
        assert!(table.accept(PEER, 1, 0, at(1), true).is_ok());
        // The next process has renewed its session 2.
        assert!(table.accept(PEER, 3, 0, at(40_000), true).is_ok());
        assert!(table.accept(PEER, 3, 1, at(1), true).is_ok());
        table.set_peer_session(PEER, Some(2), Some(at(1)));
        assert_eq!(table.accept(PEER, 3, 2, at(1), true), Ok(false));
    }

    #[test]
    fn packets_cannot_revive_a_retired_session() {
        let mut table = Sessions::default();
        assert_eq!(table.accept(PEER, 1, 0, at(1), true), Ok(true));
        assert_eq!(table.accept(PEER, 1, 1, at(1), true), Ok(false));
        assert_eq!(table.accept(PEER, 2, 0, at(1), true), Ok(true));
        assert!(table.accept(PEER, 1, 2, at(1), true).is_err());
        assert_eq!(
            table.binding(PEER, at(1)),
            Some(Binding {
                session: 2,
                cipher: Cipher::Gcm,
                is_confirmed: true,
                knows_local_id: true
            })
        );
    }

    #[test]
    fn two_recorded_sessions_are_accepted_until_a_third_appears() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), None);
        table.accept(PEER, 1, 5, at(1), true).unwrap();
        table.set_peer_session(PEER, Some(2), None);
        table.accept(PEER, 2, 0, at(2), true).unwrap();
        assert!(
            table.accept(PEER, 1, 6, at(1), true).is_ok()
                && table.accept(PEER, 1, 5, at(1), true).is_err()
        );
        assert_eq!([1, 2].map(|port| table.binding(PEER, at(port)).unwrap().session), [1, 2]);
        table.set_peer_session(PEER, Some(3), None);
        assert!(
            table.accept(PEER, 1, 7, at(1), true).is_err()
                && table.accept(PEER, 2, 1, at(2), true).is_ok()
        );
        table.set_peer_session(PEER, Some(1), None);
        assert!(
            table.accept(PEER, 1, 6, at(1), true).is_err(),
            "a revived session keeps its replay window"
        );
        assert!(
            table.accept(PEER, 1, 7, at(1), true).is_ok()
                && table.accept(PEER, 2, 2, at(2), true).is_err()
        );
    }

    /// Both processes renewed their sessions after a clock change, so neither uses the session in
    /// its record.
    #[test]
    fn duplicate_names_keep_sessions_learned_only_from_packets() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), Some(at(1)));
        table.accept(PEER, 1, 0, at(1), true).unwrap();
        table.accept(PEER, 10, 0, at(1), true).unwrap();
        for counter in 1..5 {
            table.set_peer_session(PEER, Some(2), Some(at(2)));
            assert_eq!(
                table.accept(PEER, 10, counter, at(1), true),
                Ok(false),
                "the record names the second process"
            );
            assert!(table.accept(PEER, 20, counter, at(2), true).is_ok());
            assert_eq!([1, 2].map(|port| table.binding(PEER, at(port)).unwrap().session), [10, 20]);
            table.set_peer_session(PEER, Some(1), Some(at(1)));
            assert_eq!(
                table.accept(PEER, 20, counter + 10, at(2), true),
                Ok(false),
                "the record names the first process"
            );
            assert!(table.peers[&PEER].all().count() <= 3 && table.owners.len() <= 3);
        }
    }

    #[test]
    fn record_of_a_duplicate_does_not_retire_the_session_in_use() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), Some(at(1)));
        table.accept(PEER, 10, 0, at(1), true).unwrap();
        table.set_peer_session(PEER, Some(2), Some(at(2)));
        table.renewed();
        for (session, port) in [(1, 1), (2, 2), (1, 1)] {
            table.set_peer_session(PEER, Some(session), Some(at(port)));
        }
        assert!(table.accept(PEER, 10, 1, at(1), true).is_ok());
    }

    #[test]
    fn replay_window_survives_record_changes() {
        let mut table = Sessions::default();
        table.accept(PEER, 1, 5, at(1), true).unwrap();
        table.set_peer_session(PEER, Some(1), None);
        assert!(table.accept(PEER, 1, 5, at(1), true).is_err());
        table.set_peer_session(PEER, None, None);
        assert!(
            table.accept(PEER, 1, 5, at(1), true).is_err(),
            "a removed member keeps its replay window"
        );
        assert_eq!(table.accept(PEER, 1, 6, at(1), true), Ok(false));
    }

    #[test]
    fn duplicate_names_are_bound_by_address() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), None);
        table.accept(PEER, 1, 0, at(1), true).unwrap();
        table.accept(PEER, 2, 0, at(2), true).unwrap();
        assert_eq!([1, 2, 3].map(|port| table.binding(PEER, at(port)).unwrap().session), [1, 2, 2]);
    }

    #[test]
    fn silent_member_keeps_its_binding_despite_a_duplicate_name() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), Some(at(1)));
        table.accept(PEER, 2, 0, at(2), true).unwrap();
        assert_eq!([1, 2].map(|port| table.binding(PEER, at(port)).unwrap().session), [1, 2]);
        table.accept(PEER, 1, 0, at(3), true).unwrap();
        assert_eq!([1, 2, 3].map(|port| table.binding(PEER, at(port)).unwrap().session), [1, 2, 1]);
    }

    #[test]
    fn peer_cannot_claim_the_session_of_another() {
        let mut table = Sessions::default();
        table.set_peer_session(PEER, Some(1), None);
        assert!(table.accept(PeerId(8), 1, 0, at(1), true).is_err());
        table.set_peer_session(PeerId(8), Some(1), None);
        assert_eq!((table.owner(1), table.binding(PeerId(8), at(1))), (Some(PEER), None));
    }

    #[test]
    fn non_members_and_retired_sessions_are_bounded_by_renewal() {
        let mut table = Sessions::default();
        table.set_peer_session(PeerId(1), Some(1), None);
        for i in 2..MAX_NON_MEMBERS as u64 + 3 {
            assert!(!table.is_full());
            table.accept(PeerId(i), i, 0, at(1), true).unwrap();
        }
        assert!(table.is_full());
        table.renewed();
        assert_eq!((table.peers.len(), table.owners.len(), table.is_full()), (1, 1, false));
        for session in 2..MAX_RETIRED as u64 + 4 {
            assert!(!table.is_full());
            table.accept(PEER, session, 0, at(1), true).unwrap();
        }
        assert!(table.is_full());
    }
}
