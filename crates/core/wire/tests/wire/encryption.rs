//! Tests of encrypted datagrams: rejection of corrupt, replayed, foreign and plaintext packets, key
//! rotation, and session discovery.

use bruit_proto::{Malformed, PeerId, Rng, Time};
use bruit_wire::{Arrival, Channel, EncryptionConfig, Envelope, KeyRing, MAX_WAITING, Mode};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const ALICE: PeerId = PeerId(1);
const BOB: PeerId = PeerId(2);
const NOW: Time = Time(5_000_000);
const OLD: &str = "1111111111111111111111111111111111111111111111111111111111111111";
const NEW: &str = "2222222222222222222222222222222222222222222222222222222222222222";

fn at(peer: PeerId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 7_000 + peer.0 as u16))
}

fn keys(encoded: &[&str]) -> KeyRing {
    KeyRing::parse(&encoded.join("\n")).unwrap()
}

fn make(me: PeerId, session: u64, mode: Mode, keys: KeyRing, label: &str) -> Envelope {
    let next = AtomicU64::new(session * 1_000);
    let fresh = Arc::new(move || next.fetch_add(1, Ordering::Relaxed));
    Envelope::encrypted(label, me, EncryptionConfig { mode, keys, session, fresh })
}

fn require(me: PeerId, session: u64) -> Envelope {
    make(me, session, Mode::Require, keys(&[OLD]), "test")
}

/// Returns envelopes for Alice (session 10) and Bob (session 20), each with the other's record.
fn pair() -> (Envelope, Envelope) {
    let (mut alice, mut bob) = (require(ALICE, 10), require(BOB, 20));
    alice.set_peer_session(BOB, Some(20), None);
    bob.set_peer_session(ALICE, Some(10), None);
    (alice, bob)
}

fn draft(from: &Envelope, body: &[u8]) -> Vec<u8> {
    let mut draft = Vec::new();
    from.begin(&mut draft);
    draft.extend_from_slice(body);
    draft
}

fn finish(from: &mut Envelope, to: PeerId, body: &[u8]) -> [Option<Vec<u8>>; 2] {
    let draft = draft(from, body);
    from.finish(NOW, to, at(to), draft)
}

/// Encrypts `body`, and asserts that no hello is needed.
fn encrypt(from: &mut Envelope, to: PeerId, body: &[u8]) -> Vec<u8> {
    let [Some(packet), None] = finish(from, to, body) else {
        panic!("expected a packet and no hello")
    };
    packet
}

fn body(envelope: &mut Envelope, from: PeerId, packet: &[u8]) -> Result<Vec<u8>, Malformed> {
    match envelope.open(NOW, at(from), packet)? {
        Arrival::Packet(opened) => {
            assert_eq!(opened.sender, from);
            Ok(opened.body.to_vec())
        }
        Arrival::Reply(_, reason) => Err(reason.unwrap_or(Malformed("answered"))),
        Arrival::Nothing => Err(Malformed("nothing")),
    }
}

#[test]
fn packets_round_trip_and_omit_the_sender_after_a_reply() {
    let (mut alice, mut bob) = pair();
    let first = encrypt(&mut alice, BOB, b"hello");
    assert_eq!(first.len(), 15 + 8 + 5 + 16);
    assert!(!first.windows(5).any(|w| w == b"hello"));
    assert_eq!(body(&mut bob, ALICE, &first).unwrap(), b"hello");
    let answer = encrypt(&mut bob, ALICE, b"yes");
    assert_eq!(
        (answer.len(), body(&mut alice, BOB, &answer).unwrap()),
        (15 + 3 + 16, b"yes".to_vec())
    );
    let second = encrypt(&mut alice, BOB, b"good");
    assert_eq!(
        (second.len(), body(&mut bob, ALICE, &second).unwrap()),
        (15 + 4 + 16, b"good".to_vec())
    );
}

