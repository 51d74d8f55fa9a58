//! The phi accrual failure detector: a level of suspicion that grows while a peer is silent.
//!
//! 1. At each heartbeat of the peer, the gap since the previous one enters a sliding window
//!    (`record`).
//! 2. The window gives the probability P that a gap is longer than the current silence, assuming an
//!    exponential distribution (`phi_exponential`) or a normal one (`phi_normal`).
//! 3. Phi is -log10 P. It is 1 if one gap in ten is that long, and 2 if one in a hundred is.
//!
//! Unlike a fixed timeout, the detector adapts: a peer whose heartbeats are usually far apart is
//! given more time. The detector only reports phi, and its caller chooses the threshold, as
//! `Phi::evaluate` in `crates/protocols/endpoint-state/src/heartbeats/phi.rs` does.

use bruit_proto::{Duration, Time};
use std::collections::VecDeque;
use std::num::NonZero;

/// The heartbeat history of one peer, for a phi accrual failure detector (Hayashibara, Défago,
/// Yared, Katayama 2004, "The phi accrual failure detector").
///
/// Phi needs only the count, sum and sum of squares of the inter-arrival times (*gaps*) in a
/// sliding window. The window slides in blocks of a twentieth of its size, and stores only the two
/// sums for each block. This takes 40 bytes per peer, plus 320 once the window is full, so a node
/// can monitor thousands. Gaps are whole microseconds and squares are added in a fixed order, so
/// the result is the same on every machine.
///
/// The caller treats the peer as dead once phi exceeds a threshold. Cassandra's test is
/// `phi_exponential(now) > 8.0`. With a heartbeat every second, phi is 7.8 after 18 s of silence,
/// and 8.3 after 19 s.
#[derive(Clone, Debug)]
pub struct ArrivalWindow {
    /// The time of the last heartbeat, if there was one.
    last: Time,
    /// The sum of the gaps in the window, and the sum of their squares.
    sum: u64,
    squares: f64,
    /// The completed blocks, oldest first. Gaps of the current block are counted only in the
    /// totals.
    #[expect(
        clippy::box_collection,
        reason = "8 bytes until a block is complete, where a VecDeque takes 32"
    )]
    blocks: Option<Box<VecDeque<Block>>>,
    /// The number of gaps in the window, and its maximum.
    len: u16,
    window: NonZero<u16>,
}

/// The sums of a group of gaps that leave the window together.
#[derive(Clone, Copy, Debug)]
struct Block {
    sum: u64,
    squares: f64,
}

/// The number of blocks in a window.
const BLOCKS: u16 = 20;

/// Converts natural logarithms to base 10, in which phi is defined.
const LOG10_E: f64 = std::f64::consts::LOG10_E;
/// The minimum standard deviation in the normal model, as a fraction of the mean. Without it, a
/// window of equal gaps would treat the first late heartbeat as a crash. The paper has no such
/// floor, but the sender in its trace deviates by only 0.19 ms in 103.5 ms, so a queueing delay of
/// 0.5 ms on a quiet link would cause a false positive.
const MIN_DEVIATION: f64 = 0.01;

impl ArrivalWindow {
    /// The window size used by the paper and by Cassandra: 1,000 gaps.
    pub const WINDOW: usize = 1_000;

    /// Creates an empty history of up to `window` gaps, clamped to 1 to 65,535. Once full, it holds
    /// at least 95% of that.
    pub fn new(window: usize) -> ArrivalWindow {
        let window = u16::try_from(window).unwrap_or(u16::MAX);
        let window = NonZero::new(window).unwrap_or(NonZero::<u16>::MIN);
        ArrivalWindow { last: Time::ZERO, sum: 0, squares: 0.0, blocks: None, len: 0, window }
    }

    /// Records a heartbeat, following Cassandra's two rules. The first heartbeat counts as a gap of
    /// `first`, so that there is a mean from the start. A gap above `longest` is an outage: it
    /// resets the silence but is not added to the window.
    pub fn record(&mut self, now: Time, first: Duration, longest: Duration) {
        let gap = if self.is_empty() { first } else { now.since(self.last) };
        if self.is_empty() || gap <= longest {
            self.push_gap(u32::try_from(gap.as_micros()).unwrap_or(u32::MAX));
        }
        self.last = now;
    }

