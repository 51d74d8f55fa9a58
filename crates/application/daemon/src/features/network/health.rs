//! The health of an agent's network, with the cause and remedy of each problem.

use crate::LOG;
use crate::agent::Agent;
use crate::features::failure_detection::stall_problem;
use crate::health::Health;
use bruit::stacks::Stack;
use bruit::{NetworkFault, Stopped, Verdicts};
use bruit_api::health::HealthCheck;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// How often the network is checked for the log.
const LOG_INTERVAL: Duration = Duration::from_secs(2);

/// Adds the network checks. They affect readiness only if the evidence points to this agent rather
/// than to a peer.
pub(super) async fn check(health: &mut Health, agent: &Agent) -> Result<(), Stopped> {
    let now = agent.node.now();
    let read = move |stack: &Stack| {
        let delay = (!Verdicts::of(stack, now).responsive)
            .then(|| stall_problem(stack, now).unwrap_or_else(|| delay_problem(stack)));
        (stack.swim().health(), delay)
    };
    let (score, delay) = agent.node.handle().inspect(read).await?;
    let fault = agent.node.network_fault().await?;
    health.report(HealthCheck::Reachable, fault.as_ref().map(NetworkFault::to_string));
    health.report(HealthCheck::Responsive, delay);
    health.ready &= !fault.is_some_and(|fault| fault.is_local);
    health.score = score;
    let stalls = agent.node.stalled_repairs().await?;
    let problem = stalls.iter().map(ToString::to_string).reduce(|all, next| all + ". " + &next);
    health.report(HealthCheck::Progress, problem);
    Ok(())
}

fn delay_problem(stack: &Stack) -> String {
    let score = stack.swim().health();
    let slowdown = stack.swim().diagnostics().slowdown();
    let cause = if slowdown > 1.0 {
        format!("round trips are slow, so failure detection runs {slowdown:.1} times slower")
    } else {
        "probes have failed recently, or this node was suspected".into()
    };
    format!(
        "local health is {score} instead of 0: {cause}; if this lasts, check the network and \
         the machine's load"
    )
}

/// Warns when a seed has merged this cluster with another one.
pub(super) async fn log_merges(agent: Arc<Agent>) {
    let mut logged = None;
    while let Ok(merged_with) = agent.node.merged_with().await {
        if let Some(member) =
            merged_with.filter(|member| logged.replace(member.id()) != Some(member.id()))
        {
            warn!(
                target: LOG,
                member = member.record.name(),
                "a seed belonged to another cluster, which has now merged with this one; unless a \
                 partition has healed, remove that seed and give each cluster its own `label` or \
                 key"
            );
        }
        agent.node.handle().idle_for(LOG_INTERVAL).await;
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
        agent.node.handle().idle_for(LOG_INTERVAL).await;
    }
}
