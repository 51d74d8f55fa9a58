//! Decides whether a node is searching for its cluster, is a member of it, or is cut off from it.
//!
//! | the node | becomes a member when |
//! |---|---|
//! | any | a member has the same member list |
//! | is new | nobody has called, its seeds are live and agree, and enough nodes have met |
//! | has belonged to a cluster | a node that it knew has the same member list, or no member is missing |

use super::listening::Listening;
use super::marker::Marker;
use super::message::{FULL_CLEARANCE, Standing};
use super::{CALL_INTERVAL, Cx, LISTEN_TIME, Lifecycle, Phase, Request, Seed, Wait};
use bruit_proto::{Change, Duration, PeerId, Peers, Restored, Time, mutant};
use bruit_swim::{self as swim, Member, Swim};
use std::collections::BTreeSet;

/// How long a running node waits for the other lost members after one has returned. Dead members are pinged every two periods.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// What a node has known of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Past {
    /// It has never been a member together with another node.
    New,
    /// An earlier process was a member.
    Returning,
    /// This process has been a member.
    Member,
}

/// The last answer that can confirm this node's member list.
#[derive(Clone, Copy, Debug)]
pub(super) struct Witness {
    pub(super) peer: PeerId,
    pub(super) standing: Standing,
    pub(super) digest: u32,
}

#[derive(Debug)]
pub(super) struct Link {
    /// `Searching`, `Member` or `CutOff`.
    pub(super) phase: Phase,
    pub(super) wait: Option<Wait>,
    past: Past,
    started_as_new: bool,
    pub(super) marker: Marker,
    /// The stored members that have not appeared, and those that this node has declared dead without a witness. Bounded by the
    /// tombstones of the member table.
    pub(super) lost: BTreeSet<PeerId>,
    /// The members that were lost and are live again.
    returned: BTreeSet<PeerId>,
    /// The live peers that this node had not known when it last was a member. Bounded by the member table.
    newcomers: BTreeSet<PeerId>,
    witness: Option<Witness>,
    pub(super) listening: Listening,
    pub(super) has_met_peer: bool,
    /// Whether the node was alone and joining at the end of the last turn.
    was_joining: bool,
    /// Whether the operator has declared that the node has no other cluster.
    is_overridden: bool,
    /// Whether that has ended a wait of this process.
    was_overridden: bool,
    /// Whether the failed probes that membership still reports were those of peers that this node has given up.
    is_isolation_outdated: bool,
}

/// Returns whether another member has reported or confirmed the failure of `peer`.
fn has_witness(swim: &Swim, peer: PeerId) -> bool {
    swim.last_suspicion(peer).is_none_or(|record| {
        record.end.is_some_and(|end| end.from.is_some()) || record.accusers.iter().any(|(by, _)| *by != swim.me().id())
    })
}

/// Counts the nodes that are alive, up to `limit`. Members with the same address are successive processes of one node.
fn count_nodes(swim: &Swim, limit: u32) -> u32 {
    let mut addresses = BTreeSet::new();
    for member in swim.members().filter(|member| member.status == swim::Status::Alive) {
        addresses.insert(member.record.addresses().first());
        if addresses.len() >= limit as usize {
            break;
        }
    }
    addresses.len() as u32
}

impl Link {
    pub(super) fn new(swim: &Swim, restored: &Restored) -> Link {
        let marker = Marker::restore(restored);
        let past = if swim.has_stored_members() && !marker.is_set() { Past::Returning } else { Past::New };
        Link {
            phase: Phase::Searching,
            wait: Some(Wait::Listening),
            past,
            started_as_new: past == Past::New,
            marker,
            lost: BTreeSet::new(),
            returned: BTreeSet::new(),
            newcomers: BTreeSet::new(),
            witness: None,
            listening: Listening::new(swim),
            has_met_peer: false,
            was_joining: false,
            is_overridden: false,
            was_overridden: false,
            is_isolation_outdated: false,
        }
    }

    pub(super) fn knows_cluster(&self) -> bool {
        self.past != Past::New
    }

    pub(super) fn has_found_cluster(&self) -> bool {
        self.past == Past::Member
    }

    /// Returns whether a returning node lacks members that it has stored.
    pub(super) fn misses_stored_members(&self) -> bool {
        self.past == Past::Returning && !self.lost.is_empty()
    }

    /// Keeps an answer if it can confirm the member list, and returns whether it can.
    pub(super) fn offer(&mut self, witness: Witness, swim: &Swim) -> bool {
        let counts = match witness.standing {
            Standing::Member => true,
            _ if mutant("unconfirmed peer vouches for the cluster") => true,
            Standing::Unconfirmed => self.knows_cluster(),
            // A member that was rebuilt is still a node that this one knew.
            Standing::New { .. } => self.knows_cluster() && !self.newcomers.contains(&witness.peer),
        };
        let is_worse = witness.digest != swim.digest() && self.confirmation(swim).is_some();
        if counts && !is_worse && self.phase != Phase::Member {
            self.witness = Some(witness);
        }
        counts
    }

