//! Copies of another cluster's keys, and the rule by which a replica accepts one from a mirror.
//!
//! A *copy* keeps the timestamp of the original write, and names its *origin*, the cluster that
//! first wrote it. Every other entry is *own*. Versions decide only between copies of one origin,
//! and otherwise the mirror's source wins.
//!
//! No member's id has the top bit set, so a copy needs no field besides its writer:
//!
//! | bits, from the top | meaning |
//! |---|---|
//! | 2 | `10` |
//! | 29 | the origin |
//! | 32 | the top of the first writer's id, which breaks ties |
//! | 1 | *lifted*: the timestamp is not the original one. Otherwise the copy is *exact* |

use crate::version::Version;
use bruit_data_structures::Hlc;
use bruit_proto::{Duration, PeerId, Wall, mutant};
use std::fmt;

const COPY_MARK: u64 = 0b10;
const MARK_SHIFT: u32 = 62;
const ORIGIN_BITS: u32 = 29;
const ORIGIN_SHIFT: u32 = 33;
const LIFTED: u64 = 1;

/// How far an exact copy may be ahead of the clock, in milliseconds: beyond any time zone. A later
/// one could not be purged, and would block its key after the source has been restored.
const MAX_LEAD_MS: u64 = 20 * 3_600_000;
/// Remaining TTLs that differ by no more than this count as equal.
const TTL_TOLERANCE: Duration = Duration::from_secs(5);

/// The cluster that first wrote an entry, as a hash of its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyOrigin(u32);

impl CopyOrigin {
    /// Returns the origin of the own entries of the cluster with this id.
    pub fn of_cluster(id: u64) -> CopyOrigin {
        // Fibonacci hashing. The result is stored, so it must never change.
        CopyOrigin((id.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (64 - ORIGIN_BITS)) as u32)
    }

    /// Returns the origin that a writer names, or `None` if it is not the writer of a copy.
    pub fn of_writer(writer: PeerId) -> Option<CopyOrigin> {
        let origin = (writer.0 >> ORIGIN_SHIFT) as u32 & ((1 << ORIGIN_BITS) - 1);
        (writer.0 >> MARK_SHIFT == COPY_MARK).then_some(CopyOrigin(origin))
    }

    /// Returns the origin of an entry that the cluster with this origin holds.
    pub fn of_entry(self, version: Version) -> CopyOrigin {
        CopyOrigin::of_writer(version.by).unwrap_or(self)
    }

    /// Returns the version with which the cluster with this origin offers one of its entries. That
    /// of a copy is passed on unchanged.
    pub fn offered(self, version: Version) -> Version {
        if CopyOrigin::of_writer(version.by).is_some() {
            return version;
        }
        let first_writer = u64::from((version.by.0 >> 31) as u32);
        let by = COPY_MARK << MARK_SHIFT | u64::from(self.0) << ORIGIN_SHIFT | first_writer << 1;
        Version { by: PeerId(by), ..version }
    }
}

impl fmt::Display for CopyOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// Returns whether a key with the remaining TTL `actual` needs no write to have the TTL `wanted`.
///
/// The tolerance is at most half of `wanted`, so a key that is renewed regularly does not expire
/// because a renewal was skipped.
pub fn is_same_ttl(wanted: Option<Duration>, actual: Option<Duration>) -> bool {
    match (wanted, actual) {
        (Some(wanted), Some(actual)) => wanted.abs_diff(actual) <= TTL_TOLERANCE.min(wanted / 2),
        _ => wanted == actual,
    }
}

/// The value or tombstone of a key, in the form in which it moves between clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyState<'a> {
    /// The version.
    pub version: Version,
    /// The value, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The remaining TTL of the value, or `None` if it does not expire.
    pub ttl: Option<Duration>,
    /// For how long an older value of the key may still exist, and must be hidden by a tombstone.
    /// `None` means until a purge.
    pub keep: Option<Duration>,
}

