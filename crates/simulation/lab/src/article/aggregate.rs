use super::Claim;
use crate::experiment::{Experiment, run};
use crate::paper::Verdict;
use crate::paper::averaging::{Pairs, run_with_loss, variance_factor};
use bruit_aggregate::averaging::{Averaging, Exchange, Flows, Mass, PushPull};
use bruit_sim::cycles::{CYCLE, Complete, Cycles};

const ABOUT: &str = "aggregation";

pub(super) const CONVERGES: Claim = Claim {
    name: "average-converges",
    about: ABOUT,
    claim: "gossip averaging converges exponentially: each cycle leaves 1/(2 sqrt e) of the \
            variance, for any n (Jelasity et al. 2005)",
    command: "bruit lab paper averaging",
    measure: |effort| {
        let sizes: &[u32] = effort.quick_or_full(&[1000, 10_000], &[1000, 10_000, 100_000]);
        let verdicts = |n: &u32| {
            let squares = Pairs::Distributed.variances(*n, effort.seed());
            let half = squares.len() / 2;
            let expected = Pairs::Distributed.published();
            // The variance of n samples has a relative standard error of sqrt(2 / n), and each half
            // averages five cycles.
            let slack = 4.0 * expected * (2.0 / f64::from(*n)).sqrt() / 5.0_f64.sqrt();
            let row = |which: &str, squares| {
                let claim = format!("{n} nodes: variance factor per cycle, {which} five cycles");
                Verdict::around(claim, variance_factor(squares), expected, slack)
                    .published(expected)
            };
            [row("first", &squares[..=half]), row("next", &squares[half..])]
        };
        sizes.iter().flat_map(verdicts).collect()
    },
};

pub(super) const LOSS: Claim = Claim {
    name: "average-loss",
    about: ABOUT,
    claim: "message loss permanently biases averaging that exchanges mass, but not averaging that \
            exchanges flows (Jesus et al. 2009)",
    command: "bruit lab compare push-sum push-pull-averaging flow-updating --loss 20 --horizon 200",
    measure: |effort| {
        const CYCLES: u32 = 200;
        let n = effort.quick_or_full(1000, 10_000);
        let sums = run_with_loss::<Mass>(n, CYCLES, false, effort.seed(), |node| node.method().sum);
        let means = run_with_loss::<Exchange>(n, CYCLES, true, effort.seed(), Averaging::estimate);
        let flows = run_with_loss::<Flows>(n, CYCLES, true, effort.seed(), Averaging::estimate);
        let [half, end] = [CYCLES as usize / 2 - 1, CYCLES as usize - 1];
        let row = |claim: &str, measured, low, high| {
            Verdict::range(format!("{n} nodes, 20 % loss, {claim}"), measured, low, high)
        };
        vec![
            row(
                "push-sum: error after 200 cycles / error after 100",
                sums[end].error / sums[half].error,
                0.99,
                1.01,
            ),
            row(
                "push-pull: error after 200 cycles / error after 100",
                means[end].error / means[half].error,
                0.99,
                1.01,
            ),
            row(
                "flow updating: error after 200 cycles / error of push-sum",
                flows[end].error / sums[end].error,
                0.0,
                0.01,
            ),
        ]
    },
};

pub(super) const TREE: Claim = Claim {
    name: "average-tree",
    about: ABOUT,
    claim: "with full membership, tree aggregation is exact at once, whereas gossip converges \
            cycle by cycle",
    command: "bruit lab compare aggregate push-pull-averaging --latency 1ms..2ms --horizon 5",
    measure: |effort| {
        let nodes = effort.quick_or_full(1000, 2000);
        let latency = Some("1ms..2ms".parse().expect("valid latency range"));
        let error = |name: &str, loss_ppm| {
            let setup = format!("{name}:accuracy=0.0001%").parse().expect("valid setup syntax");
            let experiment = Experiment {
                loss_ppm,
                latency,
                horizon: 5,
                ..Experiment::new(nodes, effort.seed())
            };
            run(&setup, &experiment, |_| {})
                .expect("valid setup")
                .error
                .expect("averaging reports an error value")
        };
        let row = |claim: &str, measured, high| {
            Verdict::range(format!("{nodes} nodes, after 5 s: {claim}"), measured, 0.0, high)
        };
        vec![
            row("error of the tree", error("aggregate", 0), 1e-9),
            row(
                "error of the tree / error of gossip, 20 % loss",
                error("aggregate", 200_000) / error("push-pull-averaging", 200_000),
                0.5,
            ),
        ]
    },
};

pub(super) const SUM: Claim = Claim {
    name: "average-sum",
    about: ABOUT,
    claim: "averages yield sums: if one node starts with 1 and all others with 0, the inverse of \
            the average is the node count",
    command: "bruit lab article average-sum",
    measure: |effort| {
        let n: u32 = effort.quick_or_full(1000, 10_000);
        let averages = |value: fn(u32) -> f64| {
            let node = |i| PushPull::new(CYCLE, value(i)).expect("value is in range");
            let mut nodes = Cycles::new(effort.seed(), Complete(n), node);
            nodes.sequential();
            // After 40 cycles the variance is below 10^-20 of its initial value.
            for _ in 0..40 {
                nodes.step();
            }
            nodes.protocols().map(Averaging::estimate).collect::<Vec<f64>>()
        };
        let ones = averages(|i| f64::from(u8::from(i == 0)));
        let values = averages(f64::from);
        let sum = f64::from(n) * f64::from(n - 1) / 2.0;
        let worst = |measured: &mut dyn Iterator<Item = f64>, expected: f64| {
            measured.map(|measured| (measured / expected - 1.0).abs()).fold(0.0, f64::max)
        };
        let row = |claim: &str, measured| {
            Verdict::range(format!("{n} nodes, after 40 cycles: {claim}"), measured, 0.0, 1e-4)
                .percentage()
        };
        vec![
            row(
                "maximum error of the count",
                worst(&mut ones.iter().map(|one| 1.0 / one), n.into()),
            ),
            row(
                "maximum error of the sum",
                worst(&mut values.iter().zip(&ones).map(|(value, one)| value / one), sum),
            ),
        ]
    },
};
