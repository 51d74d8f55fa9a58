//! An untrusted stream. The first byte selects the chunk size and whether a valid hello and frame
//! precede the remaining bytes.
#![no_main]

use bruit_proto::PeerId;
use bruit_wire::{Channel, Envelope, Hello, MAX_FRAME};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Some((flags, bytes)) = input.split_first() else { return };
    let me = PeerId(1);
    let peer = PeerId(2);
    let mut stream = Vec::new();
    if flags & 1 == 0 {
        Envelope::plaintext("fuzz", peer).hello(me, &mut stream);
    }
    if flags & 2 == 0 && !bytes.is_empty() {
        Envelope::plaintext("fuzz", peer).frame(bytes, &mut stream);
    }
    stream.extend_from_slice(bytes);
    let envelope = Envelope::plaintext("fuzz", me);
    let mut channel = Channel::inbound();
    for chunk in stream.chunks(usize::from(flags >> 2) + 1) {
        channel.push(chunk);
        loop {
            match channel.next(&envelope) {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return,
            }
        }
        assert!(channel.buffered() <= MAX_FRAME + Hello::SIZE);
    }
});
