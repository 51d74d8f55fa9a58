//! Gossip averaging: which share of the variance a cycle leaves, by who exchanges with whom, and what loss does to the sum.

use super::{Paper, Verdict};
use crate::plot::{Axis, Curve, Look, Plot};
use bruit_aggregate::averaging::{Averaging, Exchange, Flows, Mass, Method};
use bruit_proto::{PeerId, Rng, Sorted};
use bruit_sim::cycles::{CYCLE, Complete, Cycles, Overlay};

/// How many nodes, and how near a share must be to the published one.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Nodes whose variance is followed; a tenth of them where messages are lost.
    pub nodes: u32,
    /// Of a share of the variance.
    pub within: f64,
}

impl Size {
    /// As it was published.
    pub const FULL: Size = Size { nodes: 100_000, within: 0.003 };
    /// A tenth of the nodes, so the error is the square root of ten times as large.
    pub const QUICK: Size = Size { nodes: 10_000, within: 0.0095 };
}

/// Cycles in which the variance is followed.
const CYCLES: u32 = 10;
/// Messages lost, in parts per million.
const LOSS_PPM: u32 = 200_000;
/// Cycles with loss until the sum is looked at, and until the error is.
const SOON: u32 = 20;
const LATE: u32 = 200;
/// Runs of one paper.
pub const RUNS: u64 = 6;

/// Which pairs exchange in a cycle of push-pull averaging: as many as there are nodes. A node that takes part in f exchanges
/// leaves 2^-f of its variance (Jelasity, Montresor, Babaoglu 2005).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pairs {
    /// Each node, in random order, and a random other: f is 1 and a Poisson number of mean 1.
    EachAndAny,
    /// Any two: a Poisson number of mean 2.
    AnyTwo,
    /// Those of two random perfect matchings: 2. Of an even number of nodes.
    Matched,
}

impl Pairs {
    /// The paper's name for it.
    fn name(self) -> &'static str {
        match self {
            Pairs::EachAndAny => "each node in turn and a random other (GETPAIR_DISTR)",
            Pairs::AnyTwo => "as many random pairs (GETPAIR_RAND)",
            Pairs::Matched => "two perfect matchings (GETPAIR_PM)",
        }
    }

    /// The share of the variance that a cycle leaves: the mean of 2^-f.
    pub(crate) fn published(self) -> f64 {
        match self {
            Pairs::EachAndAny => libm::exp(-0.5) / 2.0,
            Pairs::AnyTwo => libm::exp(-1.0),
            Pairs::Matched => 0.25,
        }
    }

    /// The variance among so many nodes at first and after each cycle.
    pub(crate) fn variances(self, n: u32, seed: u64) -> Vec<f64> {
        let off = |node: &Averaging<Exchange>, average: f64| node.estimate() - average;
        match self {
            Pairs::EachAndAny => follow(Complete(n), seed, off, |nodes, _| {
                nodes.shuffle();
                nodes.in_turn();
                nodes.step();
            }),
            Pairs::AnyTwo => follow(Complete(n), seed, off, |nodes, dice| (0..n).for_each(|_| exchange(nodes, dice.below(n)))),
            Pairs::Matched => follow(Matching::of(n), seed, off, |nodes, dice| {
                for _ in 0..2 {
                    nodes.overlay().draw(dice).into_iter().for_each(|node| exchange(nodes, node));
                }
            }),
        }
    }
}

/// Each sees one other.
struct Matching(Vec<PeerId>);

impl Matching {
    fn of(n: u32) -> Matching {
        Matching((1..=n).rev().map(|id| PeerId(id.into())).collect())
    }

    /// Another one, drawn at random; one node of each pair.
    fn draw(&mut self, dice: &mut Rng) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.len()).collect();
        // Fisher and Yates.
        (1..order.len()).rev().for_each(|at| order.swap(at, dice.below(at as u32 + 1) as usize));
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

/// A contact beside those of the cycles, and its answer.
fn exchange<O: Overlay>(nodes: &mut Cycles<Averaging<Exchange>, O>, i: u32) {
    nodes.command(i, |node, cx| node.contact(cx));
    nodes.settle();
}

/// Nodes with values from 0 to 1, and their average.
fn nodes<M: Method, O: Overlay>(overlay: O, seed: u64) -> (Cycles<Averaging<M>, O>, f64) {
    let mut dice = Rng::named(seed, PeerId::NONE, "value");
    let node = |_| Averaging::new(CYCLE, f64::from(dice.below(u32::MAX)) / f64::from(u32::MAX)).expect("a value in its bounds");
    let nodes = Cycles::new(seed, overlay, node);
    let average = mean(&nodes, Averaging::value);
    (nodes, average)
}

fn mean<M: Method, O: Overlay>(nodes: &Cycles<Averaging<M>, O>, of: impl Fn(&Averaging<M>) -> f64) -> f64 {
    let (sum, count) = nodes.protocols().fold((0.0, 0_u32), |(sum, count), node| (sum + of(node), count + 1));
    sum / f64::from(count)
}

