//! The health of the key-value store, with the cause and remedy of each problem.

use super::lost::{self, Unsaved};
use super::purge::GenerationLog;
use super::space;
use crate::LOG;
use crate::agent::Agent;
use crate::contact::lacks_cluster;
use crate::health::Health;
use bruit::kv::{Awaiting, Degradation, SyncState, Verdicts};
use bruit::lifecycle::{Obstacle, Phase, Wait};
use bruit::proto::Time;
use bruit::stacks::Stack;
use bruit::text::name_some;
use bruit::{Node, PeerId, Stopped};
use bruit_api::health::HealthCheck;
use std::time::Duration;
use tracing::{info, warn};

/// How often the sync state is checked for the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The number of checks for which an unavailable store is assumed to be starting normally, and is
/// not logged.
const QUIET_START_CHECKS: u32 = 5;
/// The maximum number of members that a message names.
pub(super) const MAX_NAMES: usize = 5;

/// The cause and the remedies for [`Awaiting::PurgedDonor`], with the cost of each.
pub(super) const PURGED_DONOR: &str = "the reachable replicas cannot repair it, because they have missed its last purge; start a \
     replica that has followed that purge; if none is left, either back up this agent's data \
     directory, since a damaged replica cannot export its keys, and then empty it, which undoes \
     the writes and deletes that only it has, or run `bruit kv merge --yes --force`, after which \
     the others may drop the old keys that this copy has lost, and save them in their \
     kv-lost.jsonl";

/// What to do about diverged replicas, up to the alternative of a merge.
const END_DIVERGENCE: &str = "replace no machine, and compare a `bruit kv export` of each side; \
     then either stop all agents of the stale side and empty their data directories";

/// Why stopping a side does not end a divergence.
const STOPPED_SIDE: &str = "new agents get no copy until then, and a stopped member counts until it \
     returns empty, or is removed with `bruit force-leave NAME`";

/// The problems of the key-value store. All fields are empty if the store is disabled.
#[derive(Default)]
struct KvHealth {
    /// The replica has no complete copy of the cluster's database, or has not caught up after its
    /// start.
    is_unready: bool,
    /// The check `joined` explains why.
    lacks_cluster: bool,
    /// The store is nearly full.
    space: Option<String>,
    /// A member exchanges no data with this replica.
    apart: Option<String>,
    /// The writes that a merge or a purge has discarded, and that are not in their file yet.
    unsaved_losses: Option<Unsaved>,
    /// A member's clock is far ahead.
    clock: Option<String>,
}

pub(super) async fn check(health: &mut Health, agent: &Agent) -> Result<(), Stopped> {
    let now = agent.node.now();
    let kv = agent.node.handle().inspect(move |stack| KvHealth::read(stack, now)).await?;
    let sync = if kv.is_unready {
        let problem = sync_problem(&agent.node).await?;
        Some(problem.unwrap_or_else(|| "the key-value store is catching up".into()))
    } else {
        None
    };
    let lost = lost::problem(agent, kv.unsaved_losses).await;
    let foreign_seed = agent.node.refused_cluster().await?.filter(|it| it.is_seed).map(|refused| {
        format!(
            "{refused}, although it is a seed; correct `join` or DNS, or if both should be one \
             cluster, save the keys of the wrong one with `bruit kv export`, stop its agents, \
             empty their data directories, and import the keys that only it had"
        )
    });
    // Its evidence is not authenticated, so it must never affect readiness.
    let split_by_key =
        agent.node.obstacle().await?.filter(|it| matches!(it, Obstacle::SplitByKey { .. }));
    let causes = [kv.apart, foreign_seed, split_by_key.map(|split| split.to_string()), lost];
    let split_brain = causes.into_iter().flatten().reduce(|all, next| all + ". " + &next);
    let own_sync = if kv.lacks_cluster { &None } else { &sync };
    let problems = [own_sync, &kv.space, &split_brain, &kv.clock].into_iter().flatten().cloned();
    health.database = problems.reduce(|all, next| all + ". " + &next);
    health.require(HealthCheck::KvSynced, sync);
    health.report(HealthCheck::Space, kv.space);
    health.report(HealthCheck::NoSplitBrain, split_brain);
    Ok(())
}

