//! However fast the keys of a node come and go, peers report only real removals, and converge.

use crate::effort;
use crate::fixtures::state_hosts;
use bruit_cluster::{Cluster, SECOND, id};
use bruit_proto::{Duration, PeerId, Rng};
use bruit_sim::Links;
use bruit_stacks::Event as StackEvent;
use bruit_stacks::state::{Endpoint, Event};
use std::collections::{BTreeMap, BTreeSet};

const NODES: u32 = 6;
const OWNER: u32 = 0;
const LAST: u32 = NODES - 1;
const STEPS: u32 = 40;

/// When the owner names its new keys so that they share a bucket. The bucket's key list then
/// overflows, and a removal starts a generation.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Collisions {
    Never,
    Always,
    Later,
}

struct Scenario {
    cluster: Cluster,
    rng: Rng,
    /// The current keys of the owner.
    keys: Vec<String>,
    removed: BTreeSet<String>,
    writes: u32,
    has_collisions: bool,
    /// What each node knows of the owner's keys from events alone.
    watched: BTreeMap<(u32, String), String>,
}

impl Scenario {
    fn write(&mut self, key: &str) {
        self.writes += 1;
        let width = 200 + self.rng.below(40) as usize;
        self.cluster.set_state(OWNER, key, &format!("{:width$}", self.writes));
    }

    fn key(&self, number: u32) -> String {
        let mut names = (0..).map(|suffix| format!("key-{number}-{suffix}"));
        names.find(|name| !self.has_collisions || PeerId::named(name).0.is_multiple_of(32)).unwrap()
    }

    /// Adds a new key or, sometimes, one that was removed before.
    fn add(&mut self) {
        let number = self.rng.below(self.writes + 1);
        let earlier = self.key(number);
        let is_reused = self.removed.contains(&earlier) && !self.keys.contains(&earlier);
        let key = if is_reused { earlier } else { self.key(self.writes) };
        self.write(&key);
        self.keys.push(key);
    }

    /// Overwrites or replaces a key. The first five are never removed.
    fn change(&mut self) {
        let i = self.rng.below(self.keys.len() as u32) as usize;
        if i < 5 || self.rng.chance(300_000) {
            return self.write(&self.keys[i].clone());
        }
        let key = self.keys.swap_remove(i);
        self.cluster.remove_state(OWNER, &key);
        self.removed.insert(key);
        self.add();
    }

    fn run(&mut self, span: Duration) -> Result<(), String> {
        self.cluster.run(span);
        for emitted in self.cluster.take_events() {
            let at = emitted.node;
            match emitted.event {
                StackEvent::State(Event::Restarted(node)) if node == id(OWNER) => {
                    return Err(format!("node {at} reports a restart"));
                }
                StackEvent::State(Event::Changed { node, key, value }) if node == id(OWNER) => {
                    if !value.is_empty() {
                        self.watched.insert((at, key.to_string()), value.to_string());
                    } else if self.removed.contains(&*key.name) {
                        self.watched.remove(&(at, key.to_string()));
                    } else {
                        return Err(format!("node {at} reports {key} as removed"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        match self.rng.below(10) {
            0 => self.cluster.partition(&[1 + self.rng.below(LAST)]),
            1 => self.cluster.cut(OWNER, 1 + self.rng.below(LAST)),
            2..=4 => self.cluster.heal(),
            _ => {}
        }
        for _ in 0..[1, 1, 3, 10, 300][self.rng.below(5) as usize] {
            self.change();
        }
        let longest = [5, 30, 1_500][self.rng.below(3) as usize];
        let millis = self.rng.below(longest);
        self.run(Duration::from_millis(millis.into()))
    }

    fn check_copies(&self) -> Result<(), String> {
        let original: &Endpoint = self.cluster.state(OWNER).endpoint(id(OWNER)).unwrap();
        for i in 1..NODES {
            if self.cluster.state(i).endpoint(id(OWNER)) != Some(original) {
                return Err(format!("node {i} has a different copy"));
            }
            let watched = self.watched.iter().filter(|((at, _), _)| *at == i);
            let expected = original.values().map(|(key, value)| (&*key.name, &*value.value));
            if !watched.map(|((_, key), value)| (&**key, &**value)).eq(expected) {
                return Err(format!("the events of node {i} do not add up to its copy"));
            }
        }
        Ok(())
    }
}

fn generation(cluster: &Cluster, i: u32) -> u64 {
    cluster.state(i).endpoint(id(i)).unwrap().heart_beat.generation
}

fn run(seed: u64, collisions: Collisions) -> Result<(), String> {
    let mut cluster = state_hosts(NODES, seed);
    cluster.settle(0..LAST);
    let first_generation = generation(&cluster, OWNER);
    let mut scenario = Scenario {
        cluster,
        rng: Rng::seeded(seed),
        keys: Vec::new(),
        removed: BTreeSet::new(),
        writes: 0,
        has_collisions: collisions == Collisions::Always,
        watched: BTreeMap::new(),
    };
    // With its two announcements, the larger node is full.
    let smaller = if collisions == Collisions::Never { 20 } else { 100 };
    for _ in 0..[254, smaller][seed as usize % 2] {
        scenario.add();
    }
    scenario.run(5 * SECOND)?;
    scenario.cluster.set_links(Links {
        udp_loss_ppm: scenario.rng.below(200_000),
        duplicate_ppm: 20_000,
        reorder_ppm: 50_000,
        reorder_us: 30_000,
        ..Links::default()
    });
    for step in 0..STEPS {
        if step == STEPS / 2 {
            scenario.has_collisions = collisions != Collisions::Never;
            scenario.cluster.heal();
            scenario.cluster.start(LAST);
            scenario.run(3 * SECOND)?;
        }
        scenario.step()?;
    }
    scenario.cluster.heal();
    scenario.cluster.set_links(Links::default());
    scenario.run(60 * SECOND)?;
    let is_same_generation = generation(&scenario.cluster, OWNER) == first_generation;
    if is_same_generation != (collisions == Collisions::Never) {
        return Err("the owner must start a generation exactly if a key list overflows".into());
    }
    scenario.check_copies()
}

/// `CHURN_SEEDS=FIRST..END` selects other seeds.
#[expect(clippy::disallowed_methods, reason = "the variable only selects the seeds")]
fn check(collisions: Collisions) {
    let seeds =
        std::env::var("CHURN_SEEDS").unwrap_or_else(|_| effort::sample_or("0..1", "0..4").into());
    let (first, end) = seeds.split_once("..").expect("a range");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        if let Err(why) = run(seed, collisions) {
            panic!(
                "{why}; replay with `CHURN_SEEDS={seed}..{} cargo test -p bruit-stacks \
                 --all-features state_churn`",
                seed + 1
            );
        }
    }
}

#[test]
fn only_real_removals_are_reported() {
    check(Collisions::Never);
}

#[test]
fn only_real_removals_are_reported_by_new_generations() {
    check(Collisions::Always);
}

#[test]
fn only_real_removals_are_reported_when_a_key_list_begins_to_overflow() {
    check(Collisions::Later);
}
