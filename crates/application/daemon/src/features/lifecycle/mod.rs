//! Whether the agent is part of its cluster: the health checks and the log of the node's lifecycle.

mod routes;

use super::ring::RingSettings;
use super::{
    Agent, Builder, Fault, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes,
    Setting, Settings, Stopped, Values, async_trait,
};
use crate::LOG;
use crate::api::Rule::FullMembership;
use crate::contact::Report;
use crate::settings::Shape::{Number, Word};
use crate::settings::address::{ip, parse};
use crate::settings::fault;
use crate::settings::value::{choice, number};
use bruit::Membership;
use bruit::lifecycle::{Bootstrap, Wait};
use bruit::ring::OnCrash;
use bruit::stacks::lifecycle::Unready;
use bruit_api::health::HealthCheck;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tracing::{info, warn};

/// A wait that ends sooner than this is part of an ordinary start or failure, and is not logged.
const QUIET_TIME: Duration = Duration::from_secs(5);

pub(super) const BOOTSTRAP_MODES: [(&str, Bootstrap); 2] =
    [("auto", Bootstrap::Auto), ("manual", Bootstrap::Manual)];

pub(super) struct LifecycleFeature;

#[async_trait]
impl Feature for LifecycleFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[("/v1/init", &[FullMembership("init")])]
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        if settings.bootstrap == Bootstrap::Manual {
            return manual_errors(settings, values);
        }
        let is_refused =
            settings.bootstrap_expect > 1 && settings.membership == Membership::Partial;
        let message = "`bootstrap_expect` requires full membership";
        Vec::from_iter(is_refused.then(|| {
            fault(values, "bootstrap_expect", message, "remove it, or set `membership` to `full`")
        }))
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        let is_ignored = settings.bootstrap == Bootstrap::Manual && settings.bootstrap_expect > 1;
        let message = "`bootstrap_expect` is ignored with manual bootstrap";
        let ignored = is_ignored.then(|| fault(values, "bootstrap_expect", message, "remove it"));
        ignored.into_iter().chain(depends_on_names(settings, values)).collect()
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        node.bootstrap(launch.settings.bootstrap).bootstrap_expect(launch.settings.bootstrap_expect)
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(log_waits(Arc::clone(agent)));
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        let report = Report::read(agent).await?;
        let verdicts = report.verdicts;
        let problem = report.problem(agent).await?;
        let awaits_held_members = report.unready.contains(&Unready::Store)
            && agent.loaded().settings.get::<RingSettings>().on_crash == OnCrash::Hold;
        let waits_for = |reason, subject: &str| {
            let cause = match (&problem, !verdicts.joined) {
                _ if report.status.phase.is_departing() => "the agent is leaving",
                (Some(_), true) => "see the check `joined`",
                (Some(_), false) => "see the check `connected`",
                (None, _) if reason == Unready::Ring && awaits_held_members => {
                    "see the check `kv_synced`"
                }
                (None, _) => {
                    "the state of some members has not arrived; this ends within seconds unless \
                     the check `reachable` or `progress` fails"
                }
            };
            report.unready.contains(&reason).then(|| format!("{subject}: {cause}"))
        };
        if agent.loaded().settings.membership != Membership::Partial {
            health.require(
                HealthCheck::Catalog,
                waits_for(Unready::Catalog, "the agent has no list of services"),
            );
        }
        if agent.loaded().settings.get::<RingSettings>().status.is_some() {
            let is_behind =
                agent.node.readiness().await == Err(bruit::CallError::NotReady(Unready::Ring));
            let problem = waits_for(Unready::Ring, "the ring may lack members")
                .or(is_behind.then(|| "the first ring is being computed".into()));
            health.require(HealthCheck::Ring, problem);
        }
        let lacks_events = report.unready.contains(&Unready::Events).then(|| {
            "no member has told the agent yet which events precede its join; this ends within \
             seconds unless the check `reachable` or `progress` fails"
                .to_owned()
        });
        health.require(
            HealthCheck::Joined,
            if verdicts.joined { lacks_events } else { problem.clone() },
        );
        health.report(HealthCheck::Connected, if verdicts.connected { None } else { problem });
        health.lacks_cluster = report.lacks_cluster;
        health.is_leaving = !verdicts.running;
        health.phase = report.status.phase;
        health.ready &= report.unready.is_empty();
        Ok(())
    }
}

