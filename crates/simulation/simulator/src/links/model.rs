use super::{Bandwidth, Burst, Delay, Links, chance, regions};
use bruit_proto::{Rng, mix};
use std::ops::Deref;

/// The number of cells in the quantile table.
const CELLS: usize = 1 << 12;
/// The bound on normal deviates, in standard deviations. The sampler reaches a probability of
/// 2^-46, which is about 8.
const MAX_DEVIATIONS: f64 = 9.0;

/// A [`Links`] configuration with precomputed tables for sampling.
#[derive(Clone, Debug)]
pub(crate) struct LinkModel {
    links: Links,
    /// Entry i is the delay above the floor, in microseconds, that is exceeded with probability i /
    /// [`CELLS`]. Empty for distributions that are sampled directly.
    quantiles: Vec<u32>,
}

/// The state of a node's uplink.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uplink {
    /// The time at which the last queued packet finishes transmitting, in microseconds.
    free_at: u64,
    /// Whether a loss burst is in progress.
    bad: bool,
}

impl Default for LinkModel {
    fn default() -> Self {
        LinkModel::new(Links::default())
    }
}

impl Deref for LinkModel {
    type Target = Links;

    fn deref(&self) -> &Links {
        &self.links
    }
}

impl LinkModel {
    /// Precomputes the delay quantiles of `links`.
    pub(crate) fn new(links: Links) -> LinkModel {
        let at = |cell: usize| links.exceeded(cell as f64 / CELLS as f64) as u32;
        let quantiles = match links.delay {
            Delay::Uniform | Delay::Pairs | Delay::Regions => Vec::new(),
            // The outermost cells are unbounded and are never looked up.
            Delay::Exponential | Delay::LogNormal { .. } => {
                (0..CELLS).map(|cell| at(cell.max(1))).collect()
            }
        };
        LinkModel { links, quantiles }
    }

    /// Returns `true` if the model needs an [`Uplink`] for each node.
    pub(crate) fn is_stateful(&self) -> bool {
        self.burst.is_some() || self.bandwidth.is_some()
    }

    /// Draws the latency of one packet, in microseconds.
    pub(crate) fn latency(&self, from: u32, to: u32, rng: &mut Rng) -> u64 {
        let above = match self.delay {
            Delay::Uniform => u64::from(rng.below(self.spread_us.saturating_add(1))),
            Delay::Pairs => {
                let pair = u64::from(from.min(to)) << 32 | u64::from(from.max(to));
                mix(pair) % (u64::from(self.spread_us) + 1)
            }
            Delay::Regions => {
                regions::latency(from, to) + u64::from(rng.below(self.spread_us.saturating_add(1)))
            }
            Delay::Exponential | Delay::LogNormal { .. } => self.quantile(rng.bits()),
        };
        u64::from(self.floor_us) + above
    }

    /// Maps random bits to a delay by linear interpolation. The outermost cells are computed
    /// exactly.
    fn quantile(&self, bits: u64) -> u64 {
        let cell = (bits >> 52) as usize;
        let rest = (bits >> 20) & u64::from(u32::MAX);
        if cell == 0 || cell == CELLS - 1 {
            let part = (rest as f64 + 0.5) / (1_u64 << 32) as f64;
            return self.exceeded((cell as f64 + part) / CELLS as f64);
        }
        let high = u64::from(self.quantiles[cell]);
        let low = u64::from(self.quantiles[cell + 1]);
        high - (((high - low) * rest) >> 32)
    }

    /// Transmits a datagram of `bytes` bytes at time `at`. Returns its arrival time and that of its
    /// duplicate, if any, or `None` if it is lost in transit or the uplink queue is full.
    pub(crate) fn transmit(
        &self,
        (from, to): (u32, u32),
        at: u64,
        bytes: usize,
        uplink: &mut Uplink,
        rng: &mut Rng,
    ) -> Option<(u64, Option<u64>)> {
        let left = self.depart(at, bytes, uplink)?;
        self.propagate((from, to), left, uplink, rng)
    }

    /// Returns the time at which a datagram has left its node, or `None` if the uplink queue is
    /// full.
    pub(crate) fn depart(&self, at: u64, bytes: usize, uplink: &mut Uplink) -> Option<u64> {
        self.bandwidth.map_or(Some(at), |bandwidth| bandwidth.enqueue(uplink, at, bytes))
    }

