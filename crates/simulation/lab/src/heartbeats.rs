//! Simulated clusters that run only endpoint state, with heartbeats as in Cassandra.

use bruit_proto::{PeerId, Restored};
use bruit_sim::Solo;
use bruit_state::{Config, State};
use std::sync::Arc;
use std::time::Duration;

/// A realistic generation, in seconds since the Unix epoch.
pub(crate) const BASE_GENERATION: u64 = 1_900_000_000;
/// The interval between checks of whether all nodes have joined.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const JOIN_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) fn id(i: u32) -> PeerId {
    PeerId(u64::from(i) + 1)
}

/// Creates a node that will start with `generation`, by restoring the preceding one. Node 0 is its
/// seed.
pub(crate) fn node(me: PeerId, config: &Arc<Config>, generation: u64) -> State {
    let row = (b"generation".to_vec(), (generation - 1).to_be_bytes().to_vec());
    let mut state = State::new(me, config.clone())
        .with_persistence(&Restored::new([row].into_iter().collect()));
    state.set_seeds(&[id(0)]);
    state
}

/// Runs `n` new nodes until each considers all of them alive. Returns `None` on timeout.
pub(crate) fn joined(n: u32, seed: u64, config: &Arc<Config>) -> Option<Solo<State>> {
    let mut solo = Solo::new(seed, (0..n).map(|i| node(id(i), config, BASE_GENERATION)).collect());
    let sees_all_alive = |state: &State| {
        state.is_running()
            && state.nodes().count() == n as usize
            && (0..n).all(|i| state.is_alive(id(i)))
    };
    let mut passed = Duration::ZERO;
    while !solo.protocols().all(sees_all_alive) {
        if passed >= JOIN_TIMEOUT {
            return None;
        }
        solo.run(POLL_INTERVAL);
        passed += POLL_INTERVAL;
    }
    Some(solo)
}
