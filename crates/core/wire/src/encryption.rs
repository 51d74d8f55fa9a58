use crate::cipher::Cipher;
use crate::config::{EncryptionConfig, Mode, Tally};
use crate::envelope::{Envelope, Opened, validate_sender};
use crate::header::{ENCRYPTED, GROUP, HAS_SENDER, HEADER, HELLO, Header, SENDER_SIZE, TAG};
use crate::keys::KeyRing;
use crate::local_session::LocalSession;
use crate::session_discovery::{SessionDiscovery, Waiting};
use crate::sessions::{Binding, Sessions};
use bruit_data_structures::TokenBucket;
use bruit_proto::{Malformed, PeerId, Reader, Time, Wall};
use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

/// If the wall and monotonic clocks diverge by this much, the machine may have been resumed from a
/// snapshot, possibly twice.
const MAX_CLOCK_DIVERGENCE: Duration = Duration::from_secs(10);

/// The result of processing a received datagram.
#[derive(Debug, PartialEq, Eq)]
pub enum Arrival<'a> {
    /// A verified packet, which may contain no messages.
    Packet(Opened<'a>),
    /// A reply to send to the datagram's source, and the reason if the datagram was rejected. There
    /// are no messages to deliver.
    Reply(Vec<u8>, Option<Malformed>),
    /// There is nothing to deliver or send.
    Nothing,
}

/// A node's encryption state: the local session, the peers' sessions, and the discovery of unknown
/// sessions.
pub(crate) struct Encryption {
    /// The mode, or `None` while encryption is disabled. The state is kept even then, because the
    /// counter must never restart.
    mode: Option<Mode>,
    pub(crate) local: LocalSession,
    clocks: Option<(Time, Wall)>,
    sessions: Sessions,
    discovery: SessionDiscovery,
    /// Limits replies to authenticated packets.
    reply_limit: TokenBucket,
    /// Limits replies to packets that failed authentication.
    unverified_reply_limit: TokenBucket,
    /// Limits attempts to decrypt a packet for earlier local sessions.
    earlier_session_limit: TokenBucket,
    pub(crate) stats: Tally,
}

impl Encryption {
    pub(crate) fn new(config: EncryptionConfig, label: &str, me: PeerId) -> Encryption {
        Encryption {
            mode: Some(config.mode),
            local: LocalSession::new(config, label, me),
            clocks: None,
            sessions: Sessions::default(),
            discovery: SessionDiscovery::default(),
            // Enough for a thousand nodes that join through one seed at once.
            reply_limit: TokenBucket::per_second(1_024),
            // Enough for peers to rediscover this node after a restart, and too few to be useful to
            // a flood.
            unverified_reply_limit: TokenBucket::per_second(8),
            // Enough for a thousand members that still use an earlier session. A flood that spoofs
            // their sessions costs at most four decryptions of 2 µs for each attempt.
            earlier_session_limit: TokenBucket::per_second(1_024),
            stats: Tally::default(),
        }
    }

    pub(crate) fn mode(&self) -> Option<Mode> {
        self.mode
    }

    /// Sets the mode, or disables encryption with `None`.
    pub(crate) fn set_mode(&mut self, mode: Option<Mode>) {
        self.mode = mode;
    }

    /// Replaces the keys.
    pub(crate) fn rekey(&mut self, keys: KeyRing) {
        self.local.rekey(keys);
    }

    /// Registers the session and address from a member's record. A session of `None` means that the
    /// record was removed.
    pub(crate) fn set_peer_session(
        &mut self,
        peer: PeerId,
        session: Option<u64>,
        at: Option<SocketAddr>,
    ) {
        self.sessions.set_peer_session(peer, session, at);
        self.renew_if_full();
    }