    /// Propagates one copy of a datagram that left its node at `left`. Returns the arrival times,
    /// or `None` if it is lost.
    pub(crate) fn propagate(
        &self,
        (from, to): (u32, u32),
        left: u64,
        uplink: &mut Uplink,
        rng: &mut Rng,
    ) -> Option<(u64, Option<u64>)> {
        let burst = self.burst.is_some_and(|burst| burst.loses(uplink, rng));
        if burst | self.loses_datagram(rng) {
            return None;
        }
        let arrives = left + self.latency(from, to, rng) + self.reorder_delay(rng);
        let duplicate = self
            .duplicates(rng)
            .then(|| left + self.latency(from, to, rng) + self.reorder_delay(rng));
        Some((arrives, duplicate))
    }
}

impl Bandwidth {
    /// Queues a packet and returns the time at which its transmission ends, or `None` if the queue
    /// is full.
    fn enqueue(self, uplink: &mut Uplink, at: u64, bytes: usize) -> Option<u64> {
        let rate = u64::from(self.kbit.max(1));
        let queued_bytes = uplink.free_at.saturating_sub(at) * rate / 8_000;
        if queued_bytes + bytes as u64 > u64::from(self.queue) {
            return None;
        }
        uplink.free_at = uplink.free_at.max(at) + (bytes as u64 * 8_000).div_ceil(rate);
        Some(uplink.free_at)
    }
}

impl Burst {
    /// Advances the two-state model by one packet and returns `true` if that packet is lost.
    fn loses(self, uplink: &mut Uplink, rng: &mut Rng) -> bool {
        if rng.below(if uplink.bad { self.length } else { self.every }) == 0 {
            uplink.bad = !uplink.bad;
        }
        uplink.bad && chance(rng, self.loss_ppm)
    }
}

impl Links {
    /// Returns the delay above the floor that is exceeded with probability `p`, in microseconds.
    pub(super) fn exceeded(&self, p: f64) -> u64 {
        let scale = f64::from(self.spread_us);
        let above = match self.delay {
            Delay::Uniform | Delay::Pairs => scale * (1.0 - p),
            Delay::Regions => regions::MAX_LATENCY as f64 + scale * (1.0 - p),
            Delay::Exponential => -scale * libm::log(p),
            Delay::LogNormal { sigma_permille } => {
                scale * libm::exp(f64::from(sigma_permille) / 1000.0 * deviation(p))
            }
        };
        // Some distributions are unbounded. An hour is longer than any timeout.
        (above.min(3.6e9) + 0.5) as u64
    }
}

