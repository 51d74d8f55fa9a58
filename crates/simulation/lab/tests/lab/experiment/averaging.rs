//! Experiments with the gossip averaging protocols.

use super::*;

const ALL: [&str; 3] = ["push-sum", "push-pull-averaging", "flow-updating"];

/// With 300 values from 0 to 100, the initial error is 58%, and it shrinks by a constant factor
/// per cycle.
#[test]
fn run_ends_when_all_estimates_are_within_tolerance() {
    for latency in [None, Some(Latency::default())] {
        for name in ALL {
            let (rounds, outcome) = rounds(name, &Experiment { latency, ..FAULT_FREE });
            assert!(
                outcome.over && outcome.residue == 0.0 && (8..=20).contains(&outcome.cycles),
                "{name}: {outcome:?}"
            );
            assert!(
                outcome.last > outcome.cycles as f64 - 1.0 && outcome.t99.is_some(),
                "{name}: {outcome:?}"
            );
            let errors: Vec<f64> = rounds.iter().filter_map(|round| round.error).collect();
            assert!(
                errors.windows(2).all(|pair| pair[1] < pair[0]) && errors[0] < 0.58,
                "{name}: {errors:?}"
            );
            assert!(
                outcome.error == errors.last().copied() && outcome.error < Some(0.01),
                "{name}: {outcome:?}"
            );
        }
    }
}

#[test]
fn only_flow_updating_converges_under_loss() {
    let lossy = Experiment { loss_ppm: 200_000, horizon: 300, ..FAULT_FREE };
    let outcomes = ALL.map(|name| rounds(&format!("{name}:accuracy=0.01%"), &lossy).1);
    assert_eq!(outcomes.map(|outcome| outcome.over), [false, false, true], "{outcomes:?}");
}

/// The target is the average over the surviving nodes.
#[test]
fn only_flow_updating_converges_after_crashes() {
    let crash = Some("50%@5".parse().expect("valid crash"));
    for latency in [None, Some(Latency::default())] {
        let world = Experiment { crash, latency, horizon: 300, ..FAULT_FREE };
        let outcomes = ALL.map(|name| rounds(&format!("{name}:accuracy=0.1%"), &world).1);
        assert_eq!(outcomes.map(|outcome| outcome.over), [false, false, true], "{outcomes:?}");
    }
}

#[test]
fn estimates_converge_after_a_partition_heals() {
    let cut = Some(Partition { from: 1, to: 31 });
    for name in ["push-pull-averaging", "flow-updating"] {
        let (rounds, outcome) =
            rounds(&format!("{name}:accuracy=0.1%"), &Experiment { cut, ..FAULT_FREE });
        assert!(rounds[29].informed() == 0 && outcome.over, "{name}: {outcome:?}");
    }
}

#[test]
fn run_with_churn_lasts_until_the_horizon() {
    for latency in [None, Some(Latency::default())] {
        for name in ALL {
            let (rounds, outcome) =
                rounds(name, &Experiment { churn_ppm: 10_000, horizon: 60, latency, ..FAULT_FREE });
            assert!(
                rounds.len() == 60 && rounds.iter().all(|round| round.live() == 300),
                "{name}: {outcome:?}"
            );
            assert!(outcome.error > Some(0.01) && outcome.error < Some(0.5), "{name}: {outcome:?}");
        }
    }
}
