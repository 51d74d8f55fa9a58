//! Passes agents and service instances through a simulated cluster: `bruit bench scale --turnover`.

use super::agents::{Agents, Cost, TIMEOUT};
use bruit_sim::{Links, World, id};
use bruit_stacks::Stack;
use bruit_stacks::service::Service;
use serde::Serialize;
use std::time::Duration;

/// The time between two replacements, which makes 20,000 of them in three days.
const INTERVAL: Duration = Duration::from_secs(13);
/// One in this many replaced agents loses power instead of leaving.
const CRASH_ONE_IN: u32 = 10;
/// The number of changes over which the cost of one is averaged.
const CHANGES: u32 = 8;

/// The size of the cluster and its network.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of agents that run at a time, at least 3.
    pub nodes: u32,
    /// The number of instances on each agent.
    pub instances: u32,
    /// The random seed.
    pub seed: u64,
    /// The network.
    pub links: Links,
}

impl Options {
    /// Returns the most instances that the cluster has at a time. A crashed agent may still count
    /// while the next one is replaced.
    pub fn peak_instances(&self) -> usize {
        ((self.nodes + 2) * self.instances + CHANGES) as usize
    }
}

/// The costs of the cluster at one point of its life. Traffic is that of all agents, above the idle
/// rate.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Sample {
    /// The number of agents that have been replaced.
    pub departed: u32,
    /// Whether all agents, including a new one, agree on the members, the healthy instances,
    /// endpoint state, the key-value store and the history.
    pub views_agree: bool,
    /// The entries of endpoint state at the oldest agent.
    pub state_entries: usize,
    /// The size of the keys and values of all running agents, in bytes.
    pub state_bytes: usize,
    /// The size of the history, in bytes.
    pub history_bytes: usize,
    /// The bytes that an idle agent sends per second.
    pub idle_bytes_per_node_s: f64,
    /// The traffic for one more agent without instances, including the history.
    pub join_bytes: f64,
    /// The cost of adding an instance.
    pub addition: ChangeCost,
    /// The cost of removing it again.
    pub removal: ChangeCost,
}

/// The mean cost of a change to one instance.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct ChangeCost {
    /// The traffic.
    pub bytes: f64,
    /// The virtual time until all agents have the change.
    pub ms: f64,
}

/// A simulated cluster, in which the first agent stays and is the seed of all others.
pub struct Scenario {
    agents: Agents,
    instances: u32,
    departed: u32,
}

impl Scenario {
    /// Starts the first agents. The [peak](Options::peak_instances) must be within the limit of a
    /// cluster.
    pub fn new(options: &Options) -> Scenario {
        let mut agents = Agents::new(options.nodes, options.seed, options.links.clone());
        agents.start_all(options.nodes);
        let mut scenario = Scenario { agents, instances: options.instances, departed: 0 };
        for node in 0..options.nodes {
            scenario.register_all(node);
        }
        scenario.agents.converge();
        scenario
    }

    fn register_all(&mut self, node: u32) {
        for i in 0..self.instances {
            register(&mut self.agents.cluster, node, &instance(node, i));
        }
    }

    /// Replaces the oldest agent but the seed by one with a new name and new instances, and
    /// replaces one instance on the seed.
    pub fn replace_one(&mut self) {
        let end = self.agents.cluster.now() + INTERVAL;
        let oldest = *self.agents.running.iter().nth(1).expect("at least three agents run");
        let new = self.agents.add_host();
        self.agents.start(new, 0);
        self.register_all(new);
        let passing = instance(new, self.instances);
        register(&mut self.agents.cluster, 0, &passing);
        self.agents.cluster.run(INTERVAL / 4);
        deregister(&mut self.agents.cluster, 0, &passing);
        self.departed += 1;
        if self.departed.is_multiple_of(CRASH_ONE_IN) {
            self.agents.stop(oldest, World::unplug);
        } else {
            self.agents.leave(&(oldest..oldest + 1));
        }
        self.agents.cluster.wipe(oldest);
        let rest = end.saturating_sub(self.agents.cluster.now());
        self.agents.cluster.run(rest);
        self.agents.tick();
    }

