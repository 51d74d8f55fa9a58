use super::Claim;
use super::rumor::E_OVER_E_MINUS_1;
use super::swim::joined;
use crate::paper::{Mean, Verdict};
use bruit_cluster::{Cluster, id};
use bruit_sim::Links;
use bruit_stacks::Event;
use std::time::Duration;

/// The packet loss rate of every link.
const LOSS: f64 = 0.2;
const LOSS_PPM: u32 = 200_000;
/// The default number of helpers for an indirect ping.
const HELPERS: f64 = 3.0;
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The load, mistake rate and detection time of a cluster under packet loss.
#[derive(Clone, Copy, Debug, Default)]
struct Measured {
    /// Packets sent per member per second.
    load: f64,
    /// Failed probes of live members, per member per second.
    mistakes: f64,
    /// Seconds from a crash to its first suspicion.
    detection: f64,
}

/// Measures load and mistakes for `quiet` without failures, then times `crashes` consecutive
/// crashes.
fn measure(n: u32, quiet: Duration, crashes: u32, seed: u64) -> Option<Measured> {
    let mut cluster = joined(n, seed)?;
    cluster.set_links(Links { loss_ppm: LOSS_PPM, ..Links::default() });
    cluster.run(Duration::from_secs(10));
    let failed =
        |w: &Cluster| (0..n).map(|i| w.protocol(i).swim().counters().probes_failed).sum::<u64>();
    let before = (cluster.total_traffic().packets, failed(&cluster));
    cluster.run(quiet);
    let per_member_second = |count: u64| count as f64 / f64::from(n) / quiet.as_secs_f64();
    let load = per_member_second(cluster.total_traffic().packets - before.0);
    let mistakes = per_member_second(failed(&cluster) - before.1);
    let mut detection = Mean::default();
    for victim in n - crashes..n {
        cluster.take_events();
        cluster.kill(victim);
        let suspects = |event: &Event| {
            matches!(
                event,
                Event::Suspected { peer, .. } if *peer == id(victim)
            )
        };
        let took = cluster.run_until(DETECTION_TIMEOUT, |w| {
            w.take_events().iter().any(|entry| suspects(&entry.event))
        })?;
        detection.add(took.as_secs_f64());
        cluster.run(Duration::from_secs(10));
    }
    Some(Measured { load, mistakes, detection: detection.mean() })
}

/// Returns the analytical load of SWIM without suspicion, relative to the lower bound.
///
/// The first ping comes after e/(e-1) periods. Each period has a ping and its ack and, if those
/// fail, four messages per helper. A mistake occurs when the direct path and all indirect paths
/// fail.
fn analytical_ratio() -> f64 {
    let path_failure = |messages: i32| 1.0 - libm::pow(1.0 - LOSS, f64::from(messages));
    let load = 2.0 + 4.0 * HELPERS * path_failure(2);
    let mistake = path_failure(2) * libm::pow(path_failure(4), HELPERS);
    let mistakes = 1.0 - libm::exp(-mistake);
    load_ratio(Measured { load, mistakes, detection: E_OVER_E_MINUS_1 })
}

/// Returns the load relative to the lower bound of Gupta, Chandra, Goldszmidt 2001. For a detection
/// time T, a mistake probability PM per T and a loss rate p, a member must send m messages per T
/// such that p^m is at most PM.
fn load_ratio(measured: Measured) -> f64 {
    let lower_bound = libm::log(measured.mistakes * measured.detection) / libm::log(LOSS);
    measured.load * measured.detection / lower_bound
}

pub(super) const OPTIMUM: Claim = Claim {
    name: "swim-optimum",
    about: "SWIM",
    claim: "at any cluster size, the load is within a constant factor of the lower bound p^m <= \
            PM (Gupta, Chandra, Goldszmidt 2001)",
    command: "bruit lab article swim-optimum",
    measure: |effort| {
        let quiet = Duration::from_secs(effort.quick_or_full(120, 1200));
        let crashes = effort.quick_or_full(4, 16);
        let sizes: &[u32] = effort.quick_or_full(&[16, 48], &[32, 64, 128, 256]);
        let measured = effort.runner().map(sizes, |n| measure(*n, quiet, crashes, effort.seed()));
        let verdict = |(n, measured): (&u32, Option<Measured>)| {
            let ratio = measured.map_or(f64::NAN, load_ratio);
            let values = measured.unwrap_or_default();
            let claim = format!(
                "{n} members, 20 % loss: load / lower bound ({:.1} packets/s, {:.1} s, PM {:.4})",
                values.load,
                values.detection,
                values.mistakes * values.detection
            );
            Verdict::range(claim, ratio, 1.0, analytical_ratio())
        };
        sizes.iter().zip(measured).map(verdict).collect()
    },
};
