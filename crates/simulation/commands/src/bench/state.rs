//! `bruit bench state`: measures the traffic and propagation time of endpoint state.

use super::bound::{self, Bound};
use super::{spreads, state_sockets};
use crate::cli::{Format, StateDetector, StateOptions};
use crate::output::{self, progress};
use anyhow::Result;
use bruit_lab::bench::state::{self as lab, Figures, Options, Setting};
use bruit_lab::bench::state_with_swim;
use std::process::ExitCode;

/// Larger clusters measure only the default configuration unless `--alone` is given, because run
/// time is quadratic in their size.
const LARGE_CLUSTER: u32 = 1_000;
/// The cluster size to which the bounds on traffic and latency apply.
const REFERENCE_CLUSTER: u32 = 64;
/// The bound on the packet size in bytes, for any cluster size.
const MAX_PACKET_BYTES: f64 = 1_200.0;

/// Runs `bench state`. Exits 1 if a bound is exceeded.
pub(crate) fn state(options: &StateOptions, format: Format) -> Result<ExitCode> {
    let alone = match (&options.alone[..], options.detector) {
        // Without heartbeats there are no periodic rounds, so the number of peers per round has no
        // effect.
        ([], StateDetector::Swim) => vec![1],
        ([], StateDetector::Phi) if options.nodes <= LARGE_CLUSTER => vec![1, 2, 3],
        (given, _) => given.to_vec(),
    };
    let figures = if options.simulated {
        in_simulator(options, alone)
    } else {
        state_sockets::measure(options, &alone)?
    };
    let bounds: Vec<Bound> = figures
        .settings
        .iter()
        .flat_map(|setting| bounds(figures.nodes, options.detector, setting))
        .collect();
    Ok(bound::report_with_bounds(format, &figures, &bounds, || print(&figures)))
}

fn in_simulator(options: &StateOptions, alone: Vec<u32>) -> Figures {
    let StateOptions { nodes, trials, seed, detector, .. } = *options;
    let steps = match detector {
        StateDetector::Phi => lab::STEPS * (1 + alone.len() as u64),
        StateDetector::Swim => state_with_swim::STEPS + 1 + alone.len() as u64,
    };
    let bar = progress(steps * u64::from(trials), "steps");
    let step = |name| super::step(&bar, name);
    let options = Options { nodes, trials, seed, threads: output::threads(), alone };
    match detector {
        StateDetector::Phi => lab::measure(&options, &step),
        StateDetector::Swim => state_with_swim::measure(&options, &step),
    }
}

fn describe(setting: &Setting) -> String {
    if setting.spread {
        "with push".into()
    } else {
        format!("without push, {} live peers per round", setting.live)
    }
}

/// Returns the bounds that apply to a configuration.
fn bounds(nodes: u32, detector: StateDetector, setting: &Setting) -> Vec<Bound> {
    let bound = |name: &str, seen, at_most| {
        Bound::new(format!("{name}, {}", describe(setting)), seen, at_most)
    };
    let mut bounds =
        vec![bound("largest packet in bytes", setting.largest_packet.max, MAX_PACKET_BYTES)];
    if nodes != REFERENCE_CLUSTER {
        return bounds;
    }
    match (detector, setting.idle_added_bytes_per_node_s) {
        (StateDetector::Swim, Some(added)) if setting.spread => {
            bounds.push(bound("idle bytes/node/s on top of SWIM", added.median, 20.0));
        }
        (StateDetector::Phi, _) if setting.spread => {
            bounds.push(bound("idle bytes/node/s", setting.idle_bytes_per_node_s.median, 2_000.0));
        }
        _ => {}
    }
    let median = match (setting.spread, detector, setting.live) {
        (true, ..) => Some(100.0),
        (false, StateDetector::Phi, live) => {
            [4_500.0, 2_500.0, 1_600.0].get(live as usize - 1).copied()
        }
        (false, StateDetector::Swim, _) => None,
    };
    if let Some(median) = median {
        bounds.push(bound(
            "median time for a value to reach all nodes, ms",
            setting.set_all_ms.median,
            median,
        ));
    }
    bounds
}

fn print(Figures { nodes, trials, settings }: &Figures) {
    for setting in settings {
        spreads(&format!("{nodes} nodes, {}, {trials} trials", describe(setting)), setting).print();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_lab::bench::Spread;

    fn of(value: f64) -> Spread {
        Spread::of([value])
    }

    /// Asserts that `setting` exceeds exactly `missed` bounds.
    fn check(nodes: u32, detector: StateDetector, setting: &Setting, missed: usize) {
        let bounds = bounds(nodes, detector, setting);
        assert_eq!(bounds.iter().filter(|bound| !bound.kept).count(), missed, "{bounds:?}");
    }

    #[test]
    fn excessive_or_missing_measurement_fails_its_bound() {
        let passing = Setting {
            live: 1,
            spread: true,
            idle_bytes_per_node_s: of(1_900.0),
            set_all_ms: of(90.0),
            largest_packet: of(1_200.0),
            ..Setting::default()
        };
        check(64, StateDetector::Phi, &passing, 0);
        check(
            64,
            StateDetector::Phi,
            &Setting { set_all_ms: of(f64::INFINITY), ..passing.clone() },
            1,
        );
        check(
            64,
            StateDetector::Phi,
            &Setting { idle_bytes_per_node_s: of(2_001.0), ..passing.clone() },
            1,
        );
        check(
            64,
            StateDetector::Phi,
            &Setting { spread: false, live: 2, set_all_ms: of(2_600.0), ..passing.clone() },
            1,
        );
        let added = Setting { idle_added_bytes_per_node_s: Some(of(21.0)), ..passing.clone() };
        check(64, StateDetector::Swim, &added, 1);
        check(5_000, StateDetector::Phi, &Setting { set_all_ms: of(900.0), ..passing.clone() }, 0);
        check(5_000, StateDetector::Phi, &Setting { largest_packet: of(1_201.0), ..passing }, 1);
    }
}