impl KvHealth {
    fn read(stack: &Stack, now: Time) -> KvHealth {
        let Some((kv, verdicts)) = stack.kv().zip(Verdicts::of(stack, now)) else {
            return KvHealth::default();
        };
        let name = |peer: PeerId| name(stack, peer);
        KvHealth {
            is_unready: !verdicts.kv_synced,
            lacks_cluster: lacks_cluster(stack),
            space: (!verdicts.space).then(|| {
                space::problem(kv.table().bytes(), kv.table().tombstone_bytes(), kv.store().max())
            }),
            apart: if verdicts.no_split_brain { None } else { separated_members(stack) },
            unsaved_losses: Unsaved::of(kv),
            clock: kv.table().fast_clock().map(|(peer, ahead)| {
                let ahead = humantime::format_duration(Duration::from_secs(ahead / 1000));
                let effect = "the keys written there win over concurrent writes until that time; \
                              correct the wrong clock";
                format!("the clock of {} was {ahead} ahead of this node's: {effect}", name(peer))
            }),
        }
    }
}

fn name(stack: &Stack, peer: PeerId) -> String {
    let member = stack.swim().member(peer).or_else(|| stack.swim().missing().get(peer));
    let has_left = || stack.left_members().into_iter().find(|name| PeerId::named(name) == peer);
    let name = member.map(|member| member.record.name().to_owned()).or_else(has_left);
    name.unwrap_or_else(|| format!("{peer:?}"))
}

/// Lists the failed or the live members whose answer the store lacks. Returns `None` if there are
/// none.
fn awaited_names(stack: &Stack, now: Time, has_failed: bool) -> Option<String> {
    let awaited =
        stack.members_awaited_by_kv(now).into_iter().filter(|(_, failed)| *failed == has_failed);
    names(stack, awaited.map(|(peer, _)| peer))
}

/// Describes the members that exchange no data with this replica, with a remedy for each cause.
fn separated_members(stack: &Stack) -> Option<String> {
    let conflicting = conflicting_names(stack).map(|names| {
        format!(
            "{names}: independently created database; {} merges it with this one; to discard a \
             database instead, save its keys with `bruit kv export`, stop its agents and empty \
             their data directories",
            merge_command(stack)
        )
    });
    let problems = [conflicting, diverged_members(stack), outdated_members(stack)];
    problems.into_iter().flatten().reduce(|all, next| all + ". " + &next)
}

fn merge_command(stack: &Stack) -> &'static str {
    match stack.lifecycle().is_manual() {
        true => "`bruit kv merge --yes` (once all agents have `bootstrap = \"auto\"`)",
        false => "`bruit kv merge --yes`",
    }
}

fn diverged_members(stack: &Stack) -> Option<String> {
    names(stack, stack.kv()?.store().diverged_members().into_iter()).map(|names| {
        format!(
            "the replicas have diverged: this agent exchanges no writes with {names}, and either \
             side may be the stale one; {END_DIVERGENCE}, or run `bruit kv merge --yes`, which \
             keeps every key, so deleted ones may return; {STOPPED_SIDE}"
        )
    })
}

/// Describes the sides that an empty or damaged replica does not choose between, and how to end its wait.
pub(super) fn awaited_sides(stack: &Stack) -> String {
    let sides = stack.kv().map(|kv| kv.links().diverged_sides()).unwrap_or_default();
    let mut lists: Vec<String> =
        sides.iter().filter_map(|side| names(stack, side.iter().copied())).collect();
    lists.sort_unstable();
    if lists.len() < 2 {
        lists.push("members that are stopped or have not answered, which `bruit health` names on the first".into());
    }
    let replicas = sides.concat().into_iter();
    let replica = replicas.map(|peer| name(stack, peer)).min();
    let example = replica.map(|name| format!(" such as {name}")).unwrap_or_default();
    format!(
        "the replicas have diverged (one side: {}), and this agent copies neither; \
         {END_DIVERGENCE}, or run `bruit kv merge --yes` on a complete replica{example}; a merge \
         may bring deleted keys back; {STOPPED_SIDE}",
        lists.join("; another: ")
    )
}

fn outdated_members(stack: &Stack) -> Option<String> {
    names(stack, stack.kv()?.links().outdated_peers()).map(|names| {
        format!(
            "{names}: no answer to the handshake of this purged database, so reads there are \
             stale and writes there are not replicated; check the link with `bruit why`"
        )
    })
}

/// Lists the members that have an independently created database, if there are any.
fn conflicting_names(stack: &Stack) -> Option<String> {
    let kv = stack.kv()?;
    let diverged: Vec<PeerId> = kv.diverged_peers().collect();
    names(stack, kv.links().conflicting_peers().filter(|peer| !diverged.contains(peer)))
}

pub(super) fn names(stack: &Stack, peers: impl Iterator<Item = PeerId>) -> Option<String> {
    let mut names: Vec<String> = peers.map(|peer| name(stack, peer)).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| name_some(&names, MAX_NAMES))
}