    /// Returns phi for exponentially distributed gaps, as in Cassandra. A gap outlasts the silence
    /// with probability P = e^(-silence / mean), so phi = -log10 P = silence / mean x log10(e).
    ///
    /// A threshold of 8 is reached after 18.42 mean gaps. Returns zero before the first heartbeat.
    pub fn phi_exponential(&self, now: Time) -> f64 {
        let mean = self.mean_micros();
        if mean == 0.0 { 0.0 } else { self.silence(now).as_micros() as f64 / mean * LOG10_E }
    }

    /// Returns phi for normally distributed gaps, as in the paper: -log10 of the probability that
    /// the next heartbeat arrives later than `now`. Returns zero before the first heartbeat.
    pub fn phi_normal(&self, now: Time) -> f64 {
        let mean = self.mean_micros();
        if mean == 0.0 {
            return 0.0;
        }
        let variance = self.squares / f64::from(self.len) - mean * mean;
        let deviation = variance.max(0.0).sqrt().max(mean * MIN_DEVIATION);
        // The silence exceeds the mean gap by z standard deviations.
        let z = (self.silence(now).as_micros() as f64 - mean) / deviation;
        normal_tail_phi(z)
    }

    /// Adds a gap to the window. A full window first drops its oldest block.
    fn push_gap(&mut self, gap: u32) {
        let block_len = self.block_len();
        if self.len == self.window.get()
            && let Some(oldest) = self.blocks.as_mut().and_then(|blocks| blocks.pop_front())
        {
            self.len -= block_len;
            self.sum -= oldest.sum;
            self.squares -= oldest.squares;
        }
        self.len += 1;
        self.sum += u64::from(gap);
        self.squares += f64::from(gap) * f64::from(gap);
        if self.len.is_multiple_of(block_len) {
            self.complete_block();
        }
    }

    /// Stores the sums of the newest gaps as a block, so that they can be subtracted when it is the
    /// oldest. They are the part of the window's totals that no earlier block accounts for.
    fn complete_block(&mut self) {
        let blocks = self.blocks.get_or_insert_default();
        let earlier_sum: u64 = blocks.iter().map(|block| block.sum).sum();
        let earlier_squares: f64 = blocks.iter().map(|block| block.squares).sum();
        blocks.push_back(Block {
            sum: self.sum - earlier_sum,
            squares: self.squares - earlier_squares,
        });
    }

    /// Returns the number of gaps in a block.
    fn block_len(&self) -> u16 {
        self.window.get().div_ceil(BLOCKS)
    }

    /// Discounts a pause of the local node, during which it could not receive heartbeats.
    pub fn pause(&mut self, lost: Duration) {
        self.last = self.last + lost;
    }

    /// Returns the time since the last heartbeat, or zero if there was none.
    pub fn silence(&self, now: Time) -> Duration {
        if self.is_empty() { Duration::ZERO } else { now.since(self.last) }
    }

    /// Returns the mean gap, or zero if there was no heartbeat.
    pub fn mean(&self) -> Duration {
        Duration::from_micros(self.sum.checked_div(u64::from(self.len)).unwrap_or(0))
    }

    /// Returns the number of gaps in the window.
    pub fn len(&self) -> usize {
        self.len.into()
    }

    /// Returns whether the window has filled, so that the oldest gaps are now discarded.
    pub fn is_full(&self) -> bool {
        self.len + self.block_len() > self.window.get()
    }

    /// Returns whether no heartbeat has been recorded.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn mean_micros(&self) -> f64 {
        if self.is_empty() { 0.0 } else { self.sum as f64 / f64::from(self.len) }
    }
}

