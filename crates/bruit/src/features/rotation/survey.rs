//! Collects the status of every member before a step of a rotation, and finds the members that
//! stand in its way.
//!
//! A status in endpoint state is no confirmation: it may be that of a process that has since
//! crashed, or been replaced by one without its data. Nor does every member have endpoint state. So
//! each member is asked, and one that takes no part refuses the request.

use super::departures::{last_leave, recently_left};
use super::member::{NodeKeys, known_members};
use super::messenger::{Answer, NoReply, REPLY_TIMEOUT, ask_all};
use super::obstacle::{Obstacle, ObstacleReason as Reason, obstacle};
use super::publication::{self, Published};
use crate::node::Node;
use crate::types::error::Stopped;
use bruit_node::KeyId;
use bruit_node::rotation::{Request, Status};
use bruit_proto::{PeerId, Wall};
use bruit_stacks::swim::{Member, Status as Liveness};
use bruit_stacks::{Stack, lifecycle};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long an obstacle that usually passes is waited for: two rounds of gossip, in which a join or
/// a refutation spreads.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a listing waits for the members that publish no status: enough for a connection in each
/// direction between continents.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the cluster before a step.
#[derive(Default)]
pub(super) struct Survey {
    /// The members that replied, starting with this node.
    pub(super) members: Vec<Member>,
    /// The status of each of them.
    pub(super) statuses: Vec<Status>,
    /// The key ids that any of them has retired.
    pub(super) retired: Vec<KeyId>,
    pub(super) obstacles: Vec<Obstacle>,
    /// Whether one of the obstacles usually passes.
    is_unsettled: bool,
}

/// Returns all members, each with the status that it has published or else reports on request.
///
/// # Errors
/// Returns [`Stopped`] if the node has stopped.
///
/// # Cancel safety
/// This method is cancel safe.
pub async fn member_statuses(node: &Node) -> Result<Vec<(Member, Option<Status>)>, Stopped> {
    let members = node.handle().inspect(publication::members).await?;
    let unknown = members
        .iter()
        .filter(|(member, published)| member.is_live() && published.status.is_none())
        .map(|(member, _)| member.id())
        .collect();
    let mut answers = match NodeKeys::of(node) {
        Some(keys) => ask_status(keys, unknown, LISTING_TIMEOUT).await,
        None => BTreeMap::new(),
    };
    let with_status = |(member, published): (Member, Published)| {
        let reply = answers.remove(&member.id()).and_then(Result::ok);
        (member, published.status.or(reply.map(|reply| reply.status)))
    };
    Ok(members.into_iter().map(with_status).collect())
}

async fn ask_status(
    keys: &NodeKeys,
    members: Vec<PeerId>,
    within: Duration,
) -> BTreeMap<PeerId, Answer> {
    let answers = ask_all(keys, &members, &Request::Status, within).await;
    members.into_iter().zip(answers).collect()
}

