//! Ring snapshots and request routing.

use super::{Config, RingMember, RingStatus};
use bruit_proto::PeerId;
use bruit_ring::{Move, Ring, TooMany, slot};
use std::sync::Arc;

/// The maximum number of times a request is forwarded. While a change propagates, two nodes may
/// each consider the other the owner.
pub const MAX_FORWARDS: u16 = 2;
/// The maximum number of a key's owners that are tried for one request.
const MAX_OWNERS_TRIED: usize = 3;

/// An immutable snapshot of the ring as one node sees it. Take a new snapshot to observe later
/// changes.
#[derive(Clone, Debug)]
pub struct RingSnapshot {
    me: PeerId,
    /// The ring members, sorted by id.
    members: Vec<RingMember>,
    /// The most recent ring that differed from the current one.
    previous: Arc<Ring>,
    current: Result<Arc<Ring>, TooMany>,
    version: u64,
    /// The ring once all pending joins and leaves have completed, or `None` if there are none.
    planned: Option<Ring>,
}

/// The node that should handle a request for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// The local node.
    Here,
    /// Another member.
    To(RingMember),
}

/// A candidate for serving a request, as returned by [`RingSnapshot::hops`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The node to try.
    pub route: Route,
    /// The forward count that the request has on arrival at that node.
    pub forwards: u16,
}

/// The reason why no member owns any key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unowned {
    /// No member has the status `Ready`.
    #[error(
        "no member of the ring is ready ({joining} joining): a node owns keys once its status is \
         ready"
    )]
    NobodyReady {
        /// The number of members with the status `Joining`.
        joining: usize,
    },
    /// There are more members than slots.
    #[error("{0}")]
    TooMany(TooMany),
}

impl RingSnapshot {
    /// Returns a snapshot without members, for the node `me`.
    pub fn empty(me: PeerId) -> RingSnapshot {
        let empty = Arc::<Ring>::default();
        RingSnapshot {
            me,
            members: Vec::new(),
            previous: empty.clone(),
            current: Ok(empty),
            version: 0,
            planned: None,
        }
    }

    /// Computes the snapshot that follows this one for the given members. This takes a few
    /// milliseconds.
    #[must_use]
    pub fn next(&self, mut members: Vec<RingMember>, config: &Config) -> RingSnapshot {
        members.sort_by_key(|member| member.record.id());
        let last = self.current.as_ref().unwrap_or(&self.previous);
        let ring = |takes_part: fn(&RingMember) -> bool| {
            let included = members.iter().filter(|member| takes_part(member));
            last.next(
                included.map(|member| (member.record.id(), config.zone_of(member.record.tags()))),
            )
        };
        let current = ring(RingMember::owns).map(Arc::new);
        let settled = members.iter().all(|member| member.owns() == member.standing.stays());
        let planned = if settled { None } else { ring(|member| member.standing.stays()).ok() };
        let previous = Arc::clone(if current == self.current { &self.previous } else { last });
        RingSnapshot {
            me: self.me,
            members,
            previous,
            version: current.as_deref().map_or(0, Ring::hash),
            current,
            planned,
        }
    }

    /// Returns the [`Ring::hash`] of the current ring, or 0 if no member owns any slots.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the ring member with this id.
    pub fn get(&self, id: PeerId) -> Option<&RingMember> {
        self.members
            .binary_search_by_key(&id, |member| member.record.id())
            .ok()
            .map(|index| &self.members[index])
    }

    fn member(&self, id: PeerId) -> &RingMember {
        self.get(id).expect("every owner is a ring member")
    }

    fn route_to(&self, owner: PeerId) -> Route {
        if owner == self.me { Route::Here } else { Route::To(self.member(owner).clone()) }
    }

    /// Returns the ring members, sorted by id.
    pub fn members(&self) -> &[RingMember] {
        &self.members
    }

