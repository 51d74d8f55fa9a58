//! The layers of a reply from Serf. The first byte selects whether the rest is wrapped as LZW
//! codes, and how it is encrypted.
#![no_main]

use aes_gcm::aead::{Aead, Payload};
use aes_gcm::{Aes128Gcm, KeyInit};
use bruit_observe::MAX_INFLATED;
use bruit_observe::serf::{Codec, Keyring};
use libfuzzer_sys::fuzz_target;

/// A key of zeros.
const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";

fn encrypted(version: u8, frame: &[u8]) -> Vec<u8> {
    let header = [&[10][..], &(frame.len() as u32 + 29).to_be_bytes()].concat();
    let ciphertext = Aes128Gcm::new(&[0; 16].into())
        .encrypt(&[0; 12].into(), Payload { msg: frame, aad: &header })
        .unwrap();
    [&header[..], &[version], &[0; 12], &ciphertext].concat()
}

fuzz_target!(|input: &[u8]| {
    let Some((flags, bytes)) = input.split_first() else { return };
    let mut reply = bytes.to_vec();
    if flags & 1 != 0 {
        reply = [&b"\x09\x81\xa3Buf\xdb"[..], &(reply.len() as u32).to_be_bytes(), &reply].concat();
    }
    if flags & 2 != 0 {
        reply = encrypted((flags >> 2) & 1, &reply);
    }
    let keys = (flags & (2 | 8) != 0).then(|| Keyring::parse(KEY).unwrap());
    match Codec::new(if flags & 16 == 0 { "" } else { "label" }, keys).unwrap().open(&reply) {
        Ok(push_pull) => {
            assert!(push_pull.len() <= MAX_INFLATED);
            // A valid reply is accepted however it is split into reads.
            assert!((0..reply.len()).all(|length| Codec::check_prefix(&reply[..length]).is_ok()));
        }
        Err(error) => assert!(!error.to_string().contains(char::is_control)),
    }
});
