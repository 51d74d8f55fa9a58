//! Decides what a peer's database means for the local one.
//!
//! A young database merges into an established one automatically, and the latter keeps all its
//! entries. Each node of the younger database holds its entries back, bootstraps like a new node,
//! and then adds the keys that the established database lacks. The nodes need no coordination, so
//! one that was down merges in the same way when it returns.

use super::Lineage;
use crate::generation::Part;
use crate::kv::TICK;
use crate::meeting::{Decision, Join, Meeting};
use crate::origin::Claim;
use crate::replicas::Role;
use crate::{Generation, Links, Origin, Store, SyncState};
use bruit_proto::{PeerId, Time, mutant};

/// What a handshake shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// Nothing new.
    Unchanged,
    /// The peer has the local database.
    Replica,
    /// The peer is no replica, and has this role.
    Other(Role),
    /// This node must switch to the peer's database. It keeps its data, unless that `yields`.
    Adopt { yields: bool },
}

impl Lineage {
    /// Decides what the handshake of `peer` shows.
    pub(crate) fn classify(
        &mut self,
        store: &mut Store,
        links: &mut Links,
        now: Time,
        peer: PeerId,
        theirs: &Origin,
    ) -> Finding {
        let is_new = !store.has_database();
        let is_foreign = self.cluster.is_some_and(|id| !theirs.includes(id));
        let is_discovering = store.state() == SyncState::Discovering;
        Finding::Other(match theirs.claim() {
            Claim::NoDatabase { is_declining: true, .. } if links.replicas().is_active(peer) => {
                return Finding::Unchanged;
            }
            Claim::NoDatabase { is_declining: false, data_exists: false, .. } => Role::New,
            Claim::NoDatabase { .. } => Role::Unsettled,
            // Without a replica, the node neither copies a side nor relays writes between them.
            Claim::Database if links.is_between_sides() => Role::Unsettled,
            Claim::Database if is_new && is_foreign => Role::Unsettled,
            Claim::Database if is_new && (theirs.filled || (theirs.whole && !is_discovering)) => {
                return Finding::Adopt { yields: false };
            }
            Claim::Database if is_new && theirs.whole => {
                links.on_offer(now, theirs);
                Role::Empty { database: theirs.id }
            }
            Claim::Database if is_new => Role::Unsettled,
            Claim::Database => return self.meet(store, links, now, peer, theirs),
        })
    }

    /// Returns the [decision](Meeting::decide) about a peer's database. `mine` is the local one.
    fn decide(
        &self,
        store: &Store,
        links: &Links,
        now: Time,
        peer: PeerId,
        mine: &Origin,
        theirs: &Origin,
    ) -> Decision {
        let unpurged = Generation::default();
        let generation = links.generations().get(&peer).map(|known| &known.progress.generation);
        // Each adoption is announced to all contacts, so nodes that follow each other in a cycle
        // would do nothing else.
        let has_just_adopted = self.adopted_at.is_some_and(|at| now.since(at) < TICK);
        let meeting = Meeting {
            mine: Part { origin: mine, generation: store.generation() },
            theirs: Part { origin: theirs, generation: generation.unwrap_or(&unpurged) },
            admission: store.admission(),
            has_data: store.has_data(),
            has_diverged: links.divergence(store, now).has_diverged_from(peer),
            is_pinned: self.is_manual,
            merge_request: self.merge_request.as_ref(),
            is_busy: has_just_adopted || store.is_following(),
        };
        meeting.decide()
    }

    /// Carries out that decision, as far as it concerns only the store and the links.
    fn meet(
        &mut self,
        store: &mut Store,
        links: &mut Links,
        now: Time,
        peer: PeerId,
        theirs: &Origin,
    ) -> Finding {
        let mine = store.own_origin(now);
        let conflicting = Role::Conflicting { database: theirs.id, readable: theirs.whole };
        let decision = self.decide(store, links, now, peer, &mine, theirs);
        let is_explicit_merge = match decision {
            Decision::Same => theirs.has_explicit_merge_unknown_to(&mine),
            Decision::Adopt { yields } | Decision::Merge { yields } => !yields && store.has_data(),
            Decision::Follow(_) => !store.is_following(),
            _ => false,
        };
        if is_explicit_merge && !mutant("explicit merge saves nothing") {
            store.begin_explicit_merge();
            store.saver_mut().save_metadata();
        }
        match decision {
            Decision::Same => {
                detect_newcomer(store, links, peer, &mine, theirs);
                store.learn_merged(theirs);
                Finding::Replica
            }
            Decision::Adopt { yields } => Finding::Adopt { yields },
            Decision::Merge { yields } => {
                self.merge_request = None;
                Finding::Adopt { yields }
            }
            Decision::Follow(join) => {
                links.set_join(peer, join);
                Finding::Other(if join == Join::Unite { conflicting } else { Role::Unsettled })
            }
            Decision::Defer => Finding::Other(Role::Unsettled),
            Decision::Lead | Decision::Absorb => {
                if decision == Decision::Absorb {
                    store.absorb(theirs);
                    links.announce_change();
                }
                if theirs.yields_to(store.origin()) {
                    store.add_newcomer(peer);
                }
                Finding::Other(Role::Unsettled)
            }
            Decision::Conflict => Finding::Other(conflicting),
        }
    }

    /// Switches to another database.
    pub(crate) fn set_origin(
        &mut self,
        store: &mut Store,
        links: &mut Links,
        now: Time,
        to: Origin,
    ) {
        store.set_origin(now, to);
        links.on_database_changed(store);
        self.adopted_at = Some(now);
        self.provisional = false;
    }

    /// Handles a peer that has the local database, which is then no longer provisional.
    pub(crate) fn on_replica(&mut self) {
        self.provisional = false;
    }
}

/// Notes a peer that has just switched to this database from a younger one. It adds the keys
/// that its donor lacked, and a local value that one of them overwrites is recorded as lost.
fn detect_newcomer(store: &mut Store, links: &Links, peer: PeerId, mine: &Origin, theirs: &Origin) {
    let is_newcomer = match links.replicas().role(peer) {
        Some(Role::Unsettled) => store.table().displaced.is_newcomer(peer),
        // The peer may have switched on the first handshake, without ever reporting its own
        // database.
        None | Some(Role::New) => {
            let is_operator_merging = links.conflicting_peers().next().is_some();
            store.state() == SyncState::Synced
                && !is_operator_merging
                && theirs.merged.iter().any(|id| !mine.merged.contains(id))
        }
        _ => false,
    };
    if is_newcomer {
        store.add_newcomer(peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Node, database};

    #[test]
    fn what_a_handshake_shows() {
        let empty = Origin { filled: false, ..database(20) };
        let conflicting = Role::Conflicting { database: 20, readable: true };
        for (is_new, theirs, expected) in [
            (true, Origin::NONE, Finding::Other(Role::New)),
            (true, empty, Finding::Other(Role::Empty { database: 20 })),
            (true, database(20), Finding::Adopt { yields: false }),
            (false, database(10), Finding::Replica),
            (false, database(20), Finding::Other(conflicting)),
        ] {
            let mut node = if is_new { Node::new(&[2]) } else { Node::synced(&[]) };
            node.put("a", 1, None);
            let Node { store, links, now, .. } = &mut node;
            assert_eq!(
                Lineage::default().classify(store, links, *now, PeerId(2), &theirs),
                expected
            );
        }
    }
}
