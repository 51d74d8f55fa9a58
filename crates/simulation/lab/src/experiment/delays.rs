use super::timed::{CRASHED, Change};
use super::{Outcome, State};
use bruit_sim::cycles::CYCLE;

/// Computes `t50`, `t99` and `last` to the microsecond from the state changes of the nodes, which
/// must be recorded in time order.
pub struct Delays {
    /// The current state of each node, encoded as in [`Change::now`].
    now: Vec<u8>,
    informed: u32,
    live: u32,
    t50_us: Option<u64>,
    t99_us: Option<u64>,
    last: u64,
}

impl Delays {
    /// Creates a tracker in which all nodes are susceptible.
    pub fn new(nodes: u32) -> Delays {
        let now = vec![State::Susceptible as u8; nodes as usize];
        Delays { now, informed: 0, live: nodes, t50_us: None, t99_us: None, last: 0 }
    }

    /// Records a state change, which must not be earlier than the previous one.
    pub fn record(&mut self, change: &Change) {
        if self.is_arrival(change) {
            self.last = change.at_us;
        }
        let previous = std::mem::replace(&mut self.now[change.node as usize], change.now);
        self.informed =
            self.informed - u32::from(is_informed(previous)) + u32::from(is_informed(change.now));
        self.live = self.live - u32::from(previous != CRASHED) + u32::from(change.now != CRASHED);
        let reaches = |percent: u64| {
            u64::from(self.informed) * 100 >= u64::from(self.live) * percent && self.live > 0
        };
        self.t50_us = self.t50_us.or_else(|| reaches(50).then_some(change.at_us));
        self.t99_us = self.t99_us.or_else(|| reaches(99).then_some(change.at_us));
    }

    /// Returns the current state of `node`, encoded as in [`Change::now`].
    pub(super) fn state(&self, node: u32) -> u8 {
        self.now[node as usize]
    }

    /// Returns whether `change`, which is not recorded yet, gives the item to its node.
    pub(super) fn is_arrival(&self, change: &Change) -> bool {
        self.state(change.node) == State::Susceptible as u8 && is_informed(change.now)
    }

    /// Returns the fraction of the live nodes that lack the item.
    pub(super) fn residue(&self) -> f64 {
        f64::from(self.live - self.informed) / f64::from(self.live.max(1))
    }

    /// Writes the delays to `outcome`, in cycles.
    pub fn write_to(&self, outcome: &mut Outcome) {
        let cycles = |us: u64| us as f64 / CYCLE.as_micros() as f64;
        outcome.t50 = self.t50_us.map(cycles);
        outcome.t99 = self.t99_us.map(cycles);
        outcome.last = cycles(self.last);
    }
}

fn is_informed(state: u8) -> bool {
    state != State::Susceptible as u8 && state != CRASHED
}
