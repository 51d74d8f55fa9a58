//! The demo's nodes and the faults that can be injected into them.
//!
//! A user can interrupt a scene at any await point, so the observer is updated in the same step as
//! a slot.

use super::faults::{Direction, Partitions};
use anyhow::{Context, Result, bail};
use bruit::ring::RingStatus;
use bruit::stacks::state::Detector;
use bruit::{
    AggregateConfig, AggregateQuery, CoreConfig, Event, Events, Membership, Node, Paused, Spread,
    StartError, StateConfig,
};
use bruit_dashboard::{Observer, RunState, Watched};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::sleep;

/// The round interval of endpoint state. It is five times shorter than in production, to keep the
/// scenes short.
pub(super) const ROUND: Duration = Duration::from_millis(200);
/// The name of the gauge that each node publishes.
pub(super) const LOAD: &str = "load";
/// The number of seeds through which a restarted node joins.
const RESTART_SEEDS: usize = 3;
/// The pause before a failed join is repeated.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A node's name and address, which survive restarts, and its current process.
pub(super) struct Slot {
    pub(super) name: String,
    pub(super) at: SocketAddr,
    /// The value of the load gauge, in percent.
    load: f64,
    process: Option<Process>,
    /// The packets and bytes that earlier processes in this slot sent.
    sent_before: (u64, u64),
}

struct Process {
    node: Node,
    events: Events<Event>,
    paused: Option<Paused>,
    /// The task that joins the node to the cluster.
    joining: Option<AbortHandle>,
    /// The task that makes the node leave.
    leaving: Option<AbortHandle>,
}

/// A graceful leave in progress. It continues if this is dropped.
pub(super) struct Departure(JoinHandle<Result<()>>);

impl Departure {
    /// Waits until the node has left and stopped.
    pub(super) async fn wait(self) -> Result<()> {
        self.0.await.ok().context("the node was stopped before it had left")?
    }
}

/// The demo cluster.
pub(super) struct Cluster {
    pub(super) slots: Vec<Slot>,
    pub(super) observer: Observer,
    pub(super) membership: Membership,
    /// The names of the nodes on each side of the partitions.
    pub(super) sides: watch::Sender<Vec<Vec<String>>>,
    /// Whether the hash ring is enabled.
    ring: bool,
    core: CoreConfig,
    state: Arc<StateConfig>,
    aggregate: Arc<AggregateConfig>,
    partitions: Partitions,
    loss: u32,
    is_joined: bool,
}

impl Cluster {
    /// Creates a cluster without nodes.
    pub(super) fn empty(
        observer: Observer,
        spread: Spread,
        membership: Membership,
        ring: bool,
    ) -> Cluster {
        let state =
            StateConfig { detector: Detector::Both, every: ROUND, ..StateConfig::default() };
        let core = CoreConfig { spread, ..CoreConfig::default() };
        let state = state.into();
        let aggregate = Arc::default();
        Cluster {
            slots: Vec::new(),
            observer,
            membership,
            ring,
            core,
            state,
            aggregate,
            partitions: Partitions::default(),
            sides: watch::Sender::default(),
            loss: 0,
            is_joined: false,
        }
    }

    /// Starts `n` nodes without joining them.
    pub(super) async fn start(&mut self, n: u16, port: Option<u16>) -> Result<()> {
        for i in 0..n {
            let port = match port {
                Some(first) => first
                    .checked_add(i)
                    .context("the last node's port would exceed 65535: use a lower --port")?,
                None => 0,
            };
            let at = SocketAddr::from(([127, 0, 0, 1], port));
            self.slots.push(Slot {
                name: format!("n{}", i + 1),
                at,
                load: random_load()?,
                process: None,
                sent_before: (0, 0),
            });
            self.run(usize::from(i)).await?;
        }
        Ok(())
    }

    /// Starts the nodes that are stopped or leaving, without joining them.
    pub(super) async fn start_stopped(&mut self) -> Result<()> {
        for i in 0..self.slots.len() {
            if self.slots[i].process().ok().is_none_or(|process| process.leaving.is_some()) {
                self.replace_process(i).await?;
            }
        }
        Ok(())
    }

    /// Stops all nodes and removes all faults.
    pub(super) async fn reset(&mut self) {
        self.is_joined = false;
        for i in 0..self.slots.len() {
            self.kill(i).await;
        }
        self.remove_faults().await;
    }

    /// Joins all other nodes to the first, concurrently.
    pub(super) fn join_all(&mut self) {
        self.is_joined = true;
        for i in 1..self.slots.len() {
            self.join(i, &[0]);
        }
    }

    /// Returns whether the nodes have been joined since they were all stopped.
    pub(super) fn is_joined(&self) -> bool {
        self.is_joined
    }

