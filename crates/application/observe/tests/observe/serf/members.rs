//! The status, address and tags that are derived for a member.

use super::{decode, push_pull, rows, serf_state};
use bruit_observe::serf::ViewDecoder;

const WEB: &[u8] = b"\xff\x81\xa4role\xa3web";
const NO_TAGS: &[u8] = b"\xff\x80";

fn members(nodes: &[(&str, i64, &[u8])], user_state: &[u8]) -> Vec<String> {
    rows(&decode("", &[], &push_pull(nodes, user_state)).unwrap())
        .iter()
        .map(|row| row.replace(" 10.0.0.1:7946", ""))
        .collect()
}

#[test]
fn serf_decides_between_failed_and_left() {
    let nodes = [("a", 1), ("b", 2), ("c", 2), ("d", 3), ("e", 3), ("f", 9)]
        .map(|(name, state)| (name, state, NO_TAGS));
    let with_serf = members(&nodes, &serf_state(&["a", "b", "c", "d", "e", "f"], &["c", "e"]));
    assert_eq!(
        with_serf,
        ["a suspect 3", "b failed 3", "c left 3", "d failed 3", "e left 3", "f state-9 3"]
    );
    let without_serf = members(&nodes, b"");
    assert_eq!(
        without_serf,
        ["a suspect 3", "b failed 3", "c failed 3", "d left 3", "e left 3", "f state-9 3"]
    );
}

#[test]
fn member_that_drops_out_of_the_node_list_keeps_its_address_and_tags_until_it_is_reaped() {
    let mut decoder = ViewDecoder::default();
    let mut next = |nodes: &[(&str, i64, &[u8])], all: &[&str], left: &[&str]| {
        rows(&decoder.decode(&push_pull(nodes, &serf_state(all, left))[1..]).unwrap())
    };
    assert_eq!(
        next(&[("a", 0, WEB)], &["a", "b"], &[]),
        ["a 10.0.0.1:7946 alive 3 role=web", "b - failed -"]
    );
    assert_eq!(next(&[], &["a", "b"], &["b"]), ["a 10.0.0.1:7946 failed - role=web", "b - left -"]);
    assert_eq!(next(&[], &["a"], &["a"]), ["a 10.0.0.1:7946 left - role=web"]);
    assert!(next(&[], &[], &[]).is_empty());
    assert_eq!(next(&[], &["a"], &[]), ["a - failed -"]);
}

#[test]
fn metadata_that_is_not_a_map_of_tags_is_still_shown() {
    let nodes: [(&str, i64, &[u8]); 3] = [("a", 0, b""), ("b", 0, b"db"), ("c", 0, b"\xffx")];
    let with_serf = members(&nodes, &serf_state(&["a", "b", "c"], &[]));
    assert_eq!(with_serf, ["a alive 3 role=", "b alive 3 role=db", "c alive 3 meta=\u{fffd}x"]);
    assert_eq!(
        members(&nodes, b"\x02other state"),
        ["a alive 3", "b alive 3 meta=db", "c alive 3 meta=\u{fffd}x"]
    );
}
