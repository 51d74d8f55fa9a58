//! Records the status changes of members and instances, and lists them.

use super::change_log::ChangeLog;
use super::status_of;
use super::vanished::{Removal, Vanished};
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use bruit::service::{Instance, Services};
use bruit::{Event, PeerId};
use bruit_api::dashboard::{ChangeQuery, ChangeStatus, RecentChanges, StatusChange};
use bruit_dashboard::unix_ms;
use bruit_http::Query;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;
use tokio::task::coop::consume_budget;

#[derive(Default)]
pub(crate) struct Recorder(Mutex<Recorded>);

impl Recorder {
    pub(super) fn vanished(&self) -> Vec<Removal> {
        self.lock().vanished.list()
    }

    fn lock(&self) -> MutexGuard<'_, Recorded> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
struct Recorded {
    log: ChangeLog,
    vanished: Vanished,
    /// The session of each live member, which reveals a restart that was too quick to be suspected.
    sessions: BTreeMap<PeerId, u64>,
    has_lagged: bool,
}

impl Recorded {
    fn member_change(&mut self, local: &str, event: &Event) -> Option<StatusChange> {
        let (name, status, reason) = match event {
            Event::Up(member) => {
                self.sessions.insert(member.id(), member.record.session());
                (member.record.name(), ChangeStatus::Alive, None)
            }
            Event::Changed(member) => {
                let session = member.record.session();
                if self.sessions.insert(member.id(), session)? == session {
                    return None;
                }
                (member.record.name(), ChangeStatus::Alive, Some("it restarted"))
            }
            Event::Suspect { member, .. } => (member.record.name(), ChangeStatus::Suspect, None),
            Event::Refuted(member) => {
                (member.record.name(), ChangeStatus::Alive, Some("it refuted the suspicion"))
            }
            Event::Down(member) => {
                self.sessions.remove(&member.id());
                (member.record.name(), ChangeStatus::Dead, None)
            }
            Event::Left(member) => {
                self.sessions.remove(&member.id());
                (member.record.name(), ChangeStatus::Left, None)
            }
            Event::Isolated(true) => {
                (local, ChangeStatus::Isolated, Some("this agent lost all other members"))
            }
            Event::Isolated(false) => {
                (local, ChangeStatus::Alive, Some("this agent is no longer isolated"))
            }
            Event::Lagged(_) => {
                // A missed departure would leave its session behind for ever.
                self.sessions.clear();
                self.has_lagged = true;
                return None;
            }
            _ => return None,
        };
        Some(change(name, status, reason))
    }
}

pub(super) async fn list(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<ChangeQuery>,
) -> Json<RecentChanges> {
    let is_selected = |change: &&StatusChange| {
        query.node.as_ref().is_none_or(|node| *node == change.node)
            && query.service.as_ref().is_none_or(|wanted| {
                change.service.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(wanted))
            })
    };
    let limit = query.limit.unwrap_or(usize::MAX);
    let recorded = agent.state.recorder.lock();
    Json(RecentChanges {
        changes: recorded.log.newest_first().filter(is_selected).take(limit).cloned().collect(),
        dropped: recorded.log.dropped(),
        lagged: recorded.has_lagged,
    })
}

pub(super) fn spawn(agent: &Arc<Agent>) {
    let recorder = &agent.state.recorder;
    let start = change(agent.node.name(), ChangeStatus::Alive, Some("this agent started"));
    recorder.lock().log.add(start);
    tokio::spawn(follow_catalog(agent.node.services(), Arc::clone(agent)));
}

pub(super) fn on_event(agent: &Agent, event: &Event) {
    let mut recorded = agent.state.recorder.lock();
    if let Some(change) = recorded.member_change(agent.node.name(), event) {
        recorded.log.add(change);
    }
}

/// Compares each catalog with the one before it. The instances of the first are not changes.
async fn follow_catalog(mut services: Services, agent: Arc<Agent>) {
    let recorder = &agent.state.recorder;
    let mut last = services.catalog().ok();
    while services.changed().await.is_ok() {
        let Ok(catalog) = services.catalog() else { continue };
        let Some(earlier) = last.replace(catalog.clone()) else { continue };
        for (old, new) in catalog.changes_since(&earlier) {
            if let Some(new) = new {
                recorder.lock().vanished.on_listed(new);
            } else if let Some(old) = old {
                let has_expired =
                    old.node() == agent.node.name() && agent.state.registry.take_expired(old.id());
                recorder.lock().vanished.on_removed(old, has_expired, &catalog);
            }
            if let Some(change) = instance_change(old, new) {
                recorder.lock().log.add(change);
            }
            // A partition changes thousands of instances at once.
            consume_budget().await;
        }
    }
}

/// Returns `None` if the status and its reason are unchanged.
fn instance_change(old: Option<&Instance>, new: Option<&Instance>) -> Option<StatusChange> {
    let instance = new.or(old)?;
    let previous = old.map(status_of);
    let status = new.map_or(ChangeStatus::Removed, status_of);
    let reason = new.and_then(reason_of);
    if previous.as_ref() == Some(&status) && old.and_then(reason_of) == reason {
        return None;
    }
    Some(StatusChange {
        service: Some(instance.service().into()),
        id: Some(instance.id().into()),
        previous,
        ..change(instance.node(), status, reason)
    })
}

fn reason_of(instance: &Instance) -> Option<&str> {
    let service = instance.definition();
    match status_of(instance) {
        ChangeStatus::Passing => None,
        ChangeStatus::Dead => Some("the node is dead"),
        ChangeStatus::Draining => service.drain_reason().or(service.node_drain_reason()),
        _ => instance.reason(),
    }
}

fn change(node: &str, status: ChangeStatus, reason: Option<&str>) -> StatusChange {
    StatusChange {
        at_ms: unix_ms(SystemTime::now()),
        node: node.into(),
        status,
        reason: reason.map(Into::into),
        ..StatusChange::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn new_session_is_a_restart_and_another_update_is_no_change() {
        let start = async || {
            let node = bruit::Node::bind("127.0.0.1:0").name("b").start().await.unwrap();
            node.member("b").await.unwrap().unwrap()
        };
        let first = start().await;
        let second = start().await;
        let mut recorded = Recorded::default();
        recorded.member_change("a", &Event::Up(first.clone()));
        assert_eq!(recorded.member_change("a", &Event::Changed(first)), None);
        let restart = recorded.member_change("a", &Event::Changed(second.clone())).unwrap();
        assert_eq!(restart.reason.as_deref(), Some("it restarted"));
        recorded.member_change("a", &Event::Down(second));
        assert!(recorded.sessions.is_empty());
    }
}