    /// Returns the current assignment of slots to members.
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member owns any slots.
    pub fn ring(&self) -> Result<&Ring, Unowned> {
        let ring = self.current.as_deref().map_err(|error| Unowned::TooMany(*error))?;
        if ring.is_empty() {
            Err(Unowned::NobodyReady {
                joining: self
                    .members
                    .iter()
                    .filter(|member| member.standing == RingStatus::Joining)
                    .count(),
            })
        } else {
            Ok(ring)
        }
    }

    /// Returns the route to the primary owner of `key`, even if that owner's slots are
    /// [held](RingMember::held).
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member owns any slots.
    pub fn route(&self, key: impl AsRef<[u8]>) -> Result<Route, Unowned> {
        let owner = self.ring()?.owner(slot(key)).expect("the ring is not empty");
        Ok(self.route_to(owner))
    }

    /// Returns the assignment of slots once all pending joins and leaves have completed.
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member will own any slots.
    pub fn planned_ring(&self) -> Result<&Ring, Unowned> {
        match &self.planned {
            Some(planned) if planned.is_empty() => Err(Unowned::NobodyReady { joining: 0 }),
            Some(planned) => Ok(planned),
            None => self.ring(),
        }
    }

    /// Returns the route to the member that will own `key` once all pending joins and leaves have
    /// completed.
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member will own any slots.
    pub fn planned_route(&self, key: impl AsRef<[u8]>) -> Result<Route, Unowned> {
        let owner = self.planned_ring()?.owner(slot(key)).expect("the ring is not empty");
        Ok(self.route_to(owner))
    }

    /// Returns whether both snapshots plan the same assignment for the same processes. A member
    /// that has restarted has lost what was handed over to it, so that counts as another plan.
    pub fn has_same_plan(&self, other: &RingSnapshot) -> bool {
        self.planned_ring() == other.planned_ring()
            && self.planned_processes().eq(other.planned_processes())
    }

    fn planned_processes(&self) -> impl Iterator<Item = (PeerId, u64)> {
        let staying = self.members.iter().filter(|member| member.standing.stays());
        staying.map(|member| (member.record.id(), member.record.session()))
    }

    /// Returns the first `n` owners of `key`, or fewer if the ring has fewer members. They may
    /// include the local node, and are in distinct zones where possible.
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member owns any slots.
    pub fn owners(&self, key: impl AsRef<[u8]>, n: usize) -> Result<Vec<&RingMember>, Unowned> {
        Ok(self.ring()?.owners(slot(key)).take(n).map(|owner| self.member(owner)).collect())
    }

    /// Returns the nodes to try, in order, for a request that has been forwarded `forwards` times:
    /// the first three owners whose slots are not [held](RingMember::held), or only the local node
    /// once [`MAX_FORWARDS`] is reached.
    ///
    /// # Errors
    /// Returns [`Unowned`] if no member owns any slots.
    pub fn hops(&self, key: impl AsRef<[u8]>, forwards: u16) -> Result<Vec<Hop>, Unowned> {
        if forwards >= MAX_FORWARDS {
            return Ok(vec![Hop { route: Route::Here, forwards }]);
        }
        let serving = self.ring()?.owners(slot(key)).filter(|owner| !self.member(*owner).held);
        // A fallback owner must not forward the request, or it would send it to the unreachable
        // primary again.
        let hop = |(rank, owner)| Hop {
            route: self.route_to(owner),
            forwards: if rank == 0 { forwards + 1 } else { MAX_FORWARDS },
        };
        Ok(serving.take(MAX_OWNERS_TRIED).enumerate().map(hop).collect())
    }

    /// Returns the slots that will move once all pending joins and leaves have completed, given
    /// `owners` owners per slot. This is the data that a joining node must receive and a leaving
    /// node must hand over.
    pub fn moves(&self, owners: usize) -> Vec<Move> {
        let (Ok(current), Some(planned)) = (&self.current, &self.planned) else {
            return Vec::new();
        };
        current.moves(planned, owners).collect()
    }

    /// Returns the slots that moved in the last ring change, whether planned or caused by a crash,
    /// given `owners` owners per slot.
    pub fn moved(&self, owners: usize) -> Vec<Move> {
        self.current.iter().flat_map(|current| self.previous.moves(current, owners)).collect()
    }
}
