//! Averages by gossip: the laws that every protocol must pass, and what each method promises of the sum.

use bruit_aggregate::averaging::{Averaging, Exchange, Flow, FlowUpdating, Flows, Half, MOST, Mass, Method, PushPull, PushSum};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{Subject, corrupted, round_trips};
use bruit_proto::{Duration, PeerId, Reader, Wire};

const CYCLE: Duration = Duration::from_secs(1);
const N: u32 = 64;

fn node<M: Method>(value: f64) -> Averaging<M> {
    Averaging::new(CYCLE, value).expect("a value in its bounds")
}

/// Nodes with the values 1 to `N`.
fn cluster<M: Method>(loss_ppm: u32) -> Harness<Averaging<M>> {
    Harness::new(N, 7, Links { loss_ppm, ..Links::default() }, |id| node(id.0 as f64))
}

fn estimates<M: Method>(net: &Harness<Averaging<M>>) -> Vec<f64> {
    (1..=N).map(|i| net.site(i).estimate()).collect()
}

/// How far the worst estimate is off the average of all values, as a share of it.
fn worst<M: Method>(net: &Harness<Averaging<M>>) -> f64 {
    let average = f64::from(N + 1) / 2.0;
    estimates(net).into_iter().map(|estimate| (estimate / average - 1.0).abs()).fold(0.0, f64::max)
}

fn obeys_the_laws<M: Method>(samples: &[M::Message], most: usize, holds: fn(&M) -> usize) {
    round_trips(samples);
    let subject = Subject {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| node::<M>(site.into()),
        greet: &|_, _, _| {},
        arbitrary: &|rng| corrupted(samples, rng),
        timers: 1,
        holds: &|node| {
            assert!(node.estimate().is_finite(), "{node:?}");
            holds(node.method())
        },
        most,
    };
    subject.check();
}

#[test]
fn all_laws_hold_whatever_the_method() {
    obeys_the_laws::<Mass>(&[Mass { sum: -3.5, weight: 0.25 }, Mass { sum: MOST, weight: 1.0 }], 0, |_| 0);
    obeys_the_laws::<Exchange>(&[Half::Push(7.25), Half::Pull(-MOST)], 0, |_| 0);
    let flows = [Flow::Ask { flow: 2.5, estimate: MOST }, Flow::Answer(-1e3 * MOST)];
    obeys_the_laws::<Flows>(&flows, 32, Flows::len);
}

#[test]
fn numbers_that_no_node_can_have_are_refused_with_a_reason() {
    fn why<M: Wire>(tag: &[u8], numbers: &[f64]) -> Option<&'static str> {
        let numbers = numbers.iter().flat_map(|number| number.to_bits().to_be_bytes());
        let bytes: Vec<u8> = tag.iter().copied().chain(numbers).collect();
        M::decode(&mut Reader::new(&bytes)).err().map(|malformed| malformed.0)
    }
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        for refused in [
            why::<Mass>(&[], &[number, 1.0]),
            why::<Mass>(&[], &[1.0, number]),
            why::<Half>(&[0], &[number]),
            why::<Half>(&[1], &[number]),
            why::<Flow>(&[0], &[number, 1.0]),
            why::<Flow>(&[0], &[1.0, number]),
            why::<Flow>(&[1], &[number]),
        ] {
            assert_eq!(refused, Some("not a finite number"), "{number}");
        }
    }
    assert_eq!(why::<Mass>(&[], &[1.0, 0.0]), Some("a sum without a weight"));
    assert_eq!(why::<Mass>(&[], &[1.0, 1e11]), Some("a weight beyond all nodes"));
    assert_eq!(why::<Mass>(&[], &[1e90, 1e-20]), Some("a number beyond all values"));
    assert_eq!(why::<Half>(&[0], &[1e104]), Some("a number beyond all values"));
    assert_eq!(why::<Flow>(&[2], &[1.0]), Some("no such message of flows"));
    assert_eq!(why::<Half>(&[2], &[1.0]), Some("no such half of an exchange"));
}

#[test]
fn a_value_is_a_number_in_its_bounds() {
    for value in [f64::NAN, f64::INFINITY, -1.1 * MOST] {
        assert!(PushSum::new(CYCLE, value).is_err_and(|invalid| invalid.0.starts_with("a value is a number")));
    }
    assert!(PushPull::new(Duration::ZERO, 1.0).is_err_and(|invalid| invalid.0 == "a cycle must take some time"));
    assert_eq!(FlowUpdating::new(CYCLE, -MOST).map(|node| node.estimate()).ok(), Some(-MOST));
}

#[test]
fn without_loss_all_learn_the_average() {
    fn learns<M: Method>() {
        let mut net = cluster::<M>(0);
        net.run(60 * CYCLE);
        assert!(worst(&net) < 1e-6, "{:?}", estimates(&net));
    }
    learns::<Mass>();
    learns::<Exchange>();
    learns::<Flows>();
}

#[test]
fn what_is_lost_stays_lost_but_for_flows() {
    fn after<M: Method>(cycles: u32) -> f64 {
        let mut net = cluster::<M>(200_000);
        net.run(cycles * CYCLE);
        worst(&net)
    }
    for [soon, late] in [[after::<Mass>(100), after::<Mass>(300)], [after::<Exchange>(100), after::<Exchange>(300)]] {
        assert!(soon > 1e-3 && (late / soon - 1.0).abs() < 0.01, "it stays off by as much: {soon} {late}");
    }
    let [soon, late] = [after::<Flows>(100), after::<Flows>(300)];
    assert!(soon < 1e-2 && late < 1e-6, "{soon} {late}");
}

#[test]
fn the_flows_of_a_neighbour_that_is_gone_go_with_it() {
    let mut net = cluster::<Flows>(0);
    net.run(60 * CYCLE);
    let links = |net: &Harness<FlowUpdating>| (1..=N).map(|i| net.site(i).method().len()).collect::<Vec<_>>();
    assert!(links(&net).iter().all(|len| (5..=32).contains(len)), "{:?}", links(&net));
    // Half of the values are gone, the greater ones.
    for gone in N / 2 + 1..=N {
        net.kill(gone);
        net.declare_down(gone);
    }
    let left: f64 = (1..=N / 2).map(|i| net.site(i).estimate()).sum::<f64>() / f64::from(N / 2);
    assert!((left - f64::from(N / 2 + 1) / 2.0).abs() < 1e-6, "their estimates average to what is left: {left}");
}
