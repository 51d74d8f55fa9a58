use super::trace::{
    PUBLISHED_DELAY, PUBLISHED_DEVIATION, PUBLISHED_LOSS, PUBLISHED_MEAN, SENT, Trace,
};
use crate::paper::Verdict;
use bruit_data_structures::ArrivalWindow;
use bruit_proto::{Duration, Time};

/// The relative tolerance between the moments of the trace and the published ones.
const TOLERANCE: f64 = 0.1;
/// The detection time is sampled once per this many arrivals.
const SAMPLE_EVERY: usize = 500;
/// The upper limit of the search for the convicting silence, in microseconds: about a quarter of an
/// hour, ten times the longest burst.
const MAX_SILENCE_US: u64 = 1 << 30;

/// The results of running the detector with the normal distribution over a trace.
#[derive(Clone, Debug)]
pub struct Stats {
    lost: f64,
    mean: f64,
    deviation: f64,
    delay: (f64, f64),
    /// For each threshold, the mistakes per second and the detection time in seconds. The detection
    /// time is the mean one-way delay plus the mean silence that convicts.
    pub points: Vec<(f64, f64)>,
}

impl Stats {
    /// Runs the detector over `trace`. Every interval enters the window, including outages.
    /// Counting starts when the window is full.
    pub fn of(trace: &Trace, window: usize, thresholds: &[f64]) -> Stats {
        let mut mistakes = vec![0u32; thresholds.len()];
        let mut silences = vec![0u64; thresholds.len()];
        let mut samples = 0u64;
        let mut arrivals = ArrivalWindow::new(window);
        let mut began = Time::ZERO;
        for (i, at) in trace.arrivals.iter().enumerate() {
            let now = Time((at * 1_000.0) as u64);
            let full = arrivals.is_full();
            if full {
                let phi = arrivals.phi_normal(now);
                for (mistakes, threshold) in mistakes.iter_mut().zip(thresholds) {
                    *mistakes += u32::from(phi > *threshold);
                }
            }
            arrivals.record(now, Duration::from_micros(103_500), Duration::MAX);
            if !full {
                began = now;
            } else if i % SAMPLE_EVERY == 0 {
                samples += 1;
                for (silence, threshold) in silences.iter_mut().zip(thresholds) {
                    *silence += silence_to_convict(&arrivals, now, *threshold);
                }
            }
        }
        let last = trace.arrivals.last().copied().unwrap_or(0.0);
        let seconds = last / 1_000.0 - began.0 as f64 / 1e6;
        let rates = mistakes.into_iter().map(|mistakes| f64::from(mistakes) / seconds);
        let times = silences
            .into_iter()
            .map(|silence| trace.delay.0 / 1_000.0 + silence as f64 / samples as f64 / 1e6);
        let points = rates.zip(times).collect();
        let (mean, deviation) = moments(&trace.arrivals);
        let lost = 1.0 - trace.arrivals.len() as f64 / f64::from(SENT);
        Stats { lost, mean, deviation, delay: trace.delay, points }
    }

    /// Checks that the statistics of the trace match the published ones.
    pub fn trace_verdicts(&self) -> [Verdict; 5] {
        [
            Verdict::near(
                "trace: loss rate, published .40 %",
                self.lost,
                PUBLISHED_LOSS,
                TOLERANCE,
            )
            .published(PUBLISHED_LOSS)
            .percentage(),
            Verdict::near(
                "trace: mean inter-arrival time, ms, published 103.9",
                self.mean,
                PUBLISHED_MEAN,
                TOLERANCE,
            )
            .published(PUBLISHED_MEAN),
            Verdict::near(
                "trace: std. dev. of inter-arrival time, ms, published 104.1",
                self.deviation,
                PUBLISHED_DEVIATION,
                TOLERANCE,
            )
            .published(PUBLISHED_DEVIATION),
            Verdict::near(
                "trace: mean one-way delay, ms, published 141.65",
                self.delay.0,
                PUBLISHED_DELAY.0,
                TOLERANCE,
            )
            .published(PUBLISHED_DELAY.0),
            Verdict::near(
                "trace: std. dev. of delay, ms, published 19.3",
                self.delay.1,
                PUBLISHED_DELAY.1,
                TOLERANCE,
            )
            .published(PUBLISHED_DELAY.1),
        ]
    }
}

/// Returns the time after `last` at which phi exceeds `threshold`, in microseconds.
fn silence_to_convict(arrivals: &ArrivalWindow, last: Time, threshold: f64) -> u64 {
    let mut low = 0;
    let mut high = MAX_SILENCE_US;
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if arrivals.phi_normal(Time(last.0 + middle)) > threshold {
            high = middle
        } else {
            low = middle
        }
    }
    high
}

/// Returns the mean and the standard deviation of the inter-arrival times.
fn moments(arrivals: &[f64]) -> (f64, f64) {
    let gaps = arrivals.windows(2).map(|pair| pair[1] - pair[0]);
    let n = gaps.len() as f64;
    let (sum, squares) =
        gaps.fold((0.0, 0.0), |(sum, squares), gap| (sum + gap, squares + gap * gap));
    let mean = sum / n;
    (mean, (squares / n - mean * mean).max(0.0).sqrt())
}