/// The mean square of how far nodes are `off` the average, at first and after each `cycle`.
fn follow<M: Method, O: Overlay>(
    overlay: O,
    seed: u64,
    off: impl Fn(&Averaging<M>, f64) -> f64,
    mut cycle: impl FnMut(&mut Cycles<Averaging<M>, O>, &mut Rng),
) -> Vec<f64> {
    let ((mut nodes, average), mut dice) = (nodes(overlay, seed), Rng::named(seed, PeerId::NONE, "pairs"));
    let square = |nodes: &Cycles<Averaging<M>, O>| mean(nodes, |node| off(node, average) * off(node, average));
    let mut squares = vec![square(&nodes)];
    for _ in 0..CYCLES {
        cycle(&mut nodes, &mut dice);
        squares.push(square(&nodes));
    }
    squares
}

/// The share that each cycle left, if all left the same.
pub(crate) fn left(squares: &[f64]) -> f64 {
    let cycles = (squares.len() - 1) as f64;
    libm::exp(libm::log(squares[squares.len() - 1] / squares[0]) / cycles)
}

/// How nodes stand that average while a fifth of all messages is lost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Lossy {
    /// What they have, as a share of the sum of their values.
    pub(crate) sum: f64,
    /// How far their estimates are off, as a share of the average: the root of the mean square.
    pub(crate) error: f64,
}

/// After each of so many cycles, by what a node `has` of the sum. Exchanges follow each other if `in_turn`; else all send at once.
pub(crate) fn lossy<M: Method>(n: u32, cycles: u32, in_turn: bool, has: fn(&Averaging<M>) -> f64) -> Vec<Lossy> {
    let (mut nodes, average) = nodes(Complete(n), 1);
    nodes.lose(LOSS_PPM);
    if in_turn {
        nodes.in_turn();
    }
    let after = |_| {
        nodes.step();
        let off = |node: &Averaging<M>| node.estimate() / average - 1.0;
        Lossy { sum: mean(&nodes, has) / average, error: mean(&nodes, |node| off(node) * off(node)).sqrt() }
    };
    (0..cycles).map(after).collect()
}

/// The shares of variance, then what loss does; `done` hears of each run.
pub fn paper(size: Size, done: &mut dyn FnMut()) -> Paper {
    let source = "Kempe, Dobra, Gehrke 2003; Jelasity, Montresor, Babaoglu 2005; Jesus, Baquero, Almeida 2009: gossip averaging";
    let mut paper = Paper { source, ..Paper::default() };
    let mut curves = Vec::new();
    let mut tell = |claim: String, squares: &[f64], published: f64, hue: usize| {
        paper.verdicts.push(Verdict::range(claim, left(squares), published - size.within, published + size.within));
        let points = (0..).zip(squares).map(|(cycle, square)| (f64::from(cycle), square / squares[0]));
        curves.push(Curve::new(format!("{published:.3} a cycle"), Look::Seen, hue, points));
        done();
    };
    for (pairs, hue) in [Pairs::EachAndAny, Pairs::AnyTwo, Pairs::Matched].into_iter().zip(0..) {
        let claim = format!("variance left by a cycle of push-pull: {}", pairs.name());
        tell(claim, &pairs.variances(size.nodes, 1), pairs.published(), hue);
    }
    // Of each node's share a half stays and a half goes to somebody at random: two quarters of its square.
    let off = |node: &Averaging<Mass>, average: f64| node.method().sum - node.method().weight * average;
    let squares = follow(Complete(size.nodes), 1, off, |nodes, _| nodes.step());
    tell("the same of push-sum, of sums less their weights' share".into(), &squares, 0.5, 3);
    let (x, y) = (Axis::linear("cycles"), Axis::log10("variance, as a share of the first"));
    paper.plots.push(Plot { title: "Variance of estimates".into(), x, y, curves });

    let at = |course: &[Lossy], cycles: u32| course[cycles as usize - 1];
    let sums = lossy::<Mass>(size.nodes / 10, LATE, false, |node| node.method().sum);
    done();
    let flows = lossy::<Flows>(size.nodes / 10, LATE, true, Averaging::estimate);
    done();
    let (sum, flow) = (at(&sums, LATE), at(&flows, LATE));
    // A fifth of the half that a node sends.
    let kept = (0..SOON).fold(1.0, |kept, _| kept * 0.9);
    let row = |claim: &str, seen, low, high| Verdict::range(format!("20 % lost, {claim}"), seen, low, high);
    let slack = 0.05 * size.within / Size::FULL.within;
    paper.verdicts.extend([
        row("push-sum: share of the sum left after 20 cycles", at(&sums, SOON).sum, kept * (1.0 - slack), kept * (1.0 + slack)),
        row("push-sum: error after 200 cycles over that after 100", sum.error / at(&sums, LATE / 2).error, 0.99, 1.01),
        row("flow updating: share of the sum left after 200 cycles", flow.sum, 0.9999, 1.0001),
        row("flow updating: error after 200 cycles over push-sum's", flow.error / sum.error, 0.0, 0.01),
    ]);
    let percent = |lossy: Lossy| lossy.error * 100.0;
    paper.notes.push(format!(
        "20 % lost: estimates are off by {:.4} % after 200 cycles of push-sum, and by {:.1e} % after those of flow updating",
        percent(sum),
        percent(flow)
    ));
    paper
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_matching_pairs_each_with_one_other() {
        let (mut matching, mut dice) = (Matching::of(10), Rng::seeded(1));
        for _ in 0..20 {
            let first = matching.draw(&mut dice);
            let partner = |i: u32| matching.0[i as usize].0 as u32 - 1;
            assert!(first.len() == 5 && (0..10).all(|i| partner(i) != i && partner(partner(i)) == i), "{:?}", matching.0);
        }
    }
}
