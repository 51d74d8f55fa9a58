//! Text output of `bruit service`.

use super::{Failure, decode, sanitize, table};
use crate::cli::{DrainTarget, ReportTarget, ServiceCommand};
use bruit_api::check::{LocalCheck, LocalChecks};
use bruit_api::service::{Instance, InstanceStatus, Instances, LocalService, NodeDrain};
use humantime::{format_duration, format_rfc3339_seconds};
use hyper::http::uri::Authority;
use serde_json::Value;
use std::time::{Duration, UNIX_EPOCH};

/// How much of a check's output is shown without `--checks`.
const BRIEF_LINES: usize = 5;
const BRIEF_CHARACTERS: usize = 400;
/// The Unix time of the end of the year 9999, after which no date can be formatted.
const MAX_SECONDS: u64 = 253_402_300_799;

pub(super) fn text(command: &ServiceCommand, body: &Value) -> Result<(), Failure> {
    let (line, is_persistent) = match command {
        ServiceCommand::Ls(options) => {
            instances(decode(body)?);
            let listed = decode::<Instances>(body)?.instances;
            for check in decode::<LocalChecks>(body)?.checks {
                explain(&check, &listed, options.checks);
            }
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
    let LocalService { id, status, reason, replaced, node_draining, .. } = instance;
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
    let all = list.instances;
    let row = |instance: &Instance| {
        let reasons = [instance.drain_reason.as_deref(), instance.reason.as_deref()];
        let reason = Vec::from_iter(reasons.into_iter().flatten()).join("; ");
        let weight = instance.weight.to_string();
        [
            &instance.service,
            &instance.node,
            &instance.id,
            &instance.endpoint(),
            &weight,
            instance.status.as_str(),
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

/// Prints a check. Its output is indented, so that it cannot pass for a part of the listing.
fn explain(check: &LocalCheck, listed: &[Instance], is_complete: bool) {
    let LocalCheck { id, kind, status, .. } = check;
    let field = |name: &str, text: &str| println!("  {name:<6}  {}", sanitize(text));
    let owner = check.instance.as_ref().map_or_else(|| "of".into(), |id| format!("of {id} on"));
    println!("\n{}", sanitize(&format!("Check {id} {owner} this node")));
    let changed = UNIX_EPOCH + Duration::from_secs(MAX_SECONDS.min(check.changed_at_ms / 1000));
    let age = format_duration(Duration::from_secs(changed.elapsed().unwrap_or_default().as_secs()));
    field("status", &format!("{status} since {} ({age} ago)", format_rfc3339_seconds(changed)));
    for (name, text) in [
        ("name", check.name.clone()),
        ("notes", check.notes.clone()),
        ("target", check.target.as_ref().map(|target| format!("{target} ({kind})"))),
        ("ttl", check.ttl_ms.map(|ms| format_duration(Duration::from_millis(ms)).to_string())),
        ("reason", check.reason.clone()),
        ("hint", port_hint(check, listed)),
    ] {
        if let Some(text) = text {
            field(name, &text);
        }
    }
    let output = check.output.trim();
    let start = output.split_inclusive('\n').take(BRIEF_LINES).flat_map(str::chars);
    let shown: String =
        if is_complete { output.into() } else { start.take(BRIEF_CHARACTERS).collect() };
    for (index, line) in shown.lines().enumerate() {
        field(if index == 0 { "output" } else { "" }, line);
    }
    if shown.len() < output.len() {
        field("", "... (--checks shows more)");
    }
}

/// Points out that a check was refused at a port that no instance with its id has.
fn port_hint(check: &LocalCheck, listed: &[Instance]) -> Option<String> {
    if check.reason.as_deref() != Some("connection refused") {
        return None;
    }
    let port = target_port(check.target.as_deref()?)?;
    let id = check.instance.as_ref()?;
    let ports: Vec<u16> =
        listed.iter().filter(|one| one.id == *id && one.port != 0).map(|one| one.port).collect();
    (!ports.is_empty() && !ports.contains(&port)).then(|| {
        format!("port {port} is not the instance's port; if that is a mistake, correct the check")
    })
}

/// Returns the port of a URL or of `host:port`.
fn target_port(target: &str) -> Option<u16> {
    let (scheme, rest) = target.split_once("://").unwrap_or(("", target));
    let authority: Authority = rest.split('/').next()?.parse().ok()?;
    Some(authority.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 }))
}
