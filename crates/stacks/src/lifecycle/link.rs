//! The state of a node's link to its cluster, and its transitions.
//!
//! ```text
//!              confirmed alone
//!        New -------------------> Founder
//!         | <-------------------     |
//!         |   joins a cluster        | another node joins it
//!         |                          v
//!         +----- confirmed ------> Member --- a death without a witness, ---> CutOff
//!                                   ^  ^      or all its probes fail             |
//!     Returning --- confirmed ------+  +--------------- confirmed ---------------+
//!         |                         |
//!         | reaches nobody          |
//!         v                         |
//!      Stranded --- confirmed ------+
//! ```
//!
//! A founder is cut off like any member. [`decision`](super::decision) determines whether a node is
//! confirmed, or what it waits for.

use super::message::ClusterStatus;
use super::{Phase, Wait};
use bruit_proto::{PeerId, mutant};
use std::collections::BTreeSet;

/// A node's link to its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Link {
    /// The node has never been a member together with another node.
    New(Search),
    /// An earlier process was a member, and this one calls the members that it has stored.
    Returning(Search, Absence),
    /// A returning node that has reached none of them.
    Stranded(Search, Absence),
    /// The node has started a cluster, and has not met another node.
    Founder {
        /// Whether it is trying to join another cluster.
        is_joining: bool,
        /// Whether the operator has declared that there is no other.
        is_overridden: bool,
    },
    /// The node's member list can be relied on.
    Member {
        /// Whether the failed probes that membership still reports date from before this node met
        /// its present peers.
        is_isolation_outdated: bool,
    },
    /// This process has been a member, but nobody confirms its member list.
    CutOff(Search, Absence),
}

/// The progress of a node that is not a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Search {
    pub(super) wait: Wait,
    pub(super) witness: Option<Witness>,
    /// Whether the operator has declared that the node has no other cluster.
    pub(super) is_overridden: bool,
}

/// The last answer that can confirm this node's member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Witness {
    pub(super) peer: PeerId,
    pub(super) status: ClusterStatus,
    pub(super) digest: u32,
}

/// How the member list has changed since the node last was a member. The member table bounds each
/// set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Absence {
    /// The stored members that have not appeared, and those that this node has declared dead
    /// without a witness.
    pub(super) lost: BTreeSet<PeerId>,
    /// The lost members whose death an earlier process has stored, which takes a witness.
    pub(super) witnessed: BTreeSet<PeerId>,
    /// The members that were lost and are live again.
    returned: BTreeSet<PeerId>,
    /// The live peers that this node had not known.
    pub(super) newcomers: BTreeSet<PeerId>,
    /// Whether the operator has removed members on this node, and so does not expect them behind
    /// its seeds.
    pub(super) has_given_up: bool,
}

/// A fact that can change the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// A peer has become live.
    Up(PeerId),
    /// A peer is dead, and another member has reported or confirmed that.
    Died(PeerId),
    /// An earlier process has stored that a peer is dead.
    DiedEarlier(PeerId),
    /// A peer is dead on the evidence of this node alone.
    Vanished(PeerId),
    /// A peer has left or was removed.
    Left(PeerId),
    /// A peer whose answer counts has answered.
    Answered(Witness),
    /// The operator has declared that the node has no other cluster.
    Overridden,
    /// The operator has removed dead members.
    GaveUp,
    /// The node may not be a member, for this reason.
    Waits(Wait),
    /// The node may be a member, and has its peers on disk.
    Confirmed(MembershipView),
}

/// What membership reports about a node that is confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MembershipView {
    pub(super) has_met_peer: bool,
    pub(super) is_alone: bool,
    pub(super) is_joining: bool,
    pub(super) is_isolated: bool,
}

impl Search {
    fn waiting_for(wait: Wait) -> Search {
        Search { wait, witness: None, is_overridden: false }
    }

    fn after(self, input: Input) -> Search {
        match input {
            Input::Answered(witness) => Search { witness: Some(witness), ..self },
            Input::Overridden => Search { is_overridden: true, ..self },
            Input::Waits(wait) => Search { wait, ..self },
            _ => self,
        }
    }
}

impl Absence {
    fn after(mut self, input: Input) -> Absence {
        match input {
            Input::Up(peer) if !mutant("returned member stays lost") => {
                self.witnessed.remove(&peer);
                let peers =
                    if self.lost.remove(&peer) { &mut self.returned } else { &mut self.newcomers };
                peers.insert(peer);
            }
            Input::Died(peer) | Input::Vanished(peer) => {
                self.newcomers.remove(&peer);
                self.lost.extend(self.returned.take(&peer));
            }
            Input::Left(peer) if !mutant("force-leave does not end the wait") => {
                self.lost.remove(&peer);
                self.returned.remove(&peer);
                self.newcomers.remove(&peer);
            }
            Input::DiedEarlier(peer) if !mutant("witnessed death delays a start") => {
                self.witnessed.insert(peer);
            }
            Input::GaveUp => self.has_given_up = true,
            _ => {}
        }
        self
    }

