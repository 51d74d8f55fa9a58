//! `bruit bench events`: sends events from every agent at a steady rate, and checks that each agent
//! delivers all of them.

use super::loopback;
use crate::cli::{BenchEventsOptions, Format};
use crate::output::{self, progress};
use crate::text::{Align, Table};
use anyhow::{Context, Result, ensure};
use bruit::{CallError, Event, Events, Filter, MaxRate, Node, PeerId};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep, sleep_until};

/// How far a sender may fall behind its schedule and still catch up. This avoids a burst after a
/// long stall of the machine.
const MAX_CATCH_UP: Duration = Duration::from_secs(1);
/// Outstanding events count as missed after this long without a delivery. Failed repair sessions
/// are retried within 45 s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of sequence numbers kept beyond a gap: two of the largest event windows. By
/// then the missing event is outside every window.
const MAX_OUT_OF_ORDER: usize = 2 * MaxRate::MAX.window();

#[derive(Serialize)]
struct Report {
    agents: u16,
    /// The requested rate of all agents together, in events per second.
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
    /// Events that were delivered more than once.
    repeated: u64,
    /// Notifications that were dropped because the benchmark did not read them in time.
    unseen: u64,
}

/// The events that one agent received from one origin. Each origin numbers its events from zero.
#[derive(Debug, Default)]
struct Received {
    /// Every lower sequence number was either received or given up on.
    next: u64,
    out_of_order: BTreeSet<u64>,
    delivered: u64,
    repeated: u64,
}

impl Received {
    fn record(&mut self, sequence: u64) {
        if sequence < self.next || !self.out_of_order.insert(sequence) {
            self.repeated += 1;
            return;
        }
        self.delivered += 1;
        if self.out_of_order.len() > MAX_OUT_OF_ORDER {
            self.next = self.out_of_order.first().copied().unwrap_or(self.next);
        }
        while self.out_of_order.remove(&self.next) {
            self.next += 1;
        }
    }
}

#[derive(Debug, Default)]
struct Counts {
    sent: u64,
    /// The received events per origin, indexed like the agents.
    received: Vec<Received>,
    unseen: u64,
}

struct Agent {
    node: Node,
    runtime_handle: Handle,
    counts: Mutex<Counts>,
}

impl Agent {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn delivered(&self) -> u64 {
        self.counts().received.iter().map(|received| received.delivered).sum()
    }

    async fn listen(self: Arc<Self>, mut events: Events<Event>, all: Vec<PeerId>) {
        self.counts().received.resize_with(all.len(), Received::default);
        while let Some(event) = events.next().await {
            match event {
                Event::Lagged(n) => self.counts().unseen += n,
                Event::Delivered(event) => {
                    let sequence = event.payload.as_ref().try_into().map(u64::from_be_bytes);
                    if let (Some(origin), Ok(sequence)) =
                        (all.iter().position(|id| *id == event.origin), sequence)
                    {
                        self.counts().received[origin].record(sequence);
                    }
                }
                _ => {}
            }
        }
    }

    /// Sends one event per `interval`, from `start` until `end`.
    async fn send_events(
        self: Arc<Self>,
        interval: Duration,
        start: Instant,
        end: Instant,
    ) -> Result<()> {
        let mut due = start;
        let mut last = None;
        while due < end {
            sleep_until(due).await;
            let sequence = self.counts().sent;
            match self.node.queue_event(Filter::all(), "bench", sequence.to_be_bytes()).await {
                Ok(queued) => {
                    self.counts().sent += 1;
                    last = Some(queued);
                }
                // The next iteration retries with the same sequence number.
                Err(CallError::TooManyEvents) => {}
                Err(error) => {
                    return Err(error)
                        .with_context(|| format!("{} cannot send an event", self.node.name()));
                }
            }
            due = (due + interval).max(Instant::now() - MAX_CATCH_UP);
        }
        if let Some(last) = last {
            last.accepted().await?;
        }
        Ok(())
    }
}

/// Starts a converged cluster of `n` agents, with data directories in `disk` if that is given.
async fn cluster(n: u16, max_rate: MaxRate, disk: Option<&Path>) -> Result<Vec<Arc<Agent>>> {
    let mut nodes = Vec::new();
    let mut agents = Vec::new();
    for i in 1..=n {
        let name = format!("agent-{i}");
        let mut builder = loopback::node(&name, nodes.first()).max_event_rate(max_rate);
        if let Some(disk) = disk {
            builder = builder.data_dir(disk.join(name));
        }
        let (node, runtime_handle) = loopback::start_on_thread(builder).await?;
        nodes.push(node.clone());
        agents.push(Arc::new(Agent { node, runtime_handle, counts: Mutex::default() }));
    }
    loopback::converge(&nodes).await?;
    Ok(agents)
}

/// Runs `bench events`. Exits 1 if an agent missed an event or delivered one twice.
pub(crate) fn events(options: &BenchEventsOptions, format: Format) -> Result<ExitCode> {
    let report = crate::runtime()?.block_on(measure(options))?;
    format.print(&report, || print(&report));
    let all_delivered = report.each.iter().all(|row| row.missed == 0 && row.repeated == 0);
    Ok(output::exit_code(all_delivered))
}

