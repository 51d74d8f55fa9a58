//! Benchmarks in virtual time. This module measures library nodes, for
//! `bruit bench cluster --virtual`; [`stack`] and [`scale`] measure agents.

mod agents;
pub mod aggregate;
mod breakdown;
mod figures;
pub mod push;
pub mod query;
pub mod quiet;
pub mod ring;
mod sample;
pub mod scale;
mod soak;
pub mod stack;
pub mod state;
pub mod state_with_swim;
pub mod topology;
mod trial;
pub mod turnover;

use crate::cluster::{cluster, with_state};
use crate::paper::{Runner, Seeds};
use bruit_node::Mode;
use bruit_sim::{Links, World, runner};
use bruit_stacks::{CoreConfig, Stack};
use std::sync::Arc;

pub use figures::{Figures, Spread, Trial};
pub use sample::{Sample, Summary};
pub use soak::{Soak, soak};

/// The parameters of the cluster benchmark.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes, at least 2.
    pub nodes: u32,
    /// The number of trials. Each uses a different seed.
    pub trials: u32,
    /// The seed of the first trial.
    pub seed: u64,
    /// The packet loss, in parts per million. Loss drops datagrams and delays streams.
    pub loss_ppm: u32,
    /// Additional loss that affects only datagrams, in parts per million.
    pub udp_loss_ppm: u32,
    /// Whether traffic is encrypted.
    pub sealed: bool,
    /// The number of trials to run in parallel.
    pub threads: usize,
    /// The configuration of every node.
    pub config: CoreConfig,
    /// The settings of endpoint state, if it is enabled. With endpoint state, `sealed` is ignored
    /// and traffic is plaintext.
    pub state: Option<Arc<bruit_state::Config>>,
}

impl Default for Options {
    fn default() -> Self {
        let config = CoreConfig::default();
        let loss_ppm = 0;
        let udp_loss_ppm = 0;
        Options {
            nodes: 64,
            trials: 1,
            seed: 1,
            loss_ppm,
            udp_loss_ppm,
            sealed: false,
            threads: 1,
            config,
            state: None,
        }
    }
}

impl Options {
    fn world(&self, seed: u64) -> World<Stack> {
        let links =
            Links { loss_ppm: self.loss_ppm, udp_loss_ppm: self.udp_loss_ppm, ..Links::default() };
        match &self.state {
            Some(state) => with_state(self.nodes, seed, links, self.config.clone(), state.clone()),
            None => cluster(
                self.nodes,
                seed,
                links,
                self.config.clone(),
                self.sealed.then_some(Mode::Require),
            ),
        }
    }
}

/// Runs the benchmark. Calls `progress` after each trial.
pub fn measure(options: &Options, mut progress: impl FnMut(&Trial)) -> Figures {
    let seeds = options.seed..options.seed + u64::from(options.trials);
    let run = |seed| trial::run(options, seed);
    let trials = runner::each(seeds, options.threads, run, |_, trial| {
        progress(trial);
        true
    });
    let trials: Vec<Trial> = trials.into_iter().map(|t| t.1).collect();
    Figures::of(options.nodes, &trials)
}

/// Runs `count` trials in parallel, with consecutive seeds from `first_seed`. Returns their results
/// in that order.
fn run_trials<T: Send + 'static>(
    first_seed: u64,
    count: u32,
    threads: usize,
    trial: impl Fn(u64) -> T + Sync,
) -> Vec<T> {
    Runner::new(threads, Seeds::default())
        .numbered(count.into(), |number| trial(first_seed + number))
}
