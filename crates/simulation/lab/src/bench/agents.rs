//! Measures a [`Cluster`] of default agents: the time until they agree, and their traffic.

use bruit_cluster::{Cluster, Leave, Process, id};
use bruit_kv::SyncState;
use bruit_proto::{Change, PeerId, Peers};
use bruit_sim::{Links, Traffic, World};
use bruit_stacks::history;
use bruit_stacks::lifecycle::Phase;
use bruit_stacks::{Event, Stack};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// The step of virtual time between two checks, and so the resolution of all measured times.
pub(super) const TICK: Duration = Duration::from_millis(1);
/// The time limit for convergence, and for traffic to return to idle.
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
/// The window in which traffic is compared with that of the previous window, while the idle rate is
/// unknown.
const SETTLE_WINDOW: Duration = Duration::from_secs(10);
/// The window in which traffic is compared with the idle rate.
const DRAIN_WINDOW: Duration = Duration::from_secs(2);
/// Traffic counts as unchanged if it differs by less than this factor.
const TOLERANCE: f64 = 1.15;
/// The period of idle traffic: every agent pings its seed once a minute, and agents that started
/// together do so in step.
const IDLE_PERIOD: Duration = Duration::from_secs(60);

/// A condition on one running node.
pub(super) type Condition<'a> = &'a dyn Fn(&Agents, u32) -> bool;

/// An amount of traffic, or a rate per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub(super) bytes: f64,
    pub(super) datagrams: f64,
    pub(super) connections: f64,
}

/// The traffic of all nodes in a span of time. Measured from time zero, it marks the start of a
/// step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) span: Duration,
    pub(super) traffic: Traffic,
}

impl Usage {
    fn rate(&self) -> Cost {
        let per_second = |count: u64| count as f64 / self.span.as_secs_f64();
        let Traffic { packets, dials, .. } = self.traffic;
        Cost {
            bytes: per_second(self.traffic.bytes()),
            datagrams: per_second(packets),
            connections: per_second(dials),
        }
    }

    /// Returns the traffic that exceeds the rate `idle`.
    pub(super) fn above(&self, idle: Cost) -> Cost {
        let excess =
            |count: u64, rate: f64| (count as f64 - rate * self.span.as_secs_f64()).max(0.0);
        Cost {
            bytes: excess(self.traffic.bytes(), idle.bytes),
            datagrams: excess(self.traffic.packets, idle.datagrams),
            connections: excess(self.traffic.dials, idle.connections),
        }
    }
}

/// The time until all nodes agreed on each kind of data, or `None` on timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct Convergence {
    pub(super) members: Option<Duration>,
    pub(super) state: Option<Duration>,
    pub(super) kv: Option<Duration>,
    pub(super) history: Option<Duration>,
}

impl Convergence {
    pub(super) fn all(&self) -> Option<Duration> {
        Some(self.members?.max(self.state?).max(self.kv?).max(self.history?))
    }
}

/// What the benchmark has observed of the current process on a host.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Observed {
    /// Whether its join is not in the history yet.
    is_unrecorded: bool,
    /// The number of user events that it has delivered.
    pub(super) delivered: u32,
}

pub(super) struct Agents {
    pub(super) cluster: Cluster,
    pub(super) processes: Vec<Observed>,
    /// The hosts that run a process.
    pub(super) running: BTreeSet<u32>,
    /// The members that the benchmark has stopped. Declaring them dead is correct.
    pub(super) stopped: BTreeSet<PeerId>,
    /// The number of times that a node declared a running node dead.
    pub(super) false_deaths: u32,
    /// Called with the virtual time, after each tick.
    pub(super) on_tick: Box<dyn FnMut(Duration)>,
}

impl Agents {
    /// Creates `hosts` hosts, none of them started.
    pub(super) fn new(hosts: u32, seed: u64, links: Links) -> Agents {
        let agent = |process: Process| {
            process.agent(|parts| parts.aggregate = Some(process.gauge("load1", 1.0)))
        };
        Agents {
            cluster: Cluster::builder(hosts).seed(seed).links(links).nodes(agent).build(),
            processes: vec![Observed::default(); hosts as usize],
            running: BTreeSet::new(),
            stopped: BTreeSet::new(),
            false_deaths: 0,
            on_tick: Box::new(drop),
        }
    }

