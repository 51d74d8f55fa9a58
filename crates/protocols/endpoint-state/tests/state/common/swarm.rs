//! Random fault scenarios for both failure detectors, and the invariants that must hold throughout.

use super::stack::Members;
use super::{Cluster, World, id};
use bruit_proto::harness::Links;
use bruit_proto::{Duration, PeerId, Rng};
use bruit_state::{Config, HeartBeat, Key, State, Status};
use std::collections::{BTreeMap, BTreeSet};

const NODES: u32 = 6;
const STEPS: u32 = 60;
/// The time allowed for convergence after the last fault. It covers failure detection, shadow
/// rounds and several exchanges between each pair of nodes.
const SETTLE_TIME: Duration = Duration::from_secs(120);
/// The initial generation. It is far above any that the harness's clock, which starts in 1970,
/// would produce.
const INITIAL_GENERATION: u64 = 2_000_000_000;

/// A copy of a node's state: its id, generation, status and values.
type NodeCopy = (PeerId, u64, Status, Vec<(Key, String)>);
/// A generation and a version.
type Point = (u64, u64);

struct Swarm<W> {
    cluster: W,
    rng: Rng,
    /// The highest generation and version that each node has issued.
    issued: BTreeMap<u32, Point>,
    /// The generation and version that each node last had of each other node.
    views: BTreeMap<(u32, PeerId), Point>,
    /// The removed nodes, which are not restarted at the end of the scenario.
    removed: BTreeSet<u32>,
    written: u32,
}

/// Runs one scenario with heartbeats. The error describes the violated invariant.
pub fn by_heartbeats(seed: u64) -> Result<(), String> {
    let all: Vec<u32> = (1..=NODES).collect();
    let generations = |i: u32| Some(INITIAL_GENERATION + u64::from(i));
    scenario(
        Cluster::over(
            Links { loss_ppm: 20_000, ..Links::default() },
            NODES,
            seed,
            Config::phi(),
            &all,
            generations,
        ),
        seed,
    )
}

/// Runs one scenario with membership, which in this harness detects changes instantly.
pub fn by_membership(seed: u64) -> Result<(), String> {
    let mut members = Members::new(NODES, seed, 2);
    (1..=NODES).for_each(|i| members.restart(i, Some(INITIAL_GENERATION + u64::from(i))));
    scenario(members, seed)
}

fn scenario(cluster: impl World, seed: u64) -> Result<(), String> {
    let mut swarm = Swarm {
        cluster,
        rng: Rng::seeded(seed),
        issued: BTreeMap::new(),
        views: BTreeMap::new(),
        removed: BTreeSet::new(),
        written: 0,
    };
    swarm.record_issued();
    for step in 0..STEPS {
        swarm.step();
        swarm.check().map_err(|broken| format!("seed {seed}, step {step}: {broken}"))?;
    }
    swarm.settle().map_err(|broken| format!("seed {seed}: {broken}"))
}

impl<W: World> Swarm<W> {
    fn random_node(&mut self) -> u32 {
        1 + self.rng.below(NODES)
    }

    fn running(&self, i: u32) -> bool {
        self.cluster.is_up(i) && self.cluster.state(i).is_running()
    }

    fn step(&mut self) {
        let (i, other) = (self.random_node(), self.random_node());
        match self.rng.below(12) {
            0..=3 if self.running(i) => self.write(i),
            4 => self.cluster.kill(i),
            5 | 6 => self.restart(i),
            7 if i != other => self.cluster.partition(i, other),
            8 => self.cluster.net_mut().heal(),
            9 if self.running(i) => self.leave(i),
            10 | 11 if self.running(i) => self.remove(i, other),
            _ => {}
        }
        self.record_issued();
        let millis = u64::from(self.rng.below(12_000));
        for _ in 0..=millis / 1000 {
            self.cluster.net_mut().run(Duration::from_millis(1000.min(millis)));
            self.record_issued();
        }
    }

    /// Sets or removes a random key.
    fn write(&mut self, i: u32) {
        self.written += 1;
        let (value, shared) = (self.written.to_string(), self.rng.chance(400_000));
        let key = format!("k{}", self.rng.below(3));
        if self.rng.chance(250_000) {
            // The removal fails if the key is absent or belongs to another node.
            let _ = self.cluster.turn(i, |state, cx| {
                if shared { state.remove_in(cx, "bucket", &key) } else { state.remove(cx, &key) }
            });
            return;
        }
        if shared {
            self.cluster
                .turn(i, |state, cx| state.set_in(cx, "bucket", &key, &value))
                .expect("the write is within the limits");
        } else {
            self.cluster
                .turn(i, |state, cx| state.set(cx, &key, &value))
                .expect("the write is within the limits");
        }
    }

