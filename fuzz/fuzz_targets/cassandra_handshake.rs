//! The messages that open a Cassandra connection. The client reads them byte by byte, so each must
//! end within a few bytes.
#![no_main]

use bruit_observe::cassandra::codec::{Accept, Initiate};
use libfuzzer_sys::fuzz_target;

/// The length of an `Initiate` with an IPv6 address.
const MAX_INITIATE: usize = 31;
const MAX_ACCEPT: usize = 12;

fuzz_target!(|input: &[u8]| {
    match Initiate::decode(input) {
        Ok(Some(initiate)) => assert_eq!(Initiate::decode(&initiate.encode()), Ok(Some(initiate))),
        Ok(None) => assert!(input.len() < MAX_INITIATE),
        Err(_) => {}
    }
    match Accept::decode(input) {
        Ok(Some(accept)) => assert_eq!(Accept::decode(&accept.encode()), Ok(Some(accept))),
        Ok(None) => assert!(input.len() < MAX_ACCEPT),
        Err(_) => {}
    }
});