/// What a replica has done with an offered key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutcome {
    /// It has stored the copy.
    Stored,
    /// It has stored the copy in place of an own entry with another value.
    Overwritten,
    /// It needs no change.
    Skipped,
    /// It keeps another value, which is newer.
    Ahead,
}

/// The replica that receives an offer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination {
    pub(crate) origin: CopyOrigin,
    /// The horizon of the last purge, or of one that may be about to start. Peers refuse an item
    /// that is not above it.
    pub(crate) floor: Hlc,
    pub(crate) now: Wall,
    /// Whether the offer also replaces newer entries.
    pub(crate) is_forced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Skip,
    /// Like `Skip`, but the values differ.
    KeepNewer,
    /// Store the offer with its version.
    Store,
    /// Store the offer with a timestamp just above this one.
    Lift(Hlc),
}

/// Decides on an offer, whose version is that of a copy. The first rule that matches applies.
pub(crate) fn decide(offer: KeyState, stored: Option<KeyState>, here: Destination) -> Decision {
    let origin = here.origin.of_entry(offer.version);
    let stored_version = stored.map(|stored| stored.version);
    let is_later = Some(offer.version) > stored_version;
    let is_copy = stored_version.is_some_and(|it| CopyOrigin::of_writer(it.by).is_some());
    let is_exact = is_copy && stored_version.is_some_and(|it| it.by.0 & LIFTED == 0);
    let is_same_origin = stored_version.is_some_and(|it| here.origin.of_entry(it) == origin);
    let is_same_value = offer.value == stored.and_then(|stored| stored.value);

    // 1. An echo of this cluster's own write replaces only an earlier copy.
    let is_echo = origin == here.origin && !(is_copy && is_later);
    // 2. An exact copy yields to no earlier version of its origin.
    let is_superseded =
        is_exact && is_same_origin && !is_later && !mutant("earlier offer replaces an exact copy");
    if (is_echo || is_superseded) && !here.is_forced {
        // A value that has expired on one side keeps its version.
        let is_same_write = stored_version.is_some_and(|it| it.at == offer.version.at);
        return if is_same_value || is_same_write { Decision::Skip } else { Decision::KeepNewer };
    }
    // 3. A later version is stored as it is, if it lies within the window.
    let floor = if mutant("copy below the horizon") { Hlc::default() } else { here.floor };
    let is_in_window = floor < offer.version.at
        && offer.version.at.wall().0 <= here.now.0.saturating_add(MAX_LEAD_MS);
    if is_later && is_in_window {
        return Decision::Store;
    }
    // 4. An equal entry stays.
    if is_same_origin && is_same_value && is_same_ttl(offer.ttl, stored.and_then(|it| it.ttl)) {
        return Decision::Skip;
    }
    // 5. The source wins over all else, whatever the clocks.
    let offered = offer.version.at.min(Hlc::at(here.now));
    Decision::Lift(stored_version.unwrap_or_default().at.max(floor).max(offered))
}

/// Returns the version of a copy that is stored with another timestamp than its own.
pub(crate) fn lifted(offered: Version, at: Hlc) -> Version {
    Version { at, by: PeerId(offered.by.0 | LIFTED) }
}

#[cfg(test)]
mod tests {
    use super::Decision::*;
    use super::*;
    use crate::generation::PURGE_WRITER;

    const HOUR_MS: u64 = 3_600_000;

    fn hour(hour: u64) -> Hlc {
        Hlc::at(Wall(hour * HOUR_MS))
    }

