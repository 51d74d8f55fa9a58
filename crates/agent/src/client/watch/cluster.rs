//! Snapshots of the member list, of the ring and of a service.

use super::session::{Session, unavailable};
use super::{COALESCE_INTERVAL, Publisher, REFRESH_INTERVAL};
use crate::cli::ServiceSelection;
use crate::client::follow::ProcessId;
use crate::client::http::{EventStream, escape};
use crate::client::service;
use crate::client::{AGENT_STOPPED, Failure, HEALTH_PATH, members};
use bruit::Filter;
use bruit_api::activity::ActivityKind;
use bruit_api::health::Health;
use bruit_api::kv::ReplicaStatus;
use bruit_api::membership::{Member, MemberCounts, MemberStatus};
use bruit_api::process::Info;
use bruit_api::ring::Ring;
use bruit_api::service::{Instance, Instances};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

pub(super) struct Source<'a> {
    subject: Subject<'a>,
    filter: Filter,
    /// The cluster at the last snapshot, if the agent had a live peer.
    earlier: Option<EarlierCluster>,
    /// The live members, once this session has listed them. Its events keep them up to date.
    live: Option<BTreeSet<String>>,
    /// The version of the service's last listing.
    version: String,
    /// The last member list, until an event changes it.
    listed: Option<Box<Listed>>,
}

/// A member list, with the evidence of the changes that no event reports: those of the agent's own
/// record, and the removal of a member that has left or died.
struct Listed {
    members: Vec<Member>,
    evidence: (Value, MemberCounts),
}

struct EarlierCluster {
    process: ProcessId,
    live: BTreeSet<String>,
    /// Whether a later process of the agent has been seen alone.
    was_forgotten: bool,
    /// When that process was first seen with a peer.
    found_at: Option<Instant>,
}

/// How long an agent that was alone may take to learn the other members from the first that finds
/// it.
const REUNION_TIME: Duration = Duration::from_secs(5);

impl EarlierCluster {
    /// Returns whether a later process of the agent, which lists `members`, has yet to find this
    /// cluster.
    fn is_missing_from(&mut self, members: &[Member]) -> bool {
        if members.len() == 1 {
            self.was_forgotten = true;
            self.found_at = None;
            return true;
        }
        let has_all =
            self.live.iter().all(|name| members.iter().any(|member| member.name == *name));
        self.was_forgotten
            && !has_all
            && self.found_at.get_or_insert_with(Instant::now).elapsed() < REUNION_TIME
    }
}

enum Subject<'a> {
    Members { status: Option<&'a str> },
    Ring,
    Service(&'a str, &'a ServiceSelection),
}

impl<'a> Source<'a> {
    fn new(subject: Subject<'a>, filter: Filter) -> Source<'a> {
        Source { subject, filter, earlier: None, live: None, version: String::new(), listed: None }
    }

    pub(super) fn members(filter: Filter, status: Option<&'a str>) -> Source<'a> {
        Source::new(Subject::Members { status }, filter)
    }

    pub(super) fn ring(filter: Filter) -> Source<'a> {
        Source::new(Subject::Ring, filter)
    }

    pub(super) fn service(name: &'a str, selection: &'a ServiceSelection) -> Source<'a> {
        Source::new(Subject::Service(name, selection), Filter::all())
    }

    /// Publishes snapshots for as long as the agent can be relied on.
    pub(super) async fn follow(
        &mut self,
        session: &Session<'_>,
        publisher: &mut Publisher,
    ) -> Result<Infallible, Failure> {
        // The stream is opened first, so that no change falls between a read and the stream.
        let mut events = session.stream("/v1/stream").await?;
        self.live = None;
        self.version = "none".into();
        self.listed = None;
        loop {
            if let Some(snapshot) = self.read(session).await? {
                publisher.publish(&snapshot);
            }
            self.await_change(&mut events).await?;
        }
    }

