//! One trial of the cluster benchmark: join, idle traffic, event delivery, catch-up after a
//! partition, and crash detection.

use super::{Options, Trial};
use crate::cluster::{form, id};
use bruit_events::{Covered, Filter};
use bruit_proto::{Change, Rng, Tags};
use bruit_sim::{Traffic, World};
use bruit_stacks::{Event, Stack};
use bruit_swim as swim;
use std::time::Duration;

/// The time limit for a join, a catch-up or a crash detection. An event gets a quarter of it.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Nodes start at random times within this window, so that their timers are not synchronised.
const START_WINDOW: Duration = Duration::from_secs(2);
/// The time after the join before the cluster is considered idle.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(30);
/// How long traffic is still counted after the last delivery of an event. Retransmission lasts at
/// most one second.
const DRAIN_TIME: Duration = Duration::from_secs(2);
/// The number of members that change their tags while one node is partitioned.
const CHANGED_MEMBERS: u32 = 10;
/// The length of that partition: long enough for gossip about the changes to end, but too short for
/// a node to be declared dead.
const PARTITION_TIME: Duration = Duration::from_secs(2);

/// A cluster under measurement.
pub(super) struct Bench {
    pub(super) world: World<Stack>,
    pub(super) rng: Rng,
    pub(super) nodes: u32,
    /// The number of times that a node declared a live node dead.
    pub(super) false_deaths: u32,
    /// The number of nodes that delivered the latest event, or that detected the latest crash.
    reached: u32,
    crashed: Option<u32>,
    /// Whether a node is deliberately partitioned, in which case deaths do not count as false.
    is_partitioned: bool,
}

pub(super) fn run(options: &Options, seed: u64) -> Trial {
    let mut bench = Bench::new(options, seed);
    let mut trial = Trial { join_bytes_floor: bench.min_join_bytes(), ..Trial::default() };
    bench.join(&mut trial);
    bench.idle(&mut trial);
    bench.event(&mut trial);
    bench.covered(&mut trial);
    bench.delta(&mut trial);
    bench.crash(&mut trial);
    trial.false_deaths = f64::from(bench.false_deaths);
    trial
}

impl Bench {
    pub(super) fn new(options: &Options, seed: u64) -> Bench {
        let mut bench = Bench {
            world: options.world(seed),
            rng: Rng::seeded(seed),
            nodes: options.nodes,
            false_deaths: 0,
            reached: 0,
            crashed: None,
            is_partitioned: false,
        };
        let mut starts: Vec<_> = (0..bench.nodes)
            .map(|i| (bench.rng.between(Duration::ZERO, START_WINDOW), i))
            .collect();
        starts.sort_unstable();
        for (at, i) in starts {
            let wait = at.saturating_sub(bench.world.now());
            bench.world.run(wait);
            bench.world.start(i);
        }
        bench.world.run(START_WINDOW.saturating_sub(bench.world.now()));
        bench
    }

    /// Joins all nodes through the first at once. Returns the time until membership has converged.
    pub(super) fn form(&mut self) -> Option<Duration> {
        form(&mut self.world, self.nodes, TIMEOUT)
    }

    fn join(&mut self, trial: &mut Trial) {
        let all = self.world.total_traffic();
        let seed = self.world.traffic(0);
        trial.join_all_ms = milliseconds(self.form());
        trial.join_bytes = (self.world.total_traffic() - all).bytes() as f64;
        trial.seed_share = 100.0 * (self.world.traffic(0) - seed).bytes() as f64 / trial.join_bytes;
    }

    fn idle(&mut self, trial: &mut Trial) {
        self.run_for(SETTLE_TIME);
        let cost = self.traffic_during(IDLE_TIME);
        let node_seconds = f64::from(self.nodes) * IDLE_TIME.as_secs_f64();
        trial.idle_bytes_per_node_s = cost.bytes() as f64 / node_seconds;
        trial.idle_packets_per_node_s = cost.packets as f64 / node_seconds;
    }

    fn event(&mut self, trial: &mut Trial) {
        let idle = trial.idle_bytes_per_node_s * f64::from(self.nodes);
        let before = self.world.total_traffic();
        let start = self.world.now();
        let from = self.rng.below(self.nodes);
        let payload: Vec<u8> = (0..64).map(|_| self.rng.bits() as u8).collect();
        self.reached = 0;
        let sent =
            self.world.command(from, |stack, cx| stack.event(cx, "bench", &payload, Filter::all()));
        sent.expect("the payload is within the size limit");
        let took = self.until(TIMEOUT / 4, |b| b.reached == b.nodes);
        trial.event_all_ms = milliseconds(took);
        self.run_for(DRAIN_TIME);
        trial.event_missed = f64::from(self.nodes - self.reached);
        let spent = (self.world.now() - start).as_secs_f64();
        trial.event_bytes = (self.world.total_traffic() - before).bytes() as f64 - idle * spent;
    }

