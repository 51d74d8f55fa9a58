//! Measures the overhead of the simulator by pushing one rumor twice: with the `rumor` crate, and
//! with a special-purpose loop that does the same work.
//!
//! Both use feedback, a counter of 4 and a cycle of 200 ms. The latency is 1 ms plus a log-normal
//! delay with a median of 20 ms, and the packet loss is 1%.

mod baseline;

use crate::epidemic::One;
use bruit_data_structures::Set;
use bruit_rumor::{Config, Rumor, Stop};
use bruit_sim::cycles::Complete;
use bruit_sim::{Delay, Links, Solo};
use std::sync::Arc;
use std::time::Duration;

pub use baseline::Baseline;

/// The counter at which a node loses interest.
const K: u32 = 4;
/// The length of a cycle.
const CYCLE_INTERVAL: Duration = Duration::from_millis(200);

fn links() -> Links {
    let delay = Delay::LogNormal { sigma_permille: 500 };
    Links { floor_us: 1_000, spread_us: 20_000, delay, loss_ppm: 10_000, ..Links::default() }
}

/// The interface shared by the two implementations of the benchmark.
pub trait Run {
    /// Advances virtual time by `span`.
    fn run(&mut self, span: Duration);

    /// Returns the number of received messages and timer wake-ups so far.
    fn events(&self) -> u64;

    /// Returns the number of nodes that have the rumor.
    fn known(&self) -> u64;

    /// Advances virtual time by one second. Returns whether any event occurred.
    fn advance(&mut self) -> bool {
        let before = self.events();
        self.run(Duration::from_secs(1));
        self.events() > before
    }
}

/// The implementation that runs the `rumor` crate in the simulator.
pub struct Simulated(Solo<Rumor<One>, Complete>);

impl Simulated {
    /// Creates `nodes` nodes and starts a rumor at the first.
    pub fn new(nodes: u32, seed: u64) -> Simulated {
        let config = Arc::new(Config {
            every: CYCLE_INTERVAL,
            stop: Stop::Counter { feedback: true, k: K },
            ..Config::default()
        });
        let node =
            |_| Rumor::new(Arc::clone(&config), One::default()).expect("the settings are valid");
        let mut solo = Solo::with_overlay(seed, links(), Complete(nodes), 1, node);
        solo.command(0, |rumor, cx| rumor.start(cx, ()));
        Simulated(solo)
    }
}

impl Run for Simulated {
    fn run(&mut self, span: Duration) {
        self.0.run(span);
    }
    fn events(&self) -> u64 {
        self.0.events()
    }
    fn known(&self) -> u64 {
        self.0.protocols().filter(|rumor| rumor.set().has(())).count() as u64
    }
}
