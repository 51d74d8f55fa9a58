//! The rules for creating, joining, resuming and merging clusters, each with its mutant.

use crate::effort;
use bruit_kv::{Kv, MergeEffect, Mutation, SyncState};
use bruit_lab::cluster::{encryption_config, full_with, id, name, report_seeds};
use bruit_node::Mode;
use bruit_sim::{Direction, Links, World};
use bruit_stacks::lifecycle::{Bootstrap, Config, Departure, InitRefusal, Phase, Wait};
use bruit_stacks::{CoreConfig, Stack};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const SEEDS: u64 = 8;

type Outcome = Result<(), InitRefusal>;

struct Agents {
    world: World<Stack>,
    seed: u64,
    /// The mode of the agents that start next.
    bootstrap: Rc<Cell<Bootstrap>>,
}

impl Agents {
    fn new(seed: u64) -> Agents {
        let bootstrap = Rc::new(Cell::new(Bootstrap::Manual));
        let mode = Rc::clone(&bootstrap);
        let world = World::new(6, seed, Links::default(), move |start| {
            let mut config = Config::default();
            config.has_seeds = true;
            config.may_be_seed = true;
            config.bootstrap = mode.get();
            let key = seed.is_multiple_of(2).then(|| encryption_config(start.seed, Mode::Require));
            full_with(&start, &CoreConfig::default(), &name(start.node), key, |stack| {
                stack.into_agent(config, &start.disk.restored(), |_| {})
            })
        });
        Agents { world, seed, bootstrap }
    }

    /// Starts or restarts these agents.
    fn start(&mut self, nodes: &[u32], seeds: &[u32]) {
        for &node in nodes {
            if self.world.is_up(node) {
                self.world.kill(node);
            }
            self.world.start(node);
            report_seeds(&mut self.world, node, seeds);
        }
    }

    fn run(&mut self, seconds: u64) {
        self.world.run(Duration::from_secs(seconds));
    }

    #[track_caller]
    fn run_until(&mut self, is_done: impl Fn(&Agents) -> bool) {
        let end = self.world.now() + Duration::from_secs(120);
        while !is_done(self) {
            assert!(self.world.now() < end, "timed out");
            self.world.run(Duration::from_micros(250));
        }
    }

    fn begin_init(&mut self, node: u32, force: bool) -> Receiver<Outcome> {
        let (sender, outcome) = channel();
        let listener = Box::new(move |outcome| _ = sender.send(outcome));
        self.world.command(node, |stack, cx| stack.init(cx, force, listener));
        outcome
    }

    fn init(&mut self, node: u32, force: bool) -> Outcome {
        let outcome = self.begin_init(node, force);
        self.run(10);
        outcome.try_recv().expect("init ends")
    }

    #[track_caller]
    fn found(&mut self, nodes: &[u32]) {
        self.start(nodes, nodes);
        if self.bootstrap.get() == Bootstrap::Manual {
            assert_eq!(self.init(nodes[0], false), Ok(()));
        }
        self.await_ready(nodes);
    }

    #[track_caller]
    fn await_ready(&mut self, nodes: &[u32]) {
        self.run_until(|agents| nodes.iter().all(|node| agents.is_ready(*node)));
    }

    /// Sends SIGTERM to these agents at once, and runs until they have exited.
    fn terminate(&mut self, nodes: &[u32]) {
        for &node in nodes {
            let handover = Some(Duration::from_secs(8));
            let request = Departure { handover, stays_on_failure: false, requester: "test".into() };
            self.world.command(node, |stack, cx| stack.depart(cx, request));
        }
        let has_left = |agents: &Agents, node: u32| {
            agents.world.is_up(node) && agents.full(node).lifecycle().status().phase == Phase::Left
        };
        for _ in nodes {
            self.run_until(|agents| nodes.iter().any(|node| has_left(agents, *node)));
            self.world.stop(*nodes.iter().find(|node| has_left(self, **node)).unwrap());
        }
    }

    fn put(&mut self, node: u32, key: &str, value: &str) {
        let put = Mutation { key: key.into(), value: Some(value.into()), ttl: None, only_if: None };
        self.world.command(node, |stack, cx| stack.write(cx, &[put], None)).unwrap().unwrap();
    }

    fn merge(&mut self, node: u32) {
        self.world.command(node, |stack, cx| stack.merge_kv(cx));
    }

    fn full(&self, node: u32) -> &Stack {
        self.world.protocol(node)
    }

    fn kv(&self, node: u32) -> &Kv {
        self.full(node).kv().unwrap()
    }

    fn is_ready(&self, node: u32) -> bool {
        self.full(node).readiness(self.world.monotonic(node)).is_ok()
    }

