//! The decoders of the key-value store and of anti-entropy: messages, and the items and origin that
//! are also read from disk.
#![no_main]

use bruit_antientropy::{Entry, Message};
use bruit_fuzz::round_trip;
use bruit_stacks::kv::{self, Item, KeyHash, Origin};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Some((decoder, bytes)) = input.split_first() else { return };
    match decoder % 5 {
        0 => round_trip::<kv::Message>(bytes),
        1 => round_trip::<Item>(bytes),
        2 => round_trip::<Origin>(bytes),
        3 => round_trip::<Message<KeyHash, Item>>(bytes),
        _ => round_trip::<Message<KeyHash, Entry<KeyHash, KeyHash>>>(bytes),
    }
});