    /// Adds a host, and returns its number.
    pub(super) fn add_host(&mut self) -> u32 {
        self.processes.push(Observed::default());
        self.cluster.add()
    }

    /// Starts the first `nodes` agents at the same moment, with the first as their seed.
    pub(super) fn start_all(&mut self, nodes: u32) {
        self.cluster.start(0);
        self.running.insert(0);
        for node in 1..nodes {
            self.start(node, 0);
        }
    }

    /// Starts an agent that joins through `seed`.
    pub(super) fn start(&mut self, node: u32, seed: u32) {
        self.processes[node as usize] =
            Observed { is_unrecorded: self.cluster.start_count(node) == 0, ..Observed::default() };
        self.cluster.start_with(node, [seed]);
        self.running.insert(node);
    }

    /// Ends a process with [`World::kill`] or [`World::unplug`].
    pub(super) fn stop(&mut self, node: u32, end: fn(&mut World<Stack>, u32)) {
        end(&mut self.cluster, node);
        self.running.remove(&node);
        self.stopped.insert(id(node));
    }

    /// Stops agents gracefully, as a signal does.
    pub(super) fn leave(&mut self, nodes: &Range<u32>) {
        for node in nodes.clone() {
            self.stopped.insert(id(node));
            self.cluster.begin_leave(node, Leave::Signal);
        }
        self.until_all_of(nodes, TIMEOUT, |agents, node| agents.cluster.phase(node) == Phase::Left);
        for node in nodes.clone() {
            self.stop(node, |cluster, node| _ = cluster.stop(node));
        }
    }

    /// Advances virtual time by one [`TICK`].
    pub(super) fn tick(&mut self) {
        self.cluster.run(TICK);
        for emitted in self.cluster.take_events() {
            self.observe(emitted.node, &emitted.event);
        }
        (self.on_tick)(self.cluster.now());
    }

    fn observe(&mut self, node: u32, event: &Event) {
        let process = &mut self.processes[node as usize];
        match event {
            Event::Member { peer, change: Change::Down } if !self.stopped.contains(peer) => {
                self.false_deaths += 1
            }
            Event::Delivered(_) => process.delivered += 1,
            Event::History(history::Event::Stored(_)) => process.is_unrecorded = false,
            _ => {}
        }
    }

