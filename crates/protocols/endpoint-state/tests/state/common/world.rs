//! The operations that the test clusters of both failure detectors share.

use super::{id, secs};
use bruit_proto::harness::Harness;
use bruit_proto::{Context, Protocol};
use bruit_state::{Counters, State};

/// The operations that a test or a scenario performs on a cluster.
pub trait World {
    type Node: Protocol;

    fn net_mut(&mut self) -> &mut Harness<Self::Node>;
    fn size(&self) -> u32;
    fn is_up(&self, i: u32) -> bool;
    fn state(&self, i: u32) -> &State;
    fn turn<R>(&mut self, i: u32, f: impl FnOnce(&mut State, &mut Context<'_, State>) -> R) -> R;
    fn kill(&mut self, i: u32);
    fn restart(&mut self, i: u32, stored: Option<u64>);

    fn run(&mut self, seconds: u64) {
        self.net_mut().run(secs(seconds));
    }

    fn set(&mut self, i: u32, key: &str, value: &str) {
        self.turn(i, |state, cx| state.set(cx, key, value))
            .expect("the write is within the limits");
    }

    fn set_in(&mut self, i: u32, namespace: &str, key: &str, value: &str) {
        self.turn(i, |state, cx| state.set_in(cx, namespace, key, value))
            .expect("the write is within the limits");
    }

    /// Cuts the link between two nodes in both directions.
    fn partition(&mut self, a: u32, b: u32) {
        self.net_mut().cut(a, b);
        self.net_mut().cut(b, a);
    }

    /// Returns the numbers of the running nodes.
    fn up(&self) -> Vec<u32> {
        (1..=self.size()).filter(|i| self.is_up(*i)).collect()
    }

    fn value(&self, i: u32, of: u32, key: &str) -> Option<String> {
        self.state(i).get(id(of), key).map(|value| value.value.to_string())
    }

    fn all_have(&self, of: u32, key: &str, value: &str) -> bool {
        self.up().into_iter().all(|i| self.value(i, of, key).as_deref() == Some(value))
    }

    fn sum(&self, of: impl Fn(Counters) -> u64) -> u64 {
        (1..=self.size()).map(|i| of(self.state(i).counters())).sum()
    }
}