    /// Parses the cluster, the hour and the value of an entry, as in `a 5 x`. The value `-` is a
    /// tombstone. `own` is an own entry of the cluster `h`, and `a'` is a lifted copy.
    fn entry(text: &str) -> Option<KeyState<'_>> {
        let [cluster, at, value] = Vec::from_iter(text.split(' ')).try_into().ok()?;
        let own = Version { at: hour(at.parse().unwrap()), by: PeerId(1 << 40) };
        let copy = CopyOrigin::of_cluster(cluster.as_bytes()[0].into()).offered(own);
        let version = match cluster {
            "own" => own,
            _ if cluster.ends_with('\'') => lifted(copy, copy.at),
            _ => copy,
        };
        let value = (value != "-").then_some(value.as_bytes());
        Some(KeyState { version, value, ttl: None, keep: None })
    }

    /// Decides in the cluster `h` at hour 10, after a purge up to hour 2.
    fn decision(offer: &str, stored: &str, is_forced: bool) -> Decision {
        let origin = CopyOrigin::of_cluster(b'h'.into());
        let here = Destination { origin, floor: hour(2), now: Wall(10 * HOUR_MS), is_forced };
        decide(entry(offer).unwrap(), entry(stored), here)
    }

    #[test]
    fn the_first_matching_rule_decides() {
        for (rule, offer, stored, expected) in [
            (1, "h 5 x", "own 5 x", Skip),
            (1, "h 5 x", "own 6 y", KeepNewer),
            (1, "h' 7 x", "own 6 y", KeepNewer),
            (1, "h 5 x", "", KeepNewer),
            (1, "h 5 x", "a 6 y", KeepNewer),
            (2, "a 5 x", "a 5 x", Skip),
            (2, "a 5 -", "a 5 x", Skip),
            (2, "a 5 x", "a 6 y", KeepNewer),
            (2, "a 5 x", "a 6 -", KeepNewer),
            (3, "h 5 x", "a 4 y", Store),
            (3, "a 5 -", "", Store),
            (3, "a 5 x", "a 4 x", Store),
            (3, "a 5 x", "own 4 y", Store),
            (3, "a 5 x", "a' 4 y", Store),
            (3, "a 30 x", "", Store),
            (4, "a 5 x", "a' 6 x", Skip),
            (4, "a 31 -", "a' 10 -", Skip),
            (5, "a 5 x", "own 6 x", Lift(hour(6))),
            (5, "a 5 x", "b 6 y", Lift(hour(6))),
            (5, "a 5 x", "a' 6 y", Lift(hour(6))),
            (5, "a 2 x", "", Lift(hour(2))),
            (5, "a 31 -", "a 5 x", Lift(hour(10))),
        ] {
            assert_eq!(decision(offer, stored, false), expected, "{rule}: {offer} on {stored}");
        }
    }

    #[test]
    fn force_replaces_newer_entries_and_accepts_echoes() {
        assert_eq!(decision("a 5 x", "a 6 y", true), Lift(hour(6)));
        assert_eq!(decision("h 5 x", "", true), Store);
        assert_eq!(decision("a 5 x", "a 6 x", true), Skip);
    }

    #[test]
    fn the_writer_of_a_copy_keeps_its_stored_form() {
        let origin = CopyOrigin::of_cluster(0x0123_4567_89AB_CDEF);
        let own = Version { at: Hlc(7), by: PeerId(0x4000_0001_8000_0005) };
        let copy = origin.offered(own);
        assert_eq!(
            (origin.to_string(), copy.to_string()),
            ("019274f6".into(), "7-8324e9ed00000006".into())
        );
        assert_eq!(CopyOrigin::of_writer(lifted(copy, Hlc(8)).by), Some(origin));
        assert_eq!(CopyOrigin::of_cluster(2).offered(copy), copy);
        assert_eq!([own.by, PURGE_WRITER].map(CopyOrigin::of_writer), [None, None]);
        assert_eq!(origin.of_entry(origin.offered(Version { by: PURGE_WRITER, ..own })), origin);
    }

    #[test]
    fn ttls_are_equal_within_five_seconds_or_half_of_a_short_one() {
        let is_same = |wanted: Option<u64>, actual: Option<u64>| {
            is_same_ttl(wanted.map(Duration::from_secs), actual.map(Duration::from_secs))
        };
        assert!(is_same(None, None) && is_same(Some(60), Some(55)) && is_same(Some(60), Some(65)));
        assert!(!is_same(Some(60), Some(54)) && !is_same(Some(60), Some(66)));
        assert!(!is_same(None, Some(1)) && !is_same(Some(1), None));
        assert!(is_same(Some(4), Some(2)) && !is_same(Some(4), Some(1)));
    }
}