    /// Runs until each of `conditions` has held on all running nodes at once. Returns the time that
    /// each took.
    ///
    /// A check resumes at the node where the previous one failed, so most ticks evaluate each
    /// condition only once.
    fn until_each(
        &mut self,
        timeout: Duration,
        conditions: &[Condition<'_>],
    ) -> Vec<Option<Duration>> {
        let start = self.cluster.now();
        let mut took = vec![None; conditions.len()];
        let mut cursors = vec![0; conditions.len()];
        loop {
            let elapsed = self.cluster.now() - start;
            for ((holds, took), cursor) in
                conditions.iter().zip(&mut took).zip(&mut cursors).filter(|x| x.0.1.is_none())
            {
                match self
                    .running
                    .range(*cursor..)
                    .chain(self.running.range(..*cursor))
                    .find(|node| !holds(self, **node))
                {
                    Some(node) => *cursor = *node,
                    None => *took = Some(elapsed),
                }
            }
            if elapsed >= timeout || took.iter().all(Option::is_some) {
                return took;
            }
            self.tick();
        }
    }

    /// Runs until `condition` holds on all running nodes. Returns the elapsed time, or `None` on
    /// timeout.
    pub(super) fn until(
        &mut self,
        timeout: Duration,
        condition: Condition<'_>,
    ) -> Option<Duration> {
        self.until_each(timeout, &[condition])[0]
    }

    /// Runs until `holds` is true for all of `nodes`. Returns `false` on timeout.
    pub(super) fn until_all_of(
        &mut self,
        nodes: &Range<u32>,
        timeout: Duration,
        holds: fn(&Agents, u32) -> bool,
    ) -> bool {
        self.until(timeout, &|agents, node| !nodes.contains(&node) || holds(agents, node)).is_some()
    }

    /// Runs until all running nodes agree on the members, endpoint state, the key-value store and
    /// the history.
    pub(super) fn converge(&mut self) -> Convergence {
        let took = self.until_each(
            TIMEOUT,
            &[
                &Agents::has_members,
                &Agents::has_state,
                &Agents::has_database,
                &Agents::has_history,
            ],
        );
        Convergence { members: took[0], state: took[1], kv: took[2], history: took[3] }
    }

    /// Returns whether `node` has the same `digest` as the first running node.
    fn agrees(&self, node: u32, digest: fn(&Stack) -> Option<u64>) -> bool {
        self.running.first().is_some_and(|first| {
            digest(self.cluster.protocol(*first)) == digest(self.cluster.protocol(node))
        })
    }

    /// Returns whether `node` counts as many live members as are running.
    pub(super) fn counts_members(&self, node: u32) -> bool {
        self.cluster.protocol(node).swim().len() as usize + 1 == self.running.len()
    }

    fn has_members(&self, node: u32) -> bool {
        self.counts_members(node) && self.agrees(node, |stack| Some(stack.swim().digest().into()))
    }

    fn has_state(&self, node: u32) -> bool {
        self.agrees(node, |stack| Some(stack.state()?.checksum()))
    }

    fn has_database(&self, node: u32) -> bool {
        self.cluster.kv(node).state() == SyncState::Synced
            && self.agrees(node, |stack| Some(stack.kv()?.table().checksum()))
    }

    fn has_history(&self, node: u32) -> bool {
        !self.processes[node as usize].is_unrecorded
            && self.agrees(node, |stack| Some(stack.history().log().digest()))
    }

    /// Returns the traffic since time zero.
    pub(super) fn mark(&self) -> Usage {
        Usage { span: self.cluster.now(), traffic: self.cluster.total_traffic() }
    }

    pub(super) fn since(&self, mark: Usage) -> Usage {
        Usage {
            span: self.cluster.now() - mark.span,
            traffic: self.cluster.total_traffic() - mark.traffic,
        }
    }

    /// Runs for `span`, and returns the traffic of all nodes per second.
    fn rate(&mut self, span: Duration) -> Cost {
        let mark = self.mark();
        while self.cluster.now() < mark.span + span {
            self.tick();
        }
        self.since(mark).rate()
    }

    /// Runs until traffic has stopped falling, and on to a whole number of idle periods since
    /// `mark`. Returns the traffic since `mark`.
    pub(super) fn settle(&mut self, mark: Usage) -> Usage {
        let end = self.cluster.now() + TIMEOUT;
        let mut previous = f64::INFINITY;
        loop {
            let bytes = self.rate(SETTLE_WINDOW).bytes;
            if std::mem::replace(&mut previous, bytes) <= bytes * TOLERANCE
                || self.cluster.now() >= end
            {
                break;
            }
        }
        let periods = self.since(mark).span.as_millis().div_ceil(IDLE_PERIOD.as_millis()) as u32;
        while self.cluster.now() < mark.span + IDLE_PERIOD * periods {
            self.tick();
        }
        self.since(mark)
    }

    /// Measures the traffic of all nodes per second in a settled cluster.
    pub(super) fn idle(&mut self) -> Cost {
        self.rate(IDLE_PERIOD)
    }

    /// Runs until traffic has returned to the rate `idle`. Returns the traffic above that rate
    /// since `mark`.
    pub(super) fn drain(&mut self, mark: Usage, idle: Cost) -> Cost {
        let end = self.cluster.now() + TIMEOUT;
        while self.rate(DRAIN_WINDOW).bytes > idle.bytes * TOLERANCE && self.cluster.now() < end {}
        self.since(mark).above(idle)
    }
}
