//! A cluster of agent processes, observed through their logs.

use super::meter::{Meter, SAMPLE_INTERVAL, Usage};
use super::milliseconds;
use super::system::{Logged, System};
use crate::bench::child::{Child, Workspace, free_address};
use anyhow::{Result, bail, ensure};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time limit for a join. If gossip misses a member, Serf learns of it at its next full exchange: after up to 90 s among
/// 64 nodes, and 180 s among 500.
const JOIN_TIMEOUT: Duration = Duration::from_secs(240);
/// The time limit for an event, the detection of a crash, and traffic to become idle.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Traffic is idle again after a window of this length in which it stays below [`IDLE_PACKETS_PER_S`].
const IDLE_WINDOW: Duration = Duration::from_secs(3);
/// An idle agent of either system sends two packets per second, a ping and an acknowledgement, and opens a rare connection.
const IDLE_PACKETS_PER_S: f64 = 3.0;

/// What one agent has logged.
struct View {
    is_started: bool,
    /// The other members that it considers alive.
    members: BTreeSet<String>,
    events: u32,
    deaths: Vec<String>,
    /// The time at which one of the fields above last changed.
    changed: Instant,
    last_line: String,
}

#[derive(Clone)]
struct SharedView(Arc<Mutex<View>>);

impl SharedView {
    fn new() -> SharedView {
        let (members, deaths, last_line) = Default::default();
        SharedView(Arc::new(Mutex::new(View {
            is_started: false,
            members,
            events: 0,
            deaths,
            changed: Instant::now(),
            last_line,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, View> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the log of the agent `name` until it ends.
    fn follow(&self, name: &str, log: impl BufRead, parse: fn(&str) -> Option<Logged<'_>>) {
        for line in log.lines().map_while(Result::ok) {
            let (now, mut view) = (Instant::now(), self.lock());
            let logged = parse(&line);
            view.changed = if logged.is_some() { now } else { view.changed };
            match logged {
                Some(Logged::Started) => view.is_started = true,
                Some(Logged::Up(member)) if member != name => _ = view.members.insert(member.into()),
                Some(Logged::Dead(member)) => {
                    view.members.remove(member);
                    view.deaths.push(member.into());
                }
                Some(Logged::Event) => view.events += 1,
                _ => {}
            }
            view.last_line = line;
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) agents: Vec<Child>,
    /// Additional arguments for the agents that start from now on.
    pub(crate) agent_arguments: Vec<String>,
    pub(crate) meter: Meter,
    views: Vec<SharedView>,
    pub(crate) system: System,
    seed: Option<SocketAddr>,
    /// The name of the agent that was killed.
    victim: Option<String>,
    pub(crate) workspace: Workspace,
}

pub(crate) fn name(index: usize) -> String {
    format!("node-{index:03}")
}

impl Cluster {
    pub(crate) fn new(system: System) -> Result<Cluster> {
        let (agents, views, workspace) = (Vec::new(), Vec::new(), Workspace::new()?);
        Ok(Cluster {
            agents,
            agent_arguments: Vec::new(),
            meter: Meter::new(),
            views,
            system,
            seed: None,
            victim: None,
            workspace,
        })
    }

    /// Starts more agents at once. Returns the milliseconds until all agents know each other.
    pub(crate) async fn grow(&mut self, agents: u16) -> Result<f64> {
        let start = Instant::now();
        (0..agents).try_for_each(|_| self.start_agent())?;
        let others = self.agents.len() - 1;
        self.until(start, JOIN_TIMEOUT, &|view| view.is_started && view.members.len() == others).await
    }

    fn start_agent(&mut self) -> Result<()> {
        let (name, bind, (log, writer)) = (name(self.agents.len()), free_address()?, std::io::pipe()?);
        let mut command = self.system.agent(&self.workspace, &name, bind, self.seed)?;
        self.agents.push(Child::start(command.args(&self.agent_arguments).stdout(writer.try_clone()?).stderr(writer))?);
        self.seed.get_or_insert(bind);
        let (view, parse) = (SharedView::new(), self.system.log_parser());
        self.views.push(view.clone());
        std::thread::Builder::new().spawn(move || view.follow(&name, BufReader::new(log), parse))?;
        Ok(())
    }

    pub(super) async fn log_events(&self) -> Result<()> {
        for index in 0..self.agents.len() {
            self.system.log_events(&self.workspace, &name(index)).await?;
        }
        Ok(())
    }

    /// Sends an event. Returns the milliseconds until all agents have delivered it.
    pub(super) async fn broadcast(&mut self) -> Result<f64> {
        self.views.iter().for_each(|view| view.lock().events = 0);
        let start = Instant::now();
        self.system.send_event(&self.workspace, &name(0)).await?;
        self.until(start, TIMEOUT, &|view| view.events > 0).await
    }

    /// Kills the newest agent. Returns the milliseconds until all others have declared it dead.
    pub(super) async fn kill_one(&mut self) -> Result<f64> {
        let (start, victim) = (Instant::now(), name(self.agents.len() - 1));
        self.agents.pop();
        self.views.pop();
        self.victim = Some(victim.clone());
        self.until(start, TIMEOUT, &|view| !view.members.contains(&victim)).await
    }

    /// Returns the number of times that an agent declared a running agent dead.
    pub(super) fn false_deaths(&self) -> u32 {
        let count = |view: &SharedView| view.lock().deaths.iter().filter(|name| Some(*name) != self.victim.as_ref()).count();
        self.views.iter().map(count).sum::<usize>() as u32
    }

    /// Waits until `is_done` holds for every agent. Returns the milliseconds from `start` to the last relevant log line, or
    /// infinity on timeout.
    async fn until(&mut self, start: Instant, timeout: Duration, is_done: &dyn Fn(&View) -> bool) -> Result<f64> {
        while start.elapsed() < timeout {
            self.meter.sleep(SAMPLE_INTERVAL).await?;
            let done_at = |view: &SharedView| Some(view.lock()).filter(|view| is_done(view)).map(|view| view.changed);
            if let Some(end) = self.views.iter().try_fold(start, |end, view| Some(end.max(done_at(view)?))) {
                return Ok(milliseconds(start, end));
            }
            for (index, agent) in self.agents.iter_mut().enumerate() {
                if let Some(status) = agent.exit_status() {
                    bail!("{} ended with {status}; its last log line was: {}", name(index), self.views[index].lock().last_line);
                }
            }
        }
        Ok(f64::INFINITY)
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
            ensure!(start.elapsed() < TIMEOUT, "traffic did not become idle within {TIMEOUT:?}: {rate:.1} packets/s per agent");
        }
    }
}