    /// Starts a new session if the monotonic and wall clocks have diverged, and returns whether it
    /// did.
    pub(crate) fn check_clocks(&mut self, now: Time, wall: Wall) -> bool {
        let (mono0, wall0) = *self.clocks.get_or_insert((now, wall));
        let mono = now.0.abs_diff(mono0.0) / 1_000;
        let wall_elapsed = wall.0.abs_diff(wall0.0);
        let backwards = wall < wall0;
        let divergence = if backwards { mono + wall_elapsed } else { mono.abs_diff(wall_elapsed) };
        let renews = u128::from(divergence) >= MAX_CLOCK_DIVERGENCE.as_millis();
        if renews {
            self.clocks = Some((now, wall));
            self.renew();
        }
        renews
    }

    pub(crate) fn note_suspend(&mut self, span: Duration) {
        if let Some((monotonic, _)) = &mut self.clocks {
            *monotonic = *monotonic + span;
        }
    }

    /// Starts a new local session, which invalidates all packets captured for earlier ones.
    fn renew(&mut self) {
        self.stats.renewed += 1;
        self.local.renew();
        self.sessions.renewed();
    }

    fn renew_if_full(&mut self) {
        if self.sessions.is_full() {
            self.renew();
        }
    }

    /// Returns whether a new stream to this peer would be encrypted.
    pub(crate) fn encrypts_to(&self, now: Time, to: PeerId, at: SocketAddr) -> bool {
        self.mode == Some(Mode::Require)
            || self.mode.is_some() && self.binding(now, to, at).is_some_and(|b| b.is_confirmed)
    }

    /// Returns the session to which a packet or a stream for this peer would go.
    pub(crate) fn binding(&self, now: Time, to: PeerId, at: SocketAddr) -> Option<Binding> {
        self.sessions.binding(self.discovery.resolve(now, to, at)?, at)
    }

    /// Returns `[encrypted packet, hello]` for an unfinished datagram. If there is no packet,
    /// `draft` was either taken to await session discovery, or left in place to be sent as
    /// plaintext.
    pub(crate) fn finish(
        &mut self,
        now: Time,
        to: PeerId,
        at: SocketAddr,
        draft: &mut Vec<u8>,
    ) -> [Option<Vec<u8>>; 2] {
        match (self.binding(now, to, at), self.mode) {
            (_, None) => [None, None],
            (Some(b), Some(mode)) if b.is_confirmed || mode == Mode::Require => {
                let body = &draft[Envelope::HEADER..];
                // A peer that has restarted replies only to a packet that is as large as a hello,
                // which the id ensures.
                let may_be_ignored =
                    body.len() < SENDER_SIZE && self.sessions.count_short_packet(to, b.session);
                [
                    Some(self.encrypt_for(
                        b.session,
                        b.cipher,
                        !b.knows_local_id || may_be_ignored,
                        body,
                    )),
                    None,
                ]
            }
            (_, Some(Mode::Permissive)) => [None, self.request_session(now, at)],
            (_, Some(Mode::Require)) => {
                let waiting = Waiting { to, at, draft: std::mem::take(draft), since: now };
                self.stats.given_up += self.discovery.wait(waiting);
                [None, self.request_session(now, at)]
            }
        }
    }

    /// Encrypts and returns the next packet that was held back for `peer`. After each packet from
    /// it, call this until `None`.
    pub(crate) fn release(
        &mut self,
        now: Time,
        peer: PeerId,
        from: SocketAddr,
    ) -> Option<(SocketAddr, Vec<u8>)> {
        self.stats.given_up += self.discovery.expire(now);
        let waiting = self.discovery.next(peer, from)?;
        if waiting.is_for_contact() {
            self.discovery.resolve_contact(now, from, peer);
        }
        let b = self.sessions.binding(peer, waiting.at)?;
        Some((
            waiting.at,
            self.encrypt_for(
                b.session,
                b.cipher,
                !b.knows_local_id,
                &waiting.draft[Envelope::HEADER..],
            ),
        ))
    }

