//! Collects the status of every member before a step of a rotation, and finds the members that
//! stand in its way.
//!
//! The status that a member publishes in endpoint state only shows that it can take part. It is no
//! confirmation: it may be that of a process that has since crashed, or been replaced by one
//! without its data. So every member is asked again.

use super::departures::{last_leave, recently_left};
use super::member::{NO_DATA_DIR, STATE_KEY};
use super::messenger::ask_all;
use crate::agent::Agent;
use crate::health::{Freshness, Health};
use bruit::{KeyId, Member, Node, PeerId, Status as Liveness, Stopped};
use bruit_api::encryption::{Obstacle, ObstacleReason as Reason};
use bruit_rotation::{Reply, Request, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep};

/// How long an obstacle that usually passes is waited for: two rounds of gossip, in which a join or
/// a refutation spreads.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The state of the cluster before a step.
#[derive(Default)]
pub(super) struct Survey {
    /// The members that replied, starting with this agent.
    pub(super) members: Vec<Member>,
    /// The status of each of them.
    pub(super) statuses: Vec<Status>,
    /// The key ids that any of them has retired.
    pub(super) retired: Vec<KeyId>,
    pub(super) obstacles: Vec<Obstacle>,
}

/// Returns all members, starting with this agent, and the status that each has published.
pub(super) async fn published(node: &Node) -> Result<Vec<(Member, Option<Status>)>, Stopped> {
    let list = |full: &bruit::Full| {
        let status =
            |member: &Member| Status::parse(&full.state()?.get(member.id(), STATE_KEY)?.value);
        full.swim().members().map(|member| (member.clone(), status(member))).collect()
    };
    node.handle().inspect(list).await
}

/// Surveys the cluster.
pub(super) async fn survey(agent: &Agent) -> Result<Survey, Stopped> {
    let start = Instant::now();
    let mut replies: BTreeMap<PeerId, Reply> = BTreeMap::new();
    loop {
        let can_reply = |(member, status): &(Member, Option<Status>)| {
            member.status == Liveness::Alive
                && status.as_ref().is_some_and(|status| !status.is_permissive)
        };
        let unasked = published(&agent.node)
            .await?
            .into_iter()
            .filter(can_reply)
            .map(|(member, _)| member.id());
        let unasked: Vec<PeerId> = unasked.filter(|id| !replies.contains_key(id)).collect();
        let answers = ask_all(&agent.state(), &unasked, &Request::Status).await;
        replies
            .extend(unasked.into_iter().zip(answers).filter_map(|(id, reply)| Some((id, reply?))));

        // Read the members again, to include those that have joined or failed meanwhile.
        let survey = assess(agent, &mut replies).await?;
        let may_pass = |obstacle: &Obstacle| {
            matches!(
                obstacle.reason,
                Reason::Suspect
                    | Reason::Unresponsive
                    | Reason::Unsupported
                    | Reason::UnknownMembers
            )
        };
        if !survey.obstacles.iter().any(may_pass) || start.elapsed() > SETTLE_TIMEOUT {
            return Ok(survey);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Judges each member. Removes the replies that are worth asking for again.
async fn assess(agent: &Agent, replies: &mut BTreeMap<PeerId, Reply>) -> Result<Survey, Stopped> {
    let members = published(&agent.node).await?;
    let history = agent.node.history().await?;
    let own_last_leave = last_leave(&history);
    let listed: BTreeSet<PeerId> = members.iter().map(|(member, _)| member.id()).collect();
    let unlisted = recently_left(&history, SystemTime::now())
        .into_iter()
        .filter(|name| !listed.contains(&PeerId::named(name)));
    let mut survey = Survey {
        obstacles: unlisted.map(|name| obstacle(name, Reason::Left, None)).collect(),
        ..Survey::default()
    };
    let missing = agent
        .node
        .handle()
        .inspect(|full| full.swim().missing_members().cloned().collect::<Vec<_>>())
        .await?;
    let known = members.iter().filter(|(member, _)| member.is_live()).count() + missing.len();
    // A member that died too long ago to be listed may still run behind a partition.
    for member in missing.iter().filter(|member| !listed.contains(&member.id())) {
        survey.obstacles.push(obstacle(member.name(), Reason::Dead, None));
    }
    let mut retired = BTreeSet::new();
    for (member, status) in members {
        let name = member.record.name();
        let reply = if member.status.is_live() { replies.get(&member.id()).cloned() } else { None };
        let reason = match (member.status, status, &reply) {
            // An agent also leaves when it is stopped for a restart.
            (Liveness::Left, ..) => Some(Reason::Left),
            (Liveness::Dead, ..) => Some(Reason::Dead),
            (Liveness::Suspect, ..) => Some(Reason::Suspect),
            (_, None, _) => Some(Reason::Unsupported),
            (_, Some(status), _) if status.is_permissive => Some(Reason::Permissive),
            (_, _, None) => Some(Reason::Unresponsive),
            (_, _, Some(reply)) if reply.error.is_some() => Some(Reason::NotStored),
            (_, _, Some(reply))
                if reply.members as usize > known || reply.last_leave > own_last_leave =>
            {
                replies.remove(&member.id());
                Some(Reason::UnknownMembers)
            }
            _ => None,
        };
        survey.obstacles.extend(reason.map(|reason| obstacle(name, reason, reply.as_ref())));
        if let Some(reply) = reply {
            survey.retired.extend(reply.retired.into_iter().filter(|id| retired.insert(*id)));
            survey.statuses.push(reply.status);
            survey.members.push(member);
        }
    }
    if survey.obstacles.is_empty() && !Health::with(agent, Freshness::Cached).await?.is_synced() {
        let detail = "has not joined the cluster, or is leaving it: run the command on another \
                      member"
            .into();
        survey.obstacles.push(Obstacle {
            node: agent.node.name().into(),
            reason: Reason::UnknownMembers,
            detail,
        });
    }
    Ok(survey)
}

/// Describes an obstacle and its remedy.
pub(super) fn obstacle(node: &str, reason: Reason, reply: Option<&Reply>) -> Obstacle {
    const REMEDY: &str = "start it; if it runs but lacks the new key, put that first in its key \
                          file and reload it; if it will not return, remove it with `bruit \
                          force-leave --prune NAME`";
    let detail = match reason {
        Reason::Dead => {
            format!("is dead or locked out: {REMEDY} (or `--prune --dead` for all dead members)")
        }
        Reason::Suspect => format!("is suspected to be dead or locked out: {REMEDY}"),
        Reason::Left => "has left: start it, or if no member that has left will return, remove \
                         them all with `bruit force-leave --left`"
            .into(),
        Reason::Unsupported => "is too old, is a library node, or does not encrypt: upgrade it, \
                                or rotate by key files"
            .into(),
        Reason::Permissive => "accepts plaintext: set `encrypt = \"require\"` on it".into(),
        Reason::NotStored => {
            let why = reply.and_then(|reply| reply.error.as_deref()).unwrap_or_default();
            let remedy = if why == NO_DATA_DIR {
                "give it a `data_dir`"
            } else {
                "free disk space, or make its `data_dir` writable"
            };
            format!("is unable to persist the key ({why}): {remedy}")
        }
        Reason::UnknownMembers => {
            "knows members that this agent does not: run the command there".into()
        }
        Reason::Unresponsive | Reason::Other(_) => {
            "does not answer: check that it runs and accepts TCP; if it has just joined with the \
             old key, add the new key to its key file; if it has only the new key, run the command \
             on another member"
                .into()
        }
    };
    Obstacle { node: node.into(), reason, detail }
}