/// Describes the members that the store is waiting for, and how to end each wait.
fn awaited_members(stack: &Stack, now: Time) -> Option<String> {
    let silent = awaited_names(stack, now, false).map(|names| {
        format!(
            "no answer yet from {names}; if that lasts, unblock the member's port, or stop it and \
             `bruit force-leave` it"
        )
    });
    let failed = awaited_names(stack, now, true).map(|names| {
        format!(
            "a failed member may hold the cluster's data: start {names}, or use `bruit \
             force-leave` if the data is gone"
        )
    });
    failed.into_iter().chain(silent).reduce(|all, next| all + "; " + &next)
}

/// Describes the members that lack this node's data and cannot take it, with one sentence and
/// remedy for each cause.
pub(crate) async fn handover_obstacles(node: &Node) -> Vec<String> {
    let now = node.now();
    node.handle().inspect(move |stack| describe_obstacles(stack, now)).await.unwrap_or_default()
}

fn describe_obstacles(stack: &Stack, now: Time) -> Vec<String> {
    let failed = awaited_names(stack, now, true).map(|names| {
        format!(
            "A failed member may lack the data: start {names} or a new agent, or, to end the \
             cluster, run `bruit force-leave --dead` and leave again (`bruit members --missing` \
             lists all)"
        )
    });
    let conflicting = conflicting_names(stack).map(|names| {
        format!("Another database is on {names}: {} merges it with this one", merge_command(stack))
    });
    let following = stack.kv().filter(|kv| kv.store().is_following()).map(|_| {
        "This agent is still applying a purge: retry when `bruit kv status` shows it as synced"
            .into()
    });
    let last_disk = stack.kv().filter(|kv| kv.links().is_last_disk() && !kv.replicas().is_empty()).map(|_| {
        "No other replica has a data directory: start an agent with `data_dir`, or keep this one's"
            .into()
    });
    [following, last_disk, failed, conflicting, diverged_members(stack), outdated_members(stack)]
        .into_iter()
        .flatten()
        .collect()
}

/// Describes why the replica may lack writes that other members have, in words that follow "is".
pub(super) fn staleness(stack: &Stack, now: Time) -> Option<String> {
    if stack.lifecycle().status().phase == Phase::CutOff {
        Some("cut off from the other members".into())
    } else if stack.kv()?.state() == SyncState::CatchingUp {
        Some("catching up".into())
    } else if let Some(names) = names(stack, stack.kv()?.store().diverged_members().into_iter()) {
        Some(format!("diverged from {names}"))
    } else if let Some(stall) = stack.kv()?.stall(now) {
        names(stack, stall.peers.into_iter()).map(|names| format!("failing to sync with {names}"))
    } else {
        awaited_names(stack, now, true).map(|names| format!("out of contact with {names}"))
    }
}

/// Describes why the replica is not synced or not ready, and the remedy.
pub(super) async fn sync_problem(node: &Node) -> Result<Option<String>, Stopped> {
    // The seeds of a new cluster may well have no address yet.
    let obstacle = node.obstacle().await?.filter(|obstacle| *obstacle != Obstacle::UnknownSeed);
    let now = node.now();
    node.handle().inspect(move |stack| describe_sync(stack, now, obstacle)).await
}

/// Returns how to create a cluster, unless the agent has one, in which case `init` refuses.
fn founding_remedy(stack: &Stack) -> Option<&'static str> {
    let status = stack.lifecycle().status();
    let remedy = match status.wait {
        Some(Wait::Seeds | Wait::Lookup) => "if this is a new cluster, run `bruit init --force`",
        _ => "if this is a new cluster, run `bruit init`",
    };
    (status.phase == Phase::Searching && stack.lifecycle().cluster_id().is_none()).then_some(remedy)
}

