//! Guards the wire format with a sample of each message.
//!
//! Each line of `wire_samples.txt` has the bytes of a message, and then its kind and its note. The
//! bytes must never change. To add a sample, add a line with its bytes, and copy the rest from the
//! failure of this test.

use bruit_proto::{Notation, Protocol, Reader, Wire};
use bruit_stacks::Stack;

/// Checks that a sample is encoded as it was decoded, and returns its line.
fn describe(hex: &str) -> String {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    let message = <Stack as Protocol>::Message::decode(&mut Reader::new(&bytes)).expect(hex);
    let mut encoded = Vec::new();
    message.encode(&mut encoded);
    assert_eq!((encoded, message.size()), (bytes.clone(), bytes.len()), "{hex}");
    let note = message.note(&|peer| format!("n{:02x}", peer.0 as u8));
    format!("{hex} {} {note:?}", message.kind())
}

#[test]
fn every_sample_keeps_its_bytes_and_its_meaning() {
    let mut changed = Vec::new();
    for recorded in include_str!("wire_samples.txt").lines() {
        let current = describe(recorded.split(' ').next().expect("bytes"));
        if current != recorded {
            changed.push(current);
        }
    }
    assert!(changed.is_empty(), "these samples now read:\n{}", changed.join("\n"));
}