    /// Lets the cluster settle, and measures it.
    pub fn sample(&mut self) -> Sample {
        self.agents.settle(self.agents.mark());
        let idle = self.agents.idle();
        let addition = self.measure_change(idle, register);
        let removal = self.measure_change(idle, deregister);

        let agents = &mut self.agents;
        let running = agents.running.len();
        let mark = agents.mark();
        let joiner = agents.add_host();
        agents.start(joiner, 0);
        let has_converged = agents.converge().all().is_some();
        let larger = Cost { bytes: idle.bytes * (running + 1) as f64 / running as f64, ..idle };
        let join_bytes = agents.drain(mark, larger).bytes;
        let expected = healthy(agents.cluster.protocol(0));
        let views_agree = has_converged
            && expected.len() == running * self.instances as usize
            && agents
                .running
                .iter()
                .all(|node| healthy(agents.cluster.protocol(*node)) == expected);
        agents.leave(&(joiner..joiner + 1));
        agents.cluster.wipe(joiner);

        let seed = agents.cluster.protocol(0);
        let state = seed.state().expect("every agent has endpoint state");
        let live = state.nodes().filter(|(node, _)| state.is_alive(*node));
        let values = live.flat_map(|(_, endpoint)| endpoint.values());
        Sample {
            departed: self.departed,
            views_agree,
            state_entries: state.tracked_entries(),
            state_bytes: values.map(|(key, value)| key.name.len() + value.value.len()).sum(),
            history_bytes: seed.history().log().iter().map(|entry| entry.size()).sum(),
            idle_bytes_per_node_s: idle.bytes / running as f64,
            join_bytes,
            addition,
            removal,
        }
    }

    fn measure_change(
        &mut self,
        idle: Cost,
        change: fn(&mut World<Stack>, u32, &Service),
    ) -> ChangeCost {
        let agents = &mut self.agents;
        let mark = agents.mark();
        let mut took = Duration::ZERO;
        for i in 0..CHANGES {
            change(&mut agents.cluster, 0, &instance(0, self.instances + i));
            let has_change = |agents: &Agents, node| {
                let copy = |node| agents.cluster.protocol(node).state()?.endpoint(id(0));
                copy(node) == copy(0)
            };
            took += agents.until(TIMEOUT, &has_change).unwrap_or(TIMEOUT);
            agents.cluster.run(Duration::from_secs(1));
        }
        ChangeCost {
            bytes: agents.since(mark).above(idle).bytes / f64::from(CHANGES),
            ms: took.as_secs_f64() * 1e3 / f64::from(CHANGES),
        }
    }
}

fn instance(node: u32, i: u32) -> Service {
    Service::new(&format!("app-{i}"), 80)
        .and_then(|service| service.with_id(&format!("app-{i}-{node:08x}")))
        .and_then(|service| service.with_tag("version", "1.2.3"))
        .expect("the instance is valid")
}

fn register(cluster: &mut World<Stack>, node: u32, service: &Service) {
    cluster
        .command(node, |stack, cx| stack.register_service(cx, service))
        .expect("the agent has room");
}

fn deregister(cluster: &mut World<Stack>, node: u32, service: &Service) {
    let removed = cluster.command(node, |stack, cx| stack.deregister_service(cx, service.id()));
    removed.expect("the agent runs");
}

/// Returns the sorted ids of the healthy instances that an agent lists.
fn healthy(stack: &Stack) -> Vec<String> {
    let Ok(catalog) = stack.catalog() else { return Vec::new() };
    let healthy = catalog.iter().filter(|instance| instance.is_healthy());
    let mut ids: Vec<String> = healthy.map(|instance| instance.id().to_owned()).collect();
    ids.sort_unstable();
    ids
}
