//! Text output of `bruit service`.

use super::{Failure, decode, sanitize, table};
use crate::cli::{DrainTarget, ReportTarget, ServiceCommand};
use bruit_api::check::LocalChecks;
use bruit_api::service::{Instance, InstanceStatus, Instances, LocalService, NodeDrain};
use serde_json::Value;

pub(super) fn text(command: &ServiceCommand, body: &Value) -> Result<(), Failure> {
    let (line, is_persistent) = match command {
        ServiceCommand::Ls { .. } => {
            instances(decode(body)?);
            return Ok(());
        }
        ServiceCommand::Pass(ReportTarget { id: None, .. })
        | ServiceCommand::Fail { target: ReportTarget { id: None, .. }, .. } => {
            let LocalChecks { checks } = decode(body)?;
            for check in checks {
                println!("{}", sanitize(&format!("the check {} is {}", check.id, check.status)));
            }
            return Ok(());
        }
        ServiceCommand::Drain(DrainTarget { id: None, .. })
        | ServiceCommand::Resume(DrainTarget { id: None, .. }) => {
            let NodeDrain { draining, instances, persistent } = decode(body)?;
            let state = if draining { "draining" } else { "in service" };
            (
                format!(
                    "the node is {state}, with {instances} instance{}",
                    if instances == 1 { "" } else { "s" }
                ),
                persistent,
            )
        }
        _ => {
            let instance: LocalService = decode(body)?;
            (describe_change(command, &instance), instance.persistent)
        }
    };
    println!("{}", sanitize(&line));
    if !is_persistent && matches!(command, ServiceCommand::Add(_) | ServiceCommand::Drain(_)) {
        eprintln!("bruit: warning: the agent has no data directory, so a restart undoes this");
    }
    Ok(())
}

fn describe_change(command: &ServiceCommand, instance: &LocalService) -> String {
    let LocalService { name, id, status, reason, replaced, node_draining, .. } = instance;
    // Agents of release 0.2.0 send no id.
    let id = if id.is_empty() { name } else { id };
    let is_unchecked = *status == InstanceStatus::Failing
        && reason.as_ref().is_some_and(|why| why.starts_with("not checked yet"));
    let mut status =
        reason.as_ref().map_or_else(|| status.to_string(), |reason| format!("{status} ({reason})"));
    if *node_draining {
        status += ", until `bruit service resume --all`";
    }
    let verb = if *replaced { "replaced" } else { "registered" };
    match command {
        ServiceCommand::Add(options) if is_unchecked && options.check_ttl.is_some() => {
            format!("{verb} {id}: waiting for `bruit service pass {id}`")
        }
        ServiceCommand::Add(_) if is_unchecked => {
            format!("{verb} {id}: waiting for its first check")
        }
        ServiceCommand::Add(_) => format!("{verb} {id}: {status}"),
        ServiceCommand::Rm(_) => format!("removed {id}"),
        _ => format!("{id} is {status}"),
    }
}

/// Prints the table. It has the columns for the id and the weight only if an instance has one of
/// its own.
fn instances(list: Instances) {
    let all: Vec<Instance> = list.instances.into_iter().map(Instance::completed).collect();
    let row = |instance: &Instance| {
        // The last status that a dead node published may be `passing`.
        let was_serving =
            matches!(instance.status, InstanceStatus::Passing | InstanceStatus::Warning);
        let status =
            if was_serving && !instance.healthy { "dead" } else { instance.status.as_str() };
        let reasons = [instance.drain_reason.as_deref(), instance.reason.as_deref()];
        let reason = Vec::from_iter(reasons.into_iter().flatten()).join("; ");
        let weight = instance.weight.to_string();
        [
            &instance.service,
            &instance.node,
            &instance.id,
            &instance.endpoint(),
            &weight,
            status,
            &instance.listed_tags().join(","),
            &reason,
        ]
        .map(sanitize)
    };
    let header = ["SERVICE", "NODE", "ID", "ADDRESS", "WEIGHT", "STATUS", "TAGS", "REASON"]
        .map(str::to_owned);
    if all.iter().any(|instance| instance.id != instance.service || instance.weight != 1) {
        table(header, all.iter().map(row));
    } else {
        let short = |[service, node, _, address, _, status, tags, reason]: [String; 8]| {
            [service, node, address, status, tags, reason]
        };
        table(short(header), all.iter().map(row).map(short));
    }
    if list.stale {
        eprintln!("bruit: warning: the agent has lost all its peers, so this list is stale");
    }
}
