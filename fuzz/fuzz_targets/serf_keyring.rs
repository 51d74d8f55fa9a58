//! A key file of Serf or Consul. Every keyring that is accepted can decrypt its own request.
#![no_main]

use bruit_observe::serf::{Codec, Keyring};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Ok(keys) = Keyring::parse(&String::from_utf8_lossy(input)) else { return };
    let mut codec = Codec::new("", Some(keys)).unwrap();
    codec.open(&codec.request([0; 12])).unwrap();
});
