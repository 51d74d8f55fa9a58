//! Decides what a node waits for, from the state of its link and the evidence of the moment.
//!
//! | the node | is confirmed when |
//! |---|---|
//! | any | a member has the same member list |
//! | is new, with automatic bootstrap | nobody has called, its seeds are live and agree, and enough nodes have met |
//! | has belonged to a cluster | a witness has the same member list, or every missing member's death had one |

use super::Wait;
use super::link::{Absence, Link};
use super::listening::{Reason, Reasons};
use super::message::ClusterStatus;
use bruit_proto::mutant;

/// What a node knows at the end of a turn.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    /// The cluster status of the witness, if that is live and has this node's member list.
    pub(super) confirmation: Option<ClusterStatus>,
    pub(super) listening: Reasons,
    pub(super) seeds: SeedEvidence,
    /// The number of live peers.
    pub(super) peers: u32,
    /// The number of nodes that have met, counted up to `expected`.
    pub(super) met: u32,
    /// The setting `bootstrap_expect`.
    pub(super) expected: u32,
    /// Whether membership reports that no peer answers.
    pub(super) is_isolated: bool,
    /// Whether only the operator creates a cluster.
    pub(super) is_manual: bool,
    /// Whether such a node knows of none.
    pub(super) needs_init: bool,
}

/// What a node knows about its seeds. The default describes a node without any.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SeedEvidence {
    /// The first lookup is running.
    pub(super) is_pending: bool,
    /// A lookup is running, has failed, or has found no address.
    pub(super) is_unresolved: bool,
    /// A seed is not a live member.
    pub(super) has_missing: bool,
    /// No seed is a live member, although they may lead to other nodes.
    pub(super) are_silent: bool,
    /// A live seed has not agreed to start a cluster.
    pub(super) are_searching: bool,
}

impl Evidence {
    /// Returns what a node with full membership waits for, or `None` if it is confirmed.
    pub(super) fn wait(&self, link: &Link) -> Option<Wait> {
        match link {
            _ if self.needs_init => self.listens(Reason::Callers).or(Some(Wait::Init)),
            Link::New(_) => self.wait_as_new_node(),
            Link::Returning(_, absence) => self.wait_after_restart(absence),
            // The network has just returned, so the member that confirms this node may be on one
            // side of a partition.
            Link::Stranded(_, absence) => {
                self.wait_after_restart(absence).or(self.listens(Reason::HiddenMembers))
            }
            Link::Founder { .. } | Link::Member { .. } => (self.fails_several_peers()
                && !link.is_isolation_outdated())
            .then_some(Wait::Members),
            Link::CutOff(_, absence) => self.wait_while_cut_off(absence),
        }
    }

    /// Returns what a node with partial membership waits for if it has never had a neighbour.
    pub(super) fn wait_for_first_neighbour(&self) -> Option<Wait> {
        self.wait_for_seeds().or(self.listens(Reason::Callers))
    }

    /// Returns what keeps a new node from starting a cluster, apart from the agreement of its
    /// seeds.
    pub(super) fn obstacle_to_founding(&self) -> Option<Wait> {
        if self.listening.has(Reason::Confirmation) || self.listening.has(Reason::UnknownPeer) {
            return Some(Wait::Confirmation);
        }
        if self.is_manual {
            let peers = (self.peers > 0).then_some(Wait::SeedsSearching);
            let wait = self.listens(Reason::Callers).or(peers).or(self.wait_for_seeds());
            return wait.or(Some(Wait::Confirmation));
        }
        let too_few = (self.met < self.expected)
            .then_some(Wait::Nodes { met: self.met, expected: self.expected });
        self.wait_for_seeds().or(too_few).or(self.listens(Reason::Callers))
    }

    fn wait_as_new_node(&self) -> Option<Wait> {
        if self.confirmation.is_some() {
            return self.listens(Reason::HiddenMembers);
        }
        self.obstacle_to_founding().or(self.seeds.are_searching.then_some(Wait::SeedsSearching))
    }