/// Returns the value that a standard normal variable exceeds with probability `p`, by bisection to
/// one part in 2^40.
fn deviation(p: f64) -> f64 {
    let mut low = -MAX_DEVIATIONS;
    let mut high = MAX_DEVIATIONS;
    for _ in 0..44 {
        let middle = (low + high) / 2.0;
        if 0.5 * libm::erfc(middle * std::f64::consts::FRAC_1_SQRT_2) > p {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    const N: usize = 200_000;

    /// Samples the latency above the floor between nodes 0 and 1 many times, and sorts the samples.
    fn drawn(links: Links) -> Vec<f64> {
        let (floor, model, mut rng) =
            (u64::from(links.floor_us), LinkModel::new(links), Rng::seeded(1));
        let mut all: Vec<f64> =
            (0..N).map(|_| (model.latency(0, 1, &mut rng) - floor) as f64).collect();
        all.sort_by(f64::total_cmp);
        all
    }

    fn near(seen: f64, expected: f64, within: f64) {
        assert!((seen / expected - 1.0).abs() < within, "got {seen}, expected {expected}");
    }

    fn mean(all: &[f64]) -> f64 {
        all.iter().sum::<f64>() / all.len() as f64
    }

    #[test]
    fn delays_follow_their_distributions() {
        let links = |delay| Links { floor_us: 1_000, spread_us: 20_000, delay, ..Links::default() };
        let uniform = drawn(links(Delay::Uniform));
        near(mean(&uniform), 10_000.0, 0.01);
        assert!(uniform[N - 1] <= 20_000.0);

        let exponential = drawn(links(Delay::Exponential));
        near(mean(&exponential), 20_000.0, 0.01);
        near(exponential[N / 2], 20_000.0 * libm::log(2.0), 0.02);
        near(exponential[N * 999 / 1000], 20_000.0 * libm::log(1000.0), 0.05);

        // The mean of exp(0.5 Z) is exp(0.125), and one in 1,000 is 3.090 deviations out.
        let log_normal = drawn(links(Delay::LogNormal { sigma_permille: 500 }));
        near(mean(&log_normal), 20_000.0 * libm::exp(0.125), 0.01);
        near(log_normal[N / 2], 20_000.0, 0.01);
        near(log_normal[N * 999 / 1000], 20_000.0 * libm::exp(0.5 * 3.090), 0.05);
        near(log_normal[N / 1000], 20_000.0 * libm::exp(-0.5 * 3.090), 0.05);

        let constant = drawn(Links { spread_us: 0, ..links(Delay::Uniform) });
        assert_eq!((constant[0], constant[N - 1]), (0.0, 0.0));
    }

    #[test]
    fn latency_stays_within_bounds() {
        for delay in [
            Delay::Uniform,
            Delay::Exponential,
            Delay::LogNormal { sigma_permille: 1_000 },
            Delay::Regions,
        ] {
            let links = Links { floor_us: 700, spread_us: 5_000, delay, ..Links::default() };
            let model = LinkModel::new(links.clone());
            assert!([0, 1, u64::MAX / 2, u64::MAX].into_iter().all(|bits| {
                let above = if model.quantiles.is_empty() { 0 } else { model.quantile(bits) };
                above <= links.longest().as_micros() as u64 - 700
            }));
            let mut rng = Rng::seeded(2);
            assert!((0..10_000).map(|i| model.latency(i, i + 1, &mut rng)).all(|at| at >= 700));
        }
    }

    #[test]
    fn region_latencies_match_the_matrix() {
        let model = LinkModel::new(Links {
            floor_us: 500,
            spread_us: 0,
            delay: Delay::Regions,
            ..Links::default()
        });
        let node =
            |of: usize| (0..).find(|i| regions::region(*i) == of).expect("a node of each region");
        let (australia, europe) = (node(0), node(1));
        let mut rng = Rng::seeded(1);
        assert_eq!(model.latency(australia, europe, &mut rng), 165_500);
        assert_eq!(model.latency(europe, europe, &mut rng), 2_500);
    }

    /// Gilbert 1960, Elliott 1963: the share of packets in bursts is length / (length + every), and
    /// the mean burst has the configured length.
    #[test]
    fn losses_come_in_bursts() {
        let burst = Burst { loss_ppm: 1_000_000, length: 5, every: 95 };
        let (mut uplink, mut rng) = (Uplink::default(), Rng::seeded(3));
        let lost: Vec<bool> = (0..N).map(|_| burst.loses(&mut uplink, &mut rng)).collect();
        let all = lost.iter().filter(|lost| **lost).count() as f64;
        let bursts = lost.windows(2).filter(|pair| !pair[0] && pair[1]).count() as f64;
        near(all / N as f64, 0.05, 0.1);
        near(all / bursts, 5.0, 0.1);

        let half = Burst { loss_ppm: 500_000, ..burst };
        let (mut uplink, mut rng) = (Uplink::default(), Rng::seeded(4));
        near(
            (0..N).filter(|_| half.loses(&mut uplink, &mut rng)).count() as f64 / N as f64,
            0.025,
            0.12,
        );
    }

    /// At 8 Mbit/s a 1,000-byte packet takes a millisecond. A 3,000-byte queue holds the packet
    /// being sent and two more.
    #[test]
    fn uplink_serialises_packets_and_drops_the_tail() {
        let bandwidth = Bandwidth { kbit: 8_000, queue: 3_000 };
        let mut uplink = Uplink::default();
        let times: Vec<_> = (0..5).map(|_| bandwidth.enqueue(&mut uplink, 0, 1_000)).collect();
        assert_eq!(times, [Some(1_000), Some(2_000), Some(3_000), None, None]);
        assert_eq!(bandwidth.enqueue(&mut uplink, 1_000, 1_000), Some(4_000));
        assert_eq!(bandwidth.enqueue(&mut uplink, 50_000, 1_000), Some(51_000));
    }
}
