//! Untrusted input to an encrypted node: as a datagram, as a whole stream, and as a stream after a
//! valid opening message.
#![no_main]

use bruit_proto::{PeerId, Time};
use bruit_wire::{Channel, EncryptionConfig, Envelope, KeyRing, MAX_FRAME, Mode};
use libfuzzer_sys::fuzz_target;
use std::net::SocketAddr;
use std::sync::Arc;

fn envelope(me: PeerId) -> Envelope {
    let keys = KeyRing::generate([7; 32]);
    Envelope::encrypted(
        "fuzz",
        me,
        EncryptionConfig { mode: Mode::Require, keys, session: me.0, fresh: Arc::new(|| 9) },
    )
}

fn receive_stream(me: &Envelope, bytes: &[u8]) {
    let mut channel = Channel::inbound();
    for chunk in bytes.chunks(100) {
        channel.push(chunk);
        while let Ok(Some(_)) = channel.next(me) {}
        assert!(channel.buffered() <= MAX_FRAME + bytes.len());
    }
}

fuzz_target!(|input: &[u8]| {
    let mut me = envelope(PeerId(1));
    let peer = envelope(PeerId(2));
    let from = SocketAddr::from(([127, 0, 0, 1], 7946));
    let _ = me.open(Time(1), from, input);
    receive_stream(&me, input);
    let mut stream = Vec::new();
    Channel::outbound(None).write(Time(1), &peer, PeerId(1), &mut vec![0], &mut stream);
    stream.extend_from_slice(input);
    receive_stream(&me, &stream);
});
