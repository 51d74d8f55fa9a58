//! The hybrid logical clock that versions writes, protected against wrong wall clocks.
//!
//! The clock follows a remote timestamp only if it is close to the local wall clock. A write still
//! supersedes the version that it replaces, however far ahead that is, without moving the clock. A
//! wrong clock therefore affects only the keys written with it.

use crate::mirror::CopyOrigin;
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Wall, mutant};

/// Remote timestamps advance the clock only up to this many milliseconds beyond the wall clock; NTP
/// keeps well within it.
const MAX_SKEW_MS: u64 = 500;
/// A clock this many milliseconds ahead of the wall clock is reset: the wall clock was set back.
/// Restarts add up to 1.5 s each.
const MAX_LEAD_MS: u64 = 5000;
/// A timestamp this many milliseconds ahead of all others is reported.
const REPORTED_SKEW_MS: u64 = 60_000;
/// A clock that is this many milliseconds behind is more than a time zone off.
const UNSET_SKEW_MS: u64 = 24 * 3_600_000;
/// The persisted clock is kept one second ahead, because peers receive a write before the disk has
/// it, and the next process must not reuse its timestamp.
pub(crate) const RESERVATION: u64 = 1000 << 16;
/// A timestamp that supersedes one from the future lies within this distance of it: 16 ms.
const SUPERSEDE_RANGE: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Clock {
    hlc: Hlc,
    wall: Wall,
    /// Supplies the low bits of timestamps. It starts at random and counts writes, which keeps
    /// timestamps unique when the same millisecond is used twice: after a clock step, or when a
    /// write is repeated after a crash.
    salt: u64,
    /// The highest timestamp seen.
    latest: Hlc,
    /// The last writer whose clock was far ahead, and by how many milliseconds.
    fast: Option<(PeerId, u64)>,
}

impl Clock {
    pub(crate) fn now(&self) -> Hlc {
        self.hlc
    }

    pub(crate) fn wall(&self) -> Wall {
        self.wall
    }

    pub(crate) fn fast_writer(&self) -> Option<(PeerId, u64)> {
        self.fast
    }

    /// Returns `true` if a timestamp has been seen that is over a day ahead of the wall clock.
    pub(crate) fn is_behind(&self) -> bool {
        self.latest.wall().0 > self.wall.0 + UNSET_SKEW_MS
    }

    /// Resumes from the persisted clock.
    pub(crate) fn restore(&mut self, persisted: Hlc) {
        if !mutant("stamps begin anew with each process") {
            self.hlc = persisted;
        }
    }

    pub(crate) fn restore_wall(&mut self, wall: Wall) {
        self.wall = wall;
    }

    /// Records a timestamp that says nothing about a peer's clock: one from the disk, or a horizon.
    pub(crate) fn on_restored(&mut self, timestamp: Hlc) {
        self.latest = self.latest.max(timestamp);
    }

    /// Advances the clock by a random offset, since the previous process may have used timestamps
    /// above the persisted one.
    pub(crate) fn start(&mut self, random: u64) {
        if !mutant("stamps begin anew with each process") {
            self.salt = random;
            self.hlc.0 = self.hlc.0.saturating_add(random % (RESERVATION / 2));
        }
    }

    pub(crate) fn set_wall(&mut self, wall: Wall) {
        self.wall = wall;
        if self.hlc.wall().0 > wall.0.saturating_add(MAX_LEAD_MS) {
            self.hlc = Hlc::at(wall);
        }
    }

