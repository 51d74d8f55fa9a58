//! Measures a simulated cluster of default agents: `bruit bench stack`.
//!
//! The traffic of a step is counted until the cluster is idle again, less the idle rate.

use super::agents::{Agents, Convergence, Cost, TICK, TIMEOUT};
use super::breakdown::Breakdown;
use super::{Sample, Spread, Summary};
use crate::paper::{Runner, Seeds};
use bruit_events::Filter;
use bruit_kv::Mutation;
use bruit_proto::Rng;
use bruit_sim::{Bandwidth, Links, World};
use bruit_stacks::Stack;
use bruit_stacks::service::{Service, Status};
use std::time::Duration;

/// The number of steps in a trial.
pub const STEPS: u64 = 6;
/// The number of single events, and of values of each size.
const REPETITIONS: usize = 3;
/// The size of an event's payload, in bytes.
const PAYLOAD_SIZE: usize = 64;
/// The time limit for events to reach all nodes.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes, at least 3.
    pub nodes: u32,
    /// The number of trials. Each uses a different seed.
    pub trials: u32,
    /// The seed of the first trial.
    pub seed: u64,
    /// The links between the nodes.
    pub links: Links,
    /// The sizes of the values that are written to the key-value store, in bytes.
    pub values: Vec<u32>,
    /// The link behind which half of the nodes are while the values are written.
    pub site_link: Option<Bandwidth>,
    /// The number of events that random nodes send at 1,000 per second. Zero skips that step.
    pub events: u32,
    /// The number of trials to run in parallel.
    pub threads: usize,
}

