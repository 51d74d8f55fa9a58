//! Push-Sum: every node learns the average of all nodes' values by gossip (Kempe, Dobra, Gehrke
//! 2003, *Gossip-Based Computation of Aggregate Information*).
//!
//! 1. Each node has a *sum*, which starts as its value, and a *weight*, which starts as 1 (`new`).
//! 2. Once per cycle it sends half of both to a random peer (`push_half`).
//! 3. The peer adds both halves to its own (`receive`).
//! 4. A node's estimate is its sum divided by its weight (`estimate`).
//!
//! For example, with two nodes whose values are 2 and 10:
//!
//! | step | A's sum / weight | B's sum / weight |
//! |---|---|---|
//! | start | 2 / 1 = 2 | 10 / 1 = 10 |
//! | A pushes to B | 1 / 0.5 = 2 | 11 / 1.5 = 7.3 |
//! | B pushes to A | 6.5 / 1.25 = 5.2 | 5.5 / 0.75 = 7.3 |
//! | A pushes to B | 3.25 / 0.625 = 5.2 | 8.75 / 1.375 = 6.4 |
//!
//! The sums always add up to 12 and the weights to 2, so both estimates converge to 12 / 2 = 6. A
//! lost message takes its share out of both totals, and the estimates then miss the average.
//!
//! If one node starts with the value 1 and all others with 0, the average is 1/N for N nodes, and
//! any average times N is a sum.

mod method;
mod wire;

use bruit_proto::{PeerId, Peers, Rng};

/// The minimum weight that a node still splits, reached after 332 cycles without receiving
/// anything. Far below it, the sum and weight would lose precision.
const MIN_WEIGHT: f64 = 1e-100;

/// The state and the message of Push-Sum: a share of the sum of all values, and the weight of that
/// share. The total mass on the nodes and in flight is conserved, unless a message is lost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Mass {
    /// The share of the sum of all values.
    pub sum: f64,
    /// The share of the node count. Always positive.
    pub weight: f64,
}

impl Mass {
    /// Returns a node's initial mass. Over all nodes, the sums add up to the total of the values,
    /// and the weights to the number of nodes.
    fn new(value: f64) -> Mass {
        Mass { sum: value, weight: 1.0 }
    }

    /// Keeps half of the mass, and returns the other half with the random peer to send it to.
    /// Returns `None` if the mass is too small to split, or there is no peer.
    fn push_half(&mut self, peers: &dyn Peers, rng: &mut Rng) -> Option<(PeerId, Mass)> {
        if self.weight < MIN_WEIGHT {
            return None;
        }
        let skip_nobody = |_| false;
        let peer = peers.one(rng, &skip_nobody)?;
        let half = Mass { sum: self.sum / 2.0, weight: self.weight / 2.0 };
        *self = half;
        Some((peer, half))
    }

    /// Adds the half that a peer has sent, so both totals stay the same.
    fn receive(&mut self, half: Mass) {
        self.sum += half.sum;
        self.weight += half.weight;
    }

    /// Returns the estimate of the average. As the shares mix, this ratio approaches the ratio of
    /// the two totals, which is the average.
    fn estimate(&self) -> f64 {
        self.sum / self.weight
    }
}
