//! The text output of `bruit health`: what is wrong, and then one line with the verdict.

use super::print::sanitize;
use super::{Request, find};
use bruit::text::name_some;
use bruit_api::dashboard::{InstanceCounts, Overview};
use bruit_api::health::Health;
use bruit_api::membership::MemberStatus;
use std::time::Duration;
use tokio::time::timeout;

/// How long the report waits for the failures of the cluster.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(1);
const INIT: &str = "bruit init";
const MAX_NAMED: usize = 8;
/// The checks that fail whenever the agent has not found its cluster.
const NEED_CLUSTER: [&str; 4] = ["catalog", "ring", "services", "kv_synced"];

/// Returns the failures of the cluster, or none if the agent is too busy to list them.
pub(super) async fn overview(agent: Option<&str>) -> Overview {
    let fetch =
        async { find::agent(agent).await?.request(&Request::get("/v1/overview")).await?.decode() };
    timeout(OVERVIEW_TIMEOUT, fetch).await.ok().and_then(Result::ok).unwrap_or_default()
}

pub(super) fn print(health: &Health, overview: &Overview) {
    let of_cluster = cluster_problems(overview);
    let caveat = if of_cluster.is_empty() { "" } else { ", but see the problems above" };
    for (name, text) in agent_problems(health) {
        let check = if health.checks.contains_key(name) {
            format!(" [check: {name}]")
        } else {
            String::new()
        };
        println!("{}", sanitize(&format!("{}: {text}{check}", subject(name))));
    }
    for (name, text) in of_cluster {
        println!("{}: {}", sanitize(subject(name)), sanitize(&text));
    }
    let total = health.checks.len();
    let failed = health.checks.values().filter(|passes| !**passes).count();
    if health.ok {
        println!("healthy: this agent passes all {total} checks{caveat}");
    } else if is_searching(health) {
        println!("unhealthy: this agent has no cluster, and fails {failed} of {total} checks");
    } else {
        println!("unhealthy: this agent fails {failed} of {total} checks");
    }
}

/// Returns what a check or a notice is about. Its name is an identifier for programs and for the
/// manual.
fn subject(check: &str) -> &str {
    match check {
        "running" => "agent",
        "joined" | "connected" => "cluster",
        "catalog" | "vanished" => "services",
        "checks" => "node checks",
        "progress" => "replication",
        "responsive" => "responsiveness",
        "reachable" => "network",
        "stored" => "disk",
        "kv_synced" | "space" | "no_split_brain" | "database" => "key-value store",
        other => other,
    }
}

fn is_searching(health: &Health) -> bool {
    health.phase == "searching"
}

/// Returns the problems by the name of their check, without those that follow from another.
pub(super) fn agent_problems(health: &Health) -> Vec<(&str, String)> {
    let mut problems: Vec<(&str, String)> = Vec::new();
    let mut database = health.database.clone().unwrap_or_default();
    for (check, text) in &health.problems {
        database = database.replace(text, "");
        let is_consequence = is_searching(health) && NEED_CLUSTER.contains(&check.as_str());
        if !is_consequence && problems.iter().all(|(_, other)| other != text) {
            problems.push((check, text.clone()));
        }
    }
    // Only the store knows whether it is safe to advise a new cluster.
    let clauses = health.problems.get("kv_synced").into_iter().flat_map(|text| text.split("; "));
    for advice in clauses.filter(|clause| clause.contains(INIT)) {
        if problems.iter().all(|(_, text)| !text.contains(INIT))
            && let Some((_, text)) = problems.iter_mut().find(|(check, _)| *check == "joined")
        {
            *text += &format!("; {advice}");
        }
    }
    // What is left are the problems of the store that fail no check.
    let database = database.trim_matches([' ', '.', ';']);
    if !database.is_empty() {
        problems.push(("database", database.into()));
    }
    problems
}

fn cluster_problems(overview: &Overview) -> Vec<(&str, String)> {
    let mut problems = Vec::new();
    for (subject, status) in [("dead", MemberStatus::Dead), ("suspect", MemberStatus::Suspect)] {
        let members = overview.members.iter().filter(|member| member.status == status);
        let mut names: Vec<String> = members.map(|member| member.name.clone()).collect();
        names.sort_unstable();
        if let Some(first) = names.first() {
            problems.push((
                subject,
                format!("{}; `bruit why {first}` shows the cause", name_some(&names, MAX_NAMED)),
            ));
        }
    }
    let mut services = Vec::new();
    for service in overview.services.iter().flatten() {
        let InstanceCounts { passing, warning, failing, draining } = service.instances;
        let total = passing + warning + failing + draining;
        services.push(format!("{} ({passing} of {total} passing)", service.name));
    }
    if !services.is_empty() {
        problems.push((
            "instances",
            format!("{}; `bruit service ls` shows why", name_some(&services, MAX_NAMED)),
        ));
    }
    problems.extend(
        overview.notices.iter().map(|notice| (notice.subject.as_str(), notice.text.clone())),
    );
    problems
}
