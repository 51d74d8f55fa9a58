//! Gossip averaging: conformance tests, convergence, and each method's behaviour under loss.

use bruit_aggregate::averaging::{
    Averaging, Exchange, Flow, FlowUpdating, Flows, Half, MAX_VALUE, Mass, Method, PushPull,
    PushSum,
};
use bruit_proto::conformance::{ConformanceTest, corrupted, round_trips};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Reader, Wire};

const CYCLE: Duration = Duration::from_secs(1);
const N: u32 = 64;

fn node<M: Method>(value: f64) -> Averaging<M> {
    Averaging::new(CYCLE, value).expect("the value is in range")
}

/// Creates nodes with the values 1 to `N`.
fn cluster<M: Method>(loss_ppm: u32) -> Harness<Averaging<M>> {
    Harness::new(N, 7, Links { loss_ppm, ..Links::default() }, |id| node(id.0 as f64))
}

fn estimates<M: Method>(net: &Harness<Averaging<M>>) -> Vec<f64> {
    (1..=N).map(|i| net.site(i).estimate()).collect()
}

/// Returns the largest relative error of any node's estimate.
fn max_error<M: Method>(net: &Harness<Averaging<M>>) -> f64 {
    let average = f64::from(N + 1) / 2.0;
    estimates(net).into_iter().map(|estimate| (estimate / average - 1.0).abs()).fold(0.0, f64::max)
}

fn check_conformance<M: Method>(samples: &[M::Message], max_state: usize, holds: fn(&M) -> usize) {
    round_trips(samples);
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| node::<M>(site.into()),
        greet: &|_, _, _| {},
        arbitrary: &|rng| corrupted(samples, rng),
        timers: 1,
        holds: &|node| {
            assert!(node.estimate().is_finite(), "{node:?}");
            holds(node.method())
        },
        most: max_state,
    };
    subject.check();
}

#[test]
fn every_method_passes_conformance_tests() {
    check_conformance::<Mass>(
        &[Mass { sum: -3.5, weight: 0.25 }, Mass { sum: MAX_VALUE, weight: 1.0 }],
        0,
        |_| 0,
    );
    check_conformance::<Exchange>(
        &[Half::Push { estimate: 7.25 }, Half::Pull { delta: -MAX_VALUE }],
        0,
        |_| 0,
    );
    let flows =
        [Flow::Request { flow: 2.5, estimate: MAX_VALUE }, Flow::Reply { flow: -1e3 * MAX_VALUE }];
    check_conformance::<Flows>(&flows, 32, Flows::len);
}

#[test]
fn out_of_range_numbers_are_rejected_with_a_reason() {
    fn reason<M: Wire>(tag: &[u8], numbers: &[f64]) -> Option<&'static str> {
        let numbers = numbers.iter().flat_map(|number| number.to_bits().to_be_bytes());
        let bytes: Vec<u8> = tag.iter().copied().chain(numbers).collect();
        M::decode(&mut Reader::new(&bytes)).err().map(|malformed| malformed.0)
    }
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        for refused in [
            reason::<Mass>(&[], &[number, 1.0]),
            reason::<Mass>(&[], &[1.0, number]),
            reason::<Half>(&[0], &[number]),
            reason::<Half>(&[1], &[number]),
            reason::<Flow>(&[0], &[number, 1.0]),
            reason::<Flow>(&[0], &[1.0, number]),
            reason::<Flow>(&[1], &[number]),
        ] {
            assert_eq!(refused, Some("not a finite number"), "{number}");
        }
    }
    assert_eq!(reason::<Mass>(&[], &[1.0, 0.0]), Some("sum without a weight"));
    assert_eq!(reason::<Mass>(&[], &[1.0, 1e11]), Some("weight out of range"));
    assert_eq!(reason::<Mass>(&[], &[1e90, 1e-20]), Some("gauge value out of range"));
    assert_eq!(reason::<Half>(&[0], &[1e104]), Some("gauge value out of range"));
    assert_eq!(reason::<Flow>(&[2], &[1.0]), Some("unknown flow-updating message"));
    assert_eq!(reason::<Half>(&[2], &[1.0]), Some("unknown push-pull message"));
}

#[test]
fn invalid_value_or_interval_is_refused() {
    for value in [f64::NAN, f64::INFINITY, -1.1 * MAX_VALUE] {
        assert!(
            PushSum::new(CYCLE, value)
                .is_err_and(|invalid| invalid.0.starts_with("the value must be between"))
        );
    }
    assert!(
        PushPull::new(Duration::ZERO, 1.0)
            .is_err_and(|invalid| invalid.0 == "the cycle interval must be greater than zero")
    );
    assert_eq!(
        FlowUpdating::new(CYCLE, -MAX_VALUE).map(|node| node.estimate()).ok(),
        Some(-MAX_VALUE)
    );
}

#[test]
fn estimates_converge_without_loss() {
    fn converges<M: Method>() {
        let mut net = cluster::<M>(0);
        net.run(60 * CYCLE);
        assert!(max_error(&net) < 1e-6, "{:?}", estimates(&net));
    }
    converges::<Mass>();
    converges::<Exchange>();
    converges::<Flows>();
}

#[test]
fn only_flow_updating_recovers_from_loss() {
    fn after<M: Method>(cycles: u32) -> f64 {
        let mut net = cluster::<M>(200_000);
        net.run(cycles * CYCLE);
        max_error(&net)
    }
    for [soon, late] in
        [[after::<Mass>(100), after::<Mass>(300)], [after::<Exchange>(100), after::<Exchange>(300)]]
    {
        assert!(
            soon > 1e-3 && (late / soon - 1.0).abs() < 0.01,
            "the error should persist: {soon} {late}"
        );
    }
    let [soon, late] = [after::<Flows>(100), after::<Flows>(300)];
    assert!(soon < 1e-2 && late < 1e-6, "{soon} {late}");
}

#[test]
fn flows_to_failed_neighbours_are_dropped() {
    let mut net = cluster::<Flows>(0);
    net.run(60 * CYCLE);
    let links = |net: &Harness<FlowUpdating>| {
        (1..=N).map(|i| net.site(i).method().len()).collect::<Vec<_>>()
    };
    assert!(links(&net).iter().all(|len| (5..=32).contains(len)), "{:?}", links(&net));
    // Kill the half of the nodes with the higher values.
    for gone in N / 2 + 1..=N {
        net.kill(gone);
        net.declare_down(gone);
    }
    let left: f64 = (1..=N / 2).map(|i| net.site(i).estimate()).sum::<f64>() / f64::from(N / 2);
    assert!(
        (left - f64::from(N / 2 + 1) / 2.0).abs() < 1e-6,
        "the estimates should average to the survivors' mean: {left}"
    );
}
