//! The encoding of Push-Sum's message.

use super::Mass;
use crate::averaging::{MAX_ACCEPTED, put};
use bruit_proto::{Malformed, Reader, Wire};

/// The maximum weight accepted from a peer: the total weight of a cluster of this many nodes.
const MAX_WEIGHT: f64 = 1e10;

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
            true if weight <= 0.0 => Err(Malformed("sum without a weight")),
            true if weight > MAX_WEIGHT => Err(Malformed("weight out of range")),
            true if sum.abs() > MAX_ACCEPTED * weight => Err(Malformed("gauge value out of range")),
            true => Ok(Mass { sum, weight }),
        }
    }
}