    /// Takes the members that an earlier process stored as lost, once membership has restored them.
    pub(super) fn restore_members(&mut self, swim: &Swim) {
        if self.past == Past::Returning {
            self.lost = swim.members().filter(|member| member.is_restored()).map(Member::id).collect();
        }
    }

    pub(super) fn override_wait(&mut self) {
        self.is_overridden = self.phase != Phase::Member;
    }

    pub(super) fn on_member(&mut self, swim: &Swim, peer: PeerId, change: Change, now: Time) {
        if matches!(change, Change::Down | Change::Left) {
            self.newcomers.remove(&peer);
        }
        match change {
            Change::Up => self.on_member_up(peer, now),
            Change::Down if self.past == Past::Member && !swim.is_partial() && !has_witness(swim, peer) => {
                self.lost.insert(peer);
                self.witness = None;
            }
            Change::Down if self.returned.remove(&peer) => _ = self.lost.insert(peer),
            Change::Left if !mutant("force-leave does not end the wait") => {
                self.lost.remove(&peer);
                self.returned.remove(&peer);
            }
            _ => {}
        }
    }

    fn on_member_up(&mut self, peer: PeerId, now: Time) {
        let is_first = !std::mem::replace(&mut self.has_met_peer, true);
        self.listening.on_member_up(peer, now);
        if self.lost.remove(&peer) {
            self.returned.insert(peer);
            self.listening.set(now + if self.past == Past::Member { RETURN_TIME } else { LISTEN_TIME });
        } else if is_first && self.was_joining && self.started_as_new && self.phase == Phase::Member {
            // The node took itself for the first, and has now joined another cluster.
            self.phase = Phase::Searching;
            self.past = Past::New;
            self.listening.set(now + LISTEN_TIME);
        } else if is_first && !self.knows_cluster() {
            self.listening.on_first_peer(now);
        } else if self.knows_cluster() && self.phase != Phase::Member {
            self.newcomers.insert(peer);
        }
    }

    /// Returns whether the probes of several peers fail. If there is only one, it is as likely to be at fault as this node.
    fn is_isolated(&self, swim: &Swim) -> bool {
        swim.len() > 1 && swim.is_isolated() && !self.is_isolation_outdated
    }

    /// Returns whether a node that took itself for the first is trying to join another cluster.
    pub(super) fn is_joining(&self, swim: &Swim) -> bool {
        self.started_as_new && !self.has_met_peer && !self.was_overridden && swim.is_joining()
    }

    /// Returns the witness, if it is live and has this node's member list.
    fn confirmation(&self, swim: &Swim) -> Option<Witness> {
        self.witness.filter(|witness| witness.digest == swim.digest() && swim.contains(witness.peer))
    }

    /// Returns whether no lost member is worth waiting for. No witness can exist for the failure of the only peer of a running
    /// node, and a crash is the likelier cause.
    fn has_lost_none(&self, swim: &Swim) -> bool {
        self.lost.len() <= usize::from(self.past == Past::Member && swim.is_empty())
    }
}

impl Lifecycle {
    pub(super) fn start_link(&mut self, cx: Cx<'_, '_>) {
        if !self.config.may_be_seed || mutant("new node does not listen for its cluster") {
            self.link.listening.expect_no_call();
        }
        if self.link.knows_cluster() {
            return self.link.listening.start_as_returning(cx.now);
        }
        self.link.listening.start_as_new(cx.now);
        if self.config.has_seeds || self.config.bootstrap_expect > 1 {
            self.link.marker.set(cx, true);
        }
    }

    pub(super) fn set_seeds(&mut self, seeds: &[Seed], swim: &Swim, now: Time) {
        let was_resolved = self.seeds.is_resolved();
        self.seeds.replace(seeds, swim);
        let link = &mut self.link;
        if link.phase != Phase::Searching {
            return;
        }
        let is_resolved_now = !was_resolved && self.seeds.is_resolved();
        if self.config.may_be_seed && self.seeds.may_name_this_node() {
            link.listening.await_lookups((is_resolved_now && !link.knows_cluster()).then_some(now));
        }
        if is_resolved_now && self.seeds.has_missing() {
            link.listening.extend(now + CALL_INTERVAL);
        }
    }

    /// Returns where this node stands, as its answers report it.
    pub(super) fn standing(&self) -> Standing {
        match self.link.phase {
            Phase::Member => Standing::Member,
            _ if self.link.knows_cluster() => Standing::Unconfirmed,
            _ if self.probes.is_clear => Standing::New { clearance: self.seeds.clearance() },
            _ => Standing::New { clearance: 0 },
        }
    }