    /// Returns `None` if the last snapshot is known to be current.
    async fn read(&mut self, session: &Session<'_>) -> Result<Option<Value>, Failure> {
        if let Subject::Service(name, selection) = self.subject {
            return self
                .read_service(
                    session,
                    &service::listing(Some(name), selection, Some("healthy=true")),
                )
                .await;
        }
        // The agent may become synced, or cease to be, while the data is read. So it is checked
        // before and after.
        check_synced(&session.get(HEALTH_PATH).await?)?;
        let mut members = self.list_members(session).await?;
        let ring: Option<Ring> = if let Subject::Ring = self.subject {
            Some(session.get("/v1/ring").await?)
        } else {
            None
        };
        check_synced(&session.get(HEALTH_PATH).await?)?;
        self.check_same_cluster(session, &members).await?;
        session.verify().await?;
        self.remember_cluster(session);

        // Most suspicions are refuted within a second, which is no reason to reconfigure anything.
        for suspect in members.iter_mut().filter(|member| member.status == MemberStatus::Suspect) {
            suspect.status = MemberStatus::Alive;
        }
        members.retain(|member| members::matches(&self.filter, member));
        if let Subject::Members { status: Some(status) } = self.subject {
            members.retain(|member| member.status.as_str() == status);
        }
        Ok(Some(match ring {
            Some(ring) => describe_ring(&ring, &members)?,
            None => describe_members(&members),
        }))
    }

    /// Downloads the member list only if it may have changed.
    async fn list_members(&mut self, session: &Session<'_>) -> Result<Vec<Member>, Failure> {
        let info: Info = session.get("/v1/info").await?;
        let own: Member = session.get(&format!("/v1/members/{}", escape(&info.name))).await?;
        let evidence = (describe_members(&[own]), info.members);
        let members = match self.listed.take() {
            Some(listed) if listed.evidence == evidence => listed.members,
            _ => session.get("/v1/members").await?,
        };
        self.listed = Some(Box::new(Listed { members: members.clone(), evidence }));
        Ok(members)
    }

    /// Downloads the instances only if they have changed.
    async fn list_instances(
        &mut self,
        session: &Session<'_>,
        path: &str,
    ) -> Result<Instances, Failure> {
        let listing: Instances = session.get(&format!("{path}&since={}", self.version)).await?;
        self.version = listing.version.clone().unwrap_or_default();
        Ok(listing)
    }

    /// The agent itself refuses the request until it is synced.
    async fn read_service(
        &mut self,
        session: &Session<'_>,
        path: &str,
    ) -> Result<Option<Value>, Failure> {
        let members: Option<Vec<Member>> =
            if self.live.is_none() { Some(session.get("/v1/members").await?) } else { None };
        let listing = self.list_instances(session, path).await?;
        if let Some(members) = &members {
            self.check_same_cluster(session, members).await?;
        }
        if members.is_some() || !listing.unchanged {
            session.verify().await?;
        }
        self.remember_cluster(session);
        if listing.unchanged {
            return Ok(None);
        }
        let describe =
            |Instance {
                 node, id, address, addresses, port, weight, tags, tag_list, meta, ..
             }| {
                let mut fields = json!({
                    "node": node,
                    "id": id,
                    "address": address,
                    "addresses": addresses,
                    "port": port,
                    "weight": weight,
                    "tags": tags,
                    "meta": meta,
                });
                if !tag_list.is_empty() {
                    fields["tag_list"] = json!(tag_list);
                }
                fields
            };
        Ok(Some(listing.instances.into_iter().map(describe).collect()))
    }

