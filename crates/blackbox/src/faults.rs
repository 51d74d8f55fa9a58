//! The faults, and the nemesis, which executes a plan's steps one at a time and records them.

use crate::check;
use crate::cluster::Cluster;
use crate::history::{ClusterEvent, Event};
use crate::node::{Node, NodeSet};
use crate::plan::Step;
use crate::process::{DEADLINE, poll};
use crate::sites::Mirror;
use crate::workload::{Context, Workload, availability, reception};
use crate::{purge, rotation};
use anyhow::anyhow;
use fastrand::Rng;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

/// The interval of readiness probes. It is short, to catch a node that reports readiness too early.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// How long a starting node has to cope with slow links. After that they are repaired, because the
/// deadline for readiness applies only once the faults have ended.
const SLOW_LINK_LIMIT: Duration = Duration::from_secs(10);
/// The fewest client operations in a [`Step::Wait`], so that a slow machine still tests something.
const MIN_OPERATIONS: u64 = 10;
/// The interval at which a [`Step::Publish`] tries to reach a starting agent.
const STARTUP_INTERVAL: Duration = Duration::from_millis(5);
/// How long a [`Step::Publish`] gives its data to reach the peers. It is short, so that two
/// restarts fit into a second.
const SPREAD_TIME: Duration = Duration::from_millis(100);
/// The longest that a [`Step::ObserveJoins`] or a [`Step::Challenge`] lasts. A node behind a
/// firewall may never become ready.
const JOIN_LIMIT: Duration = Duration::from_secs(8);
/// The step of [`Fault::AdvanceClocks`]: twice the age at which a tombstone can be purged.
pub(crate) const CLOCK_ADVANCE: Duration = Duration::from_secs(2 * 3600);

/// A change to the cluster or its environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL.
    Kill(Node),
    /// SIGTERM, and a wait for the exit.
    Terminate(Node),
    /// `bruit leave`, and a wait for the exit.
    Leave(Node),
    /// `bruit force-leave` of a stopped agent.
    ForceLeave {
        at: Node,
        node: Node,
        prune: bool,
    },
    /// Sets the seeds for the next start of an agent.
    SetSeeds {
        node: Node,
        seeds: NodeSet,
    },
    /// Gives a stopped agent without data a new name. It keeps its address.
    Rename(Node),
    /// Replaces an earlier release with the binary under test, at a node whose agent is stopped.
    Upgrade(Node),
    /// Starts a stopped agent. Unless its seeds were set, they are all others of its cluster.
    Start(Node),
    Pause(Node),
    Resume(Node),
    /// Drops all packets between two sets of nodes.
    Partition(NodeSet, NodeSet),
    /// Drops all packets in one direction only.
    OneWayPartition {
        from: NodeSet,
        to: NodeSet,
    },
    /// Drops UDP and new TCP connections to a node. Probes fail, while open transfers continue.
    BlockProbes(Node),
    /// Drops the gossip datagrams to a node. TCP works.
    BlockUdp(Node),
    /// Drops the gossip connections to and from a node. UDP works.
    BlockTcp(Node),
    /// Silently drops the packets of more than `bytes` between a node and its peers.
    WrongMtu {
        node: Node,
        bytes: u16,
    },
    /// Limits a node's link in both directions.
    Throttle {
        node: Node,
        kbit: u32,
    },
    /// Ends all network faults.
    Heal,
    /// Empties the data directory of a stopped agent.
    Wipe(Node),
    /// Copies the data directory of a stopped agent.
    Backup(Node),
    /// Replaces the data directory of a stopped agent with its last backup.
    Restore(Node),
    /// Flips bits in the `kv` log of a stopped agent.
    Corrupt(Node),
    /// Discards what a killed agent has not synced to its disk.
    PowerCut(Node),
    FillDisk(Node),
    FreeDisk(Node),
    /// Sets the offset of a node's wall clock from the others.
    StepClock {
        node: Node,
        seconds: i64,
    },
    /// Steps all wall clocks forward together.
    AdvanceClocks,
    /// SIGKILL for a mirror.
    KillMirror(Mirror),
    /// Removes the cursor of a stopped mirror.
    LoseCursor(Mirror),
    StartMirror(Mirror),
}

