//! The adaptive horizon.

use bruit_lab::experiment::{Experiment, Horizon, Outcome, Runnable, Setup, run};

/// Runs `setup` with an adaptive horizon, and checks that a fixed one reproduces the run.
fn adaptive(setup: &str, options: &[(&str, &str)]) -> Outcome {
    let setup: Setup = setup.parse().expect("a valid setup");
    let mut experiment = Experiment::new(20, 1);
    for (key, value) in options {
        assert_eq!(experiment.set(key, value), Ok(true));
    }
    let runnable = Runnable::new(&setup, &experiment).expect("a valid experiment");
    let outcome = Horizon::Adaptive.run(&runnable, &setup, &experiment, |_, _| {});
    assert_eq!(run(&setup, &experiment.lasting(outcome.cycles), |_| {}), Ok(outcome), "{setup}");
    outcome
}

#[test]
fn slow_runs_continue_until_they_finish() {
    for (setup, options) in [
        ("direct-mail:burst=1", &[("nodes", "1100")][..]),
        ("direct-mail:burst=1", &[("nodes", "1100"), ("latency", "50ms")]),
        ("direct-mail:known=10%,sync-every=900", &[]),
        ("push:k=8,rumor-every=600", &[]),
        ("tree:repair=ack,every=1200", &[("loss", "20")]),
        ("anti-entropy", &[("cut", "1..1800")]),
        ("anti-entropy:exchange=push", &[("loss", "80"), ("horizon", "5")]),
    ] {
        let outcome = adaptive(setup, options);
        assert!(outcome.over && outcome.residue == 0.0, "{setup}: {outcome:?}");
    }
}

#[test]
fn runs_without_progress_end_at_the_horizon() {
    for (setup, option, over) in [
        ("anti-entropy", ("loss", "100"), false),
        ("anti-entropy", ("cut", "1..1000000"), false),
        ("push-sum:accuracy=0.0001%", ("loss", "20"), false),
        ("push", ("churn", "1"), true),
    ] {
        let outcome = adaptive(setup, &[option]);
        assert_eq!((outcome.cycles, outcome.over), (1000, over), "{setup}");
    }
}
