use super::{Claim, Effort};
use crate::experiment::{Experiment, run};
use crate::paper::Verdict;
use crate::paper::averaging::{Pairs, left, lossy};
use bruit_aggregate::averaging::{Averaging, Exchange, Flows, Mass, PushPull};
use bruit_sim::cycles::{CYCLE, Complete, Cycles};

const ABOUT: &str = "aggregation";

pub(super) const CONVERGES: Claim = Claim {
    name: "average-converges",
    about: ABOUT,
    claim: "gossip averaging converges exponentially: a cycle leaves 1/(2 sqrt e) of the variance, whatever n (Jelasity et al. 2005)",
    command: "bruit lab paper averaging",
    measure: |effort| {
        let sizes: &[u32] = effort.either(&[1000, 10_000], &[1000, 10_000, 100_000]);
        let verdicts = |n: &u32| {
            let squares = Pairs::EachAndAny.variances(*n, 1);
            let (half, due) = (squares.len() / 2, Pairs::EachAndAny.published());
            // A variance among n is sure to the root of 2 / n, and each half has five cycles.
            let slack = 4.0 * due * (2.0 / f64::from(*n)).sqrt() / 5.0_f64.sqrt();
            let row = |which: &str, squares| {
                let claim = format!("{n} nodes: variance left by a cycle, the {which} five");
                Verdict::range(claim, left(squares), due - slack, due + slack)
            };
            [row("first", &squares[..=half]), row("next", &squares[half..])]
        };
        sizes.iter().flat_map(verdicts).collect()
    },
};

pub(super) const LOSS: Claim = Claim {
    name: "average-loss",
    about: ABOUT,
    claim: "averages that travel in shares stay wrong for ever after a loss; those that travel as flows do not (Jesus et al. 2009)",
    command: "bruit lab compare push-sum push-pull-averaging flow-updating --loss 20 --horizon 200",
    measure: |effort| {
        const CYCLES: u32 = 200;
        let n = effort.either(1000, 10_000);
        let sums = lossy::<Mass>(n, CYCLES, false, |node| node.method().sum);
        let means = lossy::<Exchange>(n, CYCLES, true, Averaging::estimate);
        let flows = lossy::<Flows>(n, CYCLES, true, Averaging::estimate);
        let [half, end] = [CYCLES as usize / 2 - 1, CYCLES as usize - 1];
        let row = |claim: &str, seen, low, high| Verdict::range(format!("{n} nodes, 20 % lost, {claim}"), seen, low, high);
        vec![
            row("push-sum: error after 200 cycles over that after 100", sums[end].error / sums[half].error, 0.99, 1.01),
            row("push-pull: the same", means[end].error / means[half].error, 0.99, 1.01),
            row("flow updating: error after 200 cycles over push-sum's", flows[end].error / sums[end].error, 0.0, 0.01),
        ]
    },
};

pub(super) const TREE: Claim = Claim {
    name: "average-tree",
    about: ABOUT,
    claim: "with a table of members a tree is exact at once, where gossip comes nearer cycle by cycle",
    command: "bruit lab compare aggregate push-pull-averaging --latency 1ms..2ms --horizon 5",
    measure: |effort| {
        let nodes = effort.either(1000, 2000);
        let latency = Some("1ms..2ms".parse().expect("a range"));
        let error = |name: &str, loss_ppm| {
            let setup = format!("{name}:accuracy=0.0001%").parse().expect("well formed");
            let experiment = Experiment { nodes, seed: 1, loss_ppm, crash: None, churn_ppm: 0, cut: None, latency, horizon: 5 };
            run(&setup, &experiment, |_| {}).expect("a set-up in its bounds").error.expect("an average")
        };
        let row = |claim: &str, seen, high| Verdict::range(format!("{nodes} nodes, after 5 s: {claim}"), seen, 0.0, high);
        vec![
            row("error by the tree", error("aggregate", 0), 1e-9),
            row(
                "the same with 20 % lost, as a share of that by gossip",
                error("aggregate", 200_000) / error("push-pull-averaging", 200_000),
                0.5,
            ),
        ]
    },
};

pub(super) const SUM: Claim = Claim {
    name: "average-sum",
    about: ABOUT,
    claim: "who knows averages knows sums: if one node has a 1 and all others 0, one over the average is their number",
    command: "bruit lab article average-sum",
    measure: |Effort { quick, .. }| {
        let n: u32 = if quick { 1000 } else { 10_000 };
        let averages = |value: fn(u32) -> f64| {
            let node = |i| PushPull::new(CYCLE, value(i)).expect("a value in its bounds");
            let mut nodes = Cycles::new(1, Complete(n), node);
            nodes.in_turn();
            // The variance of a single 1 falls below 10^-20 of what it was.
            (0..40).for_each(|_| nodes.step());
            nodes.protocols().map(Averaging::estimate).collect::<Vec<f64>>()
        };
        let (ones, values) = (averages(|i| f64::from(u8::from(i == 0))), averages(f64::from));
        let sum = f64::from(n) * f64::from(n - 1) / 2.0;
        let worst = |seen: &mut dyn Iterator<Item = f64>, due: f64| seen.map(|seen| (seen / due - 1.0).abs()).fold(0.0, f64::max);
        let row = |claim: &str, seen| Verdict::range(format!("{n} nodes, after 40 cycles: {claim}"), seen, 0.0, 1e-4);
        vec![
            row("error of the worst count", worst(&mut ones.iter().map(|one| 1.0 / one), n.into())),
            row("error of the worst sum", worst(&mut values.iter().zip(&ones).map(|(value, one)| value / one), sum)),
        ]
    },
};
