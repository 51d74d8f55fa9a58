use super::{MAX_ACCEPTED, Method, put};
use bruit_proto::{Malformed, PeerId, Peers, Reader, Rng, Wire};

/// The minimum weight that a node still splits, reached after 332 cycles without receiving
/// anything. Far below it, the sum and weight would lose precision.
const MIN_WEIGHT: f64 = 1e-100;
/// The maximum weight accepted from a peer: the total weight of a cluster of this many nodes.
const MAX_WEIGHT: f64 = 1e10;

/// The state and the message of Push-Sum: a share of the sum of all values, and the weight of that
/// share.
///
/// Following Kempe, Dobra, Gehrke 2003, a node starts with its value and a weight of 1. Each round
/// it keeps half of both and sends the other half to a random node, which adds them to its own. The
/// estimate is the sum divided by the weight. The total mass on the nodes and in flight is
/// conserved, unless a message is lost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Mass {
    /// The share of the sum of all values.
    pub sum: f64,
    /// The share of the node count. Always positive.
    pub weight: f64,
}

impl Method for Mass {
    type Message = Mass;

    fn new(value: f64) -> Mass {
        Mass { sum: value, weight: 1.0 }
    }

    fn estimate(&self, _: f64) -> f64 {
        self.sum / self.weight
    }

    fn open(&mut self, _: f64, peers: &dyn Peers, rng: &mut Rng) -> Option<(PeerId, Mass)> {
        if self.weight < MIN_WEIGHT {
            return None;
        }
        let peer = peers.one(rng, &|_| false)?;
        *self = Mass { sum: self.sum / 2.0, weight: self.weight / 2.0 };
        Some((peer, *self))
    }

    fn hear(
        &mut self,
        _: f64,
        _: Option<PeerId>,
        received: Mass,
    ) -> Result<Option<Mass>, &'static str> {
        *self = Mass { sum: self.sum + received.sum, weight: self.weight + received.weight };
        Ok(None)
    }
}

impl Wire for Mass {
    fn encode(&self, out: &mut Vec<u8>) {
        put(out, self.sum);
        put(out, self.weight);
    }

    /// Rejects a mass whose estimate is out of range. A sum of masses with bounded estimates then
    /// has a bounded estimate too.
    fn decode(input: &mut Reader<'_>) -> Result<Mass, Malformed> {
        let [sum, weight] = [f64::from_bits(input.u64()?), f64::from_bits(input.u64()?)];
        match sum.is_finite() && weight.is_finite() {
            false => Err(Malformed("not a finite number")),
            true if weight <= 0.0 => Err(Malformed("a sum without a weight")),
            true if weight > MAX_WEIGHT => Err(Malformed("a weight beyond all nodes")),
            true if sum.abs() > MAX_ACCEPTED * weight => {
                Err(Malformed("a number beyond all values"))
            }
            true => Ok(Mass { sum, weight }),
        }
    }
}
