//! The registry of message tags. A tag is the first byte of a message.
//!
//! Each protocol defines its own tags next to its messages; the ranges here keep them disjoint. Tag
//! 0 is never assigned, so that a run of zero bytes is not a valid message. A new protocol takes
//! its tags from [`UNASSIGNED`], and a new message takes a free tag of its protocol's range.

use std::ops::RangeInclusive;

/// Expands to the tag range of a protocol, as an expression or as a pattern.
#[macro_export]
#[rustfmt::skip]
macro_rules! tags {
    (swim) => { 1..=31 };
    (events) => { 32..=47 };
    (history) => { 48..=55 };
    (state) => { 56..=63 };
    (rumor) => { 64..=64 };
    (lifecycle) => { 65..=79 };
    (multicast) => { 80..=81 };
    (counters) => { 82..=83 };
    (plumtree) => { 88..=88 };
    (hyparview) => { 96..=103 };
    (query) => { 104..=104 };
    (lifecycle_answer) => { 105..=105 };
    (link) => { 106..=107 };
    (aggregate) => { 108..=115 };
    (ring) => { 116..=117 };
    (unicast) => { 118..=119 };
    (kv) => { 120..=127 };
    (user) => { 128..=255 };
}

macro_rules! owners {
    ($($name:ident)+) => { &[$((tags!($name), stringify!($name))),+] };
}

/// The tag ranges in ascending order, each with the name of the protocol that owns it.
pub const OWNERS: &[(RangeInclusive<u8>, &str)] = owners!(
    swim events history state rumor lifecycle multicast counters plumtree hyparview query
    lifecycle_answer link aggregate ring unicast kv user
);

/// The tags that no release sends. Every release skips them.
pub const UNASSIGNED: &[RangeInclusive<u8>] = &[84..=87, 89..=95];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tag_but_zero_is_in_exactly_one_range() {
        for tag in 0..=255 {
            let ranges = OWNERS
                .iter()
                .map(|(range, _)| range)
                .chain(UNASSIGNED)
                .filter(|range| range.contains(&tag));
            assert_eq!(ranges.count(), usize::from(tag > 0), "tag {tag}");
        }
    }

    #[test]
    fn custom_protocols_start_at_the_user_range() {
        assert_eq!(*tags!(user).start(), bruit_proto::custom::FIRST_TAG);
    }
}
