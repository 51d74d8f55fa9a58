//! The registry of message tags. A tag is the first byte of a message.
//!
//! Each protocol defines its own tags next to its messages; this table only keeps their ranges disjoint. Tag 0 is unassigned, so
//! that a run of zero bytes is not a valid message.

use std::ops::RangeInclusive;

/// The tags reserved for custom protocols.
pub const USER: RangeInclusive<u8> = bruit_proto::guest::FIRST_TAG..=255;

/// The tag ranges in ascending order, each with the name of the protocol that owns it.
pub const OWNERS: [(RangeInclusive<u8>, &str); 15] = [
    (1..=31, "swim"),
    (32..=47, "events"),
    (48..=55, "history"),
    (56..=63, "state"),
    (64..=71, "rumor"),
    (72..=79, "antientropy"),
    (80..=87, "multicast"),
    (88..=95, "plumtree"),
    (96..=103, "hyparview"),
    (104..=107, "cyclon"),
    (108..=115, "aggregate"),
    (116..=117, "ring"),
    (118..=119, "unicast"),
    (120..=127, "kv"),
    (USER, "user"),
];

/// Returns the name of the protocol that owns `tag`.
pub fn owner(tag: u8) -> Option<&'static str> {
    OWNERS.iter().find(|x| x.0.contains(&tag)).map(|x| x.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_do_not_overlap() {
        for (i, (range, name)) in OWNERS.iter().enumerate() {
            assert!(range.start() <= range.end() && *range.start() > 0, "{name}");
            let next = OWNERS.get(i + 1).map_or(256, |x| u16::from(*x.0.start()));
            assert!(u16::from(*range.end()) < next, "{name} reaches into the next range");
        }
    }

    #[test]
    fn every_tag_but_zero_has_one_owner() {
        assert_eq!(owner(0), None);
        assert!((1..=255).all(|tag| owner(tag).is_some()));
    }
}
