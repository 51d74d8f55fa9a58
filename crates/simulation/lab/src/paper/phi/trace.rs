use bruit_proto::Rng;

/// The number of heartbeats sent in the published week-long trace from EPFL to JAIST.
pub(super) const SENT: u32 = 5_845_712;
/// The number of heartbeats lost.
const LOST: u32 = 23_191;
/// The number of loss bursts.
const BURSTS: u32 = 814;
/// The lengths of the five longest bursts, the only ones that are published.
const LONGEST_BURSTS: [u32; 5] = [1_093, 819, 621, 503, 495];
/// The mean length of the other bursts: (23,191 - 3,531) / 809 heartbeats.
const BURST_MEAN: f64 = 24.30;
/// The sigma of the log-normal distribution of burst lengths. 1.8 fits both the five longest of 814
/// bursts and the standard deviation of 104.1 ms of the inter-arrival times, which implies
/// sum((length + 1)^2) = 5.9 million over all bursts.
const BURST_SIGMA: f64 = 1.8;
/// The mean and the standard deviation of the sender's interval, in ms.
const INTERVAL: (f64, f64) = (103.5, 0.19);
// The one-way delay, in ms, is half of the published round trip: minimum 270.2, mean 283.3. Both
// directions contribute equally to the round trip's standard deviation of 27.3.
const DELAY_MIN: f64 = 135.1;
const DELAY_MEAN: f64 = 141.65;
const DELAY_DEVIATION: f64 = 19.3;
// Round trips vary much more than inter-arrival times, so the base delay must change slowly: it is
// constant for an hour of heartbeats. One hour in ten at 64 ms above the minimum gives the
// published mean (135.1 + 6.4) and standard deviation (64 x 0.3).
const HEARTBEATS_PER_HOUR: u32 = 34_783;
const HIGH_DELAY_EVERY: u32 = 10;
const HIGH_DELAY_MS: f64 = 64.0;

// The remaining parameters are not published. They were fitted to the mistake rates at thresholds
// 0.5, 1, 2, 4, 10 and 16.

/// The fraction of heartbeats that wait in a short queue, and the mean of the exponentially
/// distributed wait in ms. These determine the mistake rates at thresholds 0.5 and 1.
const QUEUED: (f64, f64) = (0.066, 0.44);
/// The fraction of the time in which the link is busy. Busy periods make the detector's windows
/// differ from each other.
const BUSY_FRACTION: f64 = 0.48;
/// The mean length of a busy period, in heartbeats (17 minutes).
const BUSY_PERIOD: f64 = 10_000.0;
/// The median fraction of late heartbeats in a busy period. Each period draws its fraction from a
/// log-normal distribution.
///
/// More late heartbeats raise a window's standard deviation, so each one stands out less. This
/// fraction therefore determines the mistake rates at thresholds 2 to 12.
const LATE_MEDIAN: f64 = 0.0085;
const LATE_SIGMA: f64 = 0.99;
/// The mean and the standard deviation of a late heartbeat's extra delay, in ms. The delay is
/// normally distributed and models a queue that always fills to the same length. The mean hardly
/// matters, because phi is measured in standard deviations.
const SPIKE: (f64, f64) = (6.8, 0.4);

/// A synthetic heartbeat trace.
#[derive(Clone, Debug)]
pub struct Trace {
    /// The arrival times in ms, in ascending order.
    pub(super) arrivals: Vec<f64>,
    /// The mean and the standard deviation of the one-way delay, in ms.
    pub(super) delay: (f64, f64),
}

// The published statistics of the trace.
pub(super) const PUBLISHED_LOSS: f64 = LOST as f64 / SENT as f64;
pub(super) const PUBLISHED_MEAN: f64 = 103.9;
pub(super) const PUBLISHED_DEVIATION: f64 = 104.1;
pub(super) const PUBLISHED_DELAY: (f64, f64) = (DELAY_MEAN, DELAY_DEVIATION);

