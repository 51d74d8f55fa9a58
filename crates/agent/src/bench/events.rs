//! `bruit bench events`: a steady rate of events from all of some agents, and whether each of them heard every one.

use crate::cli::{BenchEventsOptions, Format};
use crate::output::{self, progress};
use anyhow::{Context, Result, ensure};
use bruit::{CallError, Event, Events, Node, PeerId};
use serde::Serialize;
use std::collections::BTreeSet;
use std::future::pending;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// A cluster that has not joined by now does not.
const PATIENCE: Duration = Duration::from_secs(300);
/// Who is late with its events says the missing ones of this time at once, no more: a machine that stood still for a minute is not
/// to be flooded after it.
const DEBT: Duration = Duration::from_secs(1);
/// What has not come so long after anything came is missed: conversations that fail are 45 s apart at most.
const SILENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(200);
/// Numbers kept that came before one that is missing: two windows of events. By then the missing one is below every window.
const AHEAD: usize = 2 * bruit::stacks::events::Config::MAX_WINDOW;

#[derive(Serialize)]
struct Report {
    agents: u16,
    /// Events a second that were asked for, of all agents together, and that were sent.
    rate: u32,
    sent_per_s: f64,
    seconds: f64,
    sent: u64,
    missed: u64,
    each: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    agent: String,
    sent: u64,
    delivered: u64,
    missed: u64,
    /// Delivered more than once.
    repeated: u64,
    /// Dropped between the agent and this command, which did not take them in time.
    unseen: u64,
}

/// What one agent heard of one: numbers that each counts from zero.
#[derive(Debug, Default)]
struct Heard {
    /// All below came, or never will.
    next: u64,
    ahead: BTreeSet<u64>,
    delivered: u64,
    repeated: u64,
}

impl Heard {
    fn hear(&mut self, number: u64) {
        if number < self.next || !self.ahead.insert(number) {
            self.repeated += 1;
            return;
        }
        self.delivered += 1;
        if self.ahead.len() > AHEAD {
            self.next = self.ahead.first().copied().unwrap_or(self.next);
        }
        while self.ahead.remove(&self.next) {
            self.next += 1;
        }
    }
}

#[derive(Debug, Default)]
struct Counts {
    sent: u64,
    /// By origin, in the order of agents.
    heard: Vec<Heard>,
    unseen: u64,
}

struct Agent {
    node: Node,
    /// Where it runs: each has a thread, and waits for a processor as a process does.
    home: Handle,
    counts: Mutex<Counts>,
}

impl Agent {
    async fn start(i: u16, seed: Option<String>) -> Result<Agent> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let home = runtime.handle().clone();
        std::thread::spawn(move || runtime.block_on(pending::<()>()));
        let node = Node::bind("127.0.0.1:0").name(format!("agent-{}", i + 1)).seeds(seed);
        let node = home.spawn(async { node.start().await }).await?.context("an agent does not start")?;
        Ok(Agent { node, home, counts: Mutex::default() })
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn delivered(&self) -> u64 {
        self.counts().heard.iter().map(|heard| heard.delivered).sum()
    }

    async fn listen(self: Arc<Self>, mut events: Events<Event>, all: Vec<PeerId>) {
        self.counts().heard.resize_with(all.len(), Heard::default);
        while let Some(event) = events.next().await {
            match event {
                Event::Lagged(n) => self.counts().unseen += n,
                Event::Delivered(event) => {
                    let number = event.payload.as_ref().try_into().map(u64::from_be_bytes);
                    if let (Some(origin), Ok(number)) = (all.iter().position(|id| *id == event.origin), number) {
                        self.counts().heard[origin].hear(number);
                    }
                }
                _ => {}
            }
        }
    }

    /// Says an event each `every`, until the end.
    async fn speak(self: Arc<Self>, every: Duration, start: Instant, end: Instant) -> Result<()> {
        let mut due = start;
        while due < end {
            sleep_until(due).await;
            let number = self.counts().sent;
            match self.node.event("bench", number.to_be_bytes()).await {
                Ok(_) => self.counts().sent += 1,
                // It is said again when there is room.
                Err(CallError::TooManyEvents) => {}
                Err(error) => return Err(error).with_context(|| format!("{} cannot say an event", self.node.name())),
            }
            due = (due + every).max(Instant::now() - DEBT);
        }
        Ok(())
    }
}

/// So many agents that know each other.
async fn cluster(n: u16) -> Result<Vec<Arc<Agent>>> {
    let mut agents: Vec<Arc<Agent>> = Vec::new();
    for i in 0..n {
        let seed = agents.first().map(|first| first.node.local_addr().to_string());
        agents.push(Arc::new(Agent::start(i, seed).await?));
    }
    let all = async {
        for agent in &agents {
            while agent.node.members().await?.iter().filter(|member| member.is_live()).count() < agents.len() {
                sleep(LOOK).await;
            }
        }
        anyhow::Ok(())
    };
    timeout(PATIENCE, all).await.context("the agents do not join")??;
    Ok(agents)
}