#[test]
fn corrupt_packets_are_rejected_without_changing_state() {
    let (mut alice, mut bob) = pair();
    let packet = encrypt(&mut alice, BOB, b"word");
    for i in 0..packet.len() * 8 {
        let mut bad = packet.clone();
        bad[i / 8] ^= 1 << (i % 8);
        assert!(body(&mut bob, ALICE, &bad).is_err(), "bit {i}");
    }
    for cut in 0..packet.len() {
        assert!(body(&mut bob, ALICE, &packet[..cut]).is_err(), "cut at {cut}");
    }
    let mut rng = Rng::seeded(1);
    for _ in 0..100_000 {
        let bytes: Vec<u8> = (0..rng.below(80)).map(|_| rng.bits() as u8 | 0x80).collect();
        assert!(body(&mut bob, ALICE, &bytes).is_err());
    }
    assert!(bob.encryption_stats().unwrap().answered <= 8, "a flood is not answered");
    assert_eq!(body(&mut bob, ALICE, &packet).unwrap(), b"word", "the replay window is unchanged");
}

#[test]
fn replays_are_rejected_and_reordering_within_the_window_is_accepted() {
    let (mut alice, mut bob) = pair();
    let packets: Vec<_> = (0..200u8).map(|n| encrypt(&mut alice, BOB, &[n])).collect();
    let mut take = |n: usize| body(&mut bob, ALICE, &packets[n]).map(|b| b[0]);
    assert_eq!(take(128), Ok(128));
    for n in (1..128).rev() {
        assert_eq!(take(n), Ok(n as u8));
    }
    let late = Err(Malformed("encrypted packet replayed, or too late"));
    assert_eq!([take(0), take(1), take(128)], [late, late, late]);
    assert_eq!(take(199), Ok(199));
    assert_eq!([take(71), take(100)], [late, late]);
}

#[test]
fn packet_for_another_node_session_label_or_key_is_rejected() {
    let (mut alice, mut bob) = pair();
    let packet = encrypt(&mut alice, BOB, b"word");
    let mut carol = require(PeerId(3), 30);
    let mut restarted = require(BOB, 21);
    let mut other_label = make(BOB, 20, Mode::Require, keys(&[OLD]), "other");
    let mut other_key = make(BOB, 20, Mode::Require, keys(&[NEW]), "test");
    for other in [&mut carol, &mut restarted, &mut other_label, &mut other_key, &mut alice] {
        other.set_peer_session(ALICE, Some(10), None);
        assert!(body(other, ALICE, &packet).is_err());
    }
    let open = draft(&alice, b"word");
    let mut plaintext = open.clone();
    Envelope::plaintext("test", ALICE).finish_plaintext(BOB, &mut plaintext);
    assert_eq!(
        body(&mut bob, ALICE, &plaintext),
        Err(Malformed("plaintext packet, but encryption is required"))
    );
    assert!(body(&mut bob, ALICE, &packet).is_ok());
}

#[test]
fn previous_sender_session_rejects_replays_and_older_ones_are_retired() {
    let (mut alice, mut bob) = pair();
    let old: Vec<_> = (0..3).map(|_| encrypt(&mut alice, BOB, b"old")).collect();
    body(&mut bob, ALICE, &old[0]).unwrap();
    let restart = |bob: &mut Envelope, session: u64| {
        let mut restarted = require(ALICE, session);
        restarted.set_peer_session(BOB, Some(20), None);
        bob.set_peer_session(ALICE, Some(session), None);
        assert_eq!(body(bob, ALICE, &encrypt(&mut restarted, BOB, b"new")).unwrap(), b"new");
    };
    restart(&mut bob, 11);
    assert_eq!(
        body(&mut bob, ALICE, &old[0]),
        Err(Malformed("encrypted packet replayed, or too late"))
    );
    assert_eq!(
        body(&mut bob, ALICE, &old[1]).unwrap(),
        b"old",
        "a delayed packet is still accepted"
    );
    restart(&mut bob, 12);
    assert_eq!(
        body(&mut bob, ALICE, &old[2]),
        Err(Malformed("encrypted packet from an earlier session of the sender"))
    );
}

