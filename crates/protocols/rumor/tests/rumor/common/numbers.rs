//! Numbers as items, for testing protocols that are generic over their data.

#![allow(dead_code)]

use bruit_proto::{Malformed, Reader, Wire, put_varint};
use std::collections::BTreeSet;

/// An item that is its own id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Number(pub(crate) u64);

impl Wire for Number {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        input.varint().map(Number)
    }
}

/// The items of one node.
pub(crate) type Numbers = BTreeSet<Number>;
