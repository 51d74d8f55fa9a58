//! Decides when a replica copies bulk data, and from whom.
//!
//! * An incomplete replica makes a full transfer from a *donor*: one of its own zone, or else a
//!   near one.
//! * A complete replica leaves differences to anti-entropy. It falls back to a full transfer if that
//!   never ends its catch-up.
//! * No replica fetches what is already on its way, through its [zone's fetcher](zone) or down the
//!   [broadcast tree](inflow).
//!
//! [`Copier`] takes [`Evidence`] and returns [`Action`]s, which `repairer/transfer.rs` carries out.

mod inflow;
#[cfg(test)]
mod tests;
mod zone;

pub(crate) use self::inflow::Arrival;
use self::inflow::Inflow;
use self::zone::Hold;
use crate::compare::Repair;
use crate::replicas::Replicas;
use crate::sync::SyncState;
use bruit_antientropy::Source;
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, Origin, PeerId, Peers, Rng, Sorted, Time, mutant};

/// A readable replica abandons a transfer that delivers nothing for this long, since it cannot
/// donate while it is fetching. Streams time out after ten seconds of silence, so another donor has
/// been tried by then.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The first pause before a node that ran out of room tries again; the cluster may have shrunk. It
/// doubles six times, to 32 min.
const ROOM_RETRY: Duration = Duration::from_secs(30);
const ROOM_RETRY_DOUBLINGS: u32 = 6;
/// How long a joiner waits for a handshake or a notice from its own zone.
const NEAR_DONOR_WAIT: Duration = Duration::from_secs(2);
/// Round trips that differ by less than this and a factor of two count as equal.
const ROUND_TRIP_NOISE: Duration = Duration::from_millis(5);
/// The data of a stream that only repairs a few recent writes arrives in less time.
const REPAIR_TIME: Duration = Duration::from_secs(1);

/// What a replica knows in a turn.
#[derive(Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) now: Time,
    pub(crate) me: PeerId,
    pub(crate) peers: &'a dyn Peers,
    pub(crate) state: SyncState,
    /// When the replica entered that state.
    pub(crate) state_since: Time,
    /// The stream on which anti-entropy awaits bulk data.
    pub(crate) source: Option<Source>,
    /// Whether a full transfer is running, with or without a stream.
    pub(crate) is_fetching: bool,
}

/// What the replica has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    StartTransfer(PeerId),
    AbortTransfer,
    /// Ask a peer that may be a better donor for its state.
    RequestHandshake(PeerId),
    /// Tell the local zone that this node is fetching for it.
    NotifyZone,
    /// Start an exchange of anti-entropy, in which a difference is likely.
    Repair(PeerId),
    /// Start one with a checksum.
    Compare(PeerId),
}

/// Which differences a peer's message may lead this node to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Allowance {
    All,
    /// Those that a single packet resolves.
    Small,
    /// None, because the zone's fetcher is bringing them.
    Nothing,
}

#[derive(Debug, Default)]
pub(crate) struct Copier {
    /// Thousandths of the key space that the current transfer has brought.
    permille: u16,
    /// When data last arrived on a stream, or when no transfer was running.
    active_at: Time,
    /// Whether an entry was refused for lack of room since the transfer began.
    has_overflowed: bool,
    /// The number of consecutive attempts in which the data did not fit.
    overflows: u32,
    /// No transfer starts before this time.
    retry_at: Time,
    hold: Hold,
    inflow: Inflow,
}

// The course of a full transfer.
impl Copier {
    pub(crate) fn permille(&self) -> u16 {
        self.permille
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    pub(crate) fn may_start(&self, now: Time) -> bool {
        now >= self.retry_at
    }

    pub(crate) fn on_started(&mut self, now: Time) {
        self.permille = 0;
        self.has_overflowed = false;
        self.active_at = now;
    }

    pub(crate) fn on_progress(&mut self, permille: u16) {
        self.permille = permille;
    }

    pub(crate) fn on_activity(&mut self, now: Time) {
        self.active_at = now;
    }

    /// Handles an entry that did not fit. The first overflow aborts any transfer. A retried one runs
    /// to its end, because the tombstones that it brings may free room for the next.
    pub(crate) fn on_overflow(&mut self, now: Time, is_first: bool) -> Option<Action> {
        self.has_overflowed = true;
        if !is_first {
            return None;
        }
        self.back_off(now);
        Some(Action::AbortTransfer)
    }

    pub(crate) fn on_finished(&mut self, now: Time) {
        self.permille = 0;
        if self.has_overflowed {
            self.back_off(now);
        } else {
            self.overflows = 0;
        }
    }

    fn back_off(&mut self, now: Time) {
        self.retry_at =
            now + Backoff::with_doublings(ROOM_RETRY, ROOM_RETRY_DOUBLINGS).delay(self.overflows);
        self.overflows += 1;
    }
}

// What is on its way.
impl Copier {
    /// Handles a new peer. Another zone's gateway shows that one of the two has joined or returned.
    pub(crate) fn on_peer_up(&mut self, evidence: &Evidence<'_>, peer: PeerId) {
        if evidence.is_remote(peer) && evidence.is_gateway(peer) {
            self.hold.begin(evidence);
        }
    }