fn describe_sync(stack: &Stack, now: Time, obstacle: Option<Obstacle>) -> Option<String> {
    const MEMBERS: &str = "waiting for the members to report whether they hold data";
    let status = stack.kv()?.sync_status(now);
    if lacks_cluster(stack) {
        return Some("the agent waits for a cluster; see `bruit health`".into());
    }
    let founding = founding_remedy(stack);
    // Members that reject this agent's key only seem to have failed, and must not be removed.
    let is_rejected = matches!(
        obstacle,
        Some(Obstacle::WrongKey { .. } | Obstacle::NoKey { .. } | Obstacle::SplitByKey { .. })
    );
    let members = || awaited_members(stack, now).filter(|_| !is_rejected);
    let awaited = || members().map(|members| format!("; {members}")).unwrap_or_default();
    // Behind an obstacle there may be a cluster with data, which a merge would give up waiting for.
    let remedy = |merge: &str| match obstacle {
        // The checks `joined` and `connected` list the less likely causes.
        Some(Obstacle::WrongKey { seed } | Obstacle::NoKey { seed }) => format!(
            "the node at {seed} rejects this agent, probably because their encryption keys or \
             cluster labels differ"
        ),
        Some(obstacle) => obstacle.to_string(),
        None => merge.into(),
    };
    let cause = match status.state {
        SyncState::Degraded(Degradation::DamagedLog) => " (its log lost records)",
        _ if stack.kv()?.store().is_following() => " (applying a purge)",
        _ => "",
    };
    let waiting = match status.awaiting? {
        Awaiting::Merge => {
            let Some(names) = conflicting_names(stack) else { return diverged_members(stack) };
            return Some(format!(
                "this agent has joined with a key-value database of its own, and the cluster has \
                 another (on {names}); to discard this agent's keys, save them with `bruit kv \
                 export`, stop it and empty its data directory; to add them to the cluster's, run \
                 {}",
                merge_command(stack)
            ));
        }
        Awaiting::FailedMembers | Awaiting::Members if status.state.is_readable() => {
            return Some(format!(
                "this agent's key-value database may not be that of its cluster: {MEMBERS}{}",
                awaited()
            ));
        }
        Awaiting::Seeds => {
            format!(
                "a seed that may hold the cluster's data cannot be resolved or reached; the log \
                 names it{}; {}",
                awaited(),
                remedy(founding.unwrap_or("if it is gone for good, remove it from `join`"))
            )
        }
        Awaiting::FailedMembers | Awaiting::Members => match members() {
            Some(members) if founding.is_none() && obstacle.is_none() => {
                format!("{MEMBERS}; {members}")
            }
            Some(members) => {
                format!("{MEMBERS}; {members}; {}", remedy(founding.unwrap_or_default()))
            }
            None if is_rejected => format!("{MEMBERS}; {}", remedy("")),
            None => MEMBERS.into(),
        },
        Awaiting::Transfer if status.progress.is_none() && !stack.kv()?.store().is_following() => {
            "waiting for another agent of its zone to fetch the data".into()
        }
        Awaiting::Transfer => format!("{} % copied from a peer", status.progress.unwrap_or(0) / 10),
        Awaiting::EndOfDivergence => awaited_sides(stack),
        Awaiting::PurgedDonor => PURGED_DONOR.into(),
        Awaiting::Room => "the cluster's data does not fit; raise kv.max or the memory limit, and \
                           restart the agent"
            .into(),
        Awaiting::Donor if status.state.is_readable() => {
            format!("no other replica is reachable, so reads may be stale{}", awaited())
        }
        Awaiting::Donor => {
            let awaited = [true, false]
                .into_iter()
                .filter_map(|has_failed| awaited_names(stack, now, has_failed));
            let names = awaited
                .reduce(|all, next| all + ", " + &next)
                .map(|names| format!(" (no answer from {names})"));
            let remedy =
                remedy("start one, or run `bruit kv merge --yes` on the agent with the most keys");
            format!(
                "no replica with a complete copy is reachable{}; {remedy}",
                names.unwrap_or_default()
            )
        }
        _ if stack.kv()?.store().is_following() => "removing old entries".into(),
        _ => {
            let peers = names(stack, stack.kv()?.unmatched_peers().into_iter());
            format!("comparing with {}", peers.as_deref().unwrap_or("its peers"))
        }
    };
    Some(format!(
        "the key-value store is {}{cause}: {waiting}",
        status.state.name().replace('-', " ")
    ))
}

/// Logs why the store is unavailable whenever the reason changes, and when it is available again.
/// Also logs the purges that the replica applies.
pub(super) async fn log_sync_state(node: Node) {
    let mut logged = None;
    let mut rounds = 0;
    let mut generations = GenerationLog::default();
    while let Ok(status) = node.kv().sync_status().await {
        generations.update(&node).await;
        let is_unavailable =
            !status.state.is_readable() || status.awaiting == Some(Awaiting::Merge);
        let reason = is_unavailable.then_some((status.state, status.awaiting));
        let is_starting =
            node.lifecycle().is_listening() || node.lifecycle().wait == Some(Wait::Init);
        rounds = if reason.is_some() && !is_starting { rounds + 1 } else { 0 };
        if reason != logged
            && (reason.is_none()
                || rounds > QUIET_START_CHECKS
                || matches!(status.state, SyncState::Degraded(_)))
        {
            logged = reason;
            let Ok(problem) = sync_problem(&node).await else {
                return;
            };
            match problem {
                Some(problem) if reason.is_some() => {
                    if status.awaiting == Some(Awaiting::Transfer) {
                        info!(target: LOG, "{problem}");
                    } else {
                        warn!(target: LOG, "{problem}");
                    }
                }
                _ => info!(target: LOG, "the key-value store is available"),
            }
        }
        node.handle().idle_for(LOG_INTERVAL).await;
    }
}
