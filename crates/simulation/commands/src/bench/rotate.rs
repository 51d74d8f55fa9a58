//! `bruit bench rotate`: rotates the key of a cluster of agent processes while it delivers events.

use super::bound::{self, Bound};
use super::child::{Child, Workspace, free_address, interruptible};
use super::name;
use super::processes::Processes;
use crate::cli::{Format, RotateBenchOptions};
use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde::Serialize;
use serde_json::{Value, json};
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, interval_at, sleep};

/// The time limit for the cluster to form, for the rotation, and for the last events to arrive.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long events are sent before and after the rotation. It is a probe period, so that every
/// agent probes under the new key.
const MARGIN: Duration = Duration::from_secs(1);
const DELIVERED: &str = "bruit_events_total{kind=\"delivered\"}";
const SUSPICIONS: &str = "bruit_suspicions_begun_total";

#[derive(Serialize)]
struct Figures {
    agents: u16,
    /// The time from the start of `bruit keys rotate` until its exit.
    rotation_ms: f64,
    events_sent: u64,
    /// The rate that was reached, which an overloaded machine keeps below the requested one.
    events_per_s: f64,
    /// The deliveries that are missing, over all agents.
    events_lost: u64,
    /// The suspicions that began after the cluster had formed, over all agents.
    suspicions: u64,
    /// The agents that do not end up with the new key alone.
    agents_with_other_keys: usize,
}

pub(super) fn rotate(options: &RotateBenchOptions, format: Format) -> Result<ExitCode> {
    let figures = interruptible(measure(options))?;
    let bounds = [
        Bound::new("events lost", Some(figures.events_lost as f64), 0.0),
        Bound::new("suspicions", Some(figures.suspicions as f64), 0.0),
        Bound::new("agents with other keys", Some(figures.agents_with_other_keys as f64), 0.0),
    ];
    Ok(bound::report(format, &figures, &bounds, || {
        println!("{} agents rotated their key in {:.0} ms", figures.agents, figures.rotation_ms);
        println!("{} events were sent, {:.0} a second", figures.events_sent, figures.events_per_s);
    }))
}

async fn measure(options: &RotateBenchOptions) -> Result<Figures> {
    let names: Vec<String> = (0..options.agents.into()).map(name).collect();
    let agents = start(&names, &options.profile).await?;
    let cluster = Cluster { workspace: &agents.workspace, names: &names };
    let delivered = cluster.total(DELIVERED).await?;
    let suspicions = cluster.total(SUSPICIONS).await?;

    let (stop, stopped) = watch::channel(false);
    let load_start = Instant::now();
    let rotation = async {
        sleep(MARGIN).await;
        let elapsed = cluster.rotate().await?;
        sleep(MARGIN).await;
        stop.send_replace(true);
        Ok(elapsed)
    };
    let senders =
        (0..options.agents).map(|index| cluster.send_events(index, options.rate, stopped.clone()));
    let (elapsed, sent) = tokio::try_join!(rotation, try_join_all(senders))?;
    let events_sent: u64 = sent.iter().sum();
    let events_per_s = events_sent as f64 / load_start.elapsed().as_secs_f64();

    let expected = delivered + events_sent * u64::from(options.agents);
    let start = Instant::now();
    while cluster.total(DELIVERED).await? < expected && start.elapsed() < TIMEOUT {
        sleep(POLL_INTERVAL).await;
    }
    Ok(Figures {
        agents: options.agents,
        rotation_ms: elapsed.as_secs_f64() * 1e3,
        events_sent,
        events_per_s,
        events_lost: expected.saturating_sub(cluster.total(DELIVERED).await?),
        suspicions: cluster.total(SUSPICIONS).await? - suspicions,
        agents_with_other_keys: cluster.count_with_other_keys().await?,
    })
}