impl Trace {
    /// Generates a trace with the published bursts, intervals and delay moments.
    pub fn published(seed: u64) -> Trace {
        let mut rng = Rng::seeded(seed);
        let lost = losses(&mut rng);
        let mut link = Link::default();
        let mut arrivals = Vec::new();
        let mut at = 0.0;
        let mut latest = 0.0f64;
        let mut sum = 0.0;
        let mut squares = 0.0;
        for (i, lost) in (0..).zip(lost) {
            let high = i / HEARTBEATS_PER_HOUR % HIGH_DELAY_EVERY == HIGH_DELAY_EVERY - 1;
            at += INTERVAL.0 + INTERVAL.1 * normal(&mut rng);
            let delay = DELAY_MIN + if high { HIGH_DELAY_MS } else { 0.0 } + link.delay(&mut rng);
            sum += delay;
            squares += delay * delay;
            if !lost {
                // The link is FIFO: a heartbeat that catches up with a late one waits behind it.
                latest = latest.max(at + delay);
                arrivals.push(latest);
            }
        }
        let mean = sum / f64::from(SENT);
        Trace { arrivals, delay: (mean, (squares / f64::from(SENT) - mean * mean).sqrt()) }
    }
}

/// A link that alternates between quiet and busy periods.
#[derive(Default)]
struct Link {
    /// The fraction of heartbeats that are late, or `None` in a quiet period.
    busy: Option<f64>,
}

impl Link {
    /// Returns the delay of the next heartbeat on top of the base delay, in ms.
    fn delay(&mut self, rng: &mut Rng) -> f64 {
        let switch_probability = if self.busy.is_some() {
            1.0 / BUSY_PERIOD
        } else {
            BUSY_FRACTION / (1.0 - BUSY_FRACTION) / BUSY_PERIOD
        };
        if unit(rng) < switch_probability {
            let shares = LogNormal { median: LATE_MEDIAN, sigma: LATE_SIGMA };
            self.busy = if self.busy.is_some() { None } else { Some(shares.draw(rng)) };
        }
        let queued = if unit(rng) < QUEUED.0 { -QUEUED.1 * libm::log(unit(rng)) } else { 0.0 };
        let spike = self.busy.is_some_and(|share| unit(rng) < share);
        queued + if spike { SPIKE.0 + SPIKE.1 * normal(rng) } else { 0.0 }
    }
}

/// Places the loss bursts at random positions and returns, for each heartbeat, whether it is lost.
fn losses(rng: &mut Rng) -> Vec<bool> {
    let shortest_published = f64::from(LONGEST_BURSTS[LONGEST_BURSTS.len() - 1]);
    let length = LogNormal {
        median: BURST_MEAN * libm::exp(-BURST_SIGMA * BURST_SIGMA / 2.0),
        sigma: BURST_SIGMA,
    };
    let drawn: Vec<f64> = (LONGEST_BURSTS.len() as u32..BURSTS)
        .map(|_| length.draw(rng).clamp(1.0, shortest_published))
        .collect();
    // Clamping shifts the mean, so scale the lengths back to the published mean.
    let stretch = BURST_MEAN * drawn.len() as f64 / drawn.iter().sum::<f64>();
    let others =
        drawn.iter().map(|length| (length * stretch).round().clamp(1.0, shortest_published) as u32);
    let lengths: Vec<u32> = others.chain(LONGEST_BURSTS).collect();
    let mut lost = vec![false; SENT as usize];
    for length in lengths {
        let from = rng.below(SENT - length) as usize;
        lost[from..from + length as usize].fill(true);
    }
    lost
}

/// A log-normal distribution, given by its median and the standard deviation of its logarithm. It
/// is skewed, like outages and load.
struct LogNormal {
    median: f64,
    sigma: f64,
}

impl LogNormal {
    fn draw(&self, rng: &mut Rng) -> f64 {
        self.median * libm::exp(self.sigma * normal(rng))
    }
}

/// Returns a standard normal sample, using the Box-Muller transform.
fn normal(rng: &mut Rng) -> f64 {
    let a = unit(rng);
    let b = unit(rng);
    (-2.0 * libm::log(a)).sqrt() * libm::cos(std::f64::consts::TAU * b)
}

/// Returns a uniform sample from the open interval (0, 1).
fn unit(rng: &mut Rng) -> f64 {
    ((rng.bits() >> 11) as f64 + 0.5) / (1u64 << 53) as f64
}
