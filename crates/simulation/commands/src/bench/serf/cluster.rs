//! A cluster of agent processes, observed through their logs.

use super::meter::{Meter, SAMPLE_INTERVAL, Usage};
use super::milliseconds;
use super::silent_port::SilentPort;
use super::system::{Logged, System};
use crate::bench::child::{Workspace, free_address};
use crate::bench::name;
use crate::bench::processes::Processes;
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time limit for a join. If gossip misses a member, Serf learns of it at its next full
/// exchange: after up to 90 s among 64 nodes, and 180 s among 500.
const JOIN_TIMEOUT: Duration = Duration::from_secs(240);
/// How often a batch of joiners is asked whether it is ready.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for an event, the detection of a crash, and traffic to become idle.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The time limit for the detection of a mass failure, which takes Serf minutes.
const MASS_FAILURE_TIMEOUT: Duration = Duration::from_secs(600);
/// Traffic is idle again after a window of this length in which it stays below
/// [`IDLE_PACKETS_PER_S`].
const IDLE_WINDOW: Duration = Duration::from_secs(3);
/// An idle agent of either system sends two packets per second, a ping and an acknowledgement, and
/// opens a rare connection.
const IDLE_PACKETS_PER_S: f64 = 3.0;

/// What one agent has logged.
#[derive(Default)]
struct View {
    is_started: bool,
    /// The other members that it considers alive.
    members: BTreeSet<String>,
    events: u32,
    deaths: Vec<String>,
    /// The time at which one of the fields above last changed.
    changed: Option<Instant>,
}

#[derive(Clone, Default)]
struct SharedView(Arc<Mutex<View>>);

impl SharedView {
    fn lock(&self) -> MutexGuard<'_, View> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records what the agent `name` has just logged.
    fn record(&self, name: &str, logged: Logged<'_>) {
        let now = Instant::now();
        let mut view = self.lock();
        view.changed = Some(now);
        match logged {
            Logged::Started => view.is_started = true,
            Logged::Up(member) if member == name => {}
            Logged::Up(member) => _ = view.members.insert(member.into()),
            Logged::Dead(member) => {
                view.members.remove(member);
                view.deaths.push(member.into());
            }
            Logged::Event => view.events += 1,
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) agents: Processes,
    /// Additional arguments for the agents that start from now on.
    pub(crate) agent_arguments: Vec<String>,
    pub(crate) meter: Meter,
    views: Vec<SharedView>,
    pub(crate) system: System,
    /// The gossip addresses of the agents. The first is the seed.
    addresses: Vec<SocketAddr>,
    /// The name of the agent that was killed.
    victim: Option<String>,
}

impl Cluster {
    pub(crate) fn new(system: System) -> Result<Cluster> {
        let agents = Processes::new()?;
        Ok(Cluster {
            agents,
            agent_arguments: Vec::new(),
            meter: Meter::new(),
            views: Vec::new(),
            system,
            addresses: Vec::new(),
            victim: None,
        })
    }

    /// Starts more agents at once. Returns the milliseconds until all agents know each other.
    pub(crate) async fn grow(&mut self, agents: u16) -> Result<f64> {
        let start = Instant::now();
        (0..agents).try_for_each(|_| self.start_agent())?;
        let others = self.agents.len() - 1;
        self.until(start, JOIN_TIMEOUT, &|view| view.is_started && view.members.len() == others)
            .await
    }

    /// Starts more agents at once. Returns the milliseconds until they are ready, or infinity on
    /// timeout. Serf has no readiness, so its agents only need to list the earlier members.
    pub(super) async fn admit(&mut self, agents: usize) -> Result<f64> {
        let start = Instant::now();
        let earlier = self.agents.len();
        for _ in 0..agents {
            self.start_agent()?;
        }
        let mut next = earlier;
        let are_ready = async |workspace: &Workspace| {
            while let Some(view) = self.views.get(next) {
                let has_joined = |view: &View| view.is_started && view.members.len() >= earlier;
                if !(has_joined(&view.lock()) && self.system.is_ready(workspace, &name(next)).await)
                {
                    return Ok(None);
                }
                next += 1;
            }
            Ok(Some(Instant::now()))
        };
        let end = self.agents.until(JOIN_TIMEOUT, |_| READY_INTERVAL, are_ready).await?;
        Ok(end.map_or(f64::INFINITY, |end| milliseconds(start, end)))
    }

    fn start_agent(&mut self) -> Result<()> {
        let name = name(self.agents.len());
        let bind = free_address()?;
        let mut command = self.system.agent(
            &self.agents.workspace,
            &name,
            bind,
            self.addresses.first().copied(),
        )?;
        command.args(&self.agent_arguments);
        self.addresses.push(bind);
        let view = SharedView::default();
        self.views.push(view.clone());
        let parse = self.system.log_parser();
        self.agents.spawn_observed(&name.clone(), command, move |line| {
            if let Some(logged) = parse(line) {
                view.record(&name, logged);
            }
        })
    }