/// Runs the benchmark. Calls `progress` with the name of each step as it begins.
pub fn measure(options: &Options, progress: &(dyn Fn(&'static str) + Sync)) -> Summary {
    let runner = Runner::new(options.threads, Seeds::default());
    let run = |number| trial(options, options.seed + number, progress);
    Summary::of(&runner.numbered(options.trials.into(), run))
}

/// Converts a time for a [`Sample`], in which a timeout is infinity.
fn milliseconds(took: Option<Duration>) -> f64 {
    took.map_or(f64::INFINITY, |t| t.as_secs_f64() * 1_000.0)
}

fn trial(options: &Options, seed: u64, progress: &dyn Fn(&'static str)) -> Sample {
    let agents = Agents::new(options.nodes + 1, seed, options.links.clone());
    let mut trial = Trial { agents, rng: Rng::seeded(seed), sample: Sample::default() };
    progress("cold start");
    trial.cold_start(options.nodes);
    progress("joiner");
    let idle = trial.join_and_leave(options.nodes);
    progress("event");
    trial.repeat("event", &|trial| trial.event(idle));
    progress("event load");
    if options.events > 0 {
        trial.load(options.events, idle);
    }
    progress("values");
    let site: Vec<u32> = (options.nodes / 2..options.nodes).collect();
    trial.agents.cluster.set_site_link(&site, options.site_link);
    for size in &options.values {
        let before = trial.agents.cluster.site_link_bytes();
        trial.repeat(&format!("value_{size}"), &|trial| trial.value(*size, idle));
        if options.site_link.is_some() {
            let crossed = (trial.agents.cluster.site_link_bytes() - before) / REPETITIONS as u64;
            trial.sample.record(&format!("value_{size}_link_bytes"), crossed as f64);
        }
    }
    trial.agents.cluster.set_site_link(&[], None);
    trial.repeat("service_health", &|trial| trial.service_health(idle));
    progress("failures");
    trial.fail("killed_process_ms", World::kill);
    trial.fail("silent_host_ms", World::unplug);
    trial.sample.record("false_deaths", trial.agents.false_deaths.into());
    trial.pause();
    trial.sample
}

struct Trial {
    agents: Agents,
    rng: Rng,
    sample: Sample,
}

impl Trial {
    fn cold_start(&mut self, nodes: u32) {
        let mark = self.agents.mark();
        self.agents.start_all(nodes);
        let breakdown = Breakdown::start(&mut self.agents.cluster);
        let took = self.agents.converge();
        let usage = self.agents.settle(mark);
        let protocols = breakdown.finish(&mut self.agents.cluster);
        let idle = self.agents.idle();
        self.record_join("start", took, usage.above(idle));
        let mut rest = usage.traffic.packet_bytes;
        for (protocol, bytes) in protocols {
            self.sample.record(&format!("start_udp_{protocol}_bytes"), bytes as f64);
            rest = rest.saturating_sub(bytes);
        }
        self.sample.record("start_udp_other_bytes", rest as f64);
        self.sample.record("start_tcp_bytes", usage.traffic.stream_bytes as f64);
        self.sample.record("idle_bytes_per_node_s", idle.bytes / f64::from(nodes));
        self.sample.record("idle_datagrams_per_node_s", idle.datagrams / f64::from(nodes));
    }

    /// Measures the join of one more agent, which then leaves again. Returns the idle rate of the
    /// remaining cluster.
    fn join_and_leave(&mut self, joiner: u32) -> Cost {
        let mark = self.agents.mark();
        self.agents.start(joiner, 0);
        let took = self.agents.converge();
        let usage = self.agents.settle(mark);
        let idle = self.agents.idle();
        self.record_join("joiner", took, usage.above(idle));
        let mark = self.agents.mark();
        self.agents.leave(&(joiner..joiner + 1));
        self.agents.settle(mark);
        self.agents.idle()
    }

    fn record_join(&mut self, step: &str, took: Convergence, cost: Cost) {
        for (part, took) in [
            ("members", took.members),
            ("state", took.state),
            ("kv", took.kv),
            ("history", took.history),
        ] {
            self.sample.record(&format!("{step}_{part}_ms"), milliseconds(took));
        }
        self.sample.record(&format!("{step}_bytes"), cost.bytes);
        self.sample.record(&format!("{step}_datagrams"), cost.datagrams);
        self.sample.record(&format!("{step}_connections"), cost.connections);
    }

    /// Records the median time and bytes of a short step. One repetition may coincide with a
    /// periodic burst of idle traffic.
    fn repeat(&mut self, name: &str, step: &dyn Fn(&mut Trial) -> (Option<Duration>, Cost)) {
        let runs: Vec<_> = (0..REPETITIONS).map(|_| step(self)).collect();
        let median = |spread: Spread| spread.median.unwrap_or(f64::INFINITY);
        self.sample.record(
            &format!("{name}_ms"),
            median(Spread::of(runs.iter().map(|(took, _)| milliseconds(*took)))),
        );
        self.sample.record(
            &format!("{name}_worst_ms"),
            runs.iter().map(|(took, _)| milliseconds(*took)).fold(0.0, f64::max),
        );
        self.sample.record(
            &format!("{name}_bytes"),
            median(Spread::of(runs.iter().map(|(_, cost)| cost.bytes))),
        );
    }

    fn event(&mut self, idle: Cost) -> (Option<Duration>, Cost) {
        let mark = self.agents.mark();
        let sent = self.send_events(1);
        let took = self.agents.until(EVENT_TIMEOUT, &|agents, node| {
            agents.processes[node as usize].delivered >= sent
        });
        (took, self.agents.drain(mark, idle))
    }

    fn load(&mut self, events: u32, idle: Cost) {
        let mark = self.agents.mark();
        let sent = self.send_events(events);
        self.agents.until(EVENT_TIMEOUT, &|agents, node| {
            agents.processes[node as usize].delivered >= sent
        });
        let cost = self.agents.drain(mark, idle);
        let missed = self
            .agents
            .running
            .iter()
            .map(|node| sent.saturating_sub(self.agents.processes[*node as usize].delivered));
        self.sample.record("load_bytes_per_event", cost.bytes / f64::from(sent));
        self.sample.record("load_datagrams_per_event", cost.datagrams / f64::from(sent));
        self.sample.record("load_missed", missed.map(f64::from).sum());
    }

    /// Sends events from random nodes, one per [`TICK`], and restarts the count of deliveries.
    /// Returns how many were accepted.
    fn send_events(&mut self, events: u32) -> u32 {
        const { assert!(TICK.as_millis() == 1, "the documented rate is 1,000 events per second") };
        for process in self.agents.processes.iter_mut() {
            process.delivered = 0;
        }
        let mut sent = 0;
        for i in 0..events {
            if i > 0 {
                self.agents.tick();
            }
            let from = self.random_node();
            let payload = self.random_bytes(PAYLOAD_SIZE);
            sent += u32::from(
                self.agents
                    .cluster
                    .command(from, |stack, cx| stack.event(cx, "bench", &payload, Filter::all()))
                    .is_ok(),
            );
        }
        sent
    }

    fn value(&mut self, size: u32, idle: Cost) -> (Option<Duration>, Cost) {
        let mark = self.agents.mark();
        let from = self.random_node();
        let key = format!("bench/{:018}", self.rng.bits() >> 8);
        let put = [Mutation {
            key: key.clone(),
            value: Some(self.random_bytes(size as usize)),
            ttl: None,
            only_if: None,
        }];
        let outcome = self.agents.cluster.command(from, |stack, cx| stack.write(cx, &put, None));
        let has_value = |agents: &Agents, node| agents.cluster.has(node, &key);
        let took =
            outcome.and_then(Result::ok).and_then(|_| self.agents.until(TIMEOUT, &has_value));
        (took, self.agents.drain(mark, idle))
    }

    /// Registers a healthy instance, and measures the time until its failure is in every node's
    /// catalog.
    fn service_health(&mut self, idle: Cost) -> (Option<Duration>, Cost) {
        let node = self.random_node();
        let name = format!("web-{}", self.rng.below(1 << 20));
        let mut change = |status| {
            let mark = self.agents.mark();
            let service =
                Service::new(&name, 80).expect("the service is valid").with_status(status);
            let outcome =
                self.agents.cluster.command(node, |stack, cx| stack.register_service(cx, &service));
            let has_status = |agents: &Agents, node| {
                let catalog = agents.cluster.protocol(node).catalog();
                catalog.is_ok_and(|catalog| {
                    catalog.instances(&name).iter().any(|instance| instance.status() == status)
                })
            };
            let took = outcome.ok().and_then(|()| self.agents.until(TIMEOUT, &has_status));
            (took, self.agents.drain(mark, idle))
        };
        change(Status::Passing);
        change(Status::Failing)
    }

    /// Pauses a random node, and records the time until the first other node declares it dead.
    fn pause(&mut self) {
        let victim = self.random_node();
        let before = self.agents.false_deaths;
        self.agents.cluster.pause(victim, TIMEOUT);
        let took = self.agents.until(TIMEOUT, &|agents, _| agents.false_deaths > before);
        self.sample.record("survived_pause_ms", milliseconds(took));
    }

    /// Stops a random node with `end`, and records the time until all others have declared it dead.
    fn fail(&mut self, name: &str, end: fn(&mut World<Stack>, u32)) {
        let mark = self.agents.mark();
        let victim = self.random_node();
        self.agents.stop(victim, end);
        let victim = bruit_sim::id(victim);
        let has_detected = |agents: &Agents, node| {
            !agents
                .cluster
                .protocol(node)
                .swim()
                .member(victim)
                .is_some_and(|member| member.is_live())
        };
        self.sample.record(name, milliseconds(self.agents.until(TIMEOUT, &has_detected)));
        self.agents.settle(mark);
    }

    fn random_node(&mut self) -> u32 {
        let index = self.rng.below(self.agents.running.len() as u32);
        *self.agents.running.iter().nth(index as usize).expect("the index is below the length")
    }

    fn random_bytes(&mut self, size: usize) -> Vec<u8> {
        (0..size).map(|_| self.rng.bits() as u8).collect()
    }
}
