use super::{Claim, Effort};
use crate::overlay::{Outcome, Protocol, Setup, run};
use crate::paper::Verdict;

const ABOUT: &str = "overlay networks";
// Both protocols use the default passive view size.
const HYPARVIEW: Protocol = Protocol::HyParView { passive: 100 };
const PLUMTREE: Protocol = Protocol::Plumtree { passive: 100 };

fn setup(protocol: Protocol, effort: Effort) -> Setup {
    let (nodes, settle, items) = effort.quick_or_full((300, 5, 20), (10_000, 10, 100));
    Setup { settle, items, seed: effort.seed(), ..Setup::new(protocol, nodes) }
}

fn reached(outcome: &Outcome) -> Verdict {
    Verdict::range("fraction of live nodes that an item reaches", outcome.reached(), 0.99, 1.0)
        .percentage()
}

fn connected(outcome: &Outcome) -> Verdict {
    let share = f64::from(outcome.largest) / f64::from(outcome.live);
    Verdict::range("fraction of live nodes in the largest connected component", share, 0.99, 1.0)
        .percentage()
}

/// An active view holds five peers (Leitão et al. 2007, section 4.1).
pub(super) const FEW: Claim = Claim {
    name: "overlay-few",
    about: ABOUT,
    claim: "a node with five neighbours receives the broadcasts of every node",
    command: "bruit lab run hyparview --nodes 10000",
    measure: |effort: Effort| {
        let outcome = run(&setup(HYPARVIEW, effort));
        vec![
            Verdict::range("neighbours per node", outcome.degree, 1.0, 5.0),
            reached(&outcome),
            connected(&outcome),
        ]
    },
};

/// With 10,000 nodes, nearly all survivors are reached (Leitão et al. 2007, figure 2).
pub(super) const FAILURES: Claim = Claim {
    name: "overlay-failures",
    about: ABOUT,
    claim: "the overlay survives the simultaneous failure of most nodes",
    command: "bruit lab run hyparview --nodes 10000 --fail 80",
    measure: |effort: Effort| {
        // In a small cluster, a failure of 80 % would leave too few nodes.
        let outcome = run(&Setup {
            fail_ppm: effort.quick_or_full(600_000, 800_000),
            ..setup(HYPARVIEW, effort)
        });
        vec![reached(&outcome), connected(&outcome)]
    },
};

/// A tree over n nodes has n - 1 links.
pub(super) const TREE: Claim = Claim {
    name: "overlay-tree",
    about: ABOUT,
    claim: "a self-organising broadcast tree delivers an item to each node once",
    command: "bruit lab run plumtree --nodes 10000",
    measure: |effort: Effort| {
        let setup = Setup { one_sender: true, ..setup(PLUMTREE, effort) };
        let outcome = run(&setup);
        let copies = outcome.copies / f64::from(setup.nodes - 1);
        vec![Verdict::range("copies per receiving node", copies, 1.0, 1.001), reached(&outcome)]
    },
};
