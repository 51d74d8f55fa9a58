//! Explains why the agent is not in contact with its cluster, and what ends that.

use crate::agent::Agent;
use bruit::lifecycle::{Obstacle, Status, Wait};
use bruit::proto::Peers;
use bruit::stacks::Stack;
use bruit::stacks::lifecycle::Unready;
use bruit::text::name_some;
use bruit::{Stopped, Verdicts};
use std::net::SocketAddr;

/// The number of members or seeds that a message names.
const MAX_NAMED: usize = 5;

/// The lifecycle and the member list at one moment.
pub(super) struct Report {
    pub(super) status: Status,
    pub(super) unready: Vec<Unready>,
    pub(super) verdicts: Verdicts,
    pub(super) lacks_cluster: bool,
    is_manual: bool,
    wait: Option<Wait>,
    missing_seeds: Vec<SocketAddr>,
    /// The names of the dead members, including those that are no longer listed.
    dead: Vec<String>,
    /// The number of live members, including this agent.
    nodes: usize,
    has_peers: bool,
    is_isolated: bool,
    is_partial: bool,
    /// Whether the agent knows no other member, and the name of a seed does not exist.
    is_alone_without_seed: bool,
    has_unknown_seed: bool,
}

impl Report {
    pub(super) async fn read(agent: &Agent) -> Result<Report, Stopped> {
        let now = agent.node.now();
        let read = move |stack: &Stack| {
            let swim = stack.swim();
            let dead = swim.missing().iter();
            Report {
                status: stack.lifecycle().status(),
                unready: stack.unready(now),
                verdicts: Verdicts::of(stack, now),
                lacks_cluster: lacks_cluster(stack),
                is_manual: stack.lifecycle().is_manual(),
                missing_seeds: stack.lifecycle().missing_seeds().collect(),
                dead: dead.map(|member| member.record.name().to_owned()).collect(),
                nodes: swim.len() as usize + usize::from(swim.me().is_live()),
                has_peers: stack.has_live_peers(),
                wait: stack.missing_contact(),
                is_isolated: swim.is_isolated(),
                is_partial: swim.is_partial(),
                is_alone_without_seed: stack.is_alone_without_seed(),
                has_unknown_seed: stack.lifecycle().has_unknown_seed(),
            }
        };
        agent.node.handle().inspect(read).await
    }

    /// Returns the cause and the remedy if the agent has not found its cluster, is cut off, or
    /// hears from no other member.
    pub(super) async fn problem(&self, agent: &Agent) -> Result<Option<String>, Stopped> {
        const NOT_FOUND: &str = "the agent has not found its cluster";
        const WITHOUT_SEED: &str =
            "; if that seed is gone for good, remove it from `join` and restart the agent";
        const WITHOUT_OTHERS: &str =
            "; if the other agents are gone for good, run `bruit force-leave --dead`";
        let seeds = || agent.loaded().settings.join.join(", ");
        let Some(wait) = self.wait else {
            return Ok(self.is_alone_without_seed.then(|| {
                if self.is_manual {
                    return format!("the agent is alone, and {}", Obstacle::UnknownSeed);
                }
                format!(
                    "the name of a seed ({}) does not exist, so the agent has formed a cluster of \
                     its own; check `join` and DNS, and remove `bootstrap_expect = 1` to \
                     prevent this",
                    seeds()
                )
            }));
        };
        let (expected, setting) = match self.is_manual {
            true => (0, "manual bootstrap"),
            false => (agent.loaded().settings.bootstrap_expect as usize, "`bootstrap_expect`"),
        };
        Ok(Some(match wait {
            Wait::Init => format!("the agent waits for a cluster; {}", init_remedy(agent).await?),
            Wait::Members
                if self.dead.is_empty() && !self.status.has_found_cluster && !self.is_partial =>
            {
                format!(
                    "the agent has restarted and no seed ({}) answers, so {setting} keeps it \
                     from resuming alone; {}",
                    seeds(),
                    remedy(agent, WITHOUT_OTHERS).await?
                )
            }
            Wait::Members if self.has_peers && !self.is_isolated && self.nodes < expected => {
                format!(
                    "no earlier member answers, and new agents can take their place only when \
                     {expected} agents have met (`bootstrap_expect`), not {}; {}",
                    self.nodes,
                    remedy(agent, &self.removal_remedy()).await?
                )
            }
            Wait::Members => {
                let cause = if self.has_peers && !self.is_isolated {
                    "no earlier member answers"
                } else {
                    "no other member answers"
                };
                format!("{cause}; {}", remedy(agent, &self.removal_remedy()).await?)
            }
            Wait::Lookup if self.has_unknown_seed => format!(
                "{NOT_FOUND}: the name of a seed ({}) has no address; check `join` and \
                 DNS{WITHOUT_SEED}; if that name lists only ready agents and no cluster is \
                 running, {}set `bootstrap_expect = 1`",
                seeds(),
                if self.is_partial { "" } else { "run `bruit init --force` on one agent, or " }
            ),
            Wait::Lookup => {
                format!(
                    "{NOT_FOUND}: the lookup of a seed ({}) has not succeeded; check \
                     DNS{WITHOUT_SEED}",
                    seeds()
                )
            }
            Wait::Seeds => {
                let cause = match self.has_peers {
                    true => format!(
                        "the seed at {} has not answered yet",
                        name_some(&self.missing_seeds, MAX_NAMED)
                    ),
                    false => format!("no seed ({}) has answered yet", seeds()),
                };
                format!("{cause}; {}", remedy(agent, WITHOUT_SEED).await?)
            }
            Wait::SeedsSearching => {
                format!(
                    "{NOT_FOUND}: neither have its seeds or peers; `bruit health` on them shows \
                     what they wait for"
                )
            }
            Wait::Nodes { met, expected } => format!(
                "{NOT_FOUND}, and a new one needs {expected} agents, of which {met} have met; \
                 start the others, or lower `bootstrap_expect` and restart the agent"
            ),
            Wait::Confirmation => format!(
                "{NOT_FOUND}: {wait}; if this lasts, check that both UDP and TCP reach the agent"
            ),
            _ => format!("{NOT_FOUND}: {wait}; this takes a few seconds"),
        }))
    }

