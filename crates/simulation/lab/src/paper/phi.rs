//! Phi accrual failure detection: the time to conviction, and mistake rate against detection time
//! on a synthetic trace with the losses that Hayashibara et al. published.

mod silence;
mod stats;
mod trace;

use super::{Paper, Seeds, Verdict};
use crate::plot::{Axis, Curve, Plot, Point, Style};
use bruit_data_structures::ArrivalWindow;
use bruit_proto::Duration;
pub use silence::Silence;
pub use stats::Stats;
pub use trace::Trace;

/// The results of Hayashibara et al. 2004 for a window of 1,000, read from figure 8, as (threshold,
/// mistakes per second).
pub const MISTAKES: [(f64, f64); 8] = [
    (0.5, 0.24),
    (1.0, 0.088),
    (2.0, 0.05),
    (4.0, 0.033),
    (8.0, 0.022),
    (10.0, 0.0125),
    (12.0, 0.0036),
    (16.0, 0.0011),
];
/// The thresholds that the trace was not fitted to. The results at these thresholds are
/// predictions.
const PREDICTED_THRESHOLDS: [f64; 2] = [8.0, 12.0];
/// The thresholds at which the detection time is checked.
const DETECTION_THRESHOLDS: [f64; 3] = [1.0, 8.0, 12.0];
/// The published detection times at thresholds 1, 8 and 12, read from figure 9, in seconds.
pub const DETECTION_TIMES: [f64; 3] = [0.26, 0.30, 0.60];
/// The tolerance, relative to the published value.
const TOLERANCE: f64 = 0.3;
/// The quantiles of the standard normal distribution with tail probabilities 10^-1, 10^-8 and
/// 10^-12.
pub const Z: [f64; 3] = [1.2816, 5.6120, 7.0345];
/// Other window sizes with their published mistakes per second at threshold 1.
const WINDOWS: [(usize, f64); 2] = [(20, 0.82), (10_000, 0.034)];
/// Explains why no trace can reproduce the knee of the published detection time curve.
const LINEARITY_NOTE: &str = "with the normal distribution, a node is convicted after a silence of \
                              mean + z x deviation, where z = 1.28, 5.61, 7.03 at thresholds 1, 8, \
                              12. On any trace, mean detection time is therefore linear in z, and \
                              rises 1.33 times as much from threshold 1 to 12 as from 1 to 8; the \
                              paper shows 8.5 times. The published knee does not follow from the \
                              published formula, so detection at 12 is checked against the value \
                              implied by the published times at 1 and 8";
/// Explains how the trace was built and what its limits are.
const TRACE_NOTE: &str = "the trace is synthetic: the paper gives losses, bursts, inter-arrival \
                          times and round trips, but not the tail of the delays. The tail is \
                          modelled as short queues plus busy periods in which some heartbeats are \
                          late, fitted to the published mistake rates at 0.5, 1, 2, 4, 10 and 16. \
                          The rates at 8 and 12 are predictions";
/// The time for which the nodes gossip before one crashes.
const WARMUP: Duration = Duration::from_secs(600);

/// Checks both variants: Cassandra's exponential distribution on gossiping nodes, and the paper's
/// normal distribution on the trace.
pub fn paper(seeds: Seeds) -> Paper {
    let silence = Silence::measure(WARMUP, seeds.get(1));
    let trace = Trace::published(seeds.get(1));
    let measured = Stats::of(&trace, ArrivalWindow::WINDOW, &MISTAKES.map(|row| row.0));
    let mut verdicts = silence.verdicts().to_vec();
    verdicts.extend(measured.trace_verdicts());
    verdicts.extend(mistakes(&measured));
    verdicts.extend(detection(&measured));
    Paper {
        source: "Hayashibara et al. 2004, figures 8 and 9; Cassandra, FailureDetector",
        verdicts,
        notes: vec![silence.note(), LINEARITY_NOTE.into(), TRACE_NOTE.into(), windows(&trace)],
        plots: vec![plot(&measured)],
        ..Paper::default()
    }
}

/// Checks the measured mistake rates against the published ones.
pub fn mistakes(measured: &Stats) -> impl Iterator<Item = Verdict> {
    MISTAKES.iter().zip(&measured.points).map(|((threshold, rate), (measured, _))| {
        let kind = if PREDICTED_THRESHOLDS.contains(threshold) { "predicted" } else { "fitted" };
        Verdict::near(
            format!("normal, phi {threshold}: mistakes per second, {kind}, published {rate}"),
            *measured,
            *rate,
            TOLERANCE,
        )
        .published(*rate)
    })
}

/// Returns the measured detection times at thresholds 1, 8 and 12.
fn times(measured: &Stats) -> [f64; 3] {
    DETECTION_THRESHOLDS.map(|threshold| {
        let points = MISTAKES.iter().zip(&measured.points);
        points.filter(|(row, _)| row.0 == threshold).map(|(_, point)| point.1).sum()
    })
}

/// Returns the increase from threshold 1 to 12 divided by the increase from threshold 1 to 8.
pub fn rise_ratio([one, eight, twelve]: [f64; 3]) -> f64 {
    (twelve - one) / (eight - one)
}

/// Checks the measured detection times.
pub fn detection(measured: &Stats) -> [Verdict; 4] {
    let times = times(measured);
    let [one, eight, twelve] = DETECTION_TIMES;
    let implied = one + rise_ratio(Z) * (eight - one);
    let time = |i: usize, label: &str, bound| {
        Verdict::near(format!("normal, phi {label}"), times[i], bound, TOLERANCE)
            .published(DETECTION_TIMES[i])
    };
    [
        time(0, &format!("1: detection time, s, published {one}"), one),
        time(1, &format!("8: detection time, s, published {eight}"), eight),
        time(
            2,
            &format!(
                "12: detection time, s, {implied:.3} implied by phi 1 and 8, published {twelve}"
            ),
            implied,
        )
        .not_reproduced(),
        Verdict::near(
            format!(
                "normal: rise in detection time, phi 1 to 12 / phi 1 to 8, published {:.1}",
                rise_ratio(DETECTION_TIMES)
            ),
            rise_ratio(times),
            rise_ratio(Z),
            0.01,
        )
        .published(rise_ratio(DETECTION_TIMES))
        .not_reproduced(),
    ]
}

/// Reproduces figure 8 of the paper.
fn plot(measured: &Stats) -> Plot {
    let thresholds = MISTAKES.iter().map(|row| row.0);
    let bar = |rate: f64| Some([rate * (1.0 - TOLERANCE), rate * (1.0 + TOLERANCE)]);
    let published = MISTAKES.iter().map(|(x, rate)| Point { x: *x, y: *rate, bar: bar(*rate) });
    let measured = thresholds.zip(&measured.points).map(|(threshold, point)| (threshold, point.0));
    Plot {
        title: "Mistake rate with the normal distribution, window 1,000".into(),
        x: Axis::linear("phi threshold"),
        y: Axis::log10("mistakes per second"),
        curves: vec![
            Curve::new("published, within 30 %", Style::Published, 1, published),
            Curve::new("measured on the synthetic trace", Style::Measured, 0, measured),
        ],
    }
}

/// Returns a note with the mistake rates for the other window sizes, which are not checked.
fn windows(trace: &Trace) -> String {
    let stats = WINDOWS.map(|(window, published)| {
        let measured = Stats::of(trace, window, &[1.0]).points[0].0;
        format!("{measured:.3} with a window of {window}, published {published}")
    });
    format!(
        "mistakes per second at threshold 1: {}. The trace has no pattern that only a short \
         window reveals",
        stats.join("; ")
    )
}
