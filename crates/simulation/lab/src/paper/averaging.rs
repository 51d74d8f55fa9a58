//! Gossip averaging: the variance reduction per cycle for each pair selection strategy, and the
//! effect of message loss on the sum.

use super::{Paper, Runner, Verdict};
use crate::plot::{Axis, Curve, Plot, Style};
use bruit_aggregate::averaging::{Averaging, Exchange, Flows, Mass, Method};
use bruit_proto::{PeerId, Rng, Sorted};
use bruit_sim::cycles::{CYCLE, Complete, Cycles, Overlay};

/// The cluster size and the tolerance of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of nodes in the variance runs. The runs with message loss use a tenth of them.
    pub nodes: u32,
    /// The absolute tolerance of the variance reduction factor.
    pub tolerance: f64,
}

impl Size {
    /// The size used in the paper.
    pub const FULL: Size = Size { nodes: 100_000, tolerance: 0.003 };
    /// A tenth of the nodes, so the error is sqrt(10) times as large.
    pub const QUICK: Size = Size { nodes: 10_000, tolerance: 0.0095 };
}

/// The number of cycles over which the variance is tracked.
const CYCLES: u32 = 10;
/// The message loss rate, in parts per million.
const LOSS_PPM: u32 = 200_000;
/// The cycle at which the runs with loss check the sum.
const SUM_CHECK_CYCLE: u32 = 20;
/// The cycle at which the runs with loss check the error.
const ERROR_CHECK_CYCLE: u32 = 200;
/// The number of runs that [`paper`] performs.
const RUNS: u64 = 6;

/// The pair selection strategy of push-pull averaging. A cycle has as many exchanges as there are
/// nodes. A node that takes part in f exchanges keeps 2^-f of its variance (Jelasity, Montresor,
/// Babaoglu 2005).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pairs {
    /// Each node, in random order, picks a random peer: f is 1 plus a Poisson variable with mean 1.
    Distributed,
    /// Both nodes are picked at random: f is a Poisson variable with mean 2.
    Random,
    /// The pairs of two random perfect matchings: f is 2. Requires an even number of nodes.
    PerfectMatching,
}

impl Pairs {
    /// Returns a description of the strategy, with the name that the paper uses.
    fn name(self) -> &'static str {
        match self {
            Pairs::Distributed => "each node picks a random peer (GETPAIR_DISTR)",
            Pairs::Random => "n random pairs (GETPAIR_RAND)",
            Pairs::PerfectMatching => "two perfect matchings (GETPAIR_PM)",
        }
    }

    /// Returns the published fraction of the variance that remains after one cycle: the mean of
    /// 2^-f.
    pub(crate) fn published(self) -> f64 {
        match self {
            Pairs::Distributed => libm::exp(-0.5) / 2.0,
            Pairs::Random => libm::exp(-1.0),
            Pairs::PerfectMatching => 0.25,
        }
    }

    /// Returns the variance among `n` nodes, initially and after each cycle.
    pub(crate) fn variances(self, n: u32, seed: u64) -> Vec<f64> {
        let deviation = |node: &Averaging<Exchange>, average: f64| node.estimate() - average;
        match self {
            Pairs::Distributed => track_variance(Complete(n), seed, deviation, |nodes, _| {
                nodes.shuffle();
                nodes.sequential();
                nodes.step();
            }),
            Pairs::Random => track_variance(Complete(n), seed, deviation, |nodes, rng| {
                for _ in 0..n {
                    exchange(nodes, rng.below(n));
                }
            }),
            Pairs::PerfectMatching => {
                track_variance(Matching::new(n), seed, deviation, |nodes, rng| {
                    for _ in 0..2 {
                        for node in nodes.overlay().draw(rng) {
                            exchange(nodes, node);
                        }
                    }
                })
            }
        }
    }
}

/// An overlay in which each node has exactly one peer.
pub struct Matching(
    /// The partner of each node.
    pub Vec<PeerId>,
);

impl Matching {
    /// Creates an overlay of `n` nodes. [`Matching::draw`] assigns their partners.
    pub fn new(n: u32) -> Matching {
        Matching((1..=n).rev().map(|id| PeerId(id.into())).collect())
    }