    /// Decrypts a unicast datagram, or returns the reply that it calls for.
    pub(crate) fn open<'a>(
        &mut self,
        now: Time,
        from: SocketAddr,
        packet: &[u8],
    ) -> Result<Arrival<'a>, Malformed> {
        let header = Header::read(packet)?;
        let session = header.session;
        if session == self.local.session || session == 0 {
            return Err(Malformed("encrypted packet with this node's own session id"));
        }
        if header.is_group() {
            return Err(Malformed("multicast packet received by unicast"));
        }
        if header.is_hello() {
            return self.on_hello(now, header, packet);
        }
        self.sessions.precheck(session, header.counter)?;
        let Some(mut text) = self.local.read(header, self.local.session, packet)? else {
            return self.on_unverified(now, header, packet);
        };
        let (sender, start) = if header.flags & HAS_SENDER != 0 {
            (validate_sender(PeerId(Reader::new(&text).u64()?))?, SENDER_SIZE)
        } else {
            // The sender omitted its id, but its session may have been evicted. A hello makes it
            // identify itself.
            let Some(sender) = self.sessions.owner(session) else {
                let hello = self.hello();
                return self.reply(
                    now,
                    hello,
                    Some(Malformed("encrypted packet from an unknown session")),
                );
            };
            (sender, 0)
        };
        let new =
            self.sessions.accept(sender, session, header.counter, from, text.len() > start)?;
        self.sessions.set_cipher(session, header.reply_cipher);
        if self.discovery.has_sent_hello(from) {
            self.discovery.resolve_contact(now, from, sender);
        }
        self.renew_if_full();
        // An unsolicited empty packet announces the peer's session. Reply, since the peer may not
        // have the local session either.
        if new && text.len() == start && !self.discovery.awaits(sender, from) {
            let empty = self.encrypt_for(session, header.reply_cipher, true, &[]);
            return self.reply(now, empty, None);
        }
        text.drain(..start);
        Ok(Arrival::Packet(Opened { sender, body: Cow::Owned(text) }))
    }

    /// Encrypts a multicast datagram. It omits the sender's id, which receivers look up by the
    /// session.
    pub(crate) fn encrypt_multicast(
        &mut self,
        receivers: impl IntoIterator<Item = PeerId>,
        body: &[u8],
    ) -> Vec<u8> {
        let all_read_siv = receivers.into_iter().all(|peer| self.sessions.reads_siv(peer));
        self.write(GROUP, 0, if all_read_siv { Cipher::Siv } else { Cipher::Gcm }, body)
    }

    /// Decrypts a multicast datagram, and returns its sender and messages, or `None` if the local
    /// node sent it. It never triggers a hello or reply, because every node on the link would send
    /// one.
    pub(crate) fn open_group(
        &mut self,
        packet: &[u8],
    ) -> Result<Option<(PeerId, Vec<u8>)>, Malformed> {
        let header = Header::read(packet)?;
        let Header { session, counter, .. } = header;
        if !header.is_group() {
            return Err(Malformed("encrypted unicast packet received by multicast"));
        }
        if session == self.local.session || self.local.earlier.contains(&session) {
            return Ok(None);
        }
        self.sessions.precheck_group(session, counter)?;
        let Some(text) = self.local.read(header, 0, packet)? else {
            return Err(Malformed("multicast packet corrupt, or for another cluster label"));
        };
        self.sessions.set_cipher(session, header.reply_cipher);
        Ok(Some((self.sessions.accept_group(session, counter)?, text)))
    }

    /// Replies to a hello without recording its session. The reply has the same size as the hello,
    /// which prevents amplification.
    fn on_hello<'a>(
        &mut self,
        now: Time,
        header: Header,
        packet: &[u8],
    ) -> Result<Arrival<'a>, Malformed> {
        let text = self.local.read(header, 0, packet)?;
        if text.is_none_or(|text| text.len() != SENDER_SIZE) {
            return Err(Malformed(
                "cannot decrypt the session request: corrupt, or another key or cluster label",
            ));
        }
        self.sessions.set_cipher(header.session, header.reply_cipher);
        let empty = self.encrypt_for(header.session, header.reply_cipher, true, &[]);
        self.reply(now, empty, None)
    }

    /// Handles a packet that failed authentication: it is corrupt, or its sender does not have the
    /// current local session.
    fn on_unverified<'a>(
        &mut self,
        now: Time,
        header: Header,
        packet: &[u8],
    ) -> Result<Arrival<'a>, Malformed> {
        let session = header.session;
        let known = self.sessions.cipher(session);
        if known.is_some()
            && !self.local.earlier.is_empty()
            && self.earlier_session_limit.try_take(now)
        {
            for earlier in &self.local.earlier {
                if self.local.read(header, *earlier, packet)?.is_some() {
                    self.sessions.set_cipher(session, header.reply_cipher);
                    let empty = self.encrypt_for(session, header.reply_cipher, true, &[]);
                    return self.reply(
                        now,
                        empty,
                        Some(Malformed("encrypted packet for an earlier session of this node")),
                    );
                }
            }
        }
        let reason = Malformed(
            "cannot decrypt the packet: corrupt, or for another cluster label, node or session",
        );
        // The reply must never be larger than the packet that triggered it.
        if packet.len() < HEADER + SENDER_SIZE + TAG || !self.unverified_reply_limit.try_take(now) {
            return Err(reason);
        }
        // Anyone can provoke this reply, so with GCM it must not vary. All hellos with one nonce are
        // equal.
        let bytes = match known {
            Some(Cipher::Siv) => self.encrypt_for(session, Cipher::Siv, true, &[]),
            _ => self.hello(),
        };
        self.stats.answered += 1;
        Ok(Arrival::Reply(bytes, Some(reason)))
    }

    fn reply<'a>(
        &mut self,
        now: Time,
        bytes: Vec<u8>,
        reason: Option<Malformed>,
    ) -> Result<Arrival<'a>, Malformed> {
        if self.reply_limit.try_take(now) {
            self.stats.answered += 1;
            return Ok(Arrival::Reply(bytes, reason));
        }
        self.stats.not_answered += 1;
        reason.map_or(Ok(Arrival::Nothing), Err)
    }

    /// Returns a hello for this address, unless one was sent to it recently or the rate limit is
    /// reached.
    pub(crate) fn request_session(&mut self, now: Time, at: SocketAddr) -> Option<Vec<u8>> {
        let is_allowed = self.discovery.request_session(now, at)?;
        if is_allowed {
            self.stats.asked += 1;
        } else {
            self.stats.not_asked += 1;
        }
        is_allowed.then(|| self.hello())
    }

    fn hello(&mut self) -> Vec<u8> {
        self.write(HELLO, 0, Cipher::Gcm, &[])
    }

    fn encrypt_for(&mut self, receiver: u64, cipher: Cipher, named: bool, body: &[u8]) -> Vec<u8> {
        self.write(if named { HAS_SENDER } else { 0 }, receiver, cipher, body)
    }

    fn write(&mut self, kind: u8, receiver: u64, cipher: Cipher, body: &[u8]) -> Vec<u8> {
        if self.local.is_exhausted() {
            self.renew();
        }
        self.local.write(kind, receiver, cipher, body)
    }
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Encryption({:?}, {:?}, session {:x})",
            self.mode, self.local.keys, self.local.session
        )
    }
}