    /// Updates the phase. Returns when it can next change without input.
    pub(super) fn decide(&mut self, cx: Cx<'_, '_>, swim: &Swim, has_overlay: bool) -> Option<Time> {
        self.link.was_joining = !self.link.has_met_peer && swim.is_joining();
        self.link.is_isolation_outdated &= swim.is_isolated();
        self.link.marker.retry(cx);
        let may_be_cut_off = !self.link.lost.is_empty() || swim.is_isolated() || (swim.is_partial() && swim.is_empty());
        if self.link.phase == Phase::Member && !may_be_cut_off {
            return None;
        }
        let wait = match self.link.past {
            _ if self.link.is_overridden || has_overlay => None,
            _ if swim.is_partial() => self.wait_without_member_list(cx.now, swim),
            Past::New => self.wait_as_new_node(cx.now, swim),
            Past::Returning | Past::Member => self.wait_as_former_member(cx.now, swim),
        };
        match wait {
            None => self.become_member(cx, swim),
            Some(wait) => {
                self.link.wait = Some(wait);
                if wait == Wait::Members || self.link.phase == Phase::Member {
                    self.link.phase = Phase::CutOff;
                }
            }
        }
        self.link.listening.next_deadline(cx.now).filter(|_| self.link.phase != Phase::Member)
    }

    fn become_member(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        self.link.marker.set(cx, false);
        let peer = self.link.confirmation(swim).map(|witness| witness.peer).or_else(|| swim.next(swim.me().id()));
        // Without its members on disk, a node that crashed now would come back as the first of a new cluster.
        if self.link.phase == Phase::Searching && peer.is_some_and(|peer| !self.is_on_disk(cx, swim, peer)) {
            return;
        }
        let link = &mut self.link;
        link.phase = Phase::Member;
        link.wait = None;
        link.past = Past::Member;
        link.lost.clear();
        link.returned.clear();
        link.newcomers.clear();
        link.witness = None;
        link.listening.set(cx.now);
        link.was_overridden |= std::mem::take(&mut link.is_overridden);
        link.is_isolation_outdated |= swim.is_empty();
    }

    /// Returns whether a restart would find the cluster of `peer` again. If not, asks for the members to be written.
    pub(super) fn is_on_disk(&mut self, cx: Cx<'_, '_>, swim: &Swim, peer: PeerId) -> bool {
        let is_stored = swim.is_stored(peer, cx.now);
        if !is_stored && !swim.is_storing() {
            cx.notify(Request::StoreMembers);
        }
        is_stored && self.link.marker.is_settled(cx.now)
    }

    fn wait_as_new_node(&mut self, now: Time, swim: &Swim) -> Option<Wait> {
        if self.link.confirmation(swim).is_some() {
            return self.link.listening.awaits_calls(now).then_some(Wait::Listening);
        }
        let expected = self.config.bootstrap_expect;
        let met = count_nodes(swim, expected);
        let obstacle = if self.link.listening.awaits_cluster(now) {
            Some(Wait::Confirmation)
        } else if !self.seeds.is_resolved() {
            Some(Wait::Lookup)
        } else if self.seeds.has_missing() {
            Some(Wait::Seeds)
        } else if met < expected {
            Some(Wait::Nodes { met, expected })
        } else {
            self.link.listening.is_listening(now).then_some(Wait::Listening)
        };
        let was_clear = std::mem::replace(&mut self.probes.is_clear, obstacle.is_none());
        if self.probes.is_clear && !was_clear && self.seeds.consulted().nth(1).is_some() {
            self.probes.ask_now();
        }
        obstacle.or((self.seeds.clearance() < FULL_CLEARANCE).then_some(Wait::SeedsSearching))
    }

    fn wait_as_former_member(&mut self, now: Time, swim: &Swim) -> Option<Wait> {
        let link = &mut self.link;
        // Dead members are forgotten after the tombstone time, without an event.
        while link.lost.first().is_some_and(|peer| swim.member(*peer).is_none()) {
            link.lost.pop_first();
        }
        if link.past == Past::Member {
            let is_confirmed = link.confirmation(swim).is_some() && !link.listening.is_listening(now);
            return (link.is_isolated(swim) || !(link.has_lost_none(swim) || is_confirmed)).then_some(Wait::Members);
        }
        let standing = link.confirmation(swim).map(|witness| witness.standing);
        let has_everyone = link.lost.is_empty() && self.seeds.is_resolved() && !self.seeds.has_missing();
        let has_called_all = link.lost.is_empty() || !link.listening.awaits_calls(now);
        if (standing == Some(Standing::Member) && has_called_all) || (standing == Some(Standing::Unconfirmed) && has_everyone) {
            None
        } else if link.listening.is_called(now) {
            Some(Wait::Confirmation)
        } else if link.listening.is_listening(now) {
            Some(Wait::Listening)
        } else if self.seeds.has_missing() && mutant("returning nodes wait for the seed") {
            Some(Wait::Seeds)
        } else if standing.is_some() {
            None
        } else if link.lost.is_empty() {
            self.seeds.is_pending().then_some(Wait::Lookup)
        } else {
            Some(Wait::Members)
        }
    }

    /// A node with partial membership runs no feature that needs the whole cluster, so any neighbour confirms it.
    fn wait_without_member_list(&self, now: Time, swim: &Swim) -> Option<Wait> {
        if !swim.is_empty() {
            None
        } else if self.link.has_met_peer {
            swim.members().any(|member| member.status == swim::Status::Dead).then_some(Wait::Members)
        } else if !self.seeds.is_resolved() {
            Some(Wait::Lookup)
        } else if self.seeds.has_missing() {
            Some(Wait::Seeds)
        } else {
            self.link.listening.is_listening(now).then_some(Wait::Listening)
        }
    }
}