    fn wait(&self, node: u32) -> Option<Wait> {
        self.full(node).lifecycle().status().wait
    }

    fn cluster(&self, node: u32) -> Option<u64> {
        self.full(node).lifecycle().cluster_id()
    }

    fn lists(&self, node: u32, other: u32) -> bool {
        self.full(node).swim().member(id(other)).is_some()
    }

    /// Merges two established databases, while agent 2 is down.
    fn merge_two_clusters(&mut self) {
        self.bootstrap.set(Bootstrap::Auto);
        self.found(&[0, 1, 2]);
        self.put(0, "key", "real");
        self.found(&[3, 4]);
        self.put(3, "key", "default");
        self.run(70);
        self.world.kill(2);
        report_seeds(&mut self.world, 0, &[3]);
        self.run(10);
        self.merge(if self.seed < SEEDS / 2 { 0 } else { 3 });
        self.run(10);
    }
}

/// Checks that a rule holds with every seed, and that its mutant breaks it with some.
fn check(mutant: &'static str, rule: fn(&mut Agents)) {
    let holds = |seed| std::panic::catch_unwind(|| rule(&mut Agents::new(seed))).is_ok();
    for seed in effort::sample(0..SEEDS) {
        assert!(holds(seed), "seed {seed} breaks the rule of the mutant {mutant:?}");
    }
    #[cfg(feature = "mutants")]
    {
        bruit_proto::plant(mutant);
        let survives = (0..SEEDS).all(holds);
        bruit_proto::plant("");
        assert!(!survives, "the mutant {mutant:?} survives");
    }
}

#[test]
fn only_init_creates_a_cluster() {
    check("manual node founds a cluster", |agents| {
        agents.start(&[0, 1, 2], &[0, 1, 2]);
        agents.merge(0);
        agents.run(60);
        assert_eq!([0, 1, 2].map(|node| agents.wait(node)), [Some(Wait::Init); 3]);
        assert_eq!(agents.init(1, false), Ok(()));
        assert!((0..3).all(|node| agents.is_ready(node) && agents.lists(node, 1)));
    });
}

#[test]
fn init_needs_an_answer_of_every_seed_unless_it_is_forced() {
    check("init ignores a silent seed", |agents| {
        agents.bootstrap.set([Bootstrap::Manual, Bootstrap::Auto][agents.seed as usize / 4]);
        agents.start(&[0, 1], &[0, 1, 2]);
        agents.world.block_udp(1, Direction::Both);
        let silent = InitRefusal::SilentSeeds(vec![agents.world.address(2)]);
        assert_eq!((agents.init(0, false), agents.cluster(0)), (Err(silent), None));
        assert_eq!(agents.init(0, true), Ok(()));
        agents.await_ready(&[0, 1]);
    });
}

#[test]
fn force_does_not_override_an_existing_cluster() {
    check("init ignores an existing cluster", |agents| {
        agents.found(&[0]);
        assert_eq!(agents.init(0, true), Err(InitRefusal::HasCluster));
        agents.start(&[1], &[0, 2]);
        assert!(agents.init(1, true).is_err());
        assert_eq!(agents.cluster(1), agents.cluster(0));
    });
}

#[test]
fn of_two_inits_with_a_common_seed_one_succeeds() {
    check("seed agrees to every init", |agents| {
        agents.start(&[0, 1, 2], &[2]);
        agents.run(agents.seed);
        let outcomes = [0, 1].map(|node| agents.begin_init(node, true));
        agents.run(15);
        assert_eq!(outcomes.iter().filter(|it| it.try_recv().unwrap().is_ok()).count(), 1);
        assert!((0..3).all(|node| agents.is_ready(node) && agents.lists(node, 0)));
    });
}

#[test]
fn init_survives_a_power_cut_at_any_step() {
    check("init ends before its write", |agents| {
        agents.start(&[0, 1], &[0, 1]);
        let outcome = agents.begin_init(0, false);
        agents.run_until(|agents| agents.kv(0).id() != 0);
        agents.world.run(Duration::from_micros(7_u64.pow(agents.seed as u32)));
        agents.world.unplug(0);
        agents.start(&[0], &[0, 1]);
        let has_succeeded = outcome.try_recv() == Ok(Ok(()));
        assert!(agents.init(0, false).is_err() || !has_succeeded);
        agents.await_ready(&[0, 1]);
        assert_eq!(agents.kv(0).id(), agents.kv(1).id());
    });
}