/// `bench events`; exits 1 if somebody missed an event.
pub(crate) fn events(options: &BenchEventsOptions, format: Format) -> Result<ExitCode> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(measure(options))?;
    match format {
        Format::Json => output::json(&report),
        Format::Text => print(&report),
    }
    let heard_all = report.each.iter().all(|row| row.missed == 0 && row.repeated == 0);
    Ok(output::exit_code(heard_all))
}

async fn measure(options: &BenchEventsOptions) -> Result<Report> {
    let agents = cluster(options.agents).await?;
    let ids: Vec<PeerId> = agents.iter().map(|agent| PeerId::named(agent.node.name())).collect();
    for agent in &agents {
        agent.home.spawn(Arc::clone(agent).listen(agent.node.events(), ids.clone()));
    }
    let every = Duration::from_secs(1) * u32::from(options.agents) / options.rate;
    let (start, bar) = (Instant::now(), progress(options.span.as_secs(), "seconds"));
    let end = start + options.span;
    let speak = |(i, agent): (u32, &Arc<Agent>)| {
        let first = start + every * i / u32::from(options.agents);
        agent.home.spawn(Arc::clone(agent).speak(every, first, end))
    };
    let speaking: Vec<_> = (0..).zip(&agents).map(speak).collect();
    while !speaking.iter().all(tokio::task::JoinHandle::is_finished) {
        sleep(LOOK).await;
        bar.set_position(start.elapsed().as_secs());
        bar.set_message(format!("{} events", sent(&agents)));
    }
    let seconds = start.elapsed().as_secs_f64();
    for task in speaking {
        task.await??;
    }
    bar.set_message("waiting for the last");
    until_heard(&agents).await?;
    bar.finish_and_clear();
    Ok(Report::of(options, seconds, &agents))
}

fn sent(agents: &[Arc<Agent>]) -> u64 {
    agents.iter().map(|agent| agent.counts().sent).sum()
}

/// Until each has all, or nothing comes any more.
async fn until_heard(agents: &[Arc<Agent>]) -> Result<()> {
    let (sent, mut before, mut since) = (sent(agents), Vec::new(), Instant::now());
    loop {
        let now: Vec<u64> = agents.iter().map(|agent| agent.delivered()).collect();
        if now.iter().all(|delivered| *delivered >= sent) || since.elapsed() >= SILENCE {
            return Ok(());
        }
        if now != before {
            (before, since) = (now, Instant::now());
        }
        for agent in agents {
            ensure!(agent.node.is_running(), "{} has stopped", agent.node.name());
        }
        sleep(LOOK).await;
    }
}

impl Report {
    fn of(options: &BenchEventsOptions, seconds: f64, agents: &[Arc<Agent>]) -> Report {
        let sent = sent(agents);
        let row = |agent: &Arc<Agent>| {
            let (delivered, counts) = (agent.delivered(), agent.counts());
            let repeated = counts.heard.iter().map(|heard| heard.repeated).sum();
            let missed = sent.saturating_sub(delivered);
            Row { agent: agent.node.name().into(), sent: counts.sent, delivered, missed, repeated, unseen: counts.unseen }
        };
        let each: Vec<Row> = agents.iter().map(row).collect();
        let missed = each.iter().map(|row| row.missed).sum();
        Report { agents: options.agents, rate: options.rate, sent_per_s: sent as f64 / seconds, seconds, sent, missed, each }
    }
}

fn print(report: &Report) {
    let Report { agents, rate, sent_per_s, seconds, sent, missed, each } = report;
    println!("{agents} agents, {sent} events in {seconds:.0} s: {sent_per_s:.1} a second of {rate}, {missed} missed");
    println!("{:<12} {:>12} {:>12} {:>12}", "agent", "sent", "delivered", "missed");
    for Row { agent, sent, delivered, missed, repeated, unseen } in each {
        print!("{agent:<12} {sent:>12} {delivered:>12} {missed:>12}");
        if *repeated > 0 {
            print!("  {repeated} delivered again");
        }
        if *unseen > 0 {
            print!("  {unseen} notices dropped because this command was too slow");
        }
        println!();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_counted_once_in_any_order_and_gaps_take_no_room() {
        let mut heard = Heard::default();
        [0, 2, 1, 2, 0, 3].into_iter().for_each(|number| heard.hear(number));
        assert_eq!((heard.next, heard.delivered, heard.repeated, heard.ahead.len()), (4, 4, 2, 0));
        (5..100_000).for_each(|number| heard.hear(number));
        assert_eq!((heard.next, heard.delivered, heard.ahead.len()), (100_000, 99_999, 0), "4 never came");
    }
}
