use bruit_node::Now;
use bruit_proto::{Time, Wall};

/// The monotonic and wall clocks of one node. Each node has its own epoch and drift rate, and its
/// wall clock may be offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The virtual time of the last adjustment, in microseconds.
    since: u64,
    /// The monotonic time at `since`, in microseconds.
    mono: u64,
    /// The wall clock at `since`, in microseconds since the Unix epoch.
    wall: i64,
    /// The drift rate, in microseconds gained per second.
    ppm: i32,
}

/// The reading of an accurate wall clock at virtual time zero: 2025-01-01.
pub(crate) const WALL_START: i64 = 1_735_689_600_000_000;

impl Clock {
    /// Creates a clock that reads `mono` at virtual time `at` and has an accurate wall clock.
    pub(crate) fn new(at: u64, mono: u64) -> Clock {
        Clock { since: at, mono, wall: WALL_START + at as i64, ppm: 0 }
    }

    /// Reads both clocks at virtual time `at`, which must not precede the last adjustment.
    pub(crate) fn read(&self, at: u64) -> Now {
        let elapsed = self.elapsed(at);
        let wall = self.wall + elapsed as i64;
        Now { mono: Time(self.mono + elapsed), wall: Wall(wall.max(0) as u64 / 1_000) }
    }

    /// Returns the earliest virtual time at which the monotonic clock reads at least `mono`.
    pub(crate) fn when(&self, mono: Time) -> u64 {
        let wanted = mono.0.saturating_sub(self.mono);
        let rate = (1_000_000 + i64::from(self.ppm)) as u128;
        let span = (u128::from(wanted) * 1_000_000).div_ceil(rate);
        self.since.saturating_add(u64::try_from(span).unwrap_or(u64::MAX))
    }

    /// Makes the clocks gain `ppm` microseconds per second from `at` on.
    pub(crate) fn drift(&mut self, at: u64, ppm: i32) {
        self.rebase(at);
        self.ppm = ppm.clamp(-500_000, 500_000);
    }

    /// Steps the wall clock by `milliseconds` at `at`. The monotonic clock is unaffected.
    pub(crate) fn step(&mut self, at: u64, milliseconds: i64) {
        self.rebase(at);
        self.wall += milliseconds * 1_000;
    }

    /// Gives the monotonic clock a new epoch, for a new process on the same host. The wall clock
    /// keeps running.
    pub(crate) fn restart(&mut self, at: u64, mono: u64) {
        self.rebase(at);
        self.mono = mono;
    }

    fn rebase(&mut self, at: u64) {
        let elapsed = self.elapsed(at);
        self.wall += elapsed as i64;
        self.mono += elapsed;
        self.since = at;
    }

    fn elapsed(&self, at: u64) -> u64 {
        let span = u128::from(at - self.since);
        (span * (1_000_000 + i64::from(self.ppm)) as u128 / 1_000_000) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_reached_exactly_on_time() {
        for ppm in [-500, -37, 0, 1, 499] {
            let mut clock = Clock::new(1_000, 77_000_000);
            clock.drift(5_000, ppm);
            for mono in [77_000_000, 77_004_001, 77_123_456, 99_999_999_999] {
                let at = clock.when(Time(mono)).max(5_000);
                assert!(clock.read(at).mono >= Time(mono), "{ppm} {mono}");
                assert!(at == 5_000 || clock.read(at - 1).mono < Time(mono), "{ppm} {mono}");
            }
        }
    }

    #[test]
    fn wall_clock_step_does_not_affect_monotonic_clock() {
        let mut clock = Clock::new(0, 5);
        clock.step(2_000_000, -86_400_000);
        let now = clock.read(3_000_000);
        assert_eq!(
            (now.mono, now.wall),
            (Time(3_000_005), Wall((WALL_START / 1_000 + 3_000 - 86_400_000) as u64))
        );
    }
}
