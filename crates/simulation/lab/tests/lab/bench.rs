//! The simulated benchmarks stay within their performance bounds.

mod aggregate {

    use bruit_lab::bench::aggregate::*;
    use bruit_proto::Duration;

    #[test]
    fn query_result_is_exact_with_and_without_loss() {
        for seed in 0..5 {
            let ((fast, exact), (slow, lossy)) = (once(seed, 0), once(seed, LOSS_PPM));
            assert!(
                exact && lossy && fast < Duration::from_millis(40) && slow < Duration::from_secs(2),
                "{fast:?}, {slow:?}"
            );
        }
        let bytes = kept(64, 1);
        assert!(bytes > 0.0 && bytes <= 120.0, "{bytes}");
    }
}

mod state_with_swim {
    use bruit_lab::bench::state::Options as StateOptions;
    use bruit_lab::bench::state_with_swim::*;

    /// Checks the performance bounds for 64 nodes.
    #[test]
    fn endpoint_state_adds_little_traffic_and_spreads_quickly() {
        let figures = measure(&StateOptions { alone: vec![1], ..StateOptions::default() }, &|_| {});
        let [with, alone] = &figures.settings[..] else { panic!("expected two settings") };
        let added = with.idle_added_bytes_per_node_s.as_ref().and_then(|added| added.median);
        assert!(added.is_some_and(|added| added > 0.0 && added <= 20.0), "{with:?}");
        assert!(with.set_all_ms.median.is_some_and(|ms| ms > 0.0 && ms <= 100.0), "{with:?}");
        assert!(alone.set_all_ms.median > with.set_all_ms.median, "{alone:?}");
        assert!(with.largest_packet.max.is_some_and(|bytes| bytes <= 1_200.0), "{with:?}");
    }
}

mod figures {
    use bruit_lab::bench::{Figures, Spread, Trial};

    #[test]
    fn timeout_sorts_last_and_becomes_none() {
        let spread = Spread::of([3.0, f64::INFINITY, 1.0]);
        assert_eq!(spread, Spread { min: Some(1.0), median: Some(3.0), max: None });
        assert_eq!(Spread::of([]), Spread::default());
    }

    #[test]
    fn figures_round_trip_through_json() {
        let figures = Figures::of(3, &[Trial::default()]);
        let text = serde_json::to_string(&figures).unwrap();
        assert!(!text.contains("cpu"), "{text}");
        assert_eq!(serde_json::from_str::<Figures>(&text).unwrap(), figures);
    }
}

mod push {
    use bruit_lab::bench::push::*;

    /// The two implementations process as many events and reach as many nodes, up to random
    /// variation.
    #[test]
    fn baseline_does_the_same_work_as_the_rumor_crate() {
        let nodes = 20_000;
        let run_to_end = |run: &mut dyn Run| {
            while run.advance() {}
            (run.events() as f64 / f64::from(nodes), run.known() as f64 / f64::from(nodes))
        };
        let (simulated, baseline) =
            (run_to_end(&mut Simulated::new(nodes, 1)), run_to_end(&mut Baseline::new(nodes, 1)));
        assert!((simulated.0 / baseline.0 - 1.0).abs() < 0.02, "{simulated:?} {baseline:?}");
        assert!(
            (simulated.1 - baseline.1).abs() < 0.004 && simulated.1 > 0.98,
            "{simulated:?} {baseline:?}"
        );
    }
}

mod quiet {
    use bruit_lab::bench::quiet::*;

    use std::time::Duration;

    /// In a healthy cluster, each node wakes once per period and receives one ping and one ack
    /// (SWIM section 3.1). The timeout of an answered probe causes no wake-up.
    #[test]
    fn idle_node_processes_three_events_per_period() {
        let (nodes, periods) = (300, 20);
        let mut cluster = Cluster::new(nodes, 1);
        cluster.run(Duration::from_secs(2));
        let events = cluster.run(Duration::from_secs(periods));
        // Each node may have one message in flight at the start or the end of the measurement.
        assert!(events.abs_diff(3 * u64::from(nodes) * periods) < u64::from(nodes), "{events}");
        assert_eq!(cluster.suspicions(), 0);
    }
}

mod ring {

    use bruit_lab::bench::ring::*;

    #[test]
    fn ring_change_spreads_as_fast_as_an_event() {
        for (loss_ppm, limit) in [(0, 50.0), (50_000, 500.0)] {
            let spread =
                switches(&Options { nodes: 64, switches: 9, loss_ppm, seed: 1 }, &mut || ());
            assert!(
                spread.max.is_some_and(|slowest| slowest <= limit),
                "{spread:?} with {loss_ppm} ppm lost"
            );
        }
    }
}

mod state {

    use bruit_lab::bench::state::*;

    /// Checks the performance bounds for 64 nodes, with three trials per setting.
    #[test]
    fn traffic_and_latency_of_64_nodes_are_within_bounds() {
        let figures = measure(&Options { trials: 3, ..Options::default() }, &|_| {});
        let bounds =
            [(1, true, 150.0), (1, false, 6_000.0), (2, false, 3_500.0), (3, false, 2_500.0)];
        for (setting, (live, spread, bound)) in figures.settings.iter().zip(bounds) {
            assert_eq!((setting.live, setting.spread), (live, spread));
            assert!(
                setting.set_all_ms.median.is_some_and(|ms| ms > 0.0 && ms <= bound),
                "{setting:?}"
            );
            assert!(
                setting.largest_packet.max.is_some_and(|bytes| bytes > 500.0 && bytes <= 1_200.0),
                "{setting:?}"
            );
            let idle = setting.idle_bytes_per_node_s.max.expect("the rate is finite");
            assert!(idle > 100.0 && idle <= 2_000.0 * f64::from(live), "{setting:?}");
        }
    }
}

#[test]
fn views_agree_and_removals_stay_small_while_agents_are_replaced() {
    use bruit_lab::bench::turnover::{Cluster, Options};
    let options = Options { nodes: 4, instances: 20, seed: 1, links: Default::default() };
    let mut cluster = Cluster::new(&options);
    for _ in 0..20 {
        cluster.replace_one();
    }
    let sample = cluster.sample();
    assert!(sample.views_agree, "{sample:?}");
    assert!(sample.removal.bytes < sample.addition.bytes * 1.5, "{sample:?}");
}
