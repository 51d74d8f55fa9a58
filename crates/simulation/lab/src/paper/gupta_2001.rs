//! Gupta, Chandra, Goldszmidt 2001: SWIM's message load relative to the lower bound for any failure
//! detector.

use super::swim_false_positives::{failure_probability, probe_only_config};
use super::{Paper, Runner, Seeds, Verdict};
use crate::members::solo;
use bruit_sim::Solo;
use bruit_swim::Swim;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of protocol periods for which a group is measured.
const MAX_PERIODS: u32 = 100;
/// The group sizes.
pub const SIZES: [u32; 3] = [100, 1_000, 10_000];
/// The number of probes measured per group size.
pub const PROBES: u32 = 1_000_000;
/// The relative tolerance of the load.
const TOLERANCE: f64 = 0.03;

/// A requirement (the packet loss rate p and the maximum mistake probability PM of a probe) with
/// its published lower bound.
pub struct Row {
    loss: f64,
    /// The maximum probability that a probe of a live member fails (PM).
    pub mistakes: f64,
    published: f64,
}

/// The requirements that [`paper`] measures.
pub const ROWS: [Row; 4] = [
    Row { loss: 0.05, mistakes: 1e-3, published: 2.3 },
    Row { loss: 0.05, mistakes: 1e-6, published: 4.6 },
    Row { loss: 0.01, mistakes: 1e-6, published: 3.0 },
    Row { loss: 0.01, mistakes: 1e-9, published: 4.5 },
];

impl Row {
    /// Returns the lower bound on the messages that a member sends within one detection time: the m
    /// for which `p^m` equals PM.
    fn lower_bound(&self) -> f64 {
        libm::log(self.mistakes) / libm::log(self.loss)
    }

    /// Returns the smallest number of indirect probe helpers that keeps the mistake probability
    /// within PM.
    pub fn helpers(&self) -> u32 {
        (0..u32::MAX)
            .find(|k| failure_probability(1.0 - self.loss, *k) <= self.mistakes)
            .expect("each helper lowers the mistake probability")
    }

    /// Returns the expected messages per member per period: a ping and its ack and, if either is
    /// lost, four messages per helper. Each message is sent only if the previous one arrived.
    fn load(&self) -> f64 {
        let q = 1.0 - self.loss;
        1.0 + q + (1.0 - q * q) * f64::from(self.helpers()) * (1.0 + q + q * q + q * q * q)
    }

    /// Returns `load` relative to the lower bound, given that a detection takes e/(e-1) periods.
    fn load_ratio(&self, load: f64) -> f64 {
        let e = libm::exp(1.0);
        load * e / (e - 1.0) / self.lower_bound()
    }
}

/// The rates measured in a group without failures, per member per period.
struct Measured {
    /// Messages sent.
    load: f64,
    /// Failed probes of healthy members.
    mistakes: f64,
}

/// Measures `probes` probes in groups of `n` members. Each group runs so briefly that no member is
/// wrongly declared dead.
fn measure(row: &Row, n: u32, probes: u32, seeds: Seeds) -> Measured {
    let periods = (probes / n).min(MAX_PERIODS);
    let groups = probes / n / periods;
    let mut sent = 0;
    let mut failed = 0;
    for group in 0..groups {
        let mut solo = solo(n, seeds.get(group.into()), probe_only_config(row.helpers()));
        solo.set_loss((row.loss * 1e6 + 0.5) as u32);
        solo.run(2 * PERIOD);
        solo.measure_bytes();
        let mistakes = |solo: &Solo<Swim>| {
            solo.protocols().map(|swim| swim.counters().probes_failed).sum::<u64>()
        };
        let before = mistakes(&solo);
        solo.run(periods * PERIOD);
        sent += solo.sent_traffic().packets;
        failed += mistakes(&solo) - before;
    }
    let member_periods = f64::from(groups) * f64::from(n) * f64::from(periods);
    Measured { load: sent as f64 / member_periods, mistakes: failed as f64 / member_periods }
}

/// Measures `probes` probes for each requirement and each group size.
pub fn paper(sizes: &[u32], probes: u32, runner: &Runner<'_>) -> Paper {
    let seeds = runner.seeds;
    let cases: Vec<(&Row, u32)> =
        ROWS.iter().flat_map(|row| sizes.iter().map(move |n| (row, *n))).collect();
    runner.plan(cases.len() as u64);
    let measured = runner.map(&cases, |(row, n)| measure(row, *n, probes, seeds));
    let source = "Gupta, Chandra, Goldszmidt 2001: a member needs m messages per detection time \
                  for a mistake probability PM, p^m <= PM";
    let verdicts = ROWS.iter().zip(measured.chunks(sizes.len()));
    Paper {
        source,
        verdicts: verdicts
            .flat_map(|(row, measured)| verdicts_of(row, sizes, measured, probes))
            .collect(),
        notes: NOTES.map(Into::into).to_vec(),
        ..Paper::default()
    }
}

fn verdicts_of(row: &Row, sizes: &[u32], measured: &[Measured], probes: u32) -> Vec<Verdict> {
    let name = format!("p={:.0} % PM={:.0e}", 100.0 * row.loss, row.mistakes);
    let mut verdicts = vec![
        Verdict::near(
            format!("{name}: lower bound, messages per member"),
            row.lower_bound(),
            row.published,
            TOLERANCE,
        )
        .published(row.published),
    ];
    for (n, measured) in sizes.iter().zip(measured) {
        let label = format!("{name}: {n} members, {} helpers", row.helpers());
        let claim =
            format!("{label}: load / lower bound, at {:.2} messages per period", measured.load);
        verdicts.push(Verdict::near(
            claim,
            row.load_ratio(measured.load),
            row.load_ratio(row.load()),
            TOLERANCE,
        ));
        let slack = 4.0 * (row.mistakes / f64::from(probes)).sqrt();
        let claim = format!("{label}: mistake rate in {probes} probes");
        verdicts
            .push(Verdict::range(claim, measured.mistakes, 0.0, row.mistakes + slack).percentage());
    }
    verdicts
}

const NOTES: [&str; 2] = [
    "SWIM as published, with the fewest helpers that keep a probe's mistake probability within \
     PM; a detection takes e/(e-1) periods. Bounds are centred on 1 + q + (1-q^2) k (1+q+q^2+q^3) \
     messages per period, for packets that arrive with probability q",
    "the lower bound assumes that all m messages are always sent. SWIM uses helpers only after a \
     direct ping fails, so its expected load can be below the bound; its worst case is 2 + 4k \
     messages per period",
];