async fn measure(options: &BenchEventsOptions) -> Result<Report> {
    let max_rate =
        MaxRate::new(options.rate.clamp(MaxRate::DEFAULT.per_second(), MaxRate::MAX.per_second()))?;
    let disk = options.disk.then(tempfile::tempdir).transpose()?;
    let agents = cluster(options.agents, max_rate, disk.as_ref().map(|dir| dir.path())).await?;
    let ids: Vec<PeerId> = agents.iter().map(|agent| PeerId::named(agent.node.name())).collect();
    for agent in &agents {
        // Under load, one turn of a node emits more events than tokio's cooperative budget lets the
        // listener read.
        agent
            .runtime_handle
            .spawn(unconstrained(Arc::clone(agent).listen(agent.node.events(), ids.clone())));
    }
    let interval = Duration::from_secs(1) * u32::from(options.agents) / options.rate;
    let start = Instant::now();
    let bar = progress(options.span.as_secs(), "seconds");
    let end = start + options.span;
    let send_events = |(i, agent): (u32, &Arc<Agent>)| {
        let first = start + interval * i / u32::from(options.agents);
        agent.runtime_handle.spawn(Arc::clone(agent).send_events(interval, first, end))
    };
    let senders: Vec<_> = (0..).zip(&agents).map(send_events).collect();
    while !senders.iter().all(tokio::task::JoinHandle::is_finished) {
        sleep(POLL_INTERVAL).await;
        bar.set_position(start.elapsed().as_secs());
        bar.set_message(format!("{} events", sent(&agents)));
    }
    let seconds = start.elapsed().as_secs_f64();
    for task in senders {
        task.await??;
    }
    bar.set_message("waiting for the last deliveries");
    wait_for_delivery(&agents).await?;
    Ok(Report::of(options, seconds, &agents))
}

fn sent(agents: &[Arc<Agent>]) -> u64 {
    agents.iter().map(|agent| agent.counts().sent).sum()
}

/// Waits until every agent has delivered every event, or until deliveries stop.
async fn wait_for_delivery(agents: &[Arc<Agent>]) -> Result<()> {
    let sent = sent(agents);
    let mut before = Vec::new();
    let mut since = Instant::now();
    loop {
        let now: Vec<u64> = agents.iter().map(|agent| agent.delivered()).collect();
        if now.iter().all(|delivered| *delivered >= sent) || since.elapsed() >= DELIVERY_TIMEOUT {
            return Ok(());
        }
        if now != before {
            before = now;
            since = Instant::now();
        }
        for agent in agents {
            ensure!(agent.node.is_running(), "{} has stopped", agent.node.name());
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Report {
    fn of(options: &BenchEventsOptions, seconds: f64, agents: &[Arc<Agent>]) -> Report {
        let sent = sent(agents);
        let row = |agent: &Arc<Agent>| {
            let delivered = agent.delivered();
            let counts = agent.counts();
            let repeated = counts.received.iter().map(|received| received.repeated).sum();
            let missed = sent.saturating_sub(delivered);
            Row {
                agent: agent.node.name().into(),
                sent: counts.sent,
                delivered,
                missed,
                repeated,
                unseen: counts.unseen,
            }
        };
        let each: Vec<Row> = agents.iter().map(row).collect();
        let missed = each.iter().map(|row| row.missed).sum();
        Report {
            agents: options.agents,
            rate: options.rate,
            sent_per_s: sent as f64 / seconds,
            seconds,
            sent,
            missed,
            each,
        }
    }
}

fn print(report: &Report) {
    let Report { agents, rate, sent_per_s, seconds, sent, missed, each } = report;
    println!(
        "{agents} agents, {sent} events in {seconds:.0} s: {sent_per_s:.1}/s (target {rate}/s), \
         {missed} missed"
    );
    let mut table =
        Table::new(&[Align::Left, Align::Right, Align::Right, Align::Right, Align::Left]);
    table.row(["agent", "sent", "delivered", "missed"]);
    for Row { agent, sent, delivered, missed, repeated, unseen } in each {
        let mut cells =
            vec![agent.clone(), sent.to_string(), delivered.to_string(), missed.to_string()];
        cells.extend((*repeated > 0).then(|| format!("{repeated} duplicates")));
        cells.extend(
            (*unseen > 0).then(|| {
                format!("{unseen} notifications dropped because this command was too slow")
            }),
        );
        table.row(cells);
    }
    table.print();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_count_once_in_any_order_and_gaps_use_bounded_memory() {
        let mut received = Received::default();
        [0, 2, 1, 2, 0, 3].into_iter().for_each(|sequence| received.record(sequence));
        assert_eq!(
            (received.next, received.delivered, received.repeated, received.out_of_order.len()),
            (4, 4, 2, 0)
        );
        (5..200_000).for_each(|sequence| received.record(sequence));
        assert_eq!(
            (received.next, received.delivered, received.out_of_order.len()),
            (200_000, 199_999, 0),
            "4 was never received"
        );
    }
}
