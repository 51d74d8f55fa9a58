//! Merges the views of several nodes, and finds their differences at one moment.

use crate::report::{Kind, NamedMember};
use crate::view::{CassandraDetails, Details, Member, Status, UserEvent, View};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The number of user events in a report.
const MAX_EVENTS: usize = 64;

/// Each value, with the nodes that have it.
pub(crate) type Values = BTreeMap<String, Vec<String>>;

/// What the nodes have in common, and where they differ.
#[derive(Default)]
pub(crate) struct Comparison {
    pub(crate) members: Vec<NamedMember>,
    pub(crate) events: Vec<UserEvent>,
    pub(crate) differences: Vec<Difference>,
    /// The addresses of the members that any node reports as failed, and none as left.
    pub(crate) reported_failed: BTreeSet<SocketAddr>,
    /// Whether any view has a member whose status is not known yet. That view may come to differ
    /// from the others.
    pub(crate) has_pending: bool,
}

/// A difference that may still be resolved by gossip.
pub(crate) struct Difference {
    pub(crate) kind: Kind,
    pub(crate) member: Option<String>,
    pub(crate) values: Values,
}

/// What each node knows about one member.
struct Records<'a>(Vec<(SocketAddr, Option<&'a Member>)>);

pub(crate) fn compare(views: &[(SocketAddr, &View)]) -> Comparison {
    let mut comparison = Comparison::default();
    let names: BTreeSet<&String> = views.iter().flat_map(|(_, view)| view.members.keys()).collect();
    for name in names {
        let records =
            Records(views.iter().map(|(node, view)| (*node, view.members.get(name))).collect());
        let found = records.differences().map(|(kind, values)| Difference {
            kind,
            member: Some(name.clone()),
            values,
        });
        comparison.differences.extend(found);
        let Some(member) = records.best() else { continue };
        let is_reported = |status| records.known().any(|member| member.status == status);
        if is_reported(Status::Failed) && !is_reported(Status::Left) {
            comparison.reported_failed.extend(member.address);
        }
        comparison.has_pending |= is_reported(Status::Pending);
        comparison.members.push(NamedMember { name: name.clone(), member });
    }
    let schemas = schemas(&comparison.members);
    comparison.differences.extend(schemas.map(|values| Difference {
        kind: Kind::Schema,
        member: None,
        values,
    }));
    let events: BTreeSet<&UserEvent> = views.iter().flat_map(|(_, view)| &view.events).collect();
    comparison.events =
        events.iter().skip(events.len().saturating_sub(MAX_EVENTS)).copied().cloned().collect();
    comparison
}

impl Records<'_> {
    fn known(&self) -> impl Iterator<Item = &Member> + Clone {
        self.0.iter().filter_map(|(_, member)| *member)
    }

    /// Returns the record with the newest heartbeat, and among those the one with the most common
    /// status.
    fn best(&self) -> Option<Member> {
        let votes = |status| {
            self.known().filter(|other| status != Status::Pending && other.status == status).count()
        };
        let newest = self
            .known()
            .max_by_key(|member| (version(member), votes(member.status), Reverse(member.status)))?;
        Some(Member {
            address: newest.address.or_else(|| self.known().find_map(|member| member.address)),
            ..newest.clone()
        })
    }

    fn differences(&self) -> impl Iterator<Item = (Kind, Values)> {
        let all = [
            (Kind::Status, self.status()),
            (Kind::Presence, self.presence()),
            (Kind::Tags, self.tags()),
            (Kind::State, self.group(|member| cassandra(member?)?.state.as_ref(), String::clone)),
            (
                Kind::Generation,
                self.group(
                    |member| Some(cassandra(member?)?.generation),
                    |number| number.to_string(),
                ),
            ),
        ];
        all.into_iter().filter_map(|(kind, values)| Some((kind, values?)))
    }

    fn status(&self) -> Option<Values> {
        // Phi convicts at a different time in each view. Views that end at the same heartbeat have
        // the same evidence.
        let first = self.known().next().and_then(version);
        if first.is_some() && self.known().all(|member| version(member) == first) {
            return None;
        }
        let decided = |member: Option<&Member>| match member?.status {
            Status::Pending => None,
            // A suspicion is resolved by the protocol either way.
            Status::Suspect => Some(Status::Alive),
            status => Some(status),
        };
        self.group(decided, String::from)
    }

    fn presence(&self) -> Option<Values> {
        // Serf does not tell new nodes about departed members, and each node forgets them in its
        // own time.
        if self
            .known()
            .all(|member| matches!(member.details, Details::Serf(_)) && !member.status.is_running())
        {
            return None;
        }
        self.group(
            |member| Some(member.is_some()),
            |is_known| if is_known { "known" } else { "unknown" }.into(),
        )
    }

    fn tags(&self) -> Option<Values> {
        let text = |tags: &BTreeMap<String, String>| {
            tags.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join(",")
        };
        self.group(
            |member| match &member.filter(|member| member.status.is_running())?.details {
                Details::Serf(details) => Some(&details.tags),
                Details::Cassandra(_) => None,
            },
            text,
        )
    }

    /// Groups the nodes by `value`, if it differs between those that have one.
    fn group<'a, V: Ord>(
        &'a self,
        value: impl Fn(Option<&'a Member>) -> Option<V>,
        text: impl Fn(V) -> String,
    ) -> Option<Values> {
        group(self.0.iter().filter_map(|(node, member)| Some((value(*member)?, node))), text)
    }
}

/// Groups the running endpoints by their schema version, if they have more than one.
fn schemas(members: &[NamedMember]) -> Option<Values> {
    let running = members.iter().filter(|named| named.member.status.is_running());
    group(
        running.filter_map(|named| Some((cassandra(&named.member)?.schema.as_ref()?, &named.name))),
        String::clone,
    )
}

fn group<V: Ord>(
    pairs: impl Iterator<Item = (V, impl ToString)> + Clone,
    text: impl Fn(V) -> String,
) -> Option<Values> {
    // Nodes usually agree, which needs no allocation.
    let mut values = pairs.clone().map(|(value, _)| value);
    let first = values.next()?;
    if values.all(|value| value == first) {
        return None;
    }
    let mut groups = Values::new();
    for (value, holder) in pairs {
        groups.entry(text(value)).or_default().push(holder.to_string());
    }
    Some(groups)
}

fn cassandra(member: &Member) -> Option<&CassandraDetails> {
    match &member.details {
        Details::Cassandra(details) => Some(details),
        Details::Serf(_) => None,
    }
}

/// Returns the generation and heartbeat of a Cassandra endpoint.
fn version(member: &Member) -> Option<(i32, i32)> {
    cassandra(member).map(|details| (details.generation, details.heartbeat))
}