    /// Rejects the view of an agent that has started a new cluster by itself. It could not tell the
    /// loss of its disk from a first start, but this watch has seen its peers.
    async fn check_same_cluster(
        &mut self,
        session: &Session<'_>,
        members: &[Member],
    ) -> Result<(), Failure> {
        let earlier = self.earlier.as_mut().filter(|earlier| earlier.process != session.process);
        let has_forgotten = earlier.is_some_and(|earlier| earlier.is_missing_from(members));
        if has_forgotten && !session.get::<ReplicaStatus>("/v1/database").await?.accepted {
            return Err(unavailable(
                "the agent has restarted and has not found the other members yet; if they are \
                 gone for good, restart this watch",
            ));
        }
        let live = members
            .iter()
            .filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect));
        self.live = Some(live.map(|member| member.name.clone()).collect());
        Ok(())
    }

    /// Notes the cluster of a snapshot, for comparison with a later process of the agent.
    fn remember_cluster(&mut self, session: &Session<'_>) {
        self.earlier = self.live.clone().filter(|live| live.len() > 1).map(|live| EarlierCluster {
            process: session.process,
            live,
            was_forgotten: false,
            found_at: None,
        });
    }

    /// Returns shortly after an event that may change the snapshot, or after [`REFRESH_INTERVAL`].
    async fn await_change(&mut self, events: &mut EventStream) -> Result<(), Failure> {
        let mut deadline = Instant::now() + REFRESH_INTERVAL;
        while Instant::now() < deadline
            && let Ok(event) = timeout_at(deadline, events.next()).await
        {
            let event = event?.ok_or_else(|| unavailable(AGENT_STOPPED))?;
            self.track_members(&event);
            if self.is_affected_by(&event) {
                deadline = deadline.min(Instant::now() + COALESCE_INTERVAL);
            }
        }
        Ok(())
    }

    fn track_members(&mut self, event: &Value) {
        let kind = ActivityKind::from(event["kind"].as_str().unwrap_or_default());
        if !event["member"].is_null() || kind == ActivityKind::Lagged {
            self.listed = None;
        }
        let Some(live) = &mut self.live else { return };
        match (kind, event["member"]["name"].as_str()) {
            (ActivityKind::Up, Some(name)) => _ = live.insert(name.into()),
            (ActivityKind::Dead | ActivityKind::Left, Some(name)) => _ = live.remove(name),
            (ActivityKind::Lagged, _) => self.live = None,
            _ => {}
        }
    }

    fn is_affected_by(&self, event: &Value) -> bool {
        use ActivityKind::{Changed, Dead, Isolated, Lagged, Left, State, StateRemoved, Up};
        match (ActivityKind::from(event["kind"].as_str().unwrap_or_default()), &self.subject) {
            (Up | Dead | Left | Changed | Isolated | Lagged, _)
            | (State | StateRemoved, Subject::Ring) => true,
            (State | StateRemoved, Subject::Service(name, _)) => {
                // The key of an instance with an id does not name its service.
                event["key"]
                    .as_str()
                    .and_then(|key| key.strip_prefix('@'))
                    .is_some_and(|key| key == *name || key.starts_with(':'))
            }
            _ => false,
        }
    }
}

fn check_synced(health: &Health) -> Result<(), Failure> {
    if health.synced {
        return Ok(());
    }
    let cause =
        ["running", "joined", "connected"].iter().find_map(|check| health.problems.get(*check));
    let cause = cause.map_or("no other member has confirmed it yet", String::as_str);
    Err(unavailable(format!("the agent's member list is not synced: {cause}")))
}

/// Leaves out the fields that change although nothing has happened to a member: its incarnation and
/// the age of its status.
fn describe_members(members: &[Member]) -> Value {
    let describe = |m: &Member| {
        json!({
            "name": m.name,
            "status": m.status,
            "addresses": m.addresses,
            "tags": m.tags,
        })
    };
    members.iter().map(describe).collect()
}

/// Describes the ring and those of its members that are `selected`.
fn describe_ring(ring: &Ring, selected: &[Member]) -> Result<Value, Failure> {
    if !ring.synced {
        return Err(unavailable(
            "the agent has not received the ring status of the other members yet",
        ));
    }
    let selected: BTreeMap<&str, &Member> =
        selected.iter().map(|member| (member.name.as_str(), member)).collect();
    let members = ring.members.iter().filter_map(|owner| {
        let Member { name, addresses, tags, .. } = selected.get(owner.name.as_str())?;
        Some(json!({
            "name": name,
            "standing": owner.standing,
            "slots": owner.slots,
            "held": owner.held,
            "addresses": addresses,
            "tags": tags,
        }))
    });
    Ok(json!({
        "version": ring.version,
        "slots": ring.slots,
        "members": members.collect::<Vec<_>>(),
    }))
}