    pub(crate) fn on_fetch_notice(&mut self, now: Time, fetcher: PeerId) {
        self.hold.on_notice(now, fetcher);
    }

    /// Handles the notice of a parent in the tree, to which an update is slow to arrive.
    pub(crate) fn on_update_notice(&mut self, now: Time, round_trip: Duration) {
        self.inflow.on_notice(now, round_trip);
    }

    /// Records whether an update is arriving on a stream. Returns `true` if anti-entropy has to wait
    /// for the tree.
    pub(crate) fn awaits_tree(&mut self, now: Time, state: SyncState, arrival: Arrival) -> bool {
        // A replica that is behind lacks more than the tree brings.
        self.inflow.update(now, arrival) && state == SyncState::Synced
    }

    /// Returns `true` while the zone leaves bulk data to one of its replicas.
    pub(crate) fn holds_back(&self, now: Time) -> bool {
        self.hold.is_active(now)
    }

    /// Returns `true` while another replica of the zone announces that it is fetching.
    pub(crate) fn has_fetcher(&self, now: Time) -> bool {
        self.hold.has_notice(now)
    }

    /// Returns `true` if this node has asked for bulk data, or leaves that to its zone.
    pub(crate) fn awaits_data(&self, evidence: &Evidence<'_>) -> bool {
        evidence.is_fetching || evidence.source.is_some() || self.holds_back(evidence.now)
    }

    /// Returns `true` if a stream is bringing more than anti-entropy fetches of ordinary writes.
    pub(crate) fn is_repairing(&self, evidence: &Evidence<'_>) -> bool {
        evidence.source.is_some_and(|source| source.received_for >= Some(REPAIR_TIME))
    }

    /// Returns `true` if all differences wait for a long transfer that is advancing in the tree or
    /// at the zone's fetcher.
    pub(crate) fn awaits_transfer(&self, evidence: &Evidence<'_>) -> bool {
        self.inflow.is_long_transfer(evidence.now) || self.hold.is_fetcher_advancing(evidence)
    }
}

// The decisions.
impl Copier {
    /// Starts a transfer from one of the `donors`, or prepares one. `None` means to wait.
    pub(crate) fn choose_donor(
        &self,
        evidence: &Evidence<'_>,
        mut donors: Vec<PeerId>,
        replicas: &Replicas,
        rng: &mut Rng,
    ) -> Option<Action> {
        let Evidence { now, me, peers, .. } = *evidence;
        if peers.zone(me).is_some() && !evidence.prefer_local(&mut donors) {
            let mut locals = evidence.local_peers().peekable();
            let is_early =
                now.since(evidence.state_since) < NEAR_DONOR_WAIT && locals.peek().is_some();
            let unknown = locals.find(|peer| is_early && replicas.role(*peer).is_none());
            if let Some(peer) = unknown.or(self.hold.fetcher(evidence)) {
                return Some(Action::RequestHandshake(peer));
            }
            // A member that has not announced the store yet may be the zone's gateway.
            if is_early || (replicas.outlook().unknown_members && self.holds_back(now)) {
                return None;
            }
        }
        let shortest = donors.iter().map(|peer| peers.round_trip(*peer)).min()?;
        donors.retain(|peer| peers.round_trip(*peer) <= shortest * 2 + ROUND_TRIP_NOISE);
        Sorted(&donors).one(rng, &|_| false).map(Action::StartTransfer)
    }

    /// Returns the `donors` that a refused or interrupted transfer may turn to. A gateway that has
    /// just finished refuses most of its zone at first.
    pub(crate) fn donors_for_retry(
        &self,
        evidence: &Evidence<'_>,
        mut donors: Vec<PeerId>,
    ) -> Vec<PeerId> {
        if self.holds_back(evidence.now) {
            evidence.prefer_local(&mut donors);
        }
        donors
    }