    fn wait_after_restart(&self, absence: &Absence) -> Option<Wait> {
        let has_lost_none = absence.lost.is_empty();
        // A cloned or restored disk does not list every member that runs. A peer that it
        // does not list proves that, so the node then listens for the full time.
        let is_list_outdated =
            !absence.newcomers.is_empty() && !mutant("clones confirm each other at once");
        let may_lack_members = is_list_outdated
            || self.listening.has(Reason::HiddenMembers)
            || self.listening.has(Reason::MemberList);
        let has_everyone = has_lost_none
            && self.wait_for_seeds().is_none()
            && (!may_lack_members || mutant("returning nodes trust their stored lists"));
        match self.confirmation {
            Some(ClusterStatus::Member)
                if has_lost_none || !self.listening.has(Reason::HiddenMembers) =>
            {
                None
            }
            Some(ClusterStatus::Unconfirmed) if has_everyone => None,
            _ if self.listening.has(Reason::Confirmation) => Some(Wait::Confirmation),
            _ if self.listening.has(Reason::Callers) => Some(Wait::Listening),
            _ if self.seeds.has_missing && mutant("returning nodes wait for the seed") => {
                Some(Wait::Seeds)
            }
            Some(_) => None,
            None if !absence.lost.is_subset(&absence.witnessed) => Some(Wait::Members),
            None if self.seeds.is_pending => Some(Wait::Lookup),
            // The node stopped last. The others may be running again, at addresses that its seeds
            // do not lead to yet.
            None if self.seeds.are_silent && self.met < self.expected && !absence.has_given_up => {
                Some(Wait::Members)
            }
            None => None,
        }
    }

    fn wait_while_cut_off(&self, absence: &Absence) -> Option<Wait> {
        // No witness can exist for the failure of the only peer, and a crash is the likelier cause.
        let has_lost_only_peer = self.peers == 0 && absence.lost.len() == 1;
        let has_witness = self.confirmation.is_some();
        let is_confirmed = if self.listening.has(Reason::Callers)
            && !mutant("cut-off node resumes with its first lost member")
        {
            // A lost member has just returned. The others may follow, and so may members that have
            // joined meanwhile.
            absence.lost.is_empty() && has_witness
        } else {
            absence.lost.is_empty() || has_witness
        };
        (self.fails_several_peers() || !(is_confirmed || has_lost_only_peer))
            .then_some(Wait::Members)
    }

    /// Returns whether the probes of several peers fail. If there is only one, it is as likely to
    /// be at fault as this node.
    fn fails_several_peers(&self) -> bool {
        self.peers > 1 && self.is_isolated
    }

    fn wait_for_seeds(&self) -> Option<Wait> {
        if self.seeds.is_unresolved {
            Some(Wait::Lookup)
        } else {
            self.seeds.has_missing.then_some(Wait::Seeds)
        }
    }

    fn listens(&self, reason: Reason) -> Option<Wait> {
        self.listening.has(reason).then_some(Wait::Listening)
    }
}

#[cfg(test)]
mod tests {
    use super::super::link::Input;
    use super::*;
    use bruit_proto::PeerId;

    /// Returns the evidence of a node that is alone and has no seeds, changed by each word of
    /// `facts`.
    fn evidence(facts: &str) -> Evidence {
        let mut evidence = Evidence { met: 1, expected: 1, ..Evidence::default() };
        for fact in facts.split_whitespace() {
            match fact {
                "member-agrees" => evidence.confirmation = Some(ClusterStatus::Member),
                "witness-agrees" => evidence.confirmation = Some(ClusterStatus::Unconfirmed),
                "listens" => evidence.listening = evidence.listening.with(Reason::Callers),
                "called" => evidence.listening = evidence.listening.with(Reason::Confirmation),
                "member-answered" => {
                    evidence.listening = evidence.listening.with(Reason::MemberList)
                }
                "still-calling" => {
                    evidence.listening = evidence.listening.with(Reason::HiddenMembers)
                }
                "unresolved" => {
                    evidence.seeds =
                        SeedEvidence { is_unresolved: true, are_silent: true, ..evidence.seeds }
                }
                "silent-seeds" => {
                    evidence.seeds =
                        SeedEvidence { has_missing: true, are_silent: true, ..evidence.seeds }
                }
                "seeds-search" => evidence.seeds.are_searching = true,
                "expects-3" => evidence.expected = 3,
                "2-peers" => evidence = Evidence { peers: 2, met: 3, ..evidence },
                "manual" => evidence.is_manual = true,
                "no-cluster" => evidence.needs_init = true,
                "isolated" => evidence.is_isolated = true,
                _ => panic!("unknown fact {fact}"),
            }
        }
        evidence
    }

