//! Full transfers from a donor: starting them, accepting their result, and deciding whether this
//! node may donate.

use super::{Cx, Kv};
use crate::sync::{Degradation, Input, SyncState};
use bruit_kit::Backoff;
use bruit_proto::{Duration, PeerId, Peers, Sorted, Time};

/// A readable replica abandons a transfer that delivers nothing for this long, since it cannot
/// donate while it is fetching. Streams time out after ten seconds of silence, so another donor has
/// been tried by then.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The first pause before a node that ran out of room tries again; the cluster may have shrunk. It
/// doubles six times, to 32 min.
const ROOM_RETRY: Duration = Duration::from_secs(30);
const ROOM_RETRY_DOUBLINGS: u32 = 6;

/// How long a joiner waits for a handshake or a [notice](super::gateway) from its own zone.
const NEAR_DONOR_WAIT: Duration = Duration::from_secs(2);
/// Round trips that differ by less than this and a factor of two count as equal.
const ROUND_TRIP_NOISE: Duration = Duration::from_millis(5);

/// The progress of the current transfer.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// Thousandths of the key space that have arrived.
    permille: u16,
    /// When data last arrived on a stream, or when no transfer was running.
    active_at: Time,
    /// Whether an entry was refused for lack of room since the transfer began.
    overflowed: bool,
    /// The number of consecutive attempts in which the data did not fit.
    overflows: u32,
    /// No transfer starts before this time.
    retry_at: Time,
}

impl Transfer {
    pub(super) fn permille(&self) -> u16 {
        self.permille
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.overflowed
    }

    pub(super) fn on_progress(&mut self, permille: u16) {
        self.permille = permille;
    }

    pub(super) fn on_activity(&mut self, now: Time) {
        self.active_at = now;
    }

    fn back_off(&mut self, now: Time) {
        self.retry_at =
            now + Backoff::with_doublings(ROOM_RETRY, ROOM_RETRY_DOUBLINGS).delay(self.overflows);
        self.overflows += 1;
    }
}

impl Kv {
    pub(super) fn start_transfer(&mut self, cx: Cx<'_, '_>, donor: PeerId) {
        self.transfer.permille = 0;
        self.transfer.overflowed = false;
        self.transfer.active_at = cx.now;
        self.in_repair(cx, |repair, cx| repair.fetch(cx, donor));
    }

    pub(super) fn abort_transfer(&mut self) {
        self.repair.stop_fetching();
        self.transfer.permille = 0;
    }

    pub(super) fn may_start_transfer(&self, now: Time) -> bool {
        !self.saver.is_holding() && now >= self.transfer.retry_at
    }

    /// Keeps a transfer running for a replica that is bootstrapping or degraded. A purged database
    /// is copied by [following](super::follow) it instead.
    pub(super) fn find_donor(&mut self, cx: Cx<'_, '_>) {
        if !self.repair.is_fetching()
            && self.may_start_transfer(cx.now)
            && !self.generation().is_purged()
            && !self.is_behind()
            && let Some(donor) = self.choose_donor(cx)
        {
            self.start_transfer(cx, donor);
            self.notify_zone(cx);
        }
    }

    /// Returns a donor in the local zone, or else one of those with the shortest round trips.
    pub(super) fn choose_donor(&mut self, cx: Cx<'_, '_>) -> Option<PeerId> {
        let peers = cx.peers;
        let zone = peers.zone(self.me);
        let is_local = |peer: &PeerId| zone.is_some() && peers.zone(*peer) == zone;
        let mut donors = self.donors();
        if donors.iter().any(is_local) {
            donors.retain(is_local);
        } else if zone.is_some() {
            let waited = cx.now.since(self.sync.since());
            let mut locals = (0..peers.len()).map(|i| peers.get(i)).filter(is_local).peekable();
            let is_early = waited < NEAR_DONOR_WAIT && locals.peek().is_some();
            let unknown = locals.find(|peer| is_early && self.replicas.role(*peer).is_none());
            if let Some(peer) = unknown.or(self.zone_fetcher(cx)) {
                self.request_handshake(cx.now, peer);
                return None;
            }
            // A member that has not announced the store yet may be the zone's gateway.
            if is_early || (self.replicas.outlook().unknown_members && self.holds_back(cx.now)) {
                return None;
            }
        }
        let shortest = donors.iter().map(|peer| peers.round_trip(*peer)).min()?;
        donors.retain(|peer| peers.round_trip(*peer) <= shortest * 2 + ROUND_TRIP_NOISE);
        Sorted(&donors).one(cx.rng, &|_| false)
    }

    /// Completes a transfer after anti-entropy has received and verified the donor's entire copy.
    pub(super) fn on_transferred(&mut self, cx: Cx<'_, '_>) {
        self.transfer.permille = 0;
        if self.transfer.overflowed {
            self.transfer.back_off(cx.now);
        } else {
            self.transfer.overflows = 0;
        }
        if self.is_following() {
            self.on_copied(cx);
        } else if !self.transfer.overflowed {
            self.comparisons.on_success(cx.now);
            self.apply(cx, Input::TransferVerified);
        }
    }

    /// Handles a replicated entry that did not fit. The first overflow aborts any transfer. A
    /// retried transfer runs to its end, because the tombstones that it brings may free room for
    /// the next one.
    pub(super) fn on_out_of_room(&mut self, cx: Cx<'_, '_>) {
        self.transfer.overflowed = true;
        if !self.is_over_capacity() {
            self.abort_transfer();
            self.transfer.back_off(cx.now);
            self.apply(cx, Input::OutOfRoom);
        }
    }

    pub(super) fn is_over_capacity(&self) -> bool {
        self.state() == SyncState::Degraded(Degradation::OverCapacity)
    }

    pub(super) fn abort_stalled_transfer(&mut self, now: Time) {
        // A follower cannot donate in any case, so it keeps its position however slow the link is.
        if !self.repair.is_fetching() || self.follower.is_copying() {
            self.transfer.active_at = now;
        } else if self.state().is_readable()
            && self.repair.source().is_none()
            && now.since(self.transfer.active_at) >= STALL_TIMEOUT
        {
            self.abort_transfer();
        }
    }

    /// Returns `true` if `peer` may take this node's copy as complete.
    pub(super) fn may_donate_to(&self, peer: PeerId) -> bool {
        match self.state() {
            SyncState::Synced => true,
            // A new node is better off waiting if this one can catch up first. Readable replicas
            // catch up from each other.
            SyncState::CatchingUp => {
                self.replicas.is_readable(peer) || self.has_no_catch_up_source()
            }
            _ => false,
        }
    }
}