    /// Starts to fetch what `peer` has, for a replica that is catching up.
    pub(crate) fn catch_up_with(
        &self,
        evidence: &Evidence<'_>,
        peer: PeerId,
        rng: &mut Rng,
    ) -> Vec<Action> {
        if self.hold.excludes(evidence, peer) {
            self.compare_by_zone(evidence, rng)
        } else {
            vec![Action::Repair(peer)]
        }
    }

    /// Turns to another replica of the local zone once `peer` has become stuck. Repair may have
    /// waited for it, and another peer behind the same path could be next.
    pub(crate) fn on_peer_stuck(
        evidence: &Evidence<'_>,
        peer: PeerId,
        rng: &mut Rng,
    ) -> Option<Action> {
        if !evidence.state.is_readable() {
            return None;
        }
        evidence.pick_local(rng, Some(peer)).map(Action::Repair)
    }

    /// Chooses one of the `donors` for a catch-up that is overdue. Unless it `must_copy`, it does so
    /// only now and then, because a node that is fetching cannot donate, and replicas that restart
    /// together time out together.
    pub(crate) fn fall_back(donors: &[PeerId], must_copy: bool, rng: &mut Rng) -> Option<PeerId> {
        let is_due = !donors.is_empty() && (rng.below(16) == 0 || must_copy);
        is_due.then(|| donors[rng.below(donors.len() as u32) as usize])
    }

    /// Keeps a message of anti-entropy from starting a transfer that is left to the gateways.
    pub(crate) fn allowance(
        &self,
        evidence: &Evidence<'_>,
        from: Origin,
        message: &Repair,
    ) -> Allowance {
        let source = evidence.source.map(|source| source.peer);
        let is_held = |peer| source != Some(peer) && self.hold.excludes(evidence, peer);
        if !from.peer.is_some_and(is_held) {
            return Allowance::All;
        }
        // A small difference may consist of large values.
        let may_request = match message {
            Repair::Sketch { .. } => !message.is_pull(),
            Repair::List { .. } => from.path.stream().is_some(),
            _ => false,
        };
        if may_request && self.hold.active_fetcher(evidence).is_some() {
            Allowance::Nothing
        } else {
            Allowance::Small
        }
    }

    /// Makes the local zone hold back, if this node is fetching from another.
    pub(crate) fn announce_fetch(&mut self, evidence: &Evidence<'_>) -> Option<Action> {
        evidence.source.filter(|source| evidence.is_remote(source.peer))?;
        self.hold.on_notice_sent(evidence.now);
        Some(Action::NotifyZone)
    }

    /// Returns what is due each second. `is_following` says whether the running transfer brings a
    /// later generation.
    pub(crate) fn on_tick(
        &mut self,
        evidence: &Evidence<'_>,
        is_following: bool,
        rng: &mut Rng,
    ) -> Vec<Action> {
        let mut actions = Vec::from_iter(self.abort_if_stalled(evidence, is_following));
        if !self.holds_back(evidence.now) {
            return actions;
        }
        if evidence.source.is_none() {
            actions.extend(self.compare_by_zone(evidence, rng));
        } else if !self.hold.has_sent_notice()
            || evidence.source.is_some_and(|source| source.received_for.is_some())
            || mutant("zone waits for a stuck fetcher")
        {
            actions.extend(self.announce_fetch(evidence));
        }
        actions
    }

    fn abort_if_stalled(&mut self, evidence: &Evidence<'_>, is_following: bool) -> Option<Action> {
        // A follower cannot donate in any case, so it keeps its position however slow the link is.
        if !evidence.is_fetching || is_following {
            self.active_at = evidence.now;
        }
        let is_stalled = evidence.state.is_readable()
            && evidence.source.is_none()
            && evidence.now.since(self.active_at) >= STALL_TIMEOUT;
        is_stalled.then_some(Action::AbortTransfer)
    }

    /// Compares with a replica of the local zone. A gateway also compares with another gateway.
    fn compare_by_zone(&self, evidence: &Evidence<'_>, rng: &mut Rng) -> Vec<Action> {
        if !evidence.state.is_readable() {
            return Vec::new();
        }
        let skip_local = |peer| !evidence.is_remote(peer);
        let near = evidence.pick_local(rng, None);
        let far = evidence.peers.one(rng, &skip_local).and_then(|peer| evidence.gateway_of(peer));
        let mut actions = Vec::from_iter(near.map(Action::Compare));
        if self.hold.fetcher(evidence).is_none() {
            actions.extend(far.map(Action::Compare));
        }
        actions
    }
}
