//! Text output of `bruit service`.

use super::{Failure, decode, sanitize, table};
use crate::cli::ServiceCommand;
use bruit_api::service::{Instance, InstanceStatus, Instances, LocalService};
use serde_json::Value;

pub(super) fn text(command: &ServiceCommand, body: &Value) -> Result<(), Failure> {
    if let ServiceCommand::Ls { .. } = command {
        instances(&decode(body)?);
        return Ok(());
    }
    let LocalService { name, status, reason, persistent, .. } = decode(body)?;
    let is_unchecked = status == InstanceStatus::Failing && reason.as_deref() == Some("not checked yet");
    let status = reason.map_or_else(|| status.to_string(), |reason| format!("{status} ({reason})"));
    let line = match command {
        ServiceCommand::Add(options) if is_unchecked && options.check_ttl.is_some() => {
            format!("registered {name}: waiting for `bruit service pass {name}`")
        }
        ServiceCommand::Add(_) if is_unchecked => format!("registered {name}: waiting for its first check"),
        ServiceCommand::Add(_) => format!("registered {name}: {status}"),
        ServiceCommand::Rm(_) => format!("removed {name}"),
        _ => format!("{name} is {status}"),
    };
    println!("{}", sanitize(&line));
    if !persistent && matches!(command, ServiceCommand::Add(_) | ServiceCommand::Drain(_)) {
        eprintln!("bruit: warning: the agent has no data directory, so a restart undoes this");
    }
    Ok(())
}

fn instances(list: &Instances) {
    let row = |instance: &Instance| {
        // The last status that a dead node published may be `passing`.
        let status =
            if instance.status == InstanceStatus::Passing && !instance.healthy { "dead" } else { instance.status.as_str() };
        let tags: Vec<String> = instance.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let reason = instance.reason.as_deref().unwrap_or_default();
        [instance.service.as_str(), &instance.node, &instance.endpoint(), status, &tags.join(","), reason].map(sanitize)
    };
    table(["SERVICE", "NODE", "ADDRESS", "STATUS", "TAGS", "REASON"].map(str::to_owned), list.instances.iter().map(row));
    if list.stale {
        eprintln!("bruit: warning: the agent has lost all its peers, so this list is stale");
    }
}
