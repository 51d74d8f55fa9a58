//! The order in which a node probes the other members: round-robin, shuffled anew for each cycle.
//!
//! No list is stored. In period t a node probes the member `offset(t)` positions after itself on
//! the ring of ids. The offsets of one cycle are a keyed permutation of `0..n-1`, and each cycle
//! has a new key.
//!
//! With [`Order::Shared`], the offset depends only on the period number and the size of the view,
//! so all nodes use the same one. Every member is therefore probed once in every period, whereas
//! independent orders miss a fraction e^-1 of them. A crashed member is first probed within one
//! period, not after one period on average. The period number comes from the wall clock. If clocks
//! or views differ, the targets are effectively random.

use crate::{Config, Order};
use bruit_data_structures::Permutation;
use bruit_proto::{PeerId, Wall, mix, mutant};

/// The maximum number of missed periods to catch up on. Catching up doubles the probe rate, which
/// should not last long after an overload.
const MAX_CATCH_UP: u64 = 8;

/// A node's position in its probe order.
#[derive(Default)]
pub(super) struct ProbeOrder {
    /// The number of the last period for which a target was selected.
    period: u64,
}

impl ProbeOrder {
    /// Returns the position of the next target among the `others`, the other live members in the
    /// order of their ids from `me` on.
    ///
    /// A *cycle* gives each of them one turn. With stable membership, two turns of a member are
    /// therefore at most 2N-1 periods apart (SWIM section 4.3), unless it is too slow to be probed
    /// in each of its turns (`detector/slow.rs`).
    pub(super) fn next_position(
        &mut self,
        config: &Config,
        me: PeerId,
        wall: Wall,
        others: u32,
    ) -> Option<u32> {
        let skips_last = others > 1 && mutant("probe order skips the last slot");
        let others = others - u32::from(skips_last);
        (others > 0).then(|| match config.order {
            // The paper's rule: each node counts its own turns, and shuffles in its own way.
            Order::Own => shuffled_position(me.0, self.next_turn(), others),
            Order::Shared => {
                let turn = self.next_shared_turn(period_number(config, wall), others);
                shuffled_position(0, turn, others)
            }
        })
    }

    pub(super) fn is_behind_schedule(&self, config: &Config, wall: Wall) -> bool {
        config.order == Order::Shared && self.is_behind(period_number(config, wall))
    }

    /// Returns the next turn of a node that follows its own order.
    fn next_turn(&mut self) -> u64 {
        self.period += 1;
        self.period
    }

    /// Returns the next turn in the order that all nodes share, given the period number of the wall
    /// clock.
    fn next_shared_turn(&mut self, clock_period: u64, others: u32) -> u64 {
        // Catch up on periods missed because poor health lengthened them; otherwise their targets
        // would wait a whole cycle. Also advance if the clock has stopped or was set back slightly,
        // so that the same member is not probed repeatedly.
        let two_cycles = 2 * u64::from(others);
        let tolerated =
            if self.is_behind(clock_period) { two_cycles.min(MAX_CATCH_UP) } else { two_cycles };
        let is_near = clock_period.abs_diff(self.period) <= tolerated;
        self.period = if is_near { self.period + 1 } else { clock_period };
        self.period
    }

    fn is_behind(&self, clock_period: u64) -> bool {
        self.period < clock_period
    }
}

/// Returns the number of the current period in the shared schedule.
fn period_number(config: &Config, wall: Wall) -> u64 {
    wall.0 / (config.probe_every.as_millis() as u64).max(1)
}

/// Returns the position, below `others`, of the member whose turn it is. No shuffled list is
/// stored: each cycle has a pseudo-random permutation, computed from its number and the seed.
fn shuffled_position(seed: u64, turn: u64, others: u32) -> u32 {
    let length = u64::from(others);
    let cycle = turn / length;
    let shuffle = Permutation::new(mix(cycle ^ seed) ^ length, others);
    shuffle.get((turn % length) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SWIM section 4.3: each cycle visits every member once, in a new order.
    #[test]
    fn each_cycle_is_a_new_permutation() {
        let mut own = ProbeOrder { period: 99 };
        let mut shared = ProbeOrder::default();
        let own: Vec<u32> = (100..120).map(|_| shuffled_position(7, own.next_turn(), 10)).collect();
        let shared: Vec<u32> = (100..120)
            .map(|period| shuffled_position(0, shared.next_shared_turn(period, 10), 10))
            .collect();
        assert_ne!(own, shared);
        for offsets in [own, shared] {
            assert_ne!(offsets[..10], offsets[10..]);
            for cycle in offsets.chunks(10) {
                assert!((0..10).all(|offset| cycle.contains(&offset)), "{cycle:?}");
            }
        }
    }

    #[test]
    fn shared_order_advances_by_one_unless_the_clock_is_far_away() {
        let table = [
            ("on time", 10, 101, 101),
            ("catches up", 10, 108, 101),
            ("too far behind", 10, 109, 109),
            ("more than two cycles behind", 2, 105, 105),
            ("clock stopped", 10, 100, 101),
            ("clock set back by two cycles", 10, 80, 101),
            ("clock set back further", 10, 79, 79),
        ];
        for (name, others, clock_period, expected) in table {
            let mut order = ProbeOrder { period: 100 };
            order.next_shared_turn(clock_period, others);
            assert_eq!(order.period, expected, "{name}");
        }
    }
}
