use crate::TooFarAhead;
use bruit_proto::Wall;
use std::fmt;

/// A hybrid logical clock (Kulkarni, Demirbas et al. 2014, "Logical physical clocks"): 48 bits of
/// wall-clock milliseconds and a 16-bit logical counter.
///
/// A new timestamp is greater than all that the node has seen, and stays close to real time as long
/// as one clock in the cluster does. Counter overflow carries into the milliseconds, which
/// preserves the order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Hlc(pub u64);

impl Hlc {
    /// How far a received timestamp may be ahead of both the local wall clock and all timestamps
    /// seen: 100 years. A node whose clock starts in 1970 can still follow a cluster, and a single
    /// bogus timestamp cannot exhaust the range.
    pub const MAX_JUMP: u64 = (100 * 366 * 24 * 3600 * 1000) << 16;

    /// Returns a new timestamp, greater than all seen so far and not earlier than `wall`.
    pub fn tick(&mut self, wall: Wall) -> Hlc {
        self.0 = self.0.saturating_add(1).max(Hlc::at(wall).0);
        *self
    }

    /// Advances the clock to a timestamp received from a peer.
    ///
    /// # Errors
    /// [`TooFarAhead`] if it is more than [`MAX_JUMP`](Hlc::MAX_JUMP) ahead. The clock is then
    /// unchanged.
    pub fn witness(&mut self, timestamp: Hlc, wall: Wall) -> Result<(), TooFarAhead> {
        if timestamp.0 > self.0.max(Hlc::at(wall).0).saturating_add(Hlc::MAX_JUMP) {
            return Err(TooFarAhead);
        }
        self.0 = self.0.max(timestamp.0);
        Ok(())
    }

    /// Returns the wall-clock part of the timestamp.
    pub const fn wall(self) -> Wall {
        Wall(self.0 >> 16)
    }

    /// Returns the smallest timestamp of a millisecond.
    pub const fn at(wall: Wall) -> Hlc {
        Hlc(wall.0 << 16)
    }
}

impl fmt::Debug for Hlc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0 >> 16, self.0 & 0xFFFF)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_increase_regardless_of_the_wall_clock() {
        let mut clock = Hlc::default();
        let first = clock.tick(Wall(1000));
        assert_eq!(first.wall(), Wall(1000));
        assert!(clock.tick(Wall(900)) > first, "wall clock set back by 100 ms");
        clock.witness(Hlc(5000 << 16), Wall(1000)).unwrap();
        let next = clock.tick(Wall(1001));
        assert_eq!((next.wall(), next.0 & 0xFFFF), (Wall(5000), 1));
        assert_eq!(clock.tick(Wall(6000)), Hlc(6000 << 16));
    }

    #[test]
    fn accepts_years_of_skew_but_not_centuries() {
        let year = 366 * 24 * 3600 * 1000;
        let mut clock = Hlc::default();
        let now = Wall(56 * year);
        assert_eq!(clock.witness(Hlc(now.0 << 16), Wall(0)), Ok(()), "a clock that starts in 1970");
        assert_eq!(clock.witness(Hlc((now.0 + year) << 16), now), Ok(()));
        let before = clock;
        assert_eq!(clock.witness(Hlc(u64::MAX), now), Err(TooFarAhead));
        assert_eq!(clock, before);
    }
}