impl Fault {
    /// The name under which the summary counts this fault. Repairs and preparations have none.
    pub(crate) fn kind(self) -> Option<&'static str> {
        Some(match self {
            Fault::Kill(_) => "kill",
            Fault::Terminate(_) => "SIGTERM",
            Fault::Leave(_) => "leave",
            Fault::ForceLeave { .. } => "force-leave",
            Fault::Pause(_) => "pause",
            Fault::Partition(..) => "partition",
            Fault::OneWayPartition { .. } => "one-way partition",
            Fault::BlockProbes(_) => "blocked probes",
            Fault::BlockUdp(_) => "blocked UDP",
            Fault::BlockTcp(_) => "blocked TCP",
            Fault::WrongMtu { .. } => "wrong MTU",
            Fault::Throttle { .. } => "slow link",
            Fault::Wipe(_) => "wipe",
            Fault::Rename(_) => "new name",
            Fault::Upgrade(_) => "upgrade",
            Fault::Restore(_) => "restore",
            Fault::Corrupt(_) => "corruption",
            Fault::PowerCut(_) => "power cut",
            Fault::FillDisk(_) => "full disk",
            Fault::StepClock { .. } => "clock step",
            Fault::KillMirror(_) => "kill of a mirror",
            Fault::LoseCursor(_) => "lost cursor",
            Fault::SetSeeds { .. }
            | Fault::Start(_)
            | Fault::StartMirror(_)
            | Fault::Resume(_)
            | Fault::Heal
            | Fault::AdvanceClocks
            | Fault::Backup(_)
            | Fault::FreeDisk(_) => {
                return None;
            }
        })
    }
}