    /// Replaces the matching with a random one and returns one node of each pair.
    pub fn draw(&mut self, rng: &mut Rng) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.len()).collect();
        // Fisher-Yates shuffle.
        for at in (1..order.len()).rev() {
            order.swap(at, rng.below(at as u32 + 1) as usize);
        }
        let pairs = order.chunks_exact(2).map(|pair| {
            for [one, other] in [[pair[0], pair[1]], [pair[1], pair[0]]] {
                self.0[one as usize] = PeerId(u64::from(other) + 1);
            }
            pair[0]
        });
        pairs.collect()
    }
}

impl Overlay for Matching {
    type View<'a> = Sorted<'a>;

    fn len(&self) -> u32 {
        self.0.len() as u32
    }
    fn view(&self, i: u32) -> Sorted<'_> {
        Sorted(std::slice::from_ref(&self.0[i as usize]))
    }
}

/// Makes node `i` start an exchange outside the regular cycles, and delivers the request and the
/// reply.
fn exchange<O: Overlay>(nodes: &mut Cycles<Averaging<Exchange>, O>, i: u32) {
    nodes.command(i, |node, cx| node.contact(cx));
    nodes.settle();
}

/// Creates nodes with random values between 0 and 1, and returns them with their average.
fn nodes<M: Method, O: Overlay>(overlay: O, seed: u64) -> (Cycles<Averaging<M>, O>, f64) {
    let mut rng = Rng::named(seed, PeerId::NONE, "value");
    let node = |_| {
        Averaging::new(CYCLE, f64::from(rng.below(u32::MAX)) / f64::from(u32::MAX))
            .expect("value is in range")
    };
    let nodes = Cycles::new(seed, overlay, node);
    let average = mean(&nodes, Averaging::value);
    (nodes, average)
}

fn mean<M: Method, O: Overlay>(
    nodes: &Cycles<Averaging<M>, O>,
    metric: impl Fn(&Averaging<M>) -> f64,
) -> f64 {
    let (sum, count) =
        nodes.protocols().fold((0.0, 0_u32), |(sum, count), node| (sum + metric(node), count + 1));
    sum / f64::from(count)
}

/// Returns the mean square of the nodes' `deviation` from the average, initially and after each
/// call of `cycle`.
fn track_variance<M: Method, O: Overlay>(
    overlay: O,
    seed: u64,
    deviation: impl Fn(&Averaging<M>, f64) -> f64,
    mut cycle: impl FnMut(&mut Cycles<Averaging<M>, O>, &mut Rng),
) -> Vec<f64> {
    let (mut nodes, average) = nodes(overlay, seed);
    let mut rng = Rng::named(seed, PeerId::NONE, "pairs");
    let square = |nodes: &Cycles<Averaging<M>, O>| {
        mean(nodes, |node| deviation(node, average) * deviation(node, average))
    };
    let mut squares = vec![square(&nodes)];
    for _ in 0..CYCLES {
        cycle(&mut nodes, &mut rng);
        squares.push(square(&nodes));
    }
    squares
}

/// Returns the geometric mean of the fraction of the variance that remains after one cycle.
pub(crate) fn variance_factor(squares: &[f64]) -> f64 {
    let cycles = (squares.len() - 1) as f64;
    libm::exp(libm::log(squares[squares.len() - 1] / squares[0]) / cycles)
}

/// The state of the averaging nodes after one cycle with 20 % message loss.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LossState {
    /// The total that the nodes hold, as a fraction of the sum of their initial values.
    pub(crate) sum: f64,
    /// The root-mean-square error of the estimates, relative to the true average.
    pub(crate) error: f64,
}

/// Runs `cycles` cycles with message loss and returns the state after each. `mass` returns a node's
/// part of the sum.
///
/// If `in_turn` is set, exchanges run sequentially. Otherwise all nodes send at once.
pub(crate) fn run_with_loss<M: Method>(
    n: u32,
    cycles: u32,
    in_turn: bool,
    seed: u64,
    mass: fn(&Averaging<M>) -> f64,
) -> Vec<LossState> {
    let (mut nodes, average) = nodes(Complete(n), seed);
    nodes.set_loss(LOSS_PPM);
    if in_turn {
        nodes.sequential();
    }
    let after = |_| {
        nodes.step();
        let deviation = |node: &Averaging<M>| node.estimate() / average - 1.0;
        LossState {
            sum: mean(&nodes, mass) / average,
            error: mean(&nodes, |node| deviation(node) * deviation(node)).sqrt(),
        }
    };
    (0..cycles).map(after).collect()
}