/// Returns -log10 P(X > z) for the standard normal distribution.
fn normal_tail_phi(z: f64) -> f64 {
    if z < 30.0 {
        // P = erfc(z / sqrt(2)) / 2, where erfc is the complementary error function.
        return -libm::log10(libm::erfc(z * std::f64::consts::FRAC_1_SQRT_2) / 2.0);
    }
    // P underflows for larger z, so use Mills' ratio: P = e^(-z^2/2) / (z sqrt(2 pi)), with a
    // relative error of 1/z^2 <= 1/900.
    z * z / 2.0 * LOG10_E + libm::log10(z) + 0.5 * libm::log10(2.0 * std::f64::consts::PI)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn steady(n: u64) -> ArrivalWindow {
        let mut arrivals = ArrivalWindow::new(ArrivalWindow::WINDOW);
        (1..=n).for_each(|i| arrivals.record(Time(i * 1_000_000), SECOND, 2 * SECOND));
        arrivals
    }

    /// 8 / log10(e) = 18.42 mean gaps.
    #[test]
    fn exponential_phi_reaches_8_after_18_42_mean_gaps() {
        let arrivals = steady(50);
        let at = |tenths: u64| arrivals.phi_exponential(Time(50_000_000 + tenths * 100_000));
        assert!(at(184) < 8.0 && at(185) > 8.0, "{} {}", at(184), at(185));
        assert_eq!(arrivals.mean(), SECOND);
    }

    /// P(X > mean) is 0.5. At one, two and three standard deviations it is 0.1587, 0.02275 and
    /// 0.00135.
    #[test]
    fn normal_phi_is_the_tail_of_the_normal_distribution() {
        let mut arrivals = ArrivalWindow::new(ArrivalWindow::WINDOW);
        let mut now = Time::ZERO;
        arrivals.record(now, SECOND, 9 * SECOND);
        for i in 0..999 {
            now = now + Duration::from_millis(if i % 2 == 0 { 900 } else { 1_100 });
            arrivals.record(now, SECOND, 9 * SECOND);
        }
        let check = |millis: u64, p: f64| {
            let phi = arrivals.phi_normal(now + Duration::from_millis(millis));
            assert!(
                (phi + libm::log10(p)).abs() < 0.01,
                "{millis} ms: {phi}, not {}",
                -libm::log10(p)
            );
        };
        check(1000, 0.5);
        check(1100, 0.1587);
        check(1200, 0.02275);
        check(1300, 0.00135);
    }

    /// The exact formula and the approximation agree at the point where one takes over from the
    /// other.
    #[test]
    fn normal_phi_is_continuous_and_finite_in_the_far_tail() {
        let (near, far) = (normal_tail_phi(29.99), normal_tail_phi(30.0));
        assert!(far > near && far - near < 0.2, "{near} {far}");
        assert!(normal_tail_phi(1e6).is_finite());
    }

    #[test]
    fn outages_and_local_pauses_are_discounted() {
        let mut arrivals = steady(10);
        arrivals.record(Time(40_000_000), SECOND, 2 * SECOND);
        assert_eq!((arrivals.mean(), arrivals.len()), (SECOND, 10));
        assert_eq!(arrivals.silence(Time(41_000_000)), SECOND);
        arrivals.pause(7 * SECOND);
        assert_eq!(arrivals.silence(Time(48_000_000)), SECOND);
    }

    #[test]
    fn window_discards_the_oldest_gaps() {
        let mut arrivals = ArrivalWindow::new(4);
        (0..9).for_each(|i| arrivals.record(Time(i * 1_000_000), SECOND, 2 * SECOND));
        (1..=4).for_each(|i| arrivals.record(Time(8_000_000 + i * 500_000), SECOND, 2 * SECOND));
        assert_eq!((arrivals.len(), arrivals.mean()), (4, Duration::from_millis(500)));
    }

    /// One window after the interval changes, only the new interval remains, and the window always
    /// holds at least 95% of its size.
    #[test]
    fn window_slides_by_blocks_and_discards_old_intervals() {
        let mut arrivals = steady(3_000);
        assert!(arrivals.is_full() && !steady(900).is_full());
        for i in 1..=1_000 {
            arrivals.record(Time(3_000_000_000 + i * 1_500_000), SECOND, 2 * SECOND);
            assert!((951..=1_000).contains(&arrivals.len()), "{}", arrivals.len());
        }
        assert_eq!(arrivals.mean(), Duration::from_millis(1_500));
        let now = Time(4_500_000_000 + 1_500_000);
        assert!(
            (arrivals.phi_normal(now) + libm::log10(0.5)).abs() < 1e-3,
            "{}",
            arrivals.phi_normal(now)
        );
        assert_eq!(size_of::<Option<ArrivalWindow>>(), 40);
    }
}
