//! Demers et al. 1987, section 3: partner selection by distance. Measures the growth of traffic per
//! link on a line, and the load on the routers between subnets.

use super::{Mean, Paper, Runner, Verdict};
use crate::epidemic::{Epidemic, One, endless};
use bruit_rumor::{Config, Exchange, Rumor};
use bruit_sim::cycles::{Complete, Cycles, Line, Overlay, Subnets};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// The number of sites on the long line. The short line has 1/64 of them.
pub const SITES: u32 = 1 << 14;
/// The number of contacts sampled on each line, which gives their mean length to within a few
/// percent.
const CONTACTS: u32 = 1 << 19;

/// A distance exponent with the published order of growth of traffic per link, as text and as a
/// function.
struct Row {
    exponent: f64,
    order: &'static str,
    grows: fn(f64) -> f64,
}

const ROWS: [Row; 5] = [
    Row { exponent: 0.0, order: "n", grows: |n| n },
    Row { exponent: 1.0, order: "n / log n", grows: |n| n / libm::log(n) },
    Row { exponent: 1.5, order: "n^(2-a)", grows: libm::sqrt },
    Row { exponent: 2.0, order: "log n", grows: libm::log },
    Row { exponent: 3.0, order: "1", grows: |_| 1.0 },
];

/// The subnet sizes. Each network has as many subnets as nodes per subnet.
const SIZES: [u32; 3] = [8, 16, 32];
/// The number of runs with subnet-aware partner selection, and of runs with uniform selection.
const RUNS: u64 = 20;

/// Returns the mean number of contacts that cross a link of `line` per cycle, when each site pulls
/// from one partner.
fn traffic(line: Line, seed: u64) -> f64 {
    let config = Arc::new(Config {
        exchange: Exchange::Pull,
        every: bruit_sim::cycles::CYCLE,
        ..Config::default()
    });
    let node = |_| Rumor::new(Arc::clone(&config), One::default()).expect("valid config");
    let mut cycles: Cycles<Rumor<One>, Line> = Cycles::new(seed, line, node);
    let links = Rc::new(RefCell::new(0_u64));
    let crossed = links.clone();
    cycles.tap(move |from, to, _| *crossed.borrow_mut() += u64::from(from.abs_diff(to)));
    let sampled_cycles = (CONTACTS / line.n).max(1);
    for _ in 0..sampled_cycles {
        cycles.step();
    }
    let crossings = *links.borrow();
    crossings as f64 / f64::from(line.n - 1) / f64::from(sampled_cycles)
}

/// The result of spreading a rumor across subnets by push-pull, with nodes that never lose
/// interest.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SubnetResult {
    /// The number of contacts through a subnet's router per cycle, inbound and outbound.
    pub load: f64,
    /// The number of cycles until the rumor reached every node.
    pub last: f64,
}

/// Spreads a rumor over `overlay`. The nodes are located in `nets`, whether or not `overlay` takes
/// subnets into account.
pub fn run_subnets<O: Overlay>(overlay: O, nets: Subnets, seed: u64) -> SubnetResult {
    let mut epidemic =
        Epidemic::new(&endless(Exchange::PushPull), overlay, seed).expect("valid config");
    let through = Rc::new(RefCell::new(0_u64));
    let routers = through.clone();
    epidemic.cycles().tap(move |from, to, message| {
        // Each contact contains exactly one `Pull`, so only those are counted.
        let crosses = nets.of(from) != nets.of(to) && matches!(message, bruit_rumor::Message::Pull);
        *routers.borrow_mut() += 2 * u64::from(crosses);
    });
    while epidemic.informed() < u64::from(nets.n) {
        epidemic.step();
    }
    let cycles = epidemic.cycles().cycle() as f64;
    let subnets = f64::from(nets.n.div_ceil(nets.size));
    let crossings = *through.borrow();
    SubnetResult { load: crossings as f64 / subnets / cycles, last: cycles }
}

/// Returns the mean results for `size` subnets of `size` nodes: with subnet-aware partner
/// selection, and with uniform selection.
pub(crate) fn compare_selection(size: u32, runs: u64, runner: &Runner<'_>) -> [SubnetResult; 2] {
    let nets = Subnets { n: size * size, size };
    let by_subnet = runner.seeded(runs, |seed| run_subnets(nets, nets, seed));
    let uniform = runner.seeded(runs, |seed| run_subnets(Complete(nets.n), nets, seed));
    [by_subnet, uniform].map(|all| SubnetResult {
        load: Mean::of(&all, |run| run.load).mean(),
        last: Mean::of(&all, |run| run.last).mean(),
    })
}

/// Runs the lines, with up to `sites` sites, and then the subnets.
pub fn paper(sites: u32, runner: &Runner<'_>) -> Paper {
    runner.plan(2 * ROWS.len() as u64 + 2 * RUNS * SIZES.len() as u64);
    let seeds = runner.seeds;
    let source = "Demers et al. 1987, section 3: partners chosen with a probability that falls as \
                  distance^-a";
    let mut paper = Paper { source, ..Paper::default() };
    let short = sites / 64;
    for Row { exponent, order, grows } in ROWS {
        let line = |i: u64| Line { n: if i == 0 { short } else { sites }, exponent };
        let measured = runner.numbered(2, |i| traffic(line(i), seeds.get(i)));
        let [short_traffic, long_traffic] = [measured[0], measured[1]];
        let claim = format!(
            "a={exponent}: traffic per link grows as {order}, from {short} sites to {sites}"
        );
        paper.verdicts.push(
            Verdict::near(
                claim,
                long_traffic / short_traffic,
                grows(sites.into()) / grows(short.into()),
                0.12,
            )
            .published(grows(sites.into()) / grows(short.into())),
        );
        paper.notes.push(format!(
            "a={exponent}: contacts per link per cycle: {short_traffic:.2} with {short} sites, \
             {long_traffic:.2} with {sites}"
        ));
    }
    for size in SIZES {
        let [by_subnet, uniform] = compare_selection(size, RUNS, runner);
        let row = |claim: &str, measured, low, high| {
            Verdict::range(format!("{size} subnets of {size}: {claim}"), measured, low, high)
        };
        paper.verdicts.push(row("contacts per router per cycle", by_subnet.load, 1.8, 2.2));
        paper.verdicts.push(row(
            "cycles to reach all nodes, relative to uniform selection",
            by_subnet.last / uniform.last,
            1.0,
            2.0,
        ));
        paper.notes.push(format!(
            "{size} subnets of {size}: uniform selection causes {:.1} contacts per router per \
             cycle and reaches all nodes in {:.1} cycles; subnet-aware selection takes {:.1}",
            uniform.load, uniform.last, by_subnet.last
        ));
    }
    paper
}