    /// Records a remote timestamp. Returns `false` if it is over a century ahead, which could
    /// exhaust the timestamp range. `replaced` is that of the key's previous entry, if any.
    pub(crate) fn observe(
        &mut self,
        timestamp: Hlc,
        writer: PeerId,
        replaced: Option<Hlc>,
    ) -> bool {
        let known = self.latest.max(replaced.unwrap_or_default()).wall().0.max(self.wall.0);
        let mut latest = self.latest;
        if latest.witness(timestamp, self.wall).is_err() {
            return false;
        }
        // A copy from another cluster says nothing about the clocks of this one.
        if CopyOrigin::of_writer(writer).is_some() && !mutant("copy counts as a fast clock") {
            return true;
        }
        self.latest = latest;
        // Nodes that overwrite such a key use equally high timestamps, and must not be reported.
        if timestamp.wall().0 > known + REPORTED_SKEW_MS {
            self.fast = Some((writer, timestamp.wall().0 - self.wall.0));
        }
        if timestamp.wall().0 <= self.wall.0 + MAX_SKEW_MS {
            self.hlc = self.hlc.max(timestamp);
        }
        true
    }

    /// Returns the timestamp for a new write. `replaced` is the highest timestamp among the keys
    /// that it changes.
    pub(crate) fn next(&mut self, replaced: Hlc) -> Hlc {
        if !mutant("stamps begin anew with each process") {
            self.salt = self.salt.wrapping_add(1);
        }
        self.hlc =
            Hlc(self.hlc.0.saturating_add(1).max(Hlc::at(self.wall).0 + self.salt % (1 << 15)));
        if self.hlc > replaced { self.hlc } else { self.salted_above(replaced) }
    }

    /// Returns a timestamp shortly after `replaced`, whatever the time. Two nodes are unlikely to
    /// choose the same one.
    pub(crate) fn just_above(&mut self, replaced: Hlc) -> Hlc {
        self.salt = self.salt.wrapping_add(1);
        self.salted_above(replaced)
    }

    fn salted_above(&self, replaced: Hlc) -> Hlc {
        let first = replaced.0.saturating_add(1);
        Hlc(first.saturating_add(self.salt.wrapping_sub(first) % SUPERSEDE_RANGE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000_000_000;
    const YEAR: u64 = 366 * 24 * 3600 * 1000;

    fn clock() -> Clock {
        let mut clock = Clock::default();
        clock.start(12_345);
        clock.set_wall(Wall(NOW));
        clock
    }

    #[test]
    fn follows_small_skew_only() {
        let mut clock = clock();
        assert!(clock.observe(Hlc::at(Wall(NOW + 300)), PeerId(2), None));
        assert!(clock.observe(Hlc::at(Wall(NOW + YEAR)), PeerId(3), None));
        assert_eq!(clock.next(Hlc(0)).wall(), Wall(NOW + 300));
        assert_eq!(clock.fast_writer(), Some((PeerId(3), YEAR)));
    }

    #[test]
    fn a_copy_from_the_future_casts_no_doubt_on_the_clock() {
        let mut clock = clock();
        let future = crate::Version { at: Hlc::at(Wall(NOW + YEAR)), by: PeerId(3) };
        assert!(clock.observe(future.at, CopyOrigin::of_cluster(1).offered(future).by, None));
        assert_eq!((clock.fast_writer(), clock.is_behind()), (None, false));
    }

    #[test]
    fn supersedes_a_future_version_without_following_it() {
        let (mut clock, future) = (clock(), Hlc::at(Wall(NOW + YEAR)));
        let first = clock.next(future);
        assert!(first > future && first.0 <= future.0 + SUPERSEDE_RANGE);
        assert_eq!(clock.next(first), Hlc(first.0 + 1), "a hot key does not run further ahead");
        assert_ne!(clock.next(future), first);
        assert_eq!(clock.next(Hlc(0)).wall(), Wall(NOW));
    }

    #[test]
    fn recovers_when_the_wall_clock_is_corrected() {
        let mut clock = clock();
        clock.set_wall(Wall(NOW + YEAR));
        assert_eq!(clock.next(Hlc(0)).wall(), Wall(NOW + YEAR));
        clock.set_wall(Wall(NOW + 1));
        assert_eq!(clock.next(Hlc(0)).wall(), Wall(NOW + 1));
    }
}
