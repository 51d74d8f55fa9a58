//! Gathers the evidence for the [admission](crate::admission) of a database that a node has brought
//! along.

use super::Lineage;
use crate::admission::{Admission, Evidence, Standing};
use crate::replicas::Role;
use crate::{Awaiting, Links, Store};
use bruit_proto::mutant;

/// What a node had before it joined a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Joined {
    /// A vacant database, which it must set aside.
    Vacant,
    /// A database that this process has created, and that is no longer up to date.
    Provisional,
    /// Any other database of which it was the only member.
    Alone,
}

impl Lineage {
    /// Handles the join of a cluster. Returns `None` if that does not affect the database.
    pub(crate) fn on_joined(&mut self, store: &mut Store) -> Option<Joined> {
        let admission = store.admission();
        let was_alone = admission.standing == Standing::Alone;
        let was_provisional = std::mem::take(&mut self.provisional);
        if !was_alone && !was_provisional {
            return None;
        }
        if was_alone {
            store.saver_mut().set_admission(Admission { standing: Standing::Joining, ..admission });
        }
        if store.is_vacant() && store.state().is_readable() {
            self.has_joined = true;
            return Some(Joined::Vacant);
        }
        Some(if was_provisional { Joined::Provisional } else { Joined::Alone })
    }

    pub(crate) fn advance_admission(&self, store: &mut Store, links: &mut Links) {
        // The peers of a database that this node has yet to follow no longer count as conflicting.
        if !store.is_admission_open()
            || (self.is_changing_database(links) && !mutant("stray node is ready during its merge"))
        {
            return;
        }
        let outlook = links.replicas().outlook();
        let mut evidence = Evidence {
            is_member: !outlook.joining,
            has_members: outlook.members > 0 || links.replicas().len() > 0,
            has_reply: links.replicas().len() > 0,
            has_all_replies: knows_all_databases(links),
            has_failed_members: outlook.failed_members,
            merged: store.merged(),
            ..Evidence::default()
        };
        for role in links.replicas().roles() {
            match role {
                Role::Replica { .. } => evidence.has_replica = true,
                Role::Conflicting { database, .. } if database == store.id() => {}
                Role::Conflicting { database, readable: true } => {
                    evidence.other_offered = Some(database)
                }
                Role::Conflicting { database, readable: false } => evidence.other = Some(database),
                Role::New | Role::Empty { .. } | Role::Unsettled | Role::UnknownGeneration => {}
            }
        }
        evidence.other = evidence.other_offered.or(evidence.other);
        let old = store.admission();
        let mut new = old.next(evidence);
        // The database stays the identity of its cluster even if it loses all values.
        if self.is_manual && !new.is_pending() && !store.is_vacant() {
            new = Admission::shared(store.me());
        }
        store.saver_mut().set_admission(new);
        if old.is_pending() && old.standing != new.standing {
            links.announce_change();
        }
    }
}

/// Returns `true` if the local database has been compared with those of all live members. A
/// purged one cannot be until a member has reported its generation.
fn knows_all_databases(links: &Links) -> bool {
    links.replicas().knows_all_members()
        && (links.outdated_peers().next().is_none() || mutant("purged stray is admitted early"))
}

/// Returns what keeps a readable database from counting as that of the cluster.
pub(crate) fn admission_obstacle(store: &Store, links: &Links) -> Option<Awaiting> {
    if !store.state().is_readable()
        || !store.admission().blocks_readiness()
        || mutant("joiner with a stray database is ready")
    {
        None
    } else if links.conflicting_peers().next().is_some() {
        Some(Awaiting::Merge)
    } else if knows_all_databases(links) {
        Some(Awaiting::FailedMembers)
    } else {
        Some(Awaiting::Members)
    }
}