/// Returns whether a datagram or stream that starts with `bytes` is encrypted.
pub fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|b| b & ENCRYPTED != 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_session::MAX_PACKETS;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    fn encryption(session: u64) -> Encryption {
        let next = AtomicU64::new(session + 1);
        let fresh = Arc::new(move || next.fetch_add(1, Ordering::Relaxed));
        let config = EncryptionConfig {
            mode: Mode::Require,
            keys: KeyRing::generate([7; 32]),
            session,
            fresh,
        };
        Encryption::new(config, "test", PeerId(session))
    }

    #[test]
    fn session_is_renewed_before_the_counter_overflows() {
        let mut alice = encryption(100);
        alice.local.counter = MAX_PACKETS - 1;
        let sessions: Vec<_> =
            (0..3).map(|_| alice.encrypt_for(9, Cipher::Gcm, true, &[])[1..15].to_vec()).collect();
        assert_eq!(sessions[0], [0, 0, 0, 0, 0, 0, 0, 100, 0x80, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]);
        assert_eq!(sessions[1], [0, 0, 0, 0, 0, 0, 0, 101, 0x80, 0, 0, 0, 0, 0]);
        assert_eq!(sessions[2], [0, 0, 0, 0, 0, 0, 0, 101, 0x80, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn clock_divergence_of_ten_seconds_renews_the_session() {
        let mut alice = encryption(100);
        for (mono, wall, session) in [
            (5, 1_000, 100),
            (6, 1_010, 100),
            (7, 1_012, 101),
            (8, 1_013, 101),
            (30, 1_035, 101),
            (31, 1_000, 102),
        ] {
            alice.check_clocks(Time(mono * 1_000_000), Wall(wall * 1_000));
            assert_eq!(alice.local.session, session, "at {mono}");
        }
        assert_eq!((alice.stats.renewed, alice.local.earlier.len()), (2, 2));
    }

    #[test]
    fn removed_members_count_towards_the_non_member_limit() {
        let mut alice = encryption(100);
        let limit = crate::MAX_NON_MEMBERS as u64;
        for i in 1_000..1_000 + limit + 1 {
            alice.set_peer_session(PeerId(i), Some(i), None);
        }
        assert_eq!(alice.stats.renewed, 0, "members do not count towards the limit");
        for i in 1_000..1_000 + limit + 1 {
            alice.set_peer_session(PeerId(i), None, None);
        }
        assert_eq!((alice.stats.renewed, alice.sessions.owner(1_000)), (1, None));
    }

    #[test]
    fn restarted_peer_replies_although_all_packets_for_it_are_short() {
        let (mut alice, mut bob) = (encryption(100), encryption(200));
        let at = SocketAddr::from(([10, 0, 0, 1], 1));
        alice.open(Time(5), at, &bob.encrypt_for(100, Cipher::Gcm, true, b"word")).unwrap();
        let mut restarted = encryption(300);
        let mut is_answered = || {
            let [packet, _] =
                alice.finish(Time(5), PeerId(200), at, &mut vec![0; Envelope::HEADER + 7]);
            matches!(restarted.open(Time(5), at, &packet.unwrap()), Ok(Arrival::Reply(..)))
        };
        assert_eq!([is_answered(), is_answered(), is_answered()], [false, false, true]);
    }

    #[test]
    fn decryption_attempts_for_earlier_sessions_are_rate_limited() {
        let (mut alice, bob) = (encryption(100), encryption(200));
        alice.set_peer_session(bob.local.me, Some(200), None);
        alice.renew();
        let mut bob = bob;
        let packet = bob.encrypt_for(100, Cipher::Gcm, true, b"word");
        let at = SocketAddr::from(([10, 0, 0, 1], 1));
        let mut garbage = packet.clone();
        garbage[20] ^= 1;
        (0..5_000).for_each(|_| drop(alice.open(Time(5), at, &garbage)));
        assert_eq!(
            alice.open(Time(5), at, &packet),
            Err(Malformed(
                "cannot decrypt the packet: corrupt, or for another cluster label, node or session"
            ))
        );
        let later = alice.open(Time(2_000_000), at, &packet);
        assert!(matches!(
            later,
            Ok(Arrival::Reply(
                _,
                Some(Malformed("encrypted packet for an earlier session of this node"))
            ))
        ));
    }
}
