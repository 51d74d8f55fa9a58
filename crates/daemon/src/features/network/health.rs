//! The health of an agent's contact with the cluster, with the cause and remedy of each problem.

use crate::LOG;
use crate::agent::Agent;
use crate::health::{Freshness, Health};
use bruit::{Full, NetworkFault, Status, Stopped};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::{info, warn};

/// How often the network is checked for the log.
const LOG_INTERVAL: Duration = Duration::from_secs(2);

/// A summary of the membership protocol's view of the other members.
struct Contact {
    live: usize,
    dead: usize,
    /// Whether any member, of any status, is known other than those restored from the data directory.
    has_met: bool,
    has_synced: bool,
    is_isolated: bool,
    /// The last failed probe got some response, such as a refused connection, so the network was working.
    peer_was_down: bool,
    is_partial: bool,
    score: u8,
    slowdown: f64,
}

impl Contact {
    fn read(full: &Full) -> Contact {
        let swim = full.swim();
        let others = || swim.members().filter(|member| member.id() != swim.me().id());
        // While a cluster migrates between membership modes, neighbours may be missing from the member table.
        let neighbours = full.core().view().map_or(0, |view| view.neighbours().count());
        Contact {
            live: others().filter(|member| member.is_live()).count().max(neighbours),
            dead: others().filter(|member| member.status == Status::Dead).count(),
            has_met: neighbours > 0 || others().any(|member| !member.is_restored()),
            has_synced: swim.has_synced(),
            is_isolated: swim.is_isolated(),
            peer_was_down: swim.last_failure_was_remote(),
            is_partial: swim.is_partial(),
            score: swim.health(),
            slowdown: swim.slowdown(),
        }
    }

    fn delay_problem(&self) -> Option<String> {
        let Contact { score, slowdown, .. } = self;
        let cause = if *slowdown > 1.0 {
            format!("round trips are slow, so failure detection runs {slowdown:.1} times slower")
        } else {
            "probes have failed recently, or this node was paused or suspected".into()
        };
        (*score > 0).then(|| format!("local health is {score}: {cause}; if this lasts, check the network and the machine's load"))
    }
}

/// Adds the network checks. They affect readiness only if the evidence points to this agent rather than to a peer.
pub(super) async fn check(health: &mut Health, agent: &Agent, freshness: Freshness) -> Result<(), Stopped> {
    let contact = agent.node.handle().inspect(Contact::read).await?;
    let has_met = agent.network.has_met_peers.fetch_or(contact.has_met, Ordering::Relaxed) || contact.has_met;
    let seeds = &agent.loaded().settings.join;
    let is_alone = contact.live == 0;
    let has_no_seed = is_alone && agent.network.seed_lookup.others(&agent.node, seeds, freshness).await == Some(false);
    let is_lost = if is_alone { contact.dead > 0 } else { contact.is_isolated };
    // If only one peer is unresponsive, that peer is as likely to be at fault as this agent. Neighbours in a partial view
    // are not probed over TCP, so that evidence is missing and the threshold is one higher.
    let tolerated = if contact.is_partial { 2 } else { 1 };
    let is_cut_off = is_lost && !has_no_seed && contact.live + contact.dead > tolerated && !contact.peer_was_down;
    let has_joined = has_met || has_no_seed;

    let remedy = if has_joined && !is_lost { String::new() } else { remedy(agent, seeds).await? };
    let fault = agent.node.network_fault().await?;
    health.require("joined", (!has_joined).then(|| format!("no seed ({}) has answered yet; {remedy}", seeds.join(", "))));
    let gone = if is_alone { ", or use `bruit force-leave` for members that are permanently gone" } else { "" };
    health.report("connected", is_lost.then(|| format!("no other member answers; {remedy}{gone}")));
    health.report("reachable", fault.as_ref().map(NetworkFault::to_string));
    health.report("punctual", contact.delay_problem());
    health.is_synced = contact.has_synced || (has_joined && is_alone && contact.dead == 0);
    health.ready &= !is_cut_off && !fault.is_some_and(|fault| fault.is_local);
    health.score = contact.score;
    Ok(())
}

/// Returns the most likely remedy for an agent that cannot reach any member.
async fn remedy(agent: &Agent, seeds: &[String]) -> Result<String, Stopped> {
    for address in seeds.iter().filter_map(|seed| seed.parse::<SocketAddr>().ok()).filter(|at| !agent.node.has_address(*at)) {
        let contact = agent.node.handle().contact(address).await?;
        if let Some(mismatch) = agent.node.handle().mismatch(contact).await? {
            return Ok(format!("the node at {address} {mismatch}"));
        }
        if let Some(problem) = agent.node.loopback_problem(address) {
            return Ok(problem);
        }
    }
    Ok(match agent.node.last_rejection().await? {
        Some((address, "packet from myself")) if !agent.node.has_address(address) => {
            format!("the node at {address} has the same name as this one: give one of them another `node` name")
        }
        Some((address, reason)) => {
            format!("input from {} is rejected ({reason}): check that all agents have the same keys and label", address.ip())
        }
        None => "check that other agents are running, and that UDP and TCP reach them".into(),
    })
}

/// Warns when a periodic seed ping has merged this cluster with another one.
pub(super) async fn log_merges(agent: Arc<Agent>) {
    let mut logged = None;
    while let Ok(merged_with) = agent.node.merged_with().await {
        if let Some(member) = merged_with.filter(|member| logged.replace(member.id()) != Some(member.id())) {
            warn!(
                target: LOG,
                member = member.record.name(),
                "a seed belonged to another cluster, which has now merged with this one; unless a partition has healed, \
                 remove that seed and give each cluster its own `label` or key"
            );
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Logs a network fault when it begins or changes, and when it ends.
pub(super) async fn log_faults(agent: Arc<Agent>) {
    let mut logged = None;
    while let Ok(fault) = agent.node.network_fault().await {
        let kind = fault.as_ref().map(|fault| fault.kind);
        if std::mem::replace(&mut logged, kind) != kind {
            match fault {
                Some(fault) => warn!(target: LOG, "{fault}"),
                None => info!(target: LOG, "the network fault is no longer observed"),
            }
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Records the first contact with another member. Members that have left are eventually removed, so a later health check could
/// miss it.
pub(super) async fn record_first_contact(agent: Arc<Agent>) {
    while let Ok(contact) = agent.node.handle().inspect(Contact::read).await {
        if contact.has_met {
            return agent.network.has_met_peers.store(true, Ordering::Relaxed);
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}