    fn losing(mut self, peer: PeerId) -> Absence {
        self.lost.insert(peer);
        self
    }
}

impl Default for Link {
    fn default() -> Link {
        Link::New(Search::waiting_for(Wait::Listening))
    }
}

impl Link {
    /// Returns the link of a node whose earlier process has stored these members.
    pub(super) fn returning(stored: BTreeSet<PeerId>) -> Link {
        Link::Returning(
            Search::waiting_for(Wait::Listening),
            Absence { lost: stored, ..Absence::default() },
        )
    }

    pub(super) fn apply(&mut self, input: Input) {
        *self = std::mem::take(self).next(input);
    }

    fn next(self, input: Input) -> Link {
        use Link::{CutOff, Founder, Member, New, Returning, Stranded};
        match (self, input) {
            (
                New(Search { is_overridden, .. }) | Founder { is_overridden, .. },
                Input::Confirmed(view),
            ) if !view.has_met_peer => Founder { is_joining: view.is_joining, is_overridden },
            (link, Input::Confirmed(view)) => {
                let concerns_former_peers = view.is_alone
                    || (!link.has_found_cluster() && !mutant("outdated probes cut a joiner off"))
                    || link.is_isolation_outdated();
                Member { is_isolation_outdated: view.is_isolated && concerns_former_peers }
            }
            (Founder { is_joining: true, .. }, Input::Up(_)) => Link::default(),
            (Founder { .. }, Input::Up(_)) => Member { is_isolation_outdated: false },
            (Founder { .. } | Member { .. }, Input::Waits(wait)) => {
                CutOff(Search::waiting_for(wait), Absence::default())
            }
            (Founder { .. } | Member { .. }, Input::Vanished(peer)) => {
                CutOff(Search::waiting_for(Wait::Members), Absence::default().losing(peer))
            }
            (Returning(search, absence), Input::Waits(Wait::Members)) => {
                Stranded(search.after(input), absence)
            }
            (CutOff(search, absence), Input::Vanished(peer)) => {
                CutOff(Search { witness: None, ..search }, absence.after(input).losing(peer))
            }
            (New(search), _) => New(search.after(input)),
            (Returning(search, absence), _) => Returning(search.after(input), absence.after(input)),
            (Stranded(search, absence), _) => Stranded(search.after(input), absence.after(input)),
            (CutOff(search, absence), _) => CutOff(search.after(input), absence.after(input)),
            (link @ (Founder { .. } | Member { .. }), _) => link,
        }
    }

    /// Returns `Searching`, `Member` or `CutOff`.
    pub(super) fn phase(&self) -> Phase {
        match self {
            Link::New(_) | Link::Returning(..) => Phase::Searching,
            Link::Founder { .. } | Link::Member { .. } => Phase::Member,
            Link::Stranded(..) | Link::CutOff(..) => Phase::CutOff,
        }
    }

    pub(super) fn search(&self) -> Option<&Search> {
        match self {
            Link::New(search)
            | Link::Returning(search, _)
            | Link::Stranded(search, _)
            | Link::CutOff(search, _) => Some(search),
            Link::Founder { .. } | Link::Member { .. } => None,
        }
    }

    fn absence(&self) -> Option<&Absence> {
        match self {
            Link::Returning(_, absence) | Link::Stranded(_, absence) | Link::CutOff(_, absence) => {
                Some(absence)
            }
            Link::New(_) | Link::Founder { .. } | Link::Member { .. } => None,
        }
    }

    pub(super) fn lost(&self) -> impl Iterator<Item = PeerId> {
        self.absence().into_iter().flat_map(|absence| &absence.lost).copied()
    }

    pub(super) fn has_lost(&self, peer: PeerId) -> bool {
        self.absence().is_some_and(|absence| absence.lost.contains(&peer))
    }

    pub(super) fn is_isolation_outdated(&self) -> bool {
        matches!(self, Link::Member { is_isolation_outdated: true })
    }

    /// Returns whether this process or an earlier one has been a member.
    pub(super) fn knows_cluster(&self) -> bool {
        !matches!(self, Link::New(_))
    }

    /// Returns whether this process has been a member.
    pub(super) fn has_found_cluster(&self) -> bool {
        matches!(self, Link::Founder { .. } | Link::Member { .. } | Link::CutOff(..))
    }