#[test]
fn hello_discovers_a_session_without_state_or_amplification() {
    let (mut alice, mut bob) = (require(ALICE, 10), require(BOB, 20));
    let contact = PeerId::contact(1);
    let draft = draft(&alice, b"join");
    let [None, Some(hello)] = alice.finish(NOW, contact, at(BOB), draft) else {
        panic!("expected only a hello")
    };
    let Ok(Arrival::Reply(answer, None)) = bob.open(NOW, at(ALICE), &hello) else {
        panic!("not answered")
    };
    assert_eq!(answer.len(), hello.len());
    let before = format!("{:?}", finish(&mut bob, ALICE, b"x")[0]);
    assert_eq!(before, "None", "a hello does not register its session");
    assert_eq!(body(&mut alice, BOB, &answer).unwrap(), b"");
    let (to, waited) = alice.release(NOW, BOB, at(BOB)).unwrap();
    assert_eq!((to, alice.release(NOW, BOB, at(BOB))), (at(BOB), None));
    assert_eq!(body(&mut bob, ALICE, &waited).unwrap(), b"join");
    let second = draft_to(&mut alice, contact);
    assert_eq!(body(&mut bob, ALICE, &second).unwrap(), b"more");
}

fn draft_to(alice: &mut Envelope, contact: PeerId) -> Vec<u8> {
    let draft = draft(alice, b"more");
    let [Some(packet), None] = alice.finish(NOW, contact, at(BOB), draft) else {
        panic!("the contact is not resolved")
    };
    packet
}

#[test]
fn hello_replies_and_held_packets_are_bounded() {
    let (mut alice, mut bob) = (require(ALICE, 10), require(BOB, 20));
    let [None, Some(hello)] = finish(&mut alice, BOB, b"x") else { panic!("no hello") };
    let answered = (0..3_000)
        .filter(|_| matches!(bob.open(NOW, at(ALICE), &hello), Ok(Arrival::Reply(..))))
        .count();
    assert_eq!((answered, bob.encryption_stats().unwrap().not_answered), (1_024, 3_000 - 1_024));
    for n in 0..3 * MAX_WAITING as u64 {
        finish(&mut alice, PeerId(100 + n), b"x");
    }
    let stats = alice.encryption_stats().unwrap();
    assert_eq!(stats.given_up, 1 + 2 * MAX_WAITING as u64);
    assert_eq!((stats.asked, stats.not_asked), (MAX_WAITING as u64, 1 + 2 * MAX_WAITING as u64));
}

/// Delivers `packets` to Bob and relays replies until there are none. Returns the delivered bodies
/// with their receivers.
fn exchange(
    alice: &mut Envelope,
    bob: &mut Envelope,
    packets: [Option<Vec<u8>>; 2],
) -> Vec<(PeerId, Vec<u8>)> {
    let mut delivered = Vec::new();
    let mut in_flight: Vec<(PeerId, Vec<u8>)> =
        packets.into_iter().flatten().map(|p| (BOB, p)).collect();
    for _ in 0..20 {
        let Some((to, packet)) = in_flight.pop() else { return delivered };
        let (me, from) = if to == BOB { (&mut *bob, ALICE) } else { (&mut *alice, BOB) };
        match me.open(NOW, at(from), &packet) {
            Ok(Arrival::Packet(opened)) => {
                in_flight.extend(
                    std::iter::from_fn(|| me.release(NOW, from, at(from))).map(|w| (from, w.1)),
                );
                delivered.extend((!opened.body.is_empty()).then(|| (to, opened.body.to_vec())));
            }
            Ok(Arrival::Reply(answer, _)) => in_flight.push((from, answer)),
            Ok(Arrival::Nothing) | Err(_) => {}
        }
    }
    panic!("the exchange of replies does not terminate");
}

#[test]
fn restarted_peer_is_rediscovered_after_one_lost_packet() {
    let (mut alice, mut bob) = pair();
    let packet = encrypt(&mut alice, BOB, b"one");
    body(&mut bob, ALICE, &packet).unwrap();
    let mut bob = require(BOB, 21);
    let lost = finish(&mut alice, BOB, b"two");
    assert_eq!(exchange(&mut alice, &mut bob, lost), []);
    let packets = finish(&mut alice, BOB, b"three");
    assert_eq!(exchange(&mut alice, &mut bob, packets), [(BOB, b"three".to_vec())]);
}

