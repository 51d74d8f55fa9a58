//! Tests that every setting which affects how agents work together is drawn by a fault campaign, or
//! is listed with the reason why it is not. A new setting has to be added to one of these lists.

use super::SETTINGS;
use std::collections::BTreeSet;

/// The settings that concern only an agent's own host and clients.
const LOCAL: &str = "http metrics log log_format tls_cert tls_key http_auth tokens handler_socket \
    handler_scopes forward_timeout forward_stream_timeout forward_connections upstream_keepalive \
    check_networks services_dir state.schema aggregate.schema dns.address dns.domain dns.ttl \
    dns.prefer_zone dns.only_passing consul.address consul.datacenter consul.key_indexes \
    consul.host_names consul.trusted_networks";

/// The settings that each campaign draws: `bruit lab check`, its fleets and the black-box test.
const DRAWN: [(&str, &str); 3] = [
    ("cases", "node multicast membership encrypt tags events.spread services ring ring_crash"),
    ("fleets", "join profile bootstrap bootstrap_expect tags state.detector"),
    ("black box", "key_file encrypt data_dir tags ring ring_crash forward upstream"),
];

/// The settings and values that no campaign draws.
const NOT_DRAWN: [(&str, &str); 19] = [
    ("bind", "a simulated host has one IPv4 address; the agent's tests use namespaces"),
    ("advertise", "as for `bind`"),
    ("membership=both", "only a migration uses it; the tests of the stacks migrate and restart"),
    ("profile=local", "it is meant for one machine, which has no faults of the network"),
    ("label", "it only separates clusters, which fleets do with cluster ids"),
    ("encrypt=permissive", "only a migration uses it; the agent's tests migrate"),
    ("leave_within", "it bounds a wait, whose outcome the checkers accept either way"),
    ("pause_tolerance", "it shifts a deadline that the checkers' bounds assume"),
    ("outage_tolerance", "as for `pause_tolerance`"),
    ("services_stale_for", "as for `pause_tolerance`"),
    ("key_header", "it names a header, and changes no protocol"),
    ("events.rumor_every", "it only paces a protocol that the cases draw"),
    ("events.max_rate", "the cases shrink the window instead, to overflow it cheaply"),
    ("events.max_payload", "every agent relays the largest payload, whatever its own setting"),
    ("state.detector=both", "SWIM decides, with the heartbeats that `phi` has"),
    (
        "state.phi_threshold state.round state.peers state.spread",
        "they only pace endpoint state, whose own tests vary them",
    ),
    ("aggregate.keep", "it starts standing queries, which the cases start directly"),
    ("kv.max", "a full replica stays incomplete by design; the store's own tests fill one"),
    ("checks", "a failing check reaches others as failing instances, which the cases register"),
];

#[test]
fn every_setting_between_agents_is_drawn_or_has_a_reason() {
    let names = |list: &'static str| list.split_whitespace();
    let drawn = DRAWN.iter().flat_map(|(_, settings)| names(settings));
    let not_drawn = NOT_DRAWN.iter().flat_map(|(settings, _)| names(settings));
    let mut listed: BTreeSet<&str> = drawn.collect();
    for entry in names(LOCAL).chain(not_drawn) {
        match entry.split_once('=') {
            Some((name, _)) => assert!(listed.contains(name), "no value of {name} is drawn"),
            None => assert!(listed.insert(entry), "{entry} is listed twice"),
        }
    }
    let settings: BTreeSet<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
    let unmatched: Vec<_> = settings.symmetric_difference(&listed).collect();
    assert!(unmatched.is_empty(), "unlisted or unknown settings: {unmatched:?}");
}
