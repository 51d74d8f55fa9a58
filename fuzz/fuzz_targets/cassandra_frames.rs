//! The frames and messages on a Cassandra connection. The first byte selects the framing, the size
//! of the reads, and whether the rest gets valid frames, whose checksums the fuzzer cannot guess.
#![no_main]

use bruit_observe::cassandra::codec::{DecodeError, Decoder, Framing, Message};
use libfuzzer_sys::fuzz_target;

fn decode(framing: Framing, stream: &[u8], read_size: usize) -> Result<Vec<Message>, DecodeError> {
    let mut decoder = Decoder::new(framing);
    let mut messages = Vec::new();
    for bytes in stream.chunks(read_size) {
        decoder.push(bytes);
        while let Some(message) = decoder.next_message()? {
            messages.push(message);
        }
    }
    Ok(messages)
}

fuzz_target!(|input: &[u8]| {
    let Some((flags, bytes)) = input.split_first() else { return };
    let framing =
        [Framing::Unprotected, Framing::Lz4, Framing::Crc, Framing::Lz4][usize::from(flags & 3)];
    let size = usize::from(flags >> 3) * 8 + 1;
    let stream = if flags & 4 == 0 {
        bytes.chunks(size).flat_map(|piece| framing.encode(piece)).collect()
    } else {
        bytes.to_vec()
    };
    assert_eq!(decode(framing, &stream, size), decode(framing, &stream, usize::MAX));
});