#[test]
fn renewed_session_is_announced_to_peers_that_use_the_old_one() {
    let (mut alice, mut bob) = pair();
    bob.check_clocks(NOW, bruit_proto::Wall(0));
    bob.check_clocks(NOW, bruit_proto::Wall(3_600_000));
    assert_eq!(bob.encryption_stats().unwrap().renewed, 1);
    let lost = finish(&mut alice, BOB, b"one");
    assert_eq!(exchange(&mut alice, &mut bob, lost), []);
    let packets = finish(&mut alice, BOB, b"two");
    assert_eq!(exchange(&mut alice, &mut bob, packets), [(BOB, b"two".to_vec())]);
}

#[test]
fn keys_rotate_under_traffic() {
    let (mut alice, mut bob) = pair();
    let both = |alice: &mut Envelope, bob: &mut Envelope| {
        let packet = encrypt(alice, BOB, b"word");
        assert!(body(bob, ALICE, &packet).is_ok());
        let packet = encrypt(bob, ALICE, b"word");
        assert!(body(alice, BOB, &packet).is_ok());
        packet
    };
    // Changing the keys ignores the session in the new settings, and continues the existing one.
    let with = |ring: &[&str]| {
        Some(EncryptionConfig {
            mode: Mode::Require,
            keys: keys(ring),
            session: 1,
            fresh: Arc::new(|| 1),
        })
    };
    let mut step = |ring: &[&str]| {
        alice.set_encryption("test", with(ring));
        both(&mut alice, &mut bob);
        bob.set_encryption("test", with(ring));
        both(&mut alice, &mut bob);
    };
    step(&[OLD, NEW]);
    step(&[NEW, OLD]);
    step(&[NEW]);
    let mut late = make(PeerId(3), 30, Mode::Require, keys(&[OLD]), "test");
    late.set_peer_session(BOB, Some(20), None);
    let packet = encrypt(&mut late, BOB, b"late");
    assert_eq!(body(&mut bob, PeerId(3), &packet), Err(Malformed("encrypted with an unknown key")));
}

#[test]
fn adjacent_modes_interoperate_during_migration() {
    let modes = [None, Some(Mode::Permissive), Some(Mode::Require)];
    let make = |me: PeerId, session: u64, mode: Option<Mode>| match mode {
        Some(mode) => make(me, session, mode, keys(&[OLD]), "test"),
        None => Envelope::plaintext("test", me),
    };
    for (i, one) in modes.into_iter().enumerate() {
        for (j, two) in modes.into_iter().enumerate() {
            let (mut alice, mut bob) = (make(ALICE, 10, one), make(BOB, 20, two));
            let take = |alice: &mut Envelope, bob: &mut Envelope, to: PeerId| {
                let draft = draft(alice, b"word");
                let packets = alice.finish(NOW, to, at(BOB), draft);
                exchange(alice, bob, packets).len()
            };
            for to in [BOB, PeerId::contact(1)] {
                let first = take(&mut alice, &mut bob, to);
                let then = take(&mut alice, &mut bob, to);
                // Only the first packet is lost, and only if a permissive node sends it as
                // plaintext to one that requires encryption.
                let reached = i.abs_diff(j) < 2;
                assert_eq!(then, usize::from(reached), "{one:?} to {two:?}");
                assert!(first == then || (i, j) == (1, 2), "{one:?} to {two:?}");
            }
        }
    }
}

fn multicast(from: &mut Envelope, body: &[u8]) -> Vec<u8> {
    let draft = draft(from, body);
    from.finish_group([BOB], draft)
}

fn uses_siv(packet: &[u8]) -> bool {
    packet[9] & 0x40 != 0
}

