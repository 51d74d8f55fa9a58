//! The likely causes of a member's problems, from the evidence that this agent has.

use crate::agent::Agent;
use crate::features::clock;
use crate::health::{Freshness, Health};
use bruit::proto::Time;
use bruit::stacks::swim::{Disruptions, Series, StallLengths};
use bruit::{Member, Status, Stopped};
use std::fmt::Display;
use std::time::Duration;

/// The recoveries from which the network is blamed. A single partition can cause two.
const MIN_FLAPS: u64 = 3;
const STALL_CAUSES: &str = "a stopped process, a suspended machine, swapping or a lack of CPU";

/// Returns each finding about a member with its remedy.
pub(super) async fn about(agent: &Agent, member: &Member) -> Result<Vec<String>, Stopped> {
    let node = &agent.node;
    let now = node.now();
    let id = member.id();
    let name = member.name();
    let disruptions = node
        .handle()
        .inspect(|full| full.swim().disruptions().cloned().unwrap_or_default())
        .await?;
    if name == node.name() {
        return about_self(agent, &disruptions).await;
    }
    let mut findings = Vec::new();
    if member.status != Status::Alive {
        for host in member.record.addresses().iter().map(|address| address.ip()) {
            let mismatch = node.mismatch_with(host).await?;
            findings.extend(mismatch.map(|why| format!("a node on its host {host} {why}")));
        }
    }
    let recoveries = node.handle().inspect(move |full| full.swim().recoveries(id)).await?;
    findings.extend(current(recoveries, now).and_then(|all| describe_recoveries(name, all, now)));
    for repair in node.stalled_repairs().await? {
        if repair.peers.iter().any(|peer| peer == name) {
            findings.push(repair.to_string());
        }
    }
    let fault =
        node.network_fault().await?.filter(|fault| fault.peers.iter().any(|peer| peer == name));
    findings.extend(fault.map(|fault| fault.to_string()));
    if let Some(claims) = current(disruptions.name_claims, now)
        && claims.detail.holder == id
    {
        findings.push(format!(
            "another node, at {}, tried to join under this name {} ago and was refused; give it \
             another `node` name",
            claims.detail.address,
            age(claims.last, now)
        ));
    }
    if member.status == Status::Alive {
        findings.extend(clock::member_problem(node, member).await?);
    }
    Ok(findings)
}

/// Returns the problems of the failed health checks, and earlier stalls that may explain an
/// accusation.
async fn about_self(agent: &Agent, disruptions: &Disruptions) -> Result<Vec<String>, Stopped> {
    let now = agent.node.now();
    let health = Health::with(agent, Freshness::Cached).await?;
    let mut findings: Vec<String> = health.problems().map(|(_, problem)| problem.into()).collect();
    let accusation = current(disruptions.suspicions, now).or(current(disruptions.deaths, now));
    if findings.is_empty() && accusation.is_some() {
        findings.extend(current(disruptions.stalls, now).map(|all| describe_stalls(all, now)));
    }
    Ok(findings)
}

/// Describes this agent's recent stalls, if they affect its health.
pub(crate) async fn stall_problem(agent: &Agent) -> Result<Option<String>, Stopped> {
    let now = agent.node.now();
    let stalls = agent.node.handle().inspect(move |full| full.swim().harmful_stalls(now)).await?;
    Ok(stalls.map(|stalls| describe_stalls(stalls, now)))
}

fn current<T: Copy>(series: Option<Series<T>>, now: Time) -> Option<Series<T>> {
    series.filter(|series| series.is_current(now))
}

fn describe_stalls(stalls: Series<StallLengths>, now: Time) -> String {
    format!(
        "this agent was stalled {}, for {}{:.1?}; look for {STALL_CAUSES}",
        frequency(&stalls, now),
        if stalls.count > 1 { "up to " } else { "" },
        stalls.detail.longest
    )
}

fn describe_recoveries(name: &str, recoveries: Series<u64>, now: Time) -> Option<String> {
    let pauses = recoveries.detail;
    let cause = if 2 * pauses >= recoveries.count {
        format!(
            "its host accepted connections meanwhile, so it was probably stalled; look there for \
             {STALL_CAUSES}"
        )
    } else if recoveries.count >= MIN_FLAPS {
        "its messages get out, but probes of it fail; look for packet loss, a firewall that drops \
         its incoming traffic, or a wrong `advertise`, and run `bruit health` there"
            .into()
    } else {
        return None;
    };
    let frequency = frequency(&recoveries, now);
    Some(format!("{name} fell silent and returned without a restart {frequency}: {cause}"))
}

fn frequency<T>(series: &Series<T>, now: Time) -> String {
    let last = age(series.last, now);
    match series.count {
        1 => format!("{last} ago"),
        count => format!("{count} times in {}, last {last} ago", age(series.first, now)),
    }
}

fn age(at: Time, now: Time) -> impl Display {
    humantime::format_duration(Duration::from_secs(now.since(at).as_secs()))
}