/// Surveys the cluster.
pub(super) async fn survey(
    node: &Node,
    keys: &NodeKeys,
    is_leaving: bool,
) -> Result<Survey, Stopped> {
    let start = Instant::now();
    let mut answers: BTreeMap<PeerId, Answer> = BTreeMap::new();
    loop {
        let mut unasked = Vec::new();
        for member in node.members().await? {
            if member.status == Liveness::Alive && !answers.contains_key(&member.id()) {
                unasked.push(member.id());
            }
        }
        answers.extend(ask_status(keys, unasked, REPLY_TIMEOUT).await);

        // Read the members again, to include those that have joined or failed meanwhile.
        let now = node.handle().platform().wall_clock();
        let view = node.handle().inspect(move |stack| View::read(stack, now)).await?;
        let mut survey = view.assess(&mut answers);
        let is_member = node.lifecycle().phase == lifecycle::Phase::Member && !is_leaving;
        if survey.obstacles.is_empty() && !is_member {
            survey.is_unsettled = true;
            survey.obstacles.push(Obstacle {
                node: node.name().into(),
                reason: Reason::UnknownMembers,
                detail: "has not joined the cluster, or is leaving it: run the command on another \
                         member"
                    .into(),
            });
        }
        if !survey.is_unsettled || start.elapsed() > SETTLE_TIMEOUT {
            return Ok(survey);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// What the coordinator's own node knows about the members.
struct View {
    members: Vec<(Member, Published)>,
    /// The members that may return although they are not listed.
    unlisted: Vec<Obstacle>,
    known_members: u32,
    last_leave: u64,
}

impl View {
    fn read(stack: &Stack, now: Wall) -> View {
        let members = publication::members(stack);
        let listed: BTreeSet<PeerId> = members.iter().map(|(member, _)| member.id()).collect();
        let history: Vec<_> = stack.history().log().iter().cloned().collect();
        let left = recently_left(&history, now).into_iter().map(|name| (name, Reason::Left));
        // A member that died too long ago to be listed may still run behind a partition.
        let missing = stack.swim().missing().iter().map(|member| (member.name(), Reason::Dead));
        let unlisted = left
            .chain(missing)
            .filter(|(name, _)| !listed.contains(&PeerId::named(name)))
            .map(|(name, reason)| obstacle(name, reason, None))
            .collect();
        let last_leave = last_leave(&history);
        View { members, unlisted, known_members: known_members(stack), last_leave }
    }

    /// Judges each member. Removes the answers that are worth asking for again.
    fn assess(&self, answers: &mut BTreeMap<PeerId, Answer>) -> Survey {
        let mut survey = Survey { obstacles: self.unlisted.clone(), ..Survey::default() };
        let mut retired = BTreeSet::new();
        for (member, published) in &self.members {
            let answer = if member.is_live() { answers.get(&member.id()) } else { None };
            let reply = answer.cloned().and_then(Result::ok);
            if let Some(reason) = self.judge(member, published, answer) {
                survey.obstacles.push(obstacle(member.name(), reason, reply.as_ref()));
                let is_worth_asking = match reason {
                    Reason::Unresponsive | Reason::UnknownMembers => true,
                    // It has taken part before, and may be restarting.
                    Reason::Unsupported => published.status.is_some(),
                    _ => false,
                };
                if is_worth_asking {
                    answers.remove(&member.id());
                }
                survey.is_unsettled |= is_worth_asking || reason == Reason::Suspect;
            }
            if let Some(reply) = reply {
                survey.retired.extend(reply.retired.into_iter().filter(|id| retired.insert(*id)));
                survey.statuses.push(reply.status);
                survey.members.push(member.clone());
            }
        }
        survey
    }

    fn judge(
        &self,
        member: &Member,
        published: &Published,
        answer: Option<&Answer>,
    ) -> Option<Reason> {
        let is_permissive = published.status.as_ref().is_some_and(|status| status.is_permissive);
        match (member.status, answer) {
            // An agent also leaves when it is stopped for a restart.
            (Liveness::Left, _) => Some(Reason::Left),
            (Liveness::Dead, _) => Some(Reason::Dead),
            (Liveness::Suspect, _) => Some(Reason::Suspect),
            (_, Some(Ok(reply))) if reply.error.is_some() => Some(Reason::NotStored),
            (_, Some(Ok(reply))) => {
                let knows_more =
                    reply.members > self.known_members || reply.last_leave > self.last_leave;
                knows_more.then_some(Reason::UnknownMembers)
            }
            (_, Some(Err(_))) if is_permissive => Some(Reason::Permissive),
            (_, Some(Err(NoReply::Refused))) => Some(Reason::Unsupported),
            // It publishes no status, so it has not opted in, even if its refusal was lost.
            (_, Some(Err(_))) if published.has_state && published.status.is_none() => {
                Some(Reason::Unsupported)
            }
            _ => Some(Reason::Unresponsive),
        }
    }
}
