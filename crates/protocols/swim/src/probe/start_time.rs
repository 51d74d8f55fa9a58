//! The start time of a probe, packed so that it adds nothing to the size of a node.

use bruit_proto::{Duration, Time};

/// The resolution of a probe's round-trip time, in microseconds.
const FRACTION_MICROS: u64 = 4;

/// A time within the last 65 s. That is enough for a probe, which reads its start time only until
/// the direct ping times out.
#[derive(Clone, Copy)]
pub(crate) struct StartTime {
    /// The milliseconds modulo 2^16. As bytes they need no alignment, so that the whole type fits
    /// into the padding of a probe.
    millis: [u8; 2],
    /// The time within that millisecond, in units of [`FRACTION_MICROS`].
    fraction: u8,
}

impl StartTime {
    pub(crate) fn new(now: Time) -> StartTime {
        let fraction = (now.0 % 1000 / FRACTION_MICROS) as u8;
        StartTime { millis: wrapping_millis(now).to_le_bytes(), fraction }
    }

    /// Returns the time to within a millisecond.
    pub(crate) fn coarse(self, now: Time) -> Time {
        let elapsed = wrapping_millis(now).wrapping_sub(u16::from_le_bytes(self.millis));
        now - Duration::from_millis(elapsed.into())
    }

    /// Returns the time to within [`FRACTION_MICROS`]. A round trip on a LAN is far shorter than a
    /// millisecond.
    pub(crate) fn precise(self, now: Time) -> Time {
        Time(self.coarse(now).0 / 1000 * 1000 + u64::from(self.fraction) * FRACTION_MICROS)
    }
}

/// Converts a time to milliseconds modulo 2^16.
fn wrapping_millis(time: Time) -> u16 {
    (time.0 / 1000) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_time_is_recovered_for_65_seconds() {
        // The second start lies just before the milliseconds wrap around.
        for start in [1_234_567, 65_535_999, 86_400_000_001] {
            let packed = StartTime::new(Time(start));
            for elapsed in [0, 130, 300_000, 65_000_000] {
                let now = Time(start + elapsed);
                assert!(packed.coarse(now).0.abs_diff(start) < 1000, "{start} + {elapsed}");
                assert_eq!(packed.precise(now), Time(start - start % FRACTION_MICROS));
            }
        }
    }

    #[test]
    fn start_time_fits_into_the_padding_of_a_probe() {
        assert!(size_of::<Option<crate::probe::Probe>>() <= 24);
    }
}