    pub(super) async fn log_events(&self) -> Result<()> {
        for index in 0..self.agents.len() {
            self.system.log_events(&self.agents.workspace, &name(index)).await?;
        }
        Ok(())
    }

    /// Sends an event. Returns the milliseconds until all agents have delivered it.
    pub(super) async fn broadcast(&mut self) -> Result<f64> {
        for view in self.views.iter() {
            view.lock().events = 0;
        }
        let start = Instant::now();
        self.system.send_event(&self.agents.workspace, &name(0)).await?;
        self.until(start, TIMEOUT, &|view| view.events > 0).await
    }

    /// Kills the newest agent. Returns the milliseconds until all others have declared it dead.
    pub(super) async fn kill_one(&mut self) -> Result<f64> {
        let newest = self.agents.len() - 1;
        let victim = name(newest);
        let start = Instant::now();
        self.agents.crash(newest, Signal::KILL)?;
        self.views.pop();
        self.victim = Some(victim.clone());
        self.until(start, TIMEOUT, &|view| !view.members.contains(&victim)).await
    }

    /// Pauses the newest running agent until another declares it dead, and then resumes it. Returns
    /// the milliseconds until then.
    pub(super) async fn pause_one(&mut self) -> Result<f64> {
        let newest = self.views.len() - 1;
        let victim = name(newest);
        let start = Instant::now();
        self.agents.crash(newest, Signal::STOP)?;
        let has_declared = |view: &SharedView| !view.lock().members.contains(&victim);
        let is_dead =
            async |_: &_| Ok(self.views[..newest].iter().any(has_declared).then(Instant::now));
        let end = self.agents.until(TIMEOUT, |_| SAMPLE_INTERVAL, is_dead).await;
        self.agents.crash(newest, Signal::CONT)?;
        Ok(end?.map_or(f64::INFINITY, |end| milliseconds(start, end)))
    }

    /// Makes all agents but the first `survivors` silent. Returns the milliseconds until those list
    /// only each other.
    pub(super) async fn silence_all_but(&mut self, survivors: usize) -> Result<f64> {
        let running = self.views.len();
        let before = self.meter.read()?;
        self.traffic_until_idle(&before).await?;
        let reunited = self
            .until(Instant::now(), JOIN_TIMEOUT, &|view| view.members.len() == running - 1)
            .await?;
        ensure!(reunited.is_finite(), "the paused agent did not return within {JOIN_TIMEOUT:?}");
        let start = Instant::now();
        // All stop at once, and each port is then closed only for a moment.
        for index in survivors..running {
            self.agents.crash(index, Signal::STOP)?;
        }
        let mut ports = Vec::new();
        for index in survivors..running {
            self.agents.crash(index, Signal::KILL)?;
            ports.push(SilentPort::take_over(self.addresses[index]).await?);
        }
        self.views.truncate(survivors);
        let names: BTreeSet<String> = (0..survivors).map(name).collect();
        self.until(start, MASS_FAILURE_TIMEOUT, &|view| {
            view.members.len() == survivors - 1 && view.members.is_subset(&names)
        })
        .await
    }

    /// Returns the number of times that an agent declared a running agent dead.
    pub(super) fn false_deaths(&self) -> u32 {
        let count = |view: &SharedView| {
            view.lock().deaths.iter().filter(|name| Some(*name) != self.victim.as_ref()).count()
        };
        self.views.iter().map(count).sum::<usize>() as u32
    }

    /// Waits until `is_done` holds for every agent. Returns the milliseconds from `start` to the
    /// last relevant log line, or infinity on timeout.
    async fn until(
        &mut self,
        start: Instant,
        timeout: Duration,
        is_done: &dyn Fn(&View) -> bool,
    ) -> Result<f64> {
        let done_at = |view: &SharedView| Some(view.lock()).filter(|view| is_done(view))?.changed;
        let all_done_at = async |_: &_| {
            self.meter.read()?;
            Ok(self.views.iter().try_fold(start, |end, view| Some(end.max(done_at(view)?))))
        };
        let end = self.agents.until(timeout, |_| SAMPLE_INTERVAL, all_done_at).await?;
        Ok(end.map_or(f64::INFINITY, |end| milliseconds(start, end)))
    }

    /// Waits until traffic is idle. Returns the traffic since the reading `before`.
    pub(crate) async fn traffic_until_idle(&mut self, before: &Usage) -> Result<Usage> {
        let start = Instant::now();
        loop {
            let window_start = self.meter.read()?;
            self.meter.sleep(IDLE_WINDOW).await?;
            let now = self.meter.read()?;
            let window = now.since(&window_start);
            let rate = window.packets / window.seconds / self.agents.len() as f64;
            if rate < IDLE_PACKETS_PER_S {
                return Ok(now.since(before));
            }
            ensure!(
                start.elapsed() < TIMEOUT,
                "traffic did not become idle within {TIMEOUT:?}: {rate:.1} packets/s per agent"
            );
        }
    }
}