    /// Shuts a node down gracefully.
    fn leave(&mut self, i: u32) {
        self.cluster.turn(i, |state, cx| state.shutdown(cx));
        self.record_issued();
        self.cluster.net_mut().run(Duration::from_millis(500));
        self.cluster.kill(i);
    }

    /// Restarts a node, randomly with or without its disk.
    fn restart(&mut self, i: u32) {
        let disk = self.rng.chance(600_000);
        let stored = self.issued.get(&i).map(|issued| issued.0).filter(|_| disk);
        self.record_issued();
        self.cluster.restart(i, stored);
        self.views.retain(|(holder, _), _| *holder != i);
    }

    fn remove(&mut self, i: u32, other: u32) {
        let held = self
            .cluster
            .state(i)
            .endpoint(id(other))
            .map(|endpoint| endpoint.heart_beat.generation);
        if self.cluster.turn(i, |state, cx| state.assassinate(cx, id(other))).is_ok() {
            self.removed.insert(other);
            self.views.insert((i, id(other)), (held.unwrap_or_default(), HeartBeat::REMOVED));
        }
    }

    /// Records the versions that the nodes have issued so far.
    fn record_issued(&mut self) {
        for i in 1..=NODES {
            let own = point(self.cluster.state(i), id(i));
            let issued = self.issued.entry(i).or_default();
            *issued = (*issued).max(own.unwrap_or_default());
        }
    }

    fn check(&mut self) -> Result<(), String> {
        for i in (1..=NODES).filter(|i| self.cluster.is_up(*i)) {
            for (node, endpoint) in self.cluster.state(i).nodes() {
                let held = (endpoint.heart_beat.generation, endpoint.max_version());
                let issued = self.issued.get(&(node.0 as u32)).copied().unwrap_or_default();
                let forged = if endpoint.status == Status::Removed {
                    held.0 > issued.0
                } else {
                    held > issued
                };
                if forged {
                    return Err(format!(
                        "{i} has {node:?} at {held:?}, but that node only reached {issued:?}"
                    ));
                }
                let before = self.views.insert((i, node), held).unwrap_or_default();
                if before > held {
                    return Err(format!(
                        "{i} held {node:?} at {before:?} and went back to {held:?}"
                    ));
                }
                if before.1 == HeartBeat::REMOVED
                    && self.cluster.state(i).is_alive(node)
                    && held.0 == before.0
                {
                    return Err(format!("{i} considers the removed node {node:?} alive"));
                }
            }
        }
        Ok(())
    }

    /// Heals all faults, restarts the killed nodes that were not removed, and checks that the
    /// cluster converges.
    fn settle(&mut self) -> Result<(), String> {
        self.cluster.net_mut().heal();
        for i in 1..=NODES {
            if !self.cluster.is_up(i) && !self.removed.contains(&i) {
                self.restart(i);
            }
        }
        for _ in 0..SETTLE_TIME.as_secs() {
            self.cluster.net_mut().run(Duration::from_millis(1000));
            self.record_issued();
        }
        self.check()?;
        let running: Vec<u32> = (1..=NODES).filter(|i| self.running(*i)).collect();
        let Some(first) = running.first().copied() else { return Ok(()) };
        let seen: Vec<Vec<u32>> = running
            .iter()
            .map(|i| (1..=NODES).filter(|of| self.cluster.state(*i).is_alive(id(*of))).collect())
            .collect();
        if let Some(other) = seen.iter().find(|seen| **seen != running) {
            return Err(format!("{running:?} are running, but one node considers {other:?} alive"));
        }
        for i in &running {
            let (mine, theirs) = (
                replicated_state(self.cluster.state(first)),
                replicated_state(self.cluster.state(*i)),
            );
            if mine != theirs {
                return Err(format!("{first} and {i} have different state:\n{mine:?}\n{theirs:?}"));
            }
        }
        Ok(())
    }
}

fn point(state: &State, node: PeerId) -> Option<Point> {
    state.endpoint(node).map(|endpoint| (endpoint.heart_beat.generation, endpoint.max_version()))
}

/// Returns a node's copy of all state, except for heartbeats.
fn replicated_state(state: &State) -> Vec<NodeCopy> {
    let values = |endpoint: &bruit_state::Endpoint| {
        endpoint
            .values()
            .map(|(key, value)| (key.clone(), format!("{:?}", value)))
            .collect::<Vec<_>>()
    };
    let known = state.nodes().map(|(node, e)| (node, e.heart_beat.generation, e.status, values(e)));
    let shared = state.shared().map(|key| {
        let shared = state.get_in(&key.namespace, &key.name).expect("a shared key has a value");
        (shared.writer, 0, Status::Running, vec![(key.clone(), shared.value.value.to_string())])
    });
    known.chain(shared).collect()
}