/// Starts the agents, and waits until each is ready and has the key ids of all.
async fn start(names: &[String], profile: &str) -> Result<Processes> {
    let mut agents = Processes::new()?;
    let mut seed = None;
    for name in names {
        let bind = free_address()?;
        let mut command = agents.workspace.production_agent(name, bind, seed)?;
        command.args(["--profile", profile]);
        agents.spawn(name, command)?;
        seed.get_or_insert(bind);
    }
    let mut formed = 0;
    let are_all_formed = async |workspace: &Workspace| {
        let cluster = Cluster { workspace, names };
        while formed < names.len() && cluster.is_formed_at(&names[formed]).await.unwrap_or(false) {
            formed += 1;
        }
        Ok((formed == names.len()).then_some(()))
    };
    let outcome = agents.until(TIMEOUT, |_| POLL_INTERVAL, are_all_formed).await?;
    outcome.with_context(|| format!("the agents did not form a cluster within {TIMEOUT:?}"))?;
    Ok(agents)
}

struct Cluster<'a> {
    workspace: &'a Workspace,
    names: &'a [String],
}

impl Cluster<'_> {
    async fn is_formed_at(&self, name: &str) -> Result<bool> {
        let mut api = self.workspace.api(name).await?;
        api.get("/readyz").await?;
        let members: Vec<Value> = serde_json::from_slice(&api.get("/v1/keys/members").await?)?;
        Ok(members
            .iter()
            .filter(|member| member["status"] == "alive" && member["stored"] == true)
            .count()
            == self.names.len())
    }

    /// Returns the sum of a counter over all agents.
    async fn total(&self, metric: &str) -> Result<u64> {
        let mut total = 0;
        for name in self.names {
            let page = self.workspace.api(name).await?.get("/metrics").await?;
            let value = std::str::from_utf8(&page)?
                .lines()
                .find_map(|line| line.strip_prefix(metric)?.trim().parse::<u64>().ok());
            total += value.with_context(|| format!("{name} has no metric {metric}"))?;
        }
        Ok(total)
    }

    /// Sends one agent's share of `rate` events a second until `stopped` changes. Returns their
    /// number.
    async fn send_events(
        &self,
        index: u16,
        rate: u32,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<u64> {
        let gap = Duration::from_secs(1) / rate;
        let mut sent = 0;
        let mut ticks =
            interval_at(Instant::now() + gap * u32::from(index), gap * self.names.len() as u32);
        loop {
            tokio::select! {
                biased;
                _ = stopped.changed() => return Ok(sent),
                _ = ticks.tick() => {}
            }
            self.workspace
                .api(&self.names[usize::from(index)])
                .await?
                .post("/v1/events", &json!({ "name": "bench" }))
                .await?;
            sent += 1;
        }
    }

    /// Runs `bruit keys rotate`, and returns how long it took.
    async fn rotate(&self) -> Result<Duration> {
        let mut command = self.workspace.bruit()?;
        command
            .args(["keys", "rotate", "--out", "new.key"])
            .env("BRUIT_AGENT", self.workspace.socket(&self.names[0]));
        let start = Instant::now();
        let mut child = Child::start(command.stdout(Stdio::null()))?;
        loop {
            if let Some(status) = child.exit_status() {
                ensure!(status.success(), "`bruit keys rotate` ended with {status}");
                return Ok(start.elapsed());
            }
            ensure!(start.elapsed() < TIMEOUT, "the rotation did not end within {TIMEOUT:?}");
            sleep(POLL_INTERVAL / 10).await;
        }
    }

    async fn count_with_other_keys(&self) -> Result<usize> {
        let new = bruit::read_keys(self.workspace.path().join("new.key"))?.primary_id().to_string();
        let mut count = 0;
        for name in self.names {
            let used: Value =
                serde_json::from_slice(&self.workspace.api(name).await?.get("/v1/keys").await?)?;
            count += usize::from(used["keys"] != json!([new]));
        }
        Ok(count)
    }
}