    /// Joins node `i` through these nodes in the background. Like an agent, it keeps trying while
    /// they are unreachable.
    fn join(&mut self, i: usize, seeds: &[usize]) {
        let seeds: Vec<String> = seeds.iter().map(|j| self.slots[*j].at.to_string()).collect();
        let Ok(process) = self.slots[i].process() else { return };
        let node = process.node.clone();
        let task = process.node.spawn(async move {
            while node.join(seeds.clone()).await.is_err() {
                sleep(JOIN_RETRY_INTERVAL).await;
            }
        });
        if let Some(earlier) = process.joining.replace(task) {
            earlier.abort();
        }
    }

    async fn run(&mut self, i: usize) -> Result<()> {
        let slot = &mut self.slots[i];
        let node = Node::bind(slot.at.to_string()).name(&slot.name).config(self.core.clone());
        let node = node.membership(self.membership).aggregate(Arc::clone(&self.aggregate));
        let is_partial = self.membership == Membership::Partial;
        let node = if is_partial {
            node
        } else {
            node.state(Arc::clone(&self.state)).kv(bruit::kv::Config::default())
        };
        let node = if self.ring {
            node.ring(Default::default()).ring_status(RingStatus::Ready)
        } else {
            node
        };
        // On a fixed port, `start` would listen for a cluster for two seconds, during which the
        // node has no faults applied.
        let started = async { node.open().await?.start_now_with(|node| node.events()).await };
        let (node, source) =
            started.await.with_context(|| format!("cannot start {}", slot.name))?;
        slot.at = node.local_addr();
        node.aggregate().set(LOAD, slot.load).await?;
        let mut average = node.aggregate().watch(AggregateQuery::of(LOAD)?).await?;
        // Every node holds the standing query until it stops, so that it continues on both sides of
        // a partition.
        tokio::spawn(async move { while average.next().await.is_some() {} });
        let observer = self.observer.clone();
        let watched = node.clone();
        self.observer.watch(Watched::running(&node));
        tokio::spawn(async move { observer.follow(&watched, source, |_| {}).await });
        slot.process = Some(Process {
            events: node.events(),
            node,
            paused: None,
            joining: None,
            leaving: None,
        });
        self.apply_faults().await;
        Ok(())
    }

    /// Gives each running node a new random load, and returns the loads.
    pub(super) async fn change_loads(&mut self) -> Result<Vec<f64>> {
        let mut loads = Vec::new();
        for slot in self.slots.iter_mut().filter(|slot| slot.is_running()) {
            slot.load = random_load()?;
            slot.node()?.aggregate().set(LOAD, slot.load).await?;
            loads.push(slot.load);
        }
        Ok(loads)
    }

    /// Returns the index of the slot with this name.
    pub(super) fn find(&self, name: &str) -> Result<usize> {
        self.slots
            .iter()
            .position(|slot| slot.name == name)
            .with_context(|| format!("unknown node {name}"))
    }

    /// Returns the names of these slots.
    pub(super) fn names(&self, slots: impl IntoIterator<Item = usize>) -> Vec<String> {
        slots.into_iter().map(|i| self.slots[i].name.clone()).collect()
    }

    /// Returns the node in slot `i`, if it is running.
    pub(super) fn node(&self, i: usize) -> Result<&Node> {
        self.slots[i].node()
    }

    /// Stops node `i` without a graceful leave.
    pub(super) async fn kill(&mut self, i: usize) {
        self.observer.set_run_state(&self.slots[i].name, RunState::Stopped);
        self.slots[i].stop().await;
    }

    /// Restarts node `i` and joins it through other nodes, preferably those that it can reach.
    pub(super) async fn restart(&mut self, i: usize) -> Result<()> {
        self.replace_process(i).await?;
        let mut seeds: Vec<usize> = self.running().filter(|j| *j != i).collect();
        seeds.sort_by_key(|j| self.is_paused(*j) || self.partitions.separates(i, *j));
        seeds.truncate(RESTART_SEEDS);
        if !seeds.is_empty() {
            self.join(i, &seeds);
        }
        Ok(())
    }

    /// Kills node `i` and starts it again. It gets a new port if the old one has been taken.
    async fn replace_process(&mut self, i: usize) -> Result<()> {
        self.kill(i).await;
        match self.run(i).await {
            Err(error) if matches!(error.downcast_ref(), Some(StartError::InUse { .. })) => {
                self.slots[i].at.set_port(0);
                self.run(i).await
            }
            started => started,
        }
    }

    /// Pauses node `i`, like SIGSTOP.
    pub(super) async fn pause(&mut self, i: usize) -> Result<()> {
        if self.is_paused(i) {
            bail!("{} is already paused", self.slots[i].name);
        }
        let paused = self.node(i)?.faults().pause().await?;
        self.slots[i].process()?.paused = Some(paused);
        self.show(i);
        Ok(())
    }

    /// Resumes node `i`, like SIGCONT.
    pub(super) async fn resume(&mut self, i: usize) -> Result<()> {
        self.slots[i].process()?.paused = None;
        self.apply_faults().await;
        Ok(())
    }

    /// Partitions the nodes in `island` from all others, in the given direction.
    pub(super) async fn cut(&mut self, island: Vec<usize>, direction: Direction) {
        self.partitions.add(island, direction);
        self.apply_faults().await;
    }