/// The reason why a round ends early.
pub(crate) enum Interrupt {
    /// The history contains a violation.
    Violation,
    /// The harness failed.
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Interrupt {
    fn from(error: anyhow::Error) -> Interrupt {
        Interrupt::Error(error)
    }
}

type Outcome = Result<(), Interrupt>;

pub(crate) struct Nemesis<'a> {
    cluster: Cluster,
    cx: &'a Context,
    workloads: &'a [Box<dyn Workload>],
    rng: Rng,
    /// Nodes that were started and have not been seen ready since.
    starting: NodeSet,
    /// Stopped nodes whose graceful stop succeeded.
    handed_over: NodeSet,
    next_seeds: BTreeMap<Node, NodeSet>,
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(
        cluster: Cluster,
        cx: &'a Context,
        workloads: &'a [Box<dyn Workload>],
        rng: Rng,
    ) -> Nemesis<'a> {
        Nemesis {
            cluster,
            cx,
            workloads,
            rng,
            starting: NodeSet::EMPTY,
            handed_over: NodeSet::EMPTY,
            next_seeds: BTreeMap::new(),
        }
    }

    /// Starts each new cluster: all nodes at once with each other as seeds, or the first one ahead
    /// without seeds.
    pub(crate) fn form_cluster(&mut self, simultaneous: bool) -> Outcome {
        let nodes = self.cx.layout.nodes;
        for node in nodes.iter() {
            let members = self.cx.layout.cluster_of(node);
            if members.iter().next() == Some(node) && !simultaneous {
                self.cluster.start(node, &self.cx.name(node), NodeSet::EMPTY)?;
                self.poll_ready(node)?;
            } else {
                self.cluster.start(node, &self.cx.name(node), members.without(node))?;
            }
        }
        nodes.iter().try_for_each(|node| self.poll_ready(node))
    }

    /// Lets the workloads load their initial data, and then starts their clients.
    pub(crate) fn prepare(&mut self) -> Outcome {
        for workload in self.workloads.iter() {
            workload.prepare(self.cx);
        }
        self.execute(Step::Settle)
    }

    /// Waits for the final state, with the clients stopped.
    pub(crate) fn finish(&mut self) -> Outcome {
        self.settle(true)
    }

    /// Executes an episode. Once `is_time_up`, it ends at the next point at which all agents run.
    pub(crate) fn run_episode(&mut self, steps: &[Step], is_time_up: impl Fn() -> bool) -> Outcome {
        for step in steps {
            self.execute(*step)?;
            if matches!(step, Step::AwaitReady(_)) && is_time_up() {
                self.inject(Fault::Heal)?;
                return self.execute(Step::Settle);
            }
        }
        Ok(())
    }

    fn execute(&mut self, step: Step) -> Outcome {
        self.check_processes()?;
        match step {
            Step::Inject(fault) => self.inject(fault)?,
            Step::WipeIfHandedOver(node) if self.handed_over.contains(node) => {
                self.inject(Fault::Wipe(node))?
            }
            Step::WipeIfHandedOver(_) => {}
            Step::Retire(node) => self.retire(node)?,
            Step::RunWait(node) => self.run_wait(node)?,
            Step::Wait(duration) => {
                let target = self.cx.operations() + MIN_OPERATIONS;
                thread::sleep(duration);
                poll(DEADLINE, PROBE_INTERVAL, || (self.cx.operations() >= target).then_some(()));
            }
            Step::Publish(node) => {
                poll(DEADLINE, STARTUP_INTERVAL, || self.cx.client.get(node, "/v1/info").ok());
                for workload in self.workloads.iter() {
                    drop(workload.publish(self.cx, node));
                }
                thread::sleep(SPREAD_TIME);
            }
            Step::Challenge(node) => self.challenge(node),
            Step::Flood(node, flood) => {
                for workload in self.workloads.iter() {
                    workload.flood(self.cx, node, flood);
                }
            }
            Step::AwaitReception(node, obstacle) => {
                reception::observe(self.cx, self.workloads, node, obstacle)
            }
            Step::InterruptRotation { node, step, delay } => {
                rotation::interrupt(self.cx, node, step, delay)?
            }
            Step::AttemptRotation { node, down } => rotation::attempt(self.cx, node, down),
            Step::CompleteRotation { node, provisions } => {
                rotation::complete(self.cx, node, provisions)?
            }
            Step::Churn(node) => {
                for workload in self.workloads {
                    workload.churn(self.cx, node, &mut self.rng);
                }
            }
            Step::PreparePurge(_) => purge::prepare(self.cx),
            Step::StartPurge { node, delay } => purge::start(self.cx, &self.cluster, node, delay),
            Step::Purge { node, force } => purge::complete(self.cx, &self.cluster, node, force),
            Step::Reunite(node) => purge::reunite(self.cx, node),
            Step::AwaitReady(node) => {
                if poll(SLOW_LINK_LIMIT, PROBE_INTERVAL, || {
                    self.cx.client.is_ready(node).then_some(())
                })
                .is_none()
                {
                    self.inject(Fault::Heal)?;
                }
                self.await_ready(node)?;
            }
            Step::AwaitService(nodes) => {
                for node in nodes.iter() {
                    self.await_ready(node)?;
                    if !availability::await_service(self.cx, node) {
                        return Err(Interrupt::Violation);
                    }
                }
            }
            Step::ObserveJoins(members) => {
                availability::observe_joins(self.cx, members, JOIN_LIMIT)
            }
            Step::Settle => {
                self.cx.layout.nodes.iter().try_for_each(|node| self.await_ready(node))?;
                self.settle(false)?;
                self.cx.resume_clients();
            }
        }
        Ok(())
    }

    /// Applies a fault and records it. The record of a lost copy follows the exit of its process
    /// and precedes the next start, which the checker relies on.
    fn inject(&mut self, fault: Fault) -> Outcome {
        for workload in self.workloads {
            workload.before_fault(self.cx, fault);
        }
        let start = self.cx.history.now();
        let cluster = &mut self.cluster;
        match fault {
            Fault::Kill(node) => cluster.kill(node)?,
            Fault::Terminate(node) => {
                cluster.signal(node, Signal::TERM)?;
                if self.await_exit(node)? {
                    self.handed_over = self.handed_over.with(node);
                }
            }
            Fault::Leave(node) => {
                if self.cx.client.succeeds(node, &["leave"], DEADLINE) {
                    self.await_exit(node)?;
                    self.handed_over = self.handed_over.with(node);
                } else {
                    cluster.kill(node)?;
                }
            }
            Fault::ForceLeave { at, node, prune } => {
                let name = self.cx.name(node);
                let args: Vec<&str> =
                    ["force-leave", &name].into_iter().chain(prune.then_some("--prune")).collect();
                let code = self.cx.client.cli(at, &args, DEADLINE).map(|output| output.code);
                if code != Some(0) {
                    return Err(
                        anyhow!("`bruit {}` at {at} ended with {code:?}", args.join(" ")).into()
                    );
                }
            }
            Fault::SetSeeds { node, seeds } => _ = self.next_seeds.insert(node, seeds),
            Fault::Start(node) => {
                let peers = self.cx.layout.cluster_of(node).without(node);
                let seeds = self.next_seeds.remove(&node).unwrap_or(peers);
                cluster.start(node, &self.cx.name(node), seeds)?;
                self.starting = self.starting.with(node);
                self.handed_over = self.handed_over.without(node);
            }
            Fault::Rename(node) => {
                self.cx.rename(node);
                cluster.redirect_clients(node, &self.cx.name(node))?;
            }
            Fault::Upgrade(node) => cluster.binaries.upgrade(node),
            Fault::Pause(node) => cluster.signal(node, Signal::STOP)?,
            Fault::Resume(node) => cluster.signal(node, Signal::CONT)?,
            Fault::Partition(a, b) => {
                cluster.network.block(a, b).and_then(|()| cluster.network.block(b, a))?
            }
            Fault::OneWayPartition { from, to } => cluster.network.block(from, to)?,
            Fault::BlockProbes(node) => cluster.network.block_probes(node)?,
            Fault::BlockUdp(node) => cluster.network.block_udp(node)?,
            Fault::BlockTcp(node) => cluster.network.block_tcp(node)?,
            Fault::WrongMtu { node, bytes } => cluster.network.limit_mtu(node, bytes)?,
            Fault::Throttle { node, kbit } => cluster.network.throttle(node, kbit)?,
            Fault::Heal => cluster.network.heal()?,
            Fault::Wipe(node) => cluster.disk(node).wipe()?,
            Fault::Backup(node) => cluster.disk(node).backup()?,
            Fault::Restore(node) => cluster.disk(node).restore()?,
            Fault::Corrupt(node) => cluster.disk(node).corrupt(&mut self.rng)?,
            Fault::PowerCut(node) => cluster.disk(node).cut_power()?,
            Fault::FillDisk(node) => cluster.disk(node).fill()?,
            Fault::FreeDisk(node) => cluster.disk(node).free()?,
            Fault::StepClock { node, seconds } => cluster.set_clock(node, seconds)?,
            Fault::AdvanceClocks => cluster.advance_clocks(CLOCK_ADVANCE)?,
            // The mirrors belong to their workload, which has applied the fault above.
            Fault::KillMirror(_) | Fault::LoseCursor(_) | Fault::StartMirror(_) => {}
        }
        self.record_fault(start, fault);
        Ok(())
    }

    fn record_fault(&self, start: Duration, fault: Fault) {
        self.cx.history.record(start, Event::Cluster(ClusterEvent::Fault(fault)));
        if let Fault::Kill(node) | Fault::Terminate(node) | Fault::Leave(node) = fault {
            if self.handed_over.contains(node) {
                self.record(ClusterEvent::HandedOver(node));
            }
            if !self.cx.layout.disks.contains(node) {
                self.record(ClusterEvent::MemoryLost(node));
            }
        }
    }

    /// Repeats `bruit leave` until it succeeds, and waits for the exit.
    fn retire(&mut self, node: Node) -> Outcome {
        // Only a signal makes the last disk hand over to memory.
        if self.cx.layout.disks == NodeSet::of(node) {
            return self.inject(Fault::Terminate(node));
        }
        for workload in self.workloads {
            workload.before_fault(self.cx, Fault::Leave(node));
        }
        let start = self.cx.history.now();
        if poll(DEADLINE, PROBE_INTERVAL, || {
            self.cx.client.succeeds(node, &["leave"], DEADLINE).then_some(())
        })
        .is_none()
        {
            return Err(self.violation(ClusterEvent::NeverExited(node)));
        }
        self.await_exit(node)?;
        self.handed_over = self.handed_over.with(node);
        self.record_fault(start, Fault::Leave(node));
        Ok(())
    }

    /// Runs `bruit wait`, and takes its success as the only evidence that the node is ready.
    fn run_wait(&mut self, node: Node) -> Outcome {
        let client = &self.cx.client;
        let wait = |limit: Duration| {
            client.succeeds(
                node,
                &["wait", &format!("--timeout={}s", limit.as_secs())],
                limit + DEADLINE,
            )
        };
        if !wait(SLOW_LINK_LIMIT) {
            self.inject(Fault::Heal)?;
            if !wait(DEADLINE) {
                self.check_processes()?;
                return Err(self.never_ready(node));
            }
        }
        self.on_ready(node);
        Ok(())
    }

    /// Challenges a node from its first moment, and once more when it is ready. Each workload has
    /// its own thread, because the agent may hold a request back.
    fn challenge(&self, node: Node) {
        let cx = self.cx;
        poll(DEADLINE, STARTUP_INTERVAL, || cx.client.get(node, "/v1/info").ok());
        thread::scope(|scope| {
            for workload in self.workloads {
                scope.spawn(move || {
                    poll(JOIN_LIMIT, PROBE_INTERVAL, || {
                        let was_ready = cx.client.is_ready(node);
                        workload.challenge(cx, node);
                        was_ready.then_some(())
                    })
                });
            }
        });
    }

    /// Waits for an agent that was asked to stop, and returns whether it exited with 0.
    fn await_exit(&mut self, node: Node) -> Result<bool, Interrupt> {
        match poll(DEADLINE, PROBE_INTERVAL, || self.cluster.exit_status(node)) {
            // 101 is the exit code of a panic.
            Some(status) if status.code().is_some_and(|code| code != 101) => Ok(status.success()),
            Some(status) => Err(self.violation(ClusterEvent::Crashed(node, status.to_string()))),
            None => Err(self.violation(ClusterEvent::NeverExited(node))),
        }
    }

    fn await_ready(&mut self, node: Node) -> Outcome {
        self.poll_ready(node)?;
        self.on_ready(node);
        Ok(())
    }

    fn on_ready(&mut self, node: Node) {
        if self.starting.contains(node) {
            self.starting = self.starting.without(node);
            self.record(ClusterEvent::Ready(node));
            availability::on_ready(self.cx, node);
            for workload in self.workloads.iter() {
                workload.on_ready(self.cx, node);
            }
        }
    }

    fn poll_ready(&mut self, node: Node) -> Outcome {
        let cx = self.cx;
        let result = poll(DEADLINE, PROBE_INTERVAL, || match self.check_processes() {
            Ok(()) => cx.client.is_ready(node).then_some(Ok(())),
            crashed => Some(crashed),
        });
        result.unwrap_or_else(|| Err(self.never_ready(node)))
    }

    fn never_ready(&self, node: Node) -> Interrupt {
        let detail = self
            .cx
            .client
            .get(node, "/readyz?verbose")
            .map_or_else(|error| error.to_string(), |response| response.text());
        self.violation(ClusterEvent::NeverReady(node, detail))
    }

    /// Suspends the clients, waits for the workloads to converge, and checks the history so far.
    fn settle(&mut self, is_last: bool) -> Outcome {
        self.cx.suspend_clients();
        for workload in self.workloads.iter() {
            workload.settle(self.cx, is_last);
        }
        reception::await_progress(self.cx);
        self.check_processes()?;
        purge::settle(self.cx, &self.cluster);
        if self.cx.history.inspect(|history| check::run(history).violations.is_empty()) {
            Ok(())
        } else {
            Err(Interrupt::Violation)
        }
    }

    /// Fails if an agent has exited without being asked to.
    fn check_processes(&mut self) -> Outcome {
        match self
            .cx
            .layout
            .nodes
            .iter()
            .find_map(|node| Some((node, self.cluster.exit_status(node)?)))
        {
            Some((node, status)) => {
                Err(self.violation(ClusterEvent::Crashed(node, status.to_string())))
            }
            None => Ok(()),
        }
    }

    fn record(&self, event: ClusterEvent) {
        self.cx.history.record(self.cx.history.now(), Event::Cluster(event));
    }

    fn violation(&self, event: ClusterEvent) -> Interrupt {
        self.record(event);
        Interrupt::Violation
    }
}