    /// Sends an acknowledged event and measures the time until its sender has confirmation from all
    /// nodes.
    fn covered(&mut self, trial: &mut Trial) {
        let from = self.rng.below(self.nodes);
        let reports_received = |b: &Bench| b.world.protocol(from).events().counters().reports;
        let before = reports_received(self);
        let sent = self.world.command(from, |stack, cx| {
            stack.in_events(cx, |events, cx| {
                events.event_covered(cx, "bench", &[7; 64], Filter::all())
            })
        });
        let id = sent.expect("the payload is within the size limit");
        let all = |b: &mut Bench| match b.world.protocol(from).events().covered(id) {
            Some(Covered::Named(nodes)) => nodes.len() == b.nodes as usize,
            Some(Covered::Counted(n)) => n == b.nodes,
            None => false,
        };
        trial.covered_all_ms = milliseconds(self.until(TIMEOUT / 4, all));
        self.run_for(DRAIN_TIME);
        trial.covered_packets = (reports_received(self) - before) as f64;
    }

    /// Partitions one node while ten others change their tags, then measures the stream bytes that
    /// it needs to catch up.
    fn delta(&mut self, trial: &mut Trial) {
        self.is_partitioned = true;
        self.world.partition(&[0]);
        for i in 1..self.nodes.min(CHANGED_MEMBERS + 1) {
            let tags: Tags = [("v", "2")].into_iter().collect();
            let changed = self.world.command(i, |stack, cx| stack.set_tags(cx, tags));
            changed.expect("the tag is within the size limit");
        }
        self.run_for(PARTITION_TIME);
        self.world.heal();
        let before = self.stream_traffic(0);
        let has_caught_up = |b: &mut Bench| {
            let view = |i| b.world.protocol(i).swim().digest();
            view(0) == view(b.nodes - 1)
        };
        let caught_up = self.until(TIMEOUT, has_caught_up).is_some();
        self.run_for(DRAIN_TIME);
        let bytes = self.stream_traffic(0) - before;
        trial.delta_bytes = if caught_up { bytes as f64 } else { f64::INFINITY };
        self.run_for(SETTLE_TIME);
        self.is_partitioned = false;
    }

    /// Returns the bytes that `node` has sent and received on streams.
    fn stream_traffic(&self, node: u32) -> u64 {
        let traffic = self.world.traffic(node);
        traffic.stream_bytes + traffic.stream_bytes_heard
    }

    fn crash(&mut self, trial: &mut Trial) {
        let victim = self.rng.below(self.nodes);
        self.reached = 0;
        self.crashed = Some(victim);
        self.world.kill(victim);
        trial.crash_all_ms = milliseconds(self.until(TIMEOUT, |b| b.reached == b.nodes - 1));
    }

    /// Runs for `span` and returns the traffic in that time.
    pub(super) fn traffic_during(&mut self, span: Duration) -> Traffic {
        let before = self.world.total_traffic();
        self.run_for(span);
        self.world.total_traffic() - before
    }

    pub(super) fn run_for(&mut self, span: Duration) {
        self.world.run(span);
        self.drain_events();
    }

    pub(super) fn until(
        &mut self,
        span: Duration,
        mut done: impl FnMut(&mut Bench) -> bool,
    ) -> Option<Duration> {
        let start = self.world.now();
        while self.world.now() < start + span {
            self.drain_events();
            if done(self) {
                return Some(self.world.now() - start);
            }
            let mut polled = false;
            self.world.run_until(start + span - self.world.now(), |_| {
                std::mem::replace(&mut polled, true)
            });
        }
        None
    }

    /// Drains the events that the nodes emitted and updates the counters.
    fn drain_events(&mut self) {
        for emitted in self.world.take_events() {
            match emitted.event {
                Event::Delivered(_) => self.reached += 1,
                Event::Member { peer, change: Change::Down }
                    if self.crashed.is_some_and(|i| id(i) == peer) =>
                {
                    self.reached += 1
                }
                Event::Member { change: Change::Down, .. } if !self.is_partitioned => {
                    self.false_deaths += 1
                }
                _ => {}
            }
        }
    }

    /// Returns the lower bound for the bytes of a join: each node must receive the record of every
    /// other node.
    fn min_join_bytes(&self) -> f64 {
        let node = self.world.protocol(0).swim().me();
        let alive =
            swim::Update::Alive { incarnation: node.incarnation, record: node.record.clone() };
        let record = bruit_proto::Wire::size(&swim::Message::Update(alive)).min(40);
        f64::from(self.nodes) * f64::from(self.nodes - 1) * record as f64
    }
}

pub(super) fn milliseconds(took: Option<Duration>) -> f64 {
    took.map_or(f64::INFINITY, |t| t.as_secs_f64() * 1_000.0)
}