    /// Returns whether the answer of a peer can confirm the member list. A newcomer first has to
    /// call the missing members.
    pub(super) fn accepts(&self, witness: Witness) -> bool {
        match witness.status {
            ClusterStatus::Member => true,
            _ if mutant("unconfirmed peer vouches for the cluster") => true,
            ClusterStatus::Unconfirmed => self.knows_cluster(),
            // A member that was rebuilt is still a node that this one knew.
            ClusterStatus::New { .. } => {
                self.absence().is_some_and(|absence| !absence.newcomers.contains(&witness.peer))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: PeerId = PeerId(1);
    const B: PeerId = PeerId(2);
    const ALONE: MembershipView = MembershipView {
        has_met_peer: false,
        is_alone: true,
        is_joining: false,
        is_isolated: false,
    };
    const WITH_PEERS: MembershipView =
        MembershipView { has_met_peer: true, is_alone: false, ..ALONE };

    fn new_node(peer: PeerId) -> Witness {
        Witness { peer, status: ClusterStatus::New { clearance: 0 }, digest: 0 }
    }

    fn name(link: &Link) -> &'static str {
        match link {
            Link::New(_) => "new",
            Link::Returning(..) => "returning",
            Link::Stranded(..) => "stranded",
            Link::Founder { is_joining: false, .. } => "founder",
            Link::Founder { is_joining: true, .. } => "joining",
            Link::Member { .. } => "member",
            Link::CutOff(..) => "cut-off",
        }
    }

    fn member() -> Link {
        Link::default().next(Input::Confirmed(WITH_PEERS))
    }

    #[test]
    fn every_transition() {
        let joining = Input::Confirmed(MembershipView { is_joining: true, ..ALONE });
        let states = [
            Link::default(),
            Link::returning([A].into()),
            Link::returning([A].into()).next(Input::Waits(Wait::Members)),
            Link::default().next(Input::Confirmed(ALONE)),
            Link::default().next(joining),
            member(),
            member().next(Input::Vanished(A)),
        ];
        #[rustfmt::skip]
        let table = [
            (Input::Died(B),
                "new     returning stranded founder joining member  cut-off"),
            (Input::Left(A),
                "new     returning stranded founder joining member  cut-off"),
            (Input::Answered(new_node(B)),
                "new     returning stranded founder joining member  cut-off"),
            (Input::Overridden,
                "new     returning stranded founder joining member  cut-off"),
            (Input::GaveUp,
                "new     returning stranded founder joining member  cut-off"),
            (Input::Up(A),
                "new     returning stranded member  new     member  cut-off"),
            (Input::Vanished(B),
                "new     returning stranded cut-off cut-off cut-off cut-off"),
            (Input::Waits(Wait::Seeds),
                "new     returning stranded cut-off cut-off cut-off cut-off"),
            (Input::Waits(Wait::Members),
                "new     stranded  stranded cut-off cut-off cut-off cut-off"),
            (Input::Confirmed(ALONE),
                "founder member    member   founder founder member  member"),
            (joining,
                "joining member    member   joining joining member  member"),
            (Input::Confirmed(WITH_PEERS),
                "member  member    member   member  member  member  member"),
        ];
        for (input, expected) in table {
            let next = states.clone().map(|state| name(&state.next(input)));
            assert_eq!(next[..], expected.split_whitespace().collect::<Vec<_>>(), "{input:?}");
        }
    }

    #[test]
    fn a_member_is_lost_until_it_is_live_or_has_left() {
        let lost = |inputs: &[Input]| {
            inputs.iter().copied().fold(member(), Link::next).lost().collect::<Vec<_>>()
        };
        assert_eq!(lost(&[Input::Vanished(A), Input::Died(B)]), [A]);
        assert_eq!(lost(&[Input::Vanished(A), Input::Vanished(B), Input::Up(A)]), [B]);
        assert_eq!(lost(&[Input::Vanished(A), Input::Up(A), Input::Died(A)]), [A]);
        assert_eq!(lost(&[Input::Vanished(A), Input::Vanished(B), Input::Left(B)]), [A]);
    }

    #[test]
    fn a_rebuilt_member_is_a_witness_at_once_and_a_newcomer_is_not() {
        let link = Link::returning([A].into()).next(Input::Up(A)).next(Input::Up(B));
        assert_eq!([A, B].map(|peer| link.accepts(new_node(peer))), [true, false]);
        assert!(!Link::default().next(Input::Up(A)).accepts(new_node(A)));
    }

    #[test]
    fn isolation_from_peers_that_were_given_up_does_not_count_once_others_join() {
        let isolated = |is_alone| {
            Input::Confirmed(MembershipView { is_alone, is_isolated: true, ..WITH_PEERS })
        };
        assert!(!member().next(isolated(false)).is_isolation_outdated());
        assert!(Link::default().next(isolated(false)).is_isolation_outdated());
        let link = member().next(isolated(true)).next(isolated(false));
        assert!(link.is_isolation_outdated());
        assert!(!link.next(Input::Confirmed(WITH_PEERS)).is_isolation_outdated());
    }
}
