//! Cassandra's SYN and ACK. The two halves of the input are successive ACKs of one node.
#![no_main]

use bruit_observe::cassandra::codec::{Ack, Syn};
use bruit_observe::cassandra::{Endpoints, Exchange};
use libfuzzer_sys::fuzz_target;
use std::time::Duration;

fuzz_target!(|input: &[u8]| {
    let _ = Syn::decode(input);
    let Ok(first) = Ack::decode(input) else { return };
    let text = Exchange::new(([127, 0, 0, 1], 7000).into(), &[], &first).to_string();
    assert_eq!(
        text.matches(char::is_control).count(),
        2,
        "only the two line breaks are control characters"
    );

    let mut endpoints = Endpoints::default();
    endpoints.apply(first.clone());
    endpoints.advance(Duration::from_secs(1));
    endpoints.apply(Ack::decode(&input[input.len() / 2..]).unwrap_or(first));
    endpoints.remove_requested();
    assert!(!endpoints.has_requested());
    assert_eq!(endpoints.view().members.len(), endpoints.digests().len());
});