    fn after(mut link: Link, input: Input) -> Link {
        link.apply(input);
        link
    }

    #[test]
    fn what_each_state_waits_for() {
        let new = Link::default();
        let crashed = Link::returning([PeerId(1)].into());
        let stopped_last = Link::returning([].into());
        let met_unknown_peer = after(stopped_last.clone(), Input::Up(PeerId(2)));
        let met_all = after(crashed.clone(), Input::Up(PeerId(1)));
        let saw_death = after(crashed.clone(), Input::DiedEarlier(PeerId(1)));
        let gave_up = after(stopped_last.clone(), Input::GaveUp);
        let stranded = after(stopped_last.clone(), Input::Waits(Wait::Members));
        let member = Link::Member { is_isolation_outdated: false };
        let lost_one = after(member.clone(), Input::Vanished(PeerId(1)));
        let lost_two = after(lost_one.clone(), Input::Vanished(PeerId(2)));
        let reunited = after(lost_one.clone(), Input::Up(PeerId(1)));
        for (link, facts, wait) in [
            (&new, "", None),
            (&new, "listens", Some(Wait::Listening)),
            (&new, "called", Some(Wait::Confirmation)),
            (&new, "unresolved", Some(Wait::Lookup)),
            (&new, "silent-seeds", Some(Wait::Seeds)),
            (&new, "seeds-search", Some(Wait::SeedsSearching)),
            (&new, "expects-3", Some(Wait::Nodes { met: 1, expected: 3 })),
            (&new, "member-agrees listens silent-seeds expects-3", None),
            (&new, "member-agrees still-calling", Some(Wait::Listening)),
            (&new, "manual no-cluster member-agrees", Some(Wait::Init)),
            (&new, "manual 2-peers", Some(Wait::SeedsSearching)),
            (&new, "manual member-agrees", None),
            (&saw_death, "", None),
            (&saw_death, "silent-seeds expects-3", Some(Wait::Members)),
            (&crashed, "", Some(Wait::Members)),
            (&crashed, "called", Some(Wait::Confirmation)),
            (&crashed, "member-agrees listens", None),
            (&crashed, "member-agrees listens still-calling", Some(Wait::Listening)),
            (&crashed, "witness-agrees listens", Some(Wait::Listening)),
            (&crashed, "witness-agrees silent-seeds expects-3", None),
            (&met_all, "witness-agrees listens", None),
            (&met_unknown_peer, "witness-agrees listens", Some(Wait::Listening)),
            (&met_unknown_peer, "witness-agrees", None),
            (&met_unknown_peer, "member-agrees listens", None),
            (&stopped_last, "witness-agrees listens", None),
            (&stopped_last, "witness-agrees called member-answered", Some(Wait::Confirmation)),
            (&stopped_last, "witness-agrees listens still-calling", Some(Wait::Listening)),
            (&stopped_last, "silent-seeds", None),
            (&stopped_last, "expects-3", None),
            (&stopped_last, "silent-seeds expects-3", Some(Wait::Members)),
            (&stopped_last, "unresolved expects-3", Some(Wait::Members)),
            (&stopped_last, "silent-seeds expects-3 2-peers", None),
            (&stopped_last, "member-agrees still-calling", None),
            (&stranded, "member-agrees still-calling", Some(Wait::Listening)),
            (&stranded, "member-agrees listens", None),
            (&gave_up, "silent-seeds expects-3", None),
            (&member, "isolated", None),
            (&member, "isolated 2-peers", Some(Wait::Members)),
            (&lost_one, "", None),
            (&lost_one, "2-peers", Some(Wait::Members)),
            (&reunited, "2-peers listens", Some(Wait::Members)),
            (&reunited, "2-peers listens member-agrees", None),
            (&reunited, "2-peers", None),
            (&lost_two, "", Some(Wait::Members)),
            (&lost_two, "2-peers witness-agrees", None),
            (&lost_two, "2-peers witness-agrees listens", Some(Wait::Members)),
            (&lost_two, "2-peers witness-agrees isolated", Some(Wait::Members)),
        ] {
            assert_eq!(evidence(facts).wait(link), wait, "{link:?} with {facts:?}");
        }
    }
}