    fn removal_remedy(&self) -> String {
        match &self.dead[..] {
            _ if self.is_partial => String::new(),
            [] => String::new(),
            [name] => format!("; if {name} is gone for good, run `bruit force-leave --dead`"),
            names => format!(
                "; if {} are gone for good, run `bruit force-leave --dead`",
                name_some(names, MAX_NAMED)
            ),
        }
    }
}

/// Returns whether the node uses manual bootstrap and has no cluster.
pub(crate) fn lacks_cluster(stack: &Stack) -> bool {
    stack.lifecycle().is_manual() && stack.lifecycle().cluster_id().is_none()
}

/// Names `bruit init`, unless a mistake in the setup may hide an existing cluster.
async fn init_remedy(agent: &Agent) -> Result<String, Stopped> {
    const INIT: &str = "only if this is the first start of a new cluster, run `bruit init` on one \
                        agent; otherwise check that `join` leads to a running member";
    Ok(match agent.node.diagnose_wait().await? {
        Some(Wait::Blocked(obstacle)) => obstacle.to_string(),
        Some(Wait::Lookup) => format!(
            "the lookup of a seed ({}) has not succeeded; check `join` and DNS",
            agent.loaded().settings.join.join(", ")
        ),
        _ => agent.node.seed_with_same_name().await?.unwrap_or_else(|| INIT.into()),
    })
}

/// Returns the most likely remedy for an agent that cannot reach a member.
///
/// `if_gone` tells how to go on without the others. It is omitted if a mistake in the setup
/// explains their silence, because following it would split a running cluster.
async fn remedy(agent: &Agent, if_gone: &str) -> Result<String, Stopped> {
    match agent.node.obstacle().await? {
        Some(obstacle @ Obstacle::UnknownSeed) => return Ok(format!("{obstacle}{if_gone}")),
        Some(obstacle) => return Ok(obstacle.to_string()),
        None => {}
    }
    let refused = agent.node.refused_cluster().await?.map(|refused| refused.to_string());
    if let Some(cause) = refused.or(agent.node.seed_with_same_name().await?) {
        return Ok(format!(
            "{cause}; check that `join` and DNS lead to running members of this agent's \
             cluster{if_gone}"
        ));
    }
    let Some((address, reason)) = agent.node.last_rejection().await? else {
        return Ok(format!(
            "check that other agents are running at the addresses in `join`, and that UDP and TCP \
             reach them{if_gone}"
        ));
    };
    let host = address.ip();
    let if_gone = if agent.node.mismatch_with(host).await?.is_some() { "" } else { if_gone };
    Ok(format!(
        "input from {host} is rejected ({reason}): check that all agents have the same keys and \
         label, and different names{if_gone}"
    ))
}