#[test]
fn joiners_that_reach_two_empty_clusters_are_no_bridge() {
    check("input of another cluster is accepted", |agents| {
        agents.bootstrap.set([Bootstrap::Manual, Bootstrap::Auto][agents.seed as usize / 4]);
        agents.found(&[0, 1]);
        agents.bootstrap.set(Bootstrap::Manual);
        agents.found(&[2, 3]);
        agents.start(&[4], &[0, 1, 2, 5]);
        agents.start(&[5], &[1, 2, 3, 4]);
        report_seeds(&mut agents.world, 0, &[3]);
        agents.run(90);
        assert_ne!(agents.cluster(0), agents.cluster(2));
        assert!(agents.full(3).lifecycle().foreign_cluster().is_some());
        for (a, b) in (0..6).flat_map(|a| (0..6).map(move |b| (a, b))) {
            assert!(agents.is_ready(a));
            assert_eq!(agents.lists(a, b), agents.cluster(a) == agents.cluster(b), "{a} and {b}");
        }
    });
}

#[test]
fn joiner_prefers_its_seeds_to_a_cluster_that_calls_its_address() {
    check("joiner follows its first caller", |agents| {
        agents.found(&[0]);
        agents.found(&[1]);
        report_seeds(&mut agents.world, 1, &[2]);
        agents.world.start(2);
        agents.run(1);
        report_seeds(&mut agents.world, 2, &[0]);
        agents.await_ready(&[2]);
        assert_eq!(agents.cluster(2), agents.cluster(0));
    });
}

#[test]
fn cluster_switches_to_manual_and_admits_a_copy_from_before_a_merge() {
    check("merged id counts as another cluster", |agents| {
        agents.merge_two_clusters();
        agents.bootstrap.set(Bootstrap::Manual);
        for node in [0, 1, 3, 4, 2] {
            agents.start(&[node], &[0, 3]);
            agents.await_ready(&[node]);
        }
        agents.run(5);
        assert!((0..5).all(|node| agents.cluster(node) == agents.cluster(0)));
    });
}

#[test]
fn explicit_merge_keeps_the_values_that_it_overwrites() {
    check("explicit merge saves nothing", |agents| {
        agents.merge_two_clusters();
        agents.start(&[0, 1, 2], &[3]);
        agents.run(10);
        for node in 0..3 {
            let saved: Vec<_> = agents.kv(node).overwritten().map(|write| write.value).collect();
            assert_eq!((saved, agents.kv(node).lost_total()), (vec![Some(b"real".to_vec())], 0));
        }
    });
}

#[test]
fn merge_does_not_accept_a_copy_that_is_still_arriving() {
    check("merge accepts half a copy", |agents| {
        agents.found(&[0]);
        for key in 0..100 {
            agents.put(0, &key.to_string(), &"v".repeat(5_000));
        }
        agents.start(&[1], &[0]);
        agents.run_until(|agents| agents.kv(1).state() == SyncState::Bootstrapping);
        agents.merge(1);
        let effect = agents.kv(1).merge_effect(agents.world.monotonic(1));
        assert_eq!(effect, MergeEffect::RefusedWhileCopying);
        agents.await_ready(&[1]);
        assert_eq!(agents.kv(1).table().len(), 100);
    });
}

#[test]
fn witnessed_death_does_not_delay_a_start() {
    check("witnessed death delays a start", |agents| {
        agents.found(&[0, 1, 2]);
        agents.world.unplug(2);
        agents
            .run_until(|agents| [0, 1].iter().all(|it| agents.full(*it).swim().is_missing(id(2))));
        agents.terminate(&[1]);
        agents.run(3);
        agents.start(&[0], &[0]);
        agents.await_ready(&[0]);
        assert_eq!(agents.full(0).lost_members(), [name(2)]);
    });
}

#[test]
fn death_without_a_witness_still_does() {
    check("death without a witness is stored", |agents| {
        agents.found(&[0, 1, 2]);
        agents.run(5);
        agents.world.partition(&[0]);
        agents.run(60);
        let last = agents.full(0).swim().missing_members().max_by_key(|member| member.since);
        let last = last.unwrap().name().to_owned();
        agents.world.command(0, |stack, cx| stack.force_leave(cx, &last, true)).unwrap();
        agents.run(3);
        agents.start(&[0], &[0]);
        agents.run(20);
        assert_eq!(agents.wait(0), Some(Wait::Members));
    });
}

#[test]
fn agents_that_stop_together_do_not_miss_each_other() {
    check("stopping peer is stored as live", |agents| {
        agents.found(&[0, 1, 2, 3, 4]);
        agents.put(0, "key", "value");
        agents.terminate(&[4]);
        agents.run(3);
        agents.terminate(&[0, 1, 2, 3]);
        for node in 0..5 {
            agents.start(&[node], &[node]);
            agents.run(10);
            assert_eq!(agents.wait(node), (node == 4).then_some(Wait::Members), "agent {node}");
            agents.world.kill(node);
        }
    });
}
