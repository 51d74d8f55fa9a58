//! Computes the key-value store's [`Outlook`] from membership and endpoint state: whether members
//! that are not among its replicas may hold data.

use super::{Cx, Protocols, Stack};
use crate::arrival::Arrival;
use bruit_kv::Outlook;
use bruit_proto::{Duration, PeerId, Peers, Time};
use bruit_swim::Status;

/// Computing the outlook scans all members. Above this many it is refreshed at intervals instead of
/// in every turn.
pub(super) const SMALL_CLUSTER: u32 = 64;
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

impl Stack {
    /// Calls [`Kv::hand_over`](bruit_kv::Kv::hand_over), taking failed members into account. Does
    /// nothing without the store.
    pub fn hand_over_kv(&mut self, cx: Cx<'_, '_>, timeout: Duration) {
        self.command(cx, |protocols, cx| protocols.start_kv_handover(cx, timeout));
    }
}

impl Protocols {
    pub(crate) fn start_kv_handover(&mut self, cx: Cx<'_, '_>, timeout: Duration) {
        let outlook = self.outlook();
        self.call_kv(cx, |kv, cx| {
            kv.links_mut().set_outlook(outlook);
            kv.hand_over(cx, timeout);
        });
    }

    /// Returns whether the node has joined a cluster with partial membership. Its nodes run no
    /// store and never become live members here, so neither the seeds nor the members known to an
    /// earlier process are worth waiting for.
    pub(crate) fn has_partial_neighbours(&self) -> bool {
        self.swim.has_partial_neighbours()
    }

    fn outlook(&self) -> Outlook {
        let swim = &self.swim;
        let mut outlook = Outlook::default();
        outlook.members = swim.len();
        if !self.has_partial_neighbours() {
            outlook.joining = self.lifecycle.is_joining(swim);
            outlook.unreached_seeds = !self.lifecycle.has_reached_seeds();
        }
        for (_, status) in self.possible_replicas() {
            if status == Status::Dead {
                outlook.failed_members = true;
                break;
            }
            outlook.unknown_members = true;
        }
        outlook
    }

    /// Returns whether `peer` is known either to run the store or not to run it.
    pub(super) fn knows_capabilities(&self, peer: PeerId) -> bool {
        matches!(self.arrival(peer), Arrival::Complete | Arrival::PublishesNone { .. })
    }

    /// Returns the members that may hold data although they are not among the store's peers, the
    /// dead ones last.
    pub(super) fn possible_replicas(&self) -> impl Iterator<Item = (PeerId, Status)> {
        let is_among_partial = self.has_partial_neighbours();
        // A member whose UDP is blocked may be unable to publish. In a large cluster, probing all
        // members would take too long.
        let needs_round_trip =
            self.swim.len() <= SMALL_CLUSTER && self.kv.get().is_some_and(|kv| kv.id() == 0);
        let live = self.swim.members().skip(1).filter(|member| member.is_live());
        let others = live
            .chain(self.swim.missing().iter())
            .filter(|member| !self.kv.peers.contains(member.id()));
        others.filter_map(move |member| {
            let peer = member.id();
            if self.knows_capabilities(peer)
                && !self.kv.peers.capability().is_some_and(|kv| self.has_capability(peer, kv))
            {
                return None;
            }
            let could_publish = member.rtt().is_some() || !needs_round_trip;
            match member.status {
                Status::Dead if is_among_partial && member.is_restored() => None,
                Status::Alive if could_publish && self.arrival(peer) == Arrival::Overdue => None,
                status => Some((peer, status)),
            }
        })
    }

    /// Returns the members that may hold data and have not told the store whether they do, and
    /// whether each has failed.
    pub fn members_awaited_by_kv(&self, _now: Time) -> Vec<(PeerId, bool)> {
        let Some(kv) = self.kv.get() else { return Vec::new() };
        let unlisted =
            self.possible_replicas().map(|(peer, status)| (peer, status == Status::Dead));
        kv.links().unanswered_peers().map(|peer| (peer, false)).chain(unlisted).collect()
    }

    /// Marks the outlook as outdated. Called before the store is notified of a change in its peers.
    pub(super) fn invalidate_outlook(&mut self) {
        if let Some(kv) = self.kv.get_mut() {
            let mut outlook = kv.links().outlook();
            outlook.unknown_members = true;
            outlook.members = self.swim.len();
            kv.links_mut().set_outlook(outlook);
        }
    }

    /// Keeps the outlook current while the store depends on it. Returns whether the store was
    /// polled.
    pub(super) fn refresh_outlook(&mut self, cx: Cx<'_, '_>) -> bool {
        let Some(old) =
            self.kv.get().filter(|kv| kv.needs_outlook()).map(|kv| kv.links().outlook())
        else {
            return false;
        };
        if self.swim.len() > SMALL_CLUSTER && cx.now < self.next_outlook {
            return false;
        }
        self.next_outlook = cx.now + REFRESH_INTERVAL;
        let outlook = self.outlook();
        if outlook != old {
            self.call_kv(cx, |kv, cx| {
                kv.links_mut().set_outlook(outlook);
                kv.poll(cx);
            });
        }
        outlook != old
    }

    /// Notifies the store that the node has joined a cluster, whose members may hold data.
    pub(super) fn notify_kv_of_join(&mut self, cx: Cx<'_, '_>) {
        if self.kv.get().is_some() {
            let outlook = self.outlook();
            self.call_kv(cx, |kv, cx| {
                kv.links_mut().set_outlook(outlook);
                kv.on_joined(cx);
            });
        }
    }
}
