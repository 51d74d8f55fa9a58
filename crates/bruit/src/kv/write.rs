//! The builder for a write.

use super::{Ack, Expected};
use bruit_stacks::kv::Order;
use std::time::Duration;

/// Changes that are made together, or not at all: on this node; others take them one by one.
#[derive(Clone, Debug, Default)]
#[must_use = "it is written by `Database::write`"]
pub struct Write {
    pub(super) orders: Vec<Order>,
    pub(super) ack: Option<Ack>,
}

impl Write {
    /// No change yet.
    pub fn new() -> Write {
        Write::default()
    }

    fn order(mut self, key: impl Into<String>, value: Option<Vec<u8>>) -> Write {
        self.orders.push(Order { key: key.into(), value, ttl: None, only_if: None });
        self
    }

    /// A key is to have this value.
    pub fn put(self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Write {
        self.order(key, Some(value.into()))
    }

    /// A key is to have none.
    pub fn delete(self, key: impl Into<String>) -> Write {
        self.order(key, None)
    }

    /// The value named last is gone after this time by itself.
    pub fn for_only(mut self, ttl: Duration) -> Write {
        self.orders.last_mut().into_iter().for_each(|order| order.ttl = Some(ttl));
        self
    }

    /// Only if the key named last has this version at this node, or no value. Another node may write it at the same time.
    pub fn only_if(mut self, expected: Expected) -> Write {
        self.orders.last_mut().into_iter().for_each(|order| order.only_if = Some(expected));
        self
    }

    /// Waits until it is safe at so many nodes, this one included, for so long at most.
    pub fn at(mut self, nodes: u32, within: Duration) -> Write {
        self.ack = Some(Ack { nodes, within });
        self
    }
}
