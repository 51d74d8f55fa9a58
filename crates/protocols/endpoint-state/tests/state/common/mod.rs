//! Test clusters for endpoint state: standalone with heartbeats, or in a stack with simulated
//! membership.

#![allow(dead_code, unreachable_pub)]

pub mod stack;
#[path = "../../../../events/tests/events/common/story.rs"]
pub mod story;
pub mod swarm;
mod world;

pub use world::World;

use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Context, Duration, PeerId, Restored};
use bruit_state::{Config, Event, State};
use std::sync::Arc;

pub fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// A cluster of `n` nodes that use heartbeats. By default, node 1 is the only seed.
pub struct Cluster {
    pub net: Harness<State>,
    pub n: u32,
    config: Arc<Config>,
    seeds: Vec<PeerId>,
}

impl Cluster {
    pub fn new(n: u32, seed: u64) -> Cluster {
        Cluster::with(n, seed, Config::phi())
    }

    pub fn with(n: u32, seed: u64, config: Config) -> Cluster {
        Cluster::with_generations(n, seed, config, |_| None)
    }

    /// Creates a cluster in which `stored` gives the generation on each node's disk.
    pub fn with_generations(
        n: u32,
        seed: u64,
        config: Config,
        stored: impl Fn(u32) -> Option<u64>,
    ) -> Cluster {
        Cluster::over(Links::default(), n, seed, config, &[1], stored)
    }

    /// Creates a cluster with the given links and seeds.
    pub fn over(
        links: Links,
        n: u32,
        seed: u64,
        config: Config,
        seeds: &[u32],
        stored: impl Fn(u32) -> Option<u64>,
    ) -> Cluster {
        let config = Arc::new(config);
        let seeds: Vec<PeerId> = seeds.iter().map(|i| id(*i)).collect();
        let net = Harness::new(n, seed, links, |me| node(me, &config, &seeds, stored(me.0 as u32)))
            .without_trace_hash();
        Cluster { net, n, config, seeds }
    }

    /// Returns a cluster in which all nodes consider each other alive.
    pub fn joined(n: u32, seed: u64) -> Cluster {
        let mut cluster = Cluster::new(n, seed);
        cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
        cluster
    }

    pub fn until(&mut self, span: Duration, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        let start = self.net.now();
        while !done(self) {
            if self.net.now().since(start) >= span {
                return None;
            }
            self.net.run(Duration::from_millis(100));
        }
        Some(self.net.now().since(start))
    }

    pub fn isolate(&mut self, i: u32) {
        (1..=self.n).filter(|other| *other != i).for_each(|other| self.partition(i, other));
    }

    pub fn sees(&self, i: u32, of: u32) -> bool {
        self.state(i).is_alive(id(of))
    }

    pub fn generation(&self, i: u32, of: u32) -> Option<u64> {
        self.state(i).endpoint(id(of)).map(|endpoint| endpoint.heart_beat.generation)
    }

    /// Returns whether all running nodes consider each other alive.
    pub fn all_alive(&self) -> bool {
        let up = self.up();
        up.iter().all(|i| self.state(*i).is_running() && up.iter().all(|of| self.sees(*i, *of)))
    }

    pub fn all_dead(&self, of: u32) -> bool {
        self.up()
            .into_iter()
            .filter(|i| *i != of && self.state(*i).is_running())
            .all(|i| !self.sees(i, of))
    }

    /// Returns the events of node `i` since the last call.
    pub fn events(&mut self, i: u32) -> Vec<Event> {
        self.net.events(i)
    }

    pub fn forget_events(&mut self) {
        (1..=self.n).for_each(|i| drop(self.net.events(i)));
    }
}

impl World for Cluster {
    type Node = State;

    fn net_mut(&mut self) -> &mut Harness<State> {
        &mut self.net
    }

    fn size(&self) -> u32 {
        self.n
    }

    fn is_up(&self, i: u32) -> bool {
        self.net.is_up(i)
    }

    fn state(&self, i: u32) -> &State {
        self.net.site(i)
    }

    fn turn<R>(&mut self, i: u32, f: impl FnOnce(&mut State, &mut Context<'_, State>) -> R) -> R {
        self.net.turn(i, f)
    }

    fn kill(&mut self, i: u32) {
        self.net.kill(i);
    }

    fn restart(&mut self, i: u32, stored: Option<u64>) {
        let fresh = node(id(i), &self.config, &self.seeds, stored);
        self.net.restart(i, fresh);
    }
}

pub fn id(i: u32) -> PeerId {
    PeerId(i.into())
}

/// Returns a disk that holds the given generation, or an empty one.
pub fn disk(stored: Option<u64>) -> Restored {
    let row = |generation: u64| (b"generation".to_vec(), generation.to_be_bytes().to_vec());
    Restored::new(stored.map(row).into_iter().collect())
}

fn node(me: PeerId, config: &Arc<Config>, seeds: &[PeerId], stored: Option<u64>) -> State {
    let mut state = State::new(me, config.clone()).with_persistence(&disk(stored));
    state.set_seeds(seeds);
    state
}