/// Measures the variance reduction factors, then the effect of message loss.
pub fn paper(size: Size, runner: &Runner<'_>) -> Paper {
    runner.plan(RUNS);
    let seed = runner.seeds.get(1);
    let source = "Kempe, Dobra, Gehrke 2003; Jelasity, Montresor, Babaoglu 2005; Jesus, Baquero, \
                  Almeida 2009: gossip averaging";
    let mut paper = Paper { source, ..Paper::default() };
    let mut curves = Vec::new();
    let mut record = |claim: String, squares: &[f64], published: f64, hue: usize| {
        paper.verdicts.push(
            Verdict::around(claim, variance_factor(squares), published, size.tolerance)
                .published(published),
        );
        let points =
            (0..).zip(squares).map(|(cycle, square)| (f64::from(cycle), square / squares[0]));
        curves.push(Curve::new(format!("{published:.3} per cycle"), Style::Measured, hue, points));
        runner.count_run();
    };
    for (pairs, hue) in
        [Pairs::Distributed, Pairs::Random, Pairs::PerfectMatching].into_iter().zip(0..)
    {
        let claim = format!("variance factor per cycle, push-pull: {}", pairs.name());
        record(claim, &pairs.variances(size.nodes, seed), pairs.published(), hue);
    }
    // A node keeps half of its share and sends half to a random peer, which leaves two quarters of
    // its square.
    let deviation =
        |node: &Averaging<Mass>, average: f64| node.method().sum - node.method().weight * average;
    let squares = track_variance(Complete(size.nodes), seed, deviation, |nodes, _| nodes.step());
    record(
        "variance factor per cycle, push-sum (of sum - weight x average)".into(),
        &squares,
        0.5,
        3,
    );
    let x = Axis::linear("cycles");
    let y = Axis::log10("variance relative to the initial variance");
    paper.plots.push(Plot { title: "Variance of estimates".into(), x, y, curves });

    let at = |states: &[LossState], cycles: u32| states[cycles as usize - 1];
    let sums = run_with_loss::<Mass>(size.nodes / 10, ERROR_CHECK_CYCLE, false, seed, |node| {
        node.method().sum
    });
    runner.count_run();
    let flows =
        run_with_loss::<Flows>(size.nodes / 10, ERROR_CHECK_CYCLE, true, seed, Averaging::estimate);
    runner.count_run();
    let sum = at(&sums, ERROR_CHECK_CYCLE);
    let flow = at(&flows, ERROR_CHECK_CYCLE);
    // Each cycle loses a fifth of the half that a node sends.
    let kept = (0..SUM_CHECK_CYCLE).fold(1.0, |kept, _| kept * 0.9);
    let row = |claim: &str, measured, low, high| {
        Verdict::range(format!("20 % loss, {claim}"), measured, low, high)
    };
    let slack = 0.05 * size.tolerance / Size::FULL.tolerance;
    paper.verdicts.extend([
        row(
            "push-sum: fraction of the sum left after 20 cycles",
            at(&sums, SUM_CHECK_CYCLE).sum,
            kept * (1.0 - slack),
            kept * (1.0 + slack),
        )
        .percentage(),
        row(
            "push-sum: error after 200 cycles / error after 100",
            sum.error / at(&sums, ERROR_CHECK_CYCLE / 2).error,
            0.99,
            1.01,
        ),
        row("flow updating: fraction of the sum left after 200 cycles", flow.sum, 0.9999, 1.0001)
            .percentage(),
        row(
            "flow updating: error after 200 cycles / error of push-sum",
            flow.error / sum.error,
            0.0,
            0.01,
        ),
    ]);
    let percent = |state: LossState| state.error * 100.0;
    paper.notes.push(format!(
        "20 % loss: after 200 cycles, estimates are off by {:.4} % with push-sum and by {:.1e} % \
         with flow updating",
        percent(sum),
        percent(flow)
    ));
    paper
}
