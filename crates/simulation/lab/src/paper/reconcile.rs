//! The cost of reconciling a million items between two nodes with each anti-entropy method,
//! compared with the analytical expectation and the information-theoretic lower bound.

use super::{Paper, Runner, Verdict};
use crate::antientropy::pair::{Age, Cost, RECENT_WINDOW, Setup, common, reconcile};
use bruit_antientropy::{Compare, Config};

/// The encoded size of a version, in bytes: the timestamp, one byte for its activation delay, and
/// the key.
const VERSION_BYTES: f64 = 17.0;
/// The size of a request for an item: a tag and a version.
const WANT_BYTES: f64 = VERSION_BYTES + 1.0;
/// The size of a transferred item with an empty value: a tag, a version and one byte for the kind
/// of entry.
const GIVE_BYTES: f64 = VERSION_BYTES + 2.0;
/// The size of a checksum message for the whole database: a tag, a range boundary and eight bytes.
const CHECKSUM_BYTES: f64 = 10.0;
/// The size of a Merkle node: sixteen checksums, a tag and the depth. Each level adds half a byte.
const MERKLE_NODE_BYTES: f64 = 8.0 * 16.0 + 2.0;
const MESSAGE_BYTES: f64 = bruit_proto::MAX_MESSAGE as f64;
/// The overhead factor of a version list: each message has a header of at most 53 bytes.
const HEADER_FACTOR: f64 = 1.0 + 53.0 / (MESSAGE_BYTES - 55.0);
/// The relative tolerance of the expected cost, which depends on the random positions of the items.
const TOLERANCE: f64 = 0.1;

/// The size of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of items that both nodes hold.
    pub items: u64,
    /// The numbers of differing items with which each method runs.
    pub differ: [u64; 3],
    /// The published bytes of range-based reconciliation for this many items with 32-byte ids, at
    /// 1, 10 and 100 differences.
    pub published: [f64; 3],
    /// The maximum bytes that a sketch may use to find each number of differences in `differ`,
    /// excluding the items themselves.
    pub sketch: [f64; 3],
}

/// The maximum round trips for a sketch. The opening message, the connection setup, the cells and
/// the resulting requests take 2.5. A large difference takes another half, because its receiver
/// must first accept the bulk transfer. This bound is bruit's own, not a published one.
const MAX_SKETCH_TRIPS: f64 = 3.0;

impl Size {
    /// A million items.
    pub const FULL: Size = Size {
        items: 1_000_000,
        differ: [1, 100, 10_000],
        published: [2_200.0, 16_700.0, 136_000.0],
        sketch: [1e3, 4e3, 4e5],
    };
    /// Ten thousand items.
    pub const QUICK: Size = Size {
        items: 10_000,
        differ: [1, 10, 100],
        published: [1_400.0, 9_000.0, 51_000.0],
        sketch: [1e3, 1e3, 4e3],
    };
}

