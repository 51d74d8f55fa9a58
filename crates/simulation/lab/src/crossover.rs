//! Compares push with pull as a function of the update rate (Demers et al. 1987, section 1.4).
//! Without updates, push is silent while pull sends a request in every cycle. With many updates,
//! every request is useful, and pull has a lower residue for equal traffic.

use bruit_proto::Rng;
use bruit_rumor::{Config, Exchange, Rumor, Stop};
use bruit_sim::cycles::{CYCLE, Complete, Cycles};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The push rules whose residue matches that of [`PULL`], about 5 in 10,000.
pub const PUSH: Config = rules(Exchange::Push, 6);
/// The pull rules of table 3 of the paper with k=2, whose residue is about 5 in 10,000.
pub const PULL: Config = rules(Exchange::Pull, 2);

/// Returns the rules for `exchange` with feedback and a counter of `k`.
pub const fn rules(exchange: Exchange, k: u32) -> Config {
    Config {
        every: CYCLE,
        exchange,
        stop: Stop::Counter { feedback: true, k },
        reset: true,
        contacts: 1,
        connections: None,
        hunt: 0,
        minimize: false,
        capacity: 1 << 16,
    }
}

/// The cost of dissemination at one update rate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Load {
    /// The messages of any kind received per node per cycle.
    pub messages: f64,
    /// The mean fraction of nodes that an update never reached.
    pub residue: f64,
}

/// Runs `n` nodes for `span` cycles, starting an average of `rate` updates per cycle at random
/// nodes, and then until no rumor is hot.
///
/// # Panics
/// Panics if `config` is invalid.
pub fn load(config: &Config, n: u32, rate: f64, span: u32, seed: u64) -> Load {
    let config = Arc::new(config.clone());
    let node = |_| Rumor::new(Arc::clone(&config), BTreeSet::new()).expect("valid config");
    let mut cycles = Cycles::new(seed, Complete(n), node);
    let mut rng = Rng::seeded(seed);
    let mut started = 0;
    for cycle in 1..=span {
        // The epsilon keeps a product that should be an integer from being rounded down.
        let due = (rate * f64::from(cycle) + 1e-9) as u32;
        for update in started..due {
            let origin = rng.below(n);
            cycles.command(origin, |rumor, cx| rumor.start(cx, update));
        }
        started = due;
        cycles.step();
    }
    let during = cycles.delivered();
    // Count the traffic of rumors that are still hot, but not the pull requests of the extra
    // cycles.
    let mut after = 0u32;
    while cycles.protocols().any(|rumor| !rumor.is_quiet()) {
        cycles.step();
        after += 1;
    }
    let pull_requests =
        if config.exchange == Exchange::Pull { u64::from(n) * u64::from(after) } else { 0 };
    let delivered: usize = cycles.protocols().map(|rumor| rumor.set().len()).sum();
    let messages = during + (cycles.delivered() - during).saturating_sub(pull_requests);
    Load {
        messages: messages as f64 / f64::from(n) / f64::from(span),
        residue: if started == 0 {
            0.0
        } else {
            1.0 - delivered as f64 / f64::from(n) / f64::from(started)
        },
    }
}

/// The number of cycles in which [`rate`] starts updates.
pub const SPAN: u32 = 60;

/// Returns the cluster-wide updates per cycle above which pull needs fewer messages than push, or
/// `None` if that exceeds 16.
pub fn rate(n: u32, seed: u64) -> Option<f64> {
    let push_costs_more = |rate: f64| {
        load(&PUSH, n, rate, SPAN, seed).messages > load(&PULL, n, rate, SPAN, seed).messages
    };
    let high = std::iter::successors(Some(1.0 / 16.0), |rate| Some(2.0 * rate))
        .take(9)
        .find(|rate| push_costs_more(*rate))?;
    let mut low = high / 2.0;
    let mut high = high;
    for _ in 0..5 {
        let middle = (low + high) / 2.0;
        if push_costs_more(middle) { high = middle } else { low = middle }
    }
    Some(high)
}