    /// Removes all partitions.
    pub(super) async fn heal(&mut self) {
        self.partitions = Partitions::default();
        self.apply_faults().await;
    }

    /// Drops `percent` percent of all datagrams.
    pub(super) async fn lose(&mut self, percent: u32) {
        self.loss = percent;
        self.observer.set_loss(percent);
        self.apply_faults().await;
    }

    /// Resumes all nodes, and removes all partitions and the packet loss.
    pub(super) async fn remove_faults(&mut self) {
        for process in self.slots.iter_mut().filter_map(|slot| slot.process.as_mut()) {
            process.paused = None;
        }
        self.partitions = Partitions::default();
        self.lose(0).await;
    }

    /// Applies the current partitions and packet loss to each node. A paused node is updated when
    /// it resumes.
    pub(super) async fn apply_faults(&self) {
        let sides = self.partitions.sides(self.slots.len());
        self.sides.send_replace(sides.into_iter().map(|side| self.names(side)).collect());
        for i in self.running() {
            self.show(i);
        }
        let addresses: Vec<SocketAddr> = self.slots.iter().map(|slot| slot.at).collect();
        for i in self.running().filter(|i| !self.is_paused(*i)) {
            let Ok(node) = self.node(i) else { continue };
            // These fail only if the node has just left.
            let _ = node.faults().partition(self.partitions.blocked_links(i, &addresses)).await;
            let _ = node.faults().set_packet_loss(self.loss * 10_000).await;
        }
    }

    /// Reports the run state of the running node `i` to the observer.
    fn show(&self, i: usize) {
        let run_state = if self.is_paused(i) {
            RunState::Paused
        } else if self.is_partitioned(i) {
            RunState::Partitioned
        } else {
            RunState::Running
        };
        self.observer.set_run_state(&self.slots[i].name, run_state);
    }

    /// Makes node `i` leave gracefully and stop, in the background.
    pub(super) fn leave(&mut self, i: usize) -> Result<Departure> {
        let process = self.slots[i].process()?;
        let node = process.node.clone();
        if process.paused.is_some() {
            bail!("{} is paused", node.name());
        }
        if process.leaving.is_some() {
            bail!("{} is already leaving", node.name());
        }
        let observer = self.observer.clone();
        let task = tokio::spawn(async move {
            let left = node.leave().await;
            node.stop().await;
            observer.set_run_state(node.name(), RunState::Stopped);
            left.ok().with_context(|| {
                format!("{} has stopped without handing its data over to a peer", node.name())
            })
        });
        process.leaving = Some(task.abort_handle());
        Ok(Departure(task))
    }

    pub(super) fn is_paused(&self, i: usize) -> bool {
        self.slots[i].process.as_ref().is_some_and(|process| process.paused.is_some())
    }

    pub(super) fn is_partitioned(&self, i: usize) -> bool {
        self.partitions.contains(i)
    }

    /// Returns whether node `i` is neither stopped nor paused.
    pub(super) fn is_responsive(&self, i: usize) -> bool {
        self.slots[i].is_running() && !self.is_paused(i)
    }

    /// Returns the indices of the running nodes, including paused ones.
    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.slots.len()).filter(|i| self.slots[*i].is_running())
    }

    /// Returns the events of node `i` since the last call.
    pub(super) fn drain_events(&mut self, i: usize) -> Vec<Event> {
        let process = self.slots[i].process.as_mut();
        process
            .map(|process| std::iter::from_fn(|| process.events.try_next()).collect())
            .unwrap_or_default()
    }

    /// Returns the total bytes sent by all nodes.
    pub(super) fn bytes(&self) -> u64 {
        self.slots.iter().map(|slot| slot.sent().1).sum()
    }
}

/// Returns a random load from 0 to 100. It is an integer, so that sums do not depend on the order
/// of addition.
fn random_load() -> Result<f64> {
    Ok((getrandom::u64()? % 101) as f64)
}

impl Slot {
    async fn stop(&mut self) {
        let Some(process) = self.process.take() else { return };
        if let Some(task) = &process.leaving {
            task.abort();
        }
        let traffic = process.node.traffic();
        self.sent_before =
            (self.sent_before.0 + traffic.packets_out, self.sent_before.1 + traffic.bytes_out());
        process.node.stop().await;
    }

    /// Returns whether the slot has a process that has not left.
    fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.node.is_running())
    }

    /// Returns the packets and bytes sent by all processes in this slot.
    fn sent(&self) -> (u64, u64) {
        let now = self.process.as_ref().map(|process| process.node.traffic()).unwrap_or_default();
        (self.sent_before.0 + now.packets_out, self.sent_before.1 + now.bytes_out())
    }

    fn node(&self) -> Result<&Node> {
        self.process
            .as_ref()
            .map(|process| &process.node)
            .filter(|node| node.is_running())
            .with_context(|| format!("{} is not running", self.name))
    }

    fn process(&mut self) -> Result<&mut Process> {
        self.process
            .as_mut()
            .filter(|process| process.node.is_running())
            .with_context(|| format!("{} is not running", self.name))
    }
}