/// Agents without a disk start from nothing whenever they have all stopped, and then wait for a name
/// that may in turn wait for them.
fn depends_on_names(settings: &Settings, values: &Values) -> Option<Fault> {
    let is_name = |seed: &String| {
        parse(seed).is_ok_and(|(host, _)| ip(&host).is_none() && host != "localhost")
    };
    let has_only_names = !settings.join.is_empty() && settings.join.iter().all(is_name);
    (has_only_names && settings.data_dir.is_none() && settings.bootstrap_expect != 1).then(|| {
        let message = "all seeds are names and there is no data directory: if those names list \
                       only ready agents, none becomes ready after they have all stopped";
        let help = "make the names list every agent (in Kubernetes, `publishNotReadyAddresses: \
                    true`); otherwise run `bruit init --force` at each such start, or set \
                    `bootstrap_expect = 1`, with which an agent forms a cluster of its own while \
                    its seeds are missing from DNS";
        fault(values, "join", message, help)
    })
}

fn manual_errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let requires =
        |what, help| fault(values, "bootstrap", format!("manual bootstrap requires {what}"), help);
    let mut faults = Vec::new();
    if settings.data_dir.is_none() {
        faults.push(requires("a data directory", "set `data_dir`"));
    }
    if settings.membership != Membership::Full {
        faults.push(requires("full membership", "set `membership` to `full`"));
    }
    faults
}

const SETTINGS: &[Setting] = &[
    Setting::new("bootstrap", Word, |s, v| choice(v, &BOOTSTRAP_MODES).map(|x| s.bootstrap = x))
        .flag("--bootstrap", "MODE")
        .default("auto")
        .takes("`auto`, `manual`")
        .help(
            "Who creates the cluster: auto (agents that find none) or manual (only `bruit init`). \
             Use manual in production. It needs a data directory, and refuses other clusters. \
             Beyond loopback, an agent with a data directory needs this or bootstrap_expect",
        ),
    Setting::new("bootstrap_expect", Number, |s, v| {
        number(v, "a number of agents").map(|x| s.bootstrap_expect = x)
    })
    .flag("--bootstrap-expect", "N")
    .takes("a number of agents")
    .help(
        "Form a new cluster only when this many agents have met. Above 1, a restarted agent whose \
         seeds are silent does not resume alone. With 1, a seed whose name has no address \
         need not answer. It does not delay joining a running cluster, and is ignored with manual \
         bootstrap",
    ),
];

/// Logs what the agent waits for and the way out, and when the wait has ended.
async fn log_waits(agent: Arc<Agent>) -> Result<(), Stopped> {
    let node = &agent.node;
    let mut has_logged = false;
    loop {
        let wait = node.lifecycle().wait;
        let changed = || node.wait_for_lifecycle(move |status| status.wait != wait);
        if wait.is_none() {
            if std::mem::take(&mut has_logged) {
                info!(target: LOG, "the agent is in contact with its cluster");
            }
        } else if wait != Some(Wait::Listening)
            && timeout(QUIET_TIME, changed()).await.is_err()
            && let Some(problem) = Report::read(&agent).await?.problem(&agent).await?
        {
            // Waiting for `init` is a step of every first start.
            if node.diagnose_wait().await? == Some(Wait::Init) {
                info!(target: LOG, "{problem}");
            } else {
                warn!(target: LOG, "{problem}");
            }
            has_logged = true;
        }
        changed().await?;
    }
}