/// A label, a comparison method and the age of the differing items.
type Method = (&'static str, Compare, Age);

const METHODS: [Method; 6] = [
    ("full exchange", Compare::Full, Age::Any),
    (
        "checksum + recent list, old items differ",
        Compare::Recent { within: RECENT_WINDOW },
        Age::Any,
    ),
    (
        "checksum + recent list, recent items differ",
        Compare::Recent { within: RECENT_WINDOW },
        Age::Recent,
    ),
    ("peel-back, items of any age differ", Compare::PeelBack, Age::Any),
    ("peel-back, newest items differ", Compare::PeelBack, Age::Recent),
    ("Merkle", Compare::Merkle, Age::Any),
];

/// The number of runs that [`paper`] performs.
const RUNS: u64 = 3 * METHODS.len() as u64 + 6;

const INTRODUCTION: &[&str] = &[
    "Two replicas must find the d items in which they differ. A full exchange lists every item. \
     A recent list names only new items, and a checksum covers the rest. Peel-back lists items \
     from the newest until the checksums match. A Merkle tree compares checksums of ever smaller \
     ranges. A sketch encodes all items in a few cells, from which the difference is decoded.",
];

/// Reconciles two nodes with each method.
pub fn paper(size: Size, runner: &Runner<'_>) -> Paper {
    runner.plan(RUNS);
    let seeds = runner.seeds;
    let source = "Demers et al. 1987, section 1.3, and Merkle trees: bytes and round trips of two \
                  nodes that differ in d items";
    let mut paper = Paper { source, introduction: INTRODUCTION, ..Paper::default() };
    let narrow = common::<0>(size.items);
    let wide = common::<16>(size.items);
    let setup = |i: u64, differ, age| Setup {
        items: size.items,
        differ,
        age,
        seed: seeds.get(1 + i),
        count_items: true,
    };
    let run = |i: u64| {
        let method = (i / 3) as usize;
        let k = (i % 3) as usize;
        let setup = |age| setup(i, size.differ[k], age);
        match METHODS.get(method) {
            Some((_, compare, age)) => {
                reconcile(&Config { compare: *compare, ..Config::default() }, &narrow, setup(*age))
            }
            // The parameters of the published results, apart from their 16-byte fingerprints:
            // 32-byte ids, lists of up to 32.
            None if method == METHODS.len() => {
                let setup = Setup { differ: [1, 10, 100][k], ..setup(Age::Any) };
                reconcile(&Config { leaf: 32, ..Config::default() }, &wide, setup)
            }
            None => {
                let setup = Setup { count_items: false, ..setup(Age::Any) };
                reconcile(&Config { compare: Compare::Sketch, ..Config::default() }, &narrow, setup)
            }
        }
    };
    for (i, cost) in runner.numbered(RUNS, run).into_iter().enumerate() {
        let method = i / 3;
        let k = i % 3;
        match METHODS.get(method) {
            Some(method) => verdicts(&mut paper, size, method, size.differ[k], &cost),
            None if method == METHODS.len() => {
                range_based_verdict(&mut paper, [1, 10, 100][k], size.published[k], &cost)
            }
            None => sketch_verdicts(&mut paper, size.differ[k], size.sketch[k], &cost),
        }
    }
    for differ in size.differ {
        paper.notes.push(format!(
            "d={differ}: the lower bound for any method is {:.0} B, the logarithm of the number \
             of possible sets",
            lower_bound(differ)
        ));
    }
    paper.notes.push(String::from(
        "a version takes 17 bytes, including 8 each for timestamp and key; values are empty. Each \
         node holds half of the differing items. A node sends at most 64 KiB per turn, so a full \
         listing takes one round trip per 64 KiB",
    ));
    paper.notes.push(String::from(
        "the sketch rows exclude the items themselves (19 bytes each), which the other rows \
         include. Above about 700 differences the cells are sent over a stream, and connecting \
         takes one round trip",
    ));
    paper
}

/// Adds one verdict for bytes and one for round trips. A run that fails to reconcile yields NaN.
fn verdicts(paper: &mut Paper, size: Size, method: &Method, differ: u64, cost: &Cost) {
    let (name, compare, age) = *method;
    let n = size.items as f64;
    let d = differ as f64;
    let expected = match (compare, age) {
        (Compare::Full, _) => full(n, d),
        (Compare::Recent { .. }, Age::Any) => full(n, d).shift(2.0 * CHECKSUM_BYTES, 100.0),
        (Compare::Recent { .. }, Age::Recent) => recent(d),
        (Compare::PeelBack, Age::Any) => peel(cost.newer as f64, d),
        (Compare::PeelBack, Age::Recent) => peel(d / 2.0, d),
        // The Merkle tree is the fallback of the sketch.
        (Compare::Merkle | Compare::Sketch, _) => merkle(n, d, 8),
    };
    let measured = |value: f64| if cost.equal { value } else { f64::NAN };
    let [low, high] = expected.bytes;
    paper.verdicts.push(Verdict::range(
        format!("{name}, d={differ}: bytes"),
        measured(cost.bytes as f64),
        low,
        high,
    ));
    let [low, high] = expected.round_trips;
    paper.verdicts.push(Verdict::range(
        format!("{name}, d={differ}: round trips"),
        measured(cost.round_trips),
        low,
        high,
    ));
}

fn range_based_verdict(paper: &mut Paper, differ: u64, published: f64, cost: &Cost) {
    let claim = format!(
        "Merkle, 32 B ids, lists of 32, d={differ}: bytes, bounded by range-based reconciliation"
    );
    let measured = if cost.equal { cost.bytes as f64 } else { f64::NAN };
    paper
        .verdicts
        .push(Verdict::range(claim, measured, published / 10.0, published).published(published));
}

/// Adds the verdicts for the sketch. Its cost to find the difference must lie between the lower
/// bound and the claimed maximum.
fn sketch_verdicts(paper: &mut Paper, differ: u64, max_bytes: f64, cost: &Cost) {
    let measured = |value: f64| if cost.equal { value } else { f64::NAN };
    let mut claim = |metric: &str, measured, low, high| {
        let claim = format!("rateless sketch, d={differ}: {metric} to find the difference");
        paper.verdicts.push(Verdict::range(claim, measured, low, high));
    };
    claim("bytes", measured(cost.bytes as f64), lower_bound(differ), max_bytes);
    claim("round trips", measured(cost.round_trips), 1.0, MAX_SKETCH_TRIPS);
}

/// The range of expected costs of a method.
struct Expected {
    bytes: [f64; 2],
    round_trips: [f64; 2],
}

impl Expected {
    fn near(bytes: f64, round_trips: [f64; 2]) -> Expected {
        Expected { bytes: [bytes * (1.0 - TOLERANCE), bytes * (1.0 + TOLERANCE)], round_trips }
    }

    /// Raises the byte bounds by `low` and `high`, and allows up to two more round trips.
    fn shift(mut self, low: f64, high: f64) -> Expected {
        self.bytes = [self.bytes[0] + low, self.bytes[1] + high];
        self.round_trips[1] += 2.0;
        self
    }
}

/// Returns the bytes needed to transfer `d` differing items. Half of them have to be requested
/// first.
fn transfer_bytes(d: f64) -> f64 {
    d * GIVE_BYTES + d / 2.0 * WANT_BYTES
}

/// Returns the cost of a full exchange. One node lists all its versions in bursts of at most
/// 64 KiB, whose headers may be shorter than the maximum.
fn full(n: f64, d: f64) -> Expected {
    let versions = (n + d / 2.0) * VERSION_BYTES;
    let bursts = versions / 65_536.0;
    Expected::near(
        versions * HEADER_FACTOR + transfer_bytes(d),
        [bursts, 1.1 * HEADER_FACTOR * bursts + 3.0],
    )
}

/// Returns the cost of one node's list of recent versions, followed by a checksum of the rest.
fn recent(d: f64) -> Expected {
    let lists = (d / 2.0 * VERSION_BYTES * HEADER_FACTOR).max(20.0);
    let bursts = lists / 65_536.0;
    Expected::near(lists + transfer_bytes(d) + 3.0 * CHECKSUM_BYTES + 10.0, [1.5, bursts + 4.0])
}

/// Returns the cost of peel-back. Each of the `newer` versions written after the oldest difference
/// is listed by one of the nodes. The list size doubles in each turn, up to one burst, so at most
/// as much again is listed in excess.
fn peel(newer: f64, d: f64) -> Expected {
    let depth = newer * VERSION_BYTES;
    let over = (depth + 2.0 * MESSAGE_BYTES).min(65_536.0 + MESSAGE_BYTES);
    let low = (depth + transfer_bytes(d)) * (1.0 - TOLERANCE);
    let high = ((depth + over) * HEADER_FACTOR + transfer_bytes(d)) * (1.0 + TOLERANCE) + 100.0;
    let doublings = 1.0 + libm::log2(1.0 + depth / MESSAGE_BYTES).min(6.0);
    Expected {
        bytes: [low, high],
        round_trips: [1.0, depth / 65_536.0 / 2.0 * 1.2 + doublings / 2.0 + 3.0],
    }
}

/// Returns the cost of a Merkle descent. At each level, a differing range is split if it has more
/// than `leaf` items, else listed.
fn merkle(n: f64, d: f64, leaf: u32) -> Expected {
    let mut bytes = CHECKSUM_BYTES;
    let mut levels = 0.0;
    // The probability that a differing range was not already listed at a higher level.
    let mut reached = 1.0;
    for level in 0..16 {
        let parts = libm::exp2(4.0 * f64::from(level));
        let differ = parts * -libm::expm1(d * libm::log1p(-1.0 / parts.max(1.0 + 1e-9)));
        let (leaf_probability, listed) = leaf_probability(n / parts, leaf);
        // The root is always split.
        let leaf_probability = if level == 0 { 0.0 } else { leaf_probability };
        let parts = differ.min(d) * reached;
        bytes += parts * (1.0 - leaf_probability) * (MERKLE_NODE_BYTES + f64::from(level) / 2.0)
            + parts * leaf_probability * (10.0 + listed * VERSION_BYTES);
        levels += f64::from(u8::from(parts * (1.0 - leaf_probability) > 0.5));
        reached *= 1.0 - leaf_probability;
    }
    // The messages are the root checksum, the checksums of each level, a list, the requests and the
    // items.
    Expected::near(bytes + transfer_bytes(d), [(levels + 2.0) / 2.0, (levels + 6.0) / 2.0])
}

/// For a range whose item count is Poisson with mean `average`, returns the probability that it has
/// at most `leaf` items, and its expected item count in that case.
fn leaf_probability(average: f64, leaf: u32) -> (f64, f64) {
    let mut p = libm::exp(-average);
    let mut sum = p;
    let mut items = 0.0;
    for k in 1..=leaf {
        p *= average / f64::from(k);
        sum += p;
        items += p * f64::from(k);
    }
    (sum, if sum > 0.0 { items / sum } else { 0.0 })
}

/// Returns the bytes needed to identify a set of `d` versions of 128 bits: the logarithm of the
/// number of such sets.
pub fn lower_bound(d: u64) -> f64 {
    let bits: f64 = (1..=d).map(|i| 128.0 - libm::log2(i as f64)).sum();
    bits / 8.0
}
