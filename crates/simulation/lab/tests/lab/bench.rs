//! Tests of the simulated benchmarks.

use bruit_lab::bench::Spread;
use bruit_lab::bench::turnover::{Options, Scenario};

#[test]
fn timeout_sorts_last_and_becomes_none() {
    let spread = Spread::of([3.0, f64::INFINITY, 1.0]);
    assert_eq!(spread, Spread { min: Some(1.0), median: Some(3.0), max: None });
    assert_eq!(Spread::of([]), Spread::default());
}

#[test]
fn views_agree_and_removals_stay_small_while_agents_are_replaced() {
    let options = Options { nodes: 4, instances: 20, seed: 1, links: Default::default() };
    let mut cluster = Scenario::new(&options);
    for _ in 0..20 {
        cluster.replace_one();
    }
    let sample = cluster.sample();
    assert!(sample.views_agree, "{sample:?}");
    assert!(sample.removal.bytes < sample.addition.bytes * 1.5, "{sample:?}");
}
