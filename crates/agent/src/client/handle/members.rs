//! The member list as a handler last saw it. Member events are the differences from it, so a
//! restarted agent that finds the same members again causes none.

use crate::cli::MemberEvent;
use bruit_api::membership::{Member, MemberStatus};
use bruit_api::tags::Tags;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    /// Alive or suspect.
    Live,
    Failed,
    Left,
}

/// What a handler sees of a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) name: String,
    status: Status,
    /// The first advertised address, without its port.
    pub(super) ip: String,
    pub(super) tags: Tags,
}

impl From<Member> for Entry {
    fn from(member: Member) -> Entry {
        let status = match member.status {
            MemberStatus::Dead => Status::Failed,
            MemberStatus::Left => Status::Left,
            _ => Status::Live,
        };
        let address =
            member.addresses.first().and_then(|address| address.parse::<SocketAddr>().ok());
        let ip = address.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default();
        Entry { name: member.name, status, ip, tags: member.tags }
    }
}

/// The agent's member list. It shows what the event stream does not: changes during a gap, the
/// agent's own tags, and removals.
pub(super) struct Snapshot {
    pub(super) members: BTreeMap<String, Entry>,
    /// The members about which the stream may have newer information.
    pub(super) outdated: BTreeSet<String>,
    /// Whether the agent has had time to contact the members that it restored from disk, which it
    /// lists as dead until then.
    pub(super) is_settled: bool,
    /// Whether a live member can no longer be missing merely because a restarted agent has not
    /// found it yet.
    pub(super) is_complete: bool,
}

/// The members that a handler has seen, by name. It is bounded by the agent's member list, because
/// removals are mirrored.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct View(BTreeMap<String, Entry>);

impl View {
    /// Returns the event that `entry` amounts to, if any.
    pub(super) fn event(&self, entry: &Entry) -> Option<MemberEvent> {
        let known = self.0.get(&entry.name);
        match (known.map(|known| known.status), entry.status) {
            (Some(Status::Live), Status::Live) => {
                (known != Some(entry)).then_some(MemberEvent::Update)
            }
            (_, Status::Live) => Some(MemberEvent::Join),
            (None | Some(Status::Live), Status::Failed) => Some(MemberEvent::Failed),
            (None | Some(Status::Live | Status::Failed), Status::Left) => Some(MemberEvent::Leave),
            (Some(Status::Failed | Status::Left), Status::Failed)
            | (Some(Status::Left), Status::Left) => None,
        }
    }

    pub(super) fn apply(&mut self, event: MemberEvent, entry: &Entry) {
        if event == MemberEvent::Reap {
            self.0.remove(&entry.name);
        } else {
            self.0.insert(entry.name.clone(), entry.clone());
        }
    }

    /// Adds the unknown members that are already gone, which causes no event.
    pub(super) fn add_departed(&mut self, snapshot: &Snapshot) {
        for entry in snapshot.members.values().filter(|entry| entry.status != Status::Live) {
            if !snapshot.outdated.contains(&entry.name) {
                self.0.entry(entry.name.clone()).or_insert_with(|| entry.clone());
            }
        }
    }

    /// Returns the members for which `snapshot` amounts to `event`. A live member that is missing
    /// fails, and is then reaped.
    pub(super) fn differences(&self, snapshot: &Snapshot, event: MemberEvent) -> Vec<Entry> {
        if !snapshot.is_settled && matches!(event, MemberEvent::Failed | MemberEvent::Reap) {
            return Vec::new();
        }
        let listed =
            snapshot.members.values().filter(|entry| self.event(entry) == Some(event)).cloned();
        let is_missing = |known: &Entry| !snapshot.members.contains_key(&known.name);
        let missing =
            self.0.values().filter(|known| is_missing(known)).filter_map(|known| {
                match (known.status, event) {
                    (Status::Live, MemberEvent::Failed) if snapshot.is_complete => {
                        Some(Entry { status: Status::Failed, ..known.clone() })
                    }
                    (Status::Failed | Status::Left, MemberEvent::Reap) => Some(known.clone()),
                    _ => None,
                }
            });
        listed.chain(missing).filter(|entry| !snapshot.outdated.contains(&entry.name)).collect()
    }
}
