//! A worked example of aggregation by gossip: the nodes' estimates of an average, a sum and a
//! maximum, beside the true values.

use super::{Paper, Seeds, Verdict};
use bruit_aggregate::averaging::{Averaging, Mass, Method};
use bruit_proto::{Malformed, PeerId, Peers, Reader, Rng, Wire};
use bruit_sim::cycles::{CYCLE, Complete, Cycles};
use bruit_sim::id;

const NODES: u32 = 1000;
/// The cycles after which the estimates are shown. The last one is checked.
const SHOWN: [u64; 8] = [0, 5, 10, 15, 20, 25, 30, 40];
/// Push-Sum halves the squared error in each cycle (Kempe et al., lemma 2.3). After 40 cycles the
/// error is about 2^-20 of its start, which for the count is 32 times the true value.
const MAX_ERROR: f64 = 0.001;

const INTRODUCTION: &[&str] = &[
    "Each of 1,000 nodes has a value from 0 to 100, and knows no other. In every cycle, it sends a \
     message to one random peer. The table shows the lowest and the highest estimate of any node.",
    "Average: by Push-Sum, a node sends half of its sum and weight, which start as its value and \
     1, and estimates their ratio. Sum: in a second average, one node starts with 1 and the others \
     with 0, so it approaches 1/n. The first divided by the second is the sum. Maximum: a node \
     sends the highest value that it has seen.",
];

/// The highest value that a node has seen, which is also its message.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Maximum(f64);

impl Method for Maximum {
    type Message = Maximum;

    fn new(value: f64) -> Maximum {
        Maximum(value)
    }

    fn estimate(&self, _: f64) -> f64 {
        self.0
    }

    fn start_exchange(
        &mut self,
        _: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Maximum)> {
        Some((peers.one(rng, &|_| false)?, *self))
    }

    fn on_message(
        &mut self,
        _: f64,
        _: Option<PeerId>,
        received: Maximum,
    ) -> Result<Option<Maximum>, &'static str> {
        self.0 = self.0.max(received.0);
        Ok(None)
    }
}

impl Wire for Maximum {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.0.to_bits().to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Maximum, Malformed> {
        Ok(Maximum(f64::from_bits(input.u64()?)))
    }
}

/// Runs one method, and returns every node's estimate after each of the [`SHOWN`] cycles.
fn estimates<M: Method>(seed: u64, value: impl Fn(u32) -> f64) -> [Vec<f64>; SHOWN.len()] {
    let node = |i| Averaging::<M>::new(CYCLE, value(i)).expect("the value is in range");
    let mut nodes = Cycles::new(seed, Complete(NODES), node);
    nodes.sequential();
    SHOWN.map(|cycle| {
        while nodes.cycle() < cycle {
            nodes.step();
        }
        nodes.protocols().map(Averaging::estimate).collect()
    })
}

/// Formats the lowest and the highest of the estimates.
fn range(estimates: &[f64], decimals: usize) -> String {
    if !estimates.iter().all(|estimate| estimate.is_finite()) {
        return "unknown to some".into();
    }
    let [low, high] = [f64::min, f64::max].map(|extreme| {
        let value = estimates.iter().copied().reduce(extreme).unwrap_or_default();
        format!("{value:.decimals$}")
    });
    if low == high { low } else { format!("{low} to {high}") }
}

fn line(label: &str, [averages, sums, maxima]: [&[f64]; 3]) -> String {
    format!("{label:<16}{:>16}{:>22}{:>16}", range(averages, 2), range(sums, 0), range(maxima, 2))
}

/// Runs the example.
pub fn paper(seeds: Seeds) -> Paper {
    let seed = seeds.get(1);
    let value = |i| f64::from(Rng::named(seed, id(i), "value").below(10_001)) / 100.0;
    let averages = estimates::<Mass>(seed, value);
    let inverse_counts = estimates::<Mass>(seed, |i| if i == 0 { 1.0 } else { 0.0 });
    let maxima = estimates::<Maximum>(seed, value);
    let sums: [Vec<f64>; SHOWN.len()] = std::array::from_fn(|row| {
        averages[row].iter().zip(&inverse_counts[row]).map(|(a, b)| a / b).collect()
    });
    let row = |row: usize| [&averages[row][..], &sums[row], &maxima[row]];

    let sum: f64 = (0..NODES).map(value).sum();
    let truth = [sum / f64::from(NODES), sum, (0..NODES).map(value).fold(0.0, f64::max)];
    let mut drawing = vec![format!("{:<16}{:>16}{:>22}{:>16}", "", "average", "sum", "maximum")];
    for (i, cycle) in SHOWN.iter().enumerate() {
        drawing.push(line(&format!("after {cycle:>2} cycles"), row(i)));
    }
    drawing.push(line("true value", truth.each_ref().map(std::slice::from_ref)));

    let last = SHOWN.len() - 1;
    let mut verdicts = Vec::new();
    for (i, name) in ["average", "sum", "maximum"].into_iter().enumerate() {
        let errors = row(last)[i].iter().map(|estimate| (estimate / truth[i] - 1.0).abs());
        let claim = format!("largest error after {} cycles: {name}", SHOWN[last]);
        verdicts
            .push(Verdict::range(claim, errors.fold(0.0, f64::max), 0.0, MAX_ERROR).percentage());
    }
    Paper {
        source: "Kempe, Dobra, Gehrke 2003; Jelasity, Montresor, Babaoglu 2005: aggregation by gossip",
        introduction: INTRODUCTION,
        verdicts,
        drawing,
        notes: vec![
            "an agent knows all members, so it computes exact results along a tree instead: \
             bruit lab compare aggregate push-sum"
                .into(),
        ],
        ..Paper::default()
    }
}