#[test]
fn two_runs_from_one_snapshot_share_no_keystream() {
    let run = |letter| {
        let (mut alice, mut bob) = pair();
        alice.open(NOW, at(BOB), &encrypt(&mut bob, ALICE, b"mark")).unwrap();
        let packets =
            [encrypt(&mut alice, BOB, &[letter; 99]), multicast(&mut alice, &[letter; 99])];
        assert!(
            bob.open(NOW, at(ALICE), &packets[0]).is_ok() && bob.open_group(&packets[1]).is_ok()
        );
        packets
    };
    for (a, b) in run(b'A').iter().zip(run(b'B')) {
        assert_eq!(a[..15], b[..15], "both runs use the same counter");
        assert!(a.iter().zip(b).filter(|(a, b)| **a ^ b == b'A' ^ b'B').count() < 10);
    }
}

#[test]
fn garbage_provokes_no_two_different_packets_with_one_nonce() {
    let reply = |session: u64| {
        let garbage = [&encrypt(&mut pair().1, ALICE, &[])[..1], &session.to_be_bytes(), &[7; 40]];
        match pair().0.open(NOW, at(BOB), &garbage.concat()) {
            Ok(Arrival::Reply(reply, _)) => reply,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(reply(20), reply(99));
}

#[test]
fn a_session_gets_gcm_until_an_authenticated_packet_has_marked_it() {
    // A datagram of 0.8.0 from node-1, whose session is 1, to the session 2.
    let old =
        "b600000000000000010000000000003efb2284fa5c286472e9b4f28dd131aed24627c125909b1538f2aa";
    let old = Vec::from_iter((0..42).map(|i| u8::from_str_radix(&old[2 * i..][..2], 16).unwrap()));
    let keys = || KeyRing::generate(std::array::from_fn(|i| i as u8));
    let (peer, mut me) = (PeerId::named("node-1"), make(ALICE, 2, Mode::Require, keys(), "test"));
    let ciphers = |me: &mut Envelope| {
        let (mut opening, [news, word]) = (Vec::new(), [b"news", b"word"].map(|it| draft(me, it)));
        let group = me.finish_group([peer], news);
        Channel::outbound(Some(at(BOB))).write(NOW, me, peer, &mut vec![0], &mut opening);
        let [packet, _] = me.finish(NOW, peer, at(BOB), word);
        [uses_siv(&packet.unwrap()), uses_siv(&group), opening[0] & 0x20 != 0]
    };
    me.set_peer_session(peer, Some(1), Some(at(BOB)));
    let mut forged = old.clone();
    forged[9] |= 0x80;
    assert!(!matches!(me.open(NOW, at(BOB), &forged), Ok(Arrival::Packet(_))));
    assert!(matches!(me.open(NOW, at(BOB), &old), Ok(Arrival::Packet(_))));
    assert_eq!(ciphers(&mut me), [false; 3]);

    let mut upgraded = make(peer, 3, Mode::Require, keys(), "test");
    upgraded.set_peer_session(ALICE, Some(2), None);
    me.open(NOW, at(BOB), &encrypt(&mut upgraded, ALICE, b"mark")).unwrap();
    assert_eq!(ciphers(&mut me), [true; 3]);

    me.set_peer_session(peer, Some(4), Some(at(BOB)));
    assert_eq!(ciphers(&mut me), [false; 3], "the next process may be of 0.8.0 again");
}

#[test]
fn multicast_is_accepted_once_and_only_from_known_sessions() {
    let (mut alice, mut bob) = pair();
    let packet = multicast(&mut alice, b"news");
    assert!(packet.len() == 15 + 4 + 16 && !packet.windows(4).any(|w| w == b"news"));
    assert_eq!(alice.open_group(&packet), Ok(None), "the sender ignores its own packet");
    let mut carol = require(PeerId(3), 30);
    let unknown_session = Err(Malformed("multicast packet from an unverified session"));
    assert_eq!(carol.open_group(&packet), unknown_session);
    assert_eq!(
        carol.encryption_stats().unwrap().answered + carol.encryption_stats().unwrap().asked,
        0,
        "no hello or reply is sent"
    );
    carol.set_peer_session(ALICE, Some(10), None);
    for reader in [&mut bob, &mut carol] {
        let opened = reader.open_group(&packet).unwrap().unwrap();
        assert_eq!((opened.sender, &opened.body[..]), (ALICE, &b"news"[..]));
        assert_eq!(
            reader.open_group(&packet),
            Err(Malformed("multicast packet replayed, or too late"))
        );
    }
    assert_eq!(
        make(PeerId(4), 40, Mode::Require, keys(&[OLD]), "other").open_group(&packet),
        unknown_session
    );
}

#[test]
fn multicast_has_its_own_window_and_rejects_stale_counters() {
    let (mut alice, mut bob) = pair();
    let group_packet: Vec<_> = (0..3).map(|_| multicast(&mut alice, b"news")).collect();
    let mut unicasts: Vec<_> = (0..130).map(|_| encrypt(&mut alice, BOB, b"word")).collect();
    assert!(bob.open_group(&group_packet[2]).unwrap().is_some());
    assert!(bob.open_group(&group_packet[0]).unwrap().is_some(), "in any order");
    let last = unicasts.pop().unwrap();
    assert_eq!(
        body(&mut bob, ALICE, &unicasts[100]).unwrap(),
        b"word",
        "multicast does not affect the unicast window"
    );
    assert_eq!(body(&mut bob, ALICE, &unicasts[0]).unwrap(), b"word");
    assert_eq!(body(&mut bob, ALICE, &last).unwrap(), b"word");
    assert_eq!(
        bob.open_group(&group_packet[1]),
        Err(Malformed("multicast packet replayed, or too late")),
        "a window behind unicast"
    );
}

#[test]
fn multicast_and_unicast_packets_are_not_interchangeable() {
    let (mut alice, mut bob) = pair();
    let (group_packet, unicast) =
        (multicast(&mut alice, b"news"), encrypt(&mut alice, BOB, b"word"));
    assert_eq!(
        body(&mut bob, ALICE, &group_packet),
        Err(Malformed("multicast packet received by unicast"))
    );
    assert_eq!(
        bob.open_group(&unicast),
        Err(Malformed("encrypted unicast packet received by multicast"))
    );
    let [_, Some(hello)] = finish(&mut alice, PeerId(9), b"word") else { panic!("no hello") };
    assert!(bob.open_group(&hello).is_err());
    for i in 0..group_packet.len() * 8 {
        let mut bad = group_packet.clone();
        bad[i / 8] ^= 1 << (i % 8);
        assert!(bob.open_group(&bad).is_err() && body(&mut bob, ALICE, &bad).is_err(), "bit {i}");
    }
    (0..group_packet.len())
        .for_each(|n| assert!(bob.open_group(&group_packet[..n]).is_err(), "cut at {n}"));
    assert!(
        bob.open_group(&group_packet).unwrap().is_some(),
        "rejected packets leave the replay window unchanged"
    );
}

#[test]
fn plaintext_multicast_is_bound_to_the_label_and_used_in_permissive_mode() {
    let plaintext = |me| Envelope::plaintext("test", me);
    let packet = multicast(&mut plaintext(ALICE), b"news");
    assert_eq!(plaintext(ALICE).open_group(&packet), Ok(None), "the sender ignores its own packet");
    assert_eq!(plaintext(BOB).open_group(&packet).unwrap().unwrap().sender, ALICE);
    assert!(Envelope::plaintext("other", BOB).open_group(&packet).is_err());
    assert_eq!(
        plaintext(BOB).open_plaintext(&packet),
        Err(Malformed("multicast packet received by unicast"))
    );
    let mut unicast = draft(&plaintext(ALICE), b"word");
    plaintext(ALICE).finish_plaintext(PeerId::NONE, &mut unicast);
    assert_eq!(
        plaintext(BOB).open_group(&unicast),
        Err(Malformed("unicast packet received by multicast"))
    );
    assert_eq!(
        require(BOB, 20).open_group(&packet),
        Err(Malformed("plaintext packet, but encryption is required"))
    );
    let permissive = || make(BOB, 20, Mode::Permissive, keys(&[OLD]), "test");
    assert_eq!(multicast(&mut permissive(), b"news")[0] & 0x80, 0);
    assert!(permissive().open_group(&packet).unwrap().is_some());
}
