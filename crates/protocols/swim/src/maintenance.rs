use crate::active_state::ActiveState;
use crate::member::Status;
use crate::{Config, Event, Message, Swim};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Time};

/// The maximum number of dead and left members retained, with their addresses.
const MAX_TOMBSTONES: usize = 4096;
/// The number of consecutive failed probes after which a node reports that it may be isolated.
const ISOLATION_THRESHOLD: u32 = 5;

/// Deadlines of periodic work. They are checked at the start of each period, so they need no timer.
#[derive(Default)]
pub(crate) struct Maintenance {
    at: Time,
    seeds_at: Time,
}

/// State for abnormal conditions: isolation, long pauses, name conflicts and diverging views.
pub(crate) struct Isolation {
    pub(crate) isolated: bool,
    /// The time from which input counts as a sign of life. Earlier input may have been buffered
    /// during a long pause.
    pub(crate) fresh_from: Time,
    /// Set from the end of a long pause until a ping sent after it is acknowledged.
    backlog: Option<SocketBacklog>,
    pub(crate) duplicate: Duplicate,
    mismatch: Mismatch,
    /// The sequence number of the last periodic ping to a seed, until it is acknowledged.
    seed_ping: Option<u32>,
    merged_with: Option<PeerId>,
}

bruit_data_structures::idle!(Isolation {
    isolated: false,
    fresh_from: Time::ZERO,
    backlog: None,
    duplicate: Duplicate { session: 0, updates: 0 },
    mismatch: Mismatch { count: 0, since: Time::ZERO },
    seed_ping: None,
    merged_with: None
});

/// Tracks the datagrams that the socket buffered during a long pause.
#[derive(Clone, Copy)]
struct SocketBacklog {
    /// The sequence number of the last ping sent before the node resumed.
    before: u32,
    /// An upper bound on the peers' pings that are still buffered.
    pings: u16,
}

/// The last other process seen under the local node's name with a lower session, which wins a name
/// conflict.
pub(crate) struct Duplicate {
    pub(crate) session: u64,
    pub(crate) updates: u32,
}

/// A run of consecutive pings and acks whose digest differs from the local one.
struct Mismatch {
    count: u32,
    since: Time,
}

/// Digests are expected to differ for this long after a local change.
const CHANGE_GRACE_PERIOD: Duration = Duration::from_millis(400);
/// The number of periods without a member's ping after which a resumed node considers its socket
/// drained, even if none of its own pings is acknowledged.
const DRAIN_TIMEOUT_PERIODS: u32 = 60;
/// The number of packets that the agent's socket can buffer.
const MAX_BACKLOG: u16 = 1_000;
/// A digest mismatch that lasts this long starts a delta sync even while the view keeps changing.
const MAX_MISMATCH_AGE: Duration = Duration::from_secs(3);

impl Swim {
    pub(crate) fn start_maintenance(&mut self, cx: &mut Context<'_, Self>) {
        self.maintenance.at = cx.now + self.config.reconnect_every;
        self.maintenance.seeds_at = cx.now + self.config.seeds_every;
    }

    /// Starts treating input as stale if the pause was so long that peers may have expired the
    /// tombstones of members that died during it.
    ///
    /// The node then passes on no member in a sync until it has fresh evidence for it. The socket
    /// counts as drained once a ping sent after the pause is acknowledged, because that ack was
    /// queued behind all buffered datagrams.
    ///
    /// The threshold is an eighth of the tombstone time rather than half: an update may be delayed
    /// by several paused nodes in turn, and the total delay must stay below half.
    pub(crate) fn on_long_pause(&mut self, now: Time, lost: Duration) {
        if lost >= self.config.tombstone / 8 {
            self.active.isolation.fresh_from = now + self.drain_timeout();
            self.active.isolation.backlog =
                Some(SocketBacklog { before: self.last_seq(), pings: MAX_BACKLOG });
            self.active.broadcasts.clear();
        }
    }

    fn drain_timeout(&self) -> Duration {
        (self.config.probe_every * DRAIN_TIMEOUT_PERIODS).min(self.config.tombstone / 2)
    }

    /// Extends the stale period when a ping arrives by datagram.
    ///
    /// While pings keep arriving but no ack does, the socket is not drained yet, however long that
    /// takes on a slow CPU. Only pings from live members count, because those members are probed
    /// and their acks end the stale period.
    pub(crate) fn note_ping_after_pause(&mut self, now: Time, by: PeerId) {
        let Some(backlog) = self.active.isolation.backlog else { return };
        if backlog.pings > 0
            && self.is_input_stale(now)
            && self.members.status(by).is_some_and(Status::is_live)
        {
            self.active.isolation.fresh_from = now + self.drain_timeout();
            self.active.isolation.backlog =
                Some(SocketBacklog { pings: backlog.pings - 1, ..backlog });
        }
    }

    /// During the stale period, pings the sender of a ping unless it is a live member. Only an ack
    /// ends that period, and all members that this node probes may have been replaced.
    pub(crate) fn ping_back_after_pause(
        &mut self,
        cx: &mut Context<'_, Self>,
        sender: PeerId,
        path: Path,
    ) {
        if self.is_input_stale(cx.now) && !self.members.status(sender).is_some_and(Status::is_live)
        {
            let seq = self.next_seq();
            cx.reply(path, Message::Ping { seq, digest: self.advertised_digest() });
        }
    }

    /// Ends the stale period if `seq`, acknowledged by datagram, belongs to a ping sent after the
    /// pause.
    pub(crate) fn note_ack_after_pause(&mut self, now: Time, seq: u32) {
        let Some(SocketBacklog { before, .. }) = self.active.isolation.backlog else { return };
        if (1..=self.last_seq().wrapping_sub(before)).contains(&seq.wrapping_sub(before)) {
            let isolation = &mut self.active.isolation;
            // Other input with the same timestamp may also have been buffered.
            isolation.fresh_from = isolation.fresh_from.min(now + Duration::from_micros(1));
            isolation.backlog = None;
        }
    }

    /// Returns whether input may have been buffered in the socket for longer than tombstones are
    /// retained.
    pub(crate) fn is_input_stale(&self, now: Time) -> bool {
        now < self.active.isolation.fresh_from
    }

    /// Returns whether the last sign of life from `member` may be older than the last long pause of
    /// the local node.
    pub fn predates_long_pause(&self, member: &crate::Member) -> bool {
        member.heard < self.active.isolation.fresh_from
    }

    pub(crate) fn maintain(&mut self, cx: &mut Context<'_, Self>) {
        if cx.now < self.maintenance.at {
            return;
        }
        self.maintenance.at = cx.now + self.config.reconnect_every;
        self.call_missing(cx);
        self.rejoin_when_alone(cx);
        let is_periodic = !self.active.join.has_unvisited();
        if let Some(seed) = self.seed_to_ping(cx) {
            let seq = self.next_seq();
            self.active.isolation.seed_ping = is_periodic.then_some(seq);
            cx.send(seed, Message::Ping { seq, digest: self.members.digest() });
        }
        self.verify_port(cx);
        self.reap(cx);
        self.trim_absent(cx);
        self.update_isolation(cx);
        if !self.native() {
            self.push_pull(cx);
        }
        self.flush(cx);
    }

    /// Updates the isolation flag. A node is isolated if its probes keep failing, or if it has no
    /// live peers and at least one peer is dead rather than left. Isolation ends when a member
    /// answers a ping or an operator force-leaves the dead members.
    fn update_isolation(&mut self, cx: &mut Context<'_, Self>) {
        let alone = self.members.live_count() == 0;
        let lost =
            alone && self.members.tombstones().any(|m| m.status == Status::Dead && !m.pruned);
        let isolated = lost || self.probe.unanswered >= ISOLATION_THRESHOLD;
        if isolated != self.active.isolation.isolated && (isolated || alone) {
            self.active.isolation.isolated = isolated;
            cx.notify(Event::Isolated(isolated));
        }
    }

    /// Clears the isolation state after a peer has responded to a ping, even if late.
    pub(crate) fn end_isolation(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.unanswered = 0;
        if self.active.isolation.isolated {
            self.active.isolation.isolated = false;
            cx.notify(Event::Isolated(false));
        }
    }

    /// Returns the last unknown node that answered a periodic seed ping while this node had live
    /// peers. Such an answer merges two clusters: the sides of a long partition, or unrelated ones
    /// if the seed's address has been reused.
    pub fn merged_with(&self) -> Option<PeerId> {
        self.active.isolation.merged_with
    }

    /// Notes a merge if this ack answers the periodic seed ping and comes from an unknown node.
    pub(crate) fn detect_merge(&mut self, peer: PeerId, seq: u32) {
        if self.active.isolation.seed_ping == Some(seq) {
            self.active.isolation.seed_ping = None;
            self.note_merge(peer);
        }
    }

    /// Notes that `peer`, a member of some cluster, has answered at the address of a seed. See
    /// [`merged_with`](Swim::merged_with).
    pub fn note_merge(&mut self, peer: PeerId) {
        if peer != self.id() && self.members.get(peer).is_none() && self.members.live_count() > 0 {
            self.active.isolation.merged_with = Some(peer);
        }
    }

    /// Compares the member list with that of a member or a contact now, over both UDP and TCP.
    pub fn reconcile(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let seq = self.next_seq();
        cx.send(peer, Message::Ping { seq, digest: self.advertised_digest() });
        self.start_delta(cx, peer);
    }

    fn seed_to_ping(&mut self, cx: &mut Context<'_, Self>) -> Option<PeerId> {
        if self.active.join.has_unvisited() {
            return self.active.join.next_unvisited();
        }
        // After a long pause, only the ack of a seed may show that the socket is drained.
        if cx.now < self.maintenance.seeds_at && !self.is_input_stale(cx.now) {
            return None;
        }
        self.maintenance.seeds_at = cx.now + self.config.seeds_every;
        self.active.join.random_contact(cx.rng)
    }

    /// Runs memberlist's periodic push/pull with a random member. Used only in the memberlist
    /// dialect.
    fn push_pull(&mut self, cx: &mut Context<'_, Self>) {
        let every = Config::push_pull_every(self.members.count());
        match self.active.sync.exchange_at {
            Some(at) if cx.now >= at => {
                self.active.sync.exchange_at = None;
                if let Some(peer) = crate::pick_live(&self.members, cx.rng, 1, |_| false).first() {
                    self.start_delta(cx, *peer);
                }
            }
            Some(_) => {}
            None => {
                self.active.sync.exchange_at =
                    Some(cx.now + cx.rng.between(every / 2, every * 3 / 2))
            }
        }
    }

    /// Removes expired tombstones. This is safe because syncs pass on only members confirmed within
    /// half the tombstone time.
    ///
    /// A node without live peers keeps its dead members, since it may be the one that is cut off.
    fn reap(&mut self, cx: &mut Context<'_, Self>) {
        let keeps_dead = self.members.live_count() == 0 && self.keeps_missing_members();
        let is_expired = |m: &&crate::Member| {
            cx.now.since(m.since) > self.config.tombstone
                && !(keeps_dead && m.status == Status::Dead)
        };
        let expired: Vec<PeerId> =
            self.members.tombstones().filter(is_expired).map(crate::Member::id).collect();
        for peer in expired {
            self.remove_member(cx, peer);
        }
    }

    /// Evicts the oldest tombstone if there are more than [`MAX_TOMBSTONES`].
    pub(crate) fn evict_excess_tombstones(&mut self, cx: &mut Context<'_, Self>) {
        if self.members.tombstone_count() > MAX_TOMBSTONES {
            let oldest =
                self.members.tombstones().min_by_key(|m| (m.since, m.id())).map(crate::Member::id);
            if let Some(peer) = oldest {
                self.remove_member(cx, peer);
                self.trim_absent(cx);
            }
        }
    }

    pub(crate) fn remove_member(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.retire_tombstone(cx, peer);
        self.cease_probing(cx, peer);
        self.cancel_broadcast(peer);
    }

    /// Records that a message arrived from `peer`, whatever its status in the table.
    pub(crate) fn mark_seen(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.members.touch(peer, cx.now);
    }

    /// Compares a peer's digest with the local one. A mismatch on two consecutive pings or acks
    /// starts a delta sync.
    pub(crate) fn compare(&mut self, cx: &mut Context<'_, Self>, from: Origin, digest: u32) {
        let Some(peer) = from.peer else { return };
        match self.members.status(peer) {
            // A new node receives pings from many unknown peers. Delta syncs will fetch their
            // records.
            None if self.is_settling() => {}
            None => return cx.reply(from.path, Message::RecordRequest),
            Some(status) if self.replies_with_tombstone(status) => {
                let tombstone = self.members.get(peer).map(|held| self.tombstone(held));
                if let Some(tombstone) = tombstone {
                    cx.reply(from.path, Message::Update(tombstone));
                }
                return;
            }
            Some(_) => {}
        }
        if !self.native() || self.is_leaving() {
            return;
        }
        if digest == self.advertised_digest() {
            self.on_equal_view(peer);
            if self.active.isolation.mismatch.count > 0 {
                self.active.isolation.mismatch.count = 0;
            }
            return;
        }
        let ActiveState { isolation: Isolation { mismatch, .. }, broadcasts, admission, .. } =
            &mut *self.active;
        if mismatch.count == 0 {
            mismatch.since = cx.now;
        }
        mismatch.count += 1;
        let has_changed = cx.now.since(broadcasts.last_change) <= CHANGE_GRACE_PERIOD
            || admission.unpublished().next().is_some();
        let changing = has_changed && cx.now.since(mismatch.since) <= MAX_MISMATCH_AGE;
        let persistent = mismatch.count >= 2 && !changing;
        if (persistent || self.is_settling()) && self.members.status(peer).is_some() {
            self.active.isolation.mismatch.count = 0;
            self.on_digest_mismatch();
            self.start_delta(cx, peer);
        }
    }

    /// Returns whether the list of live members has matched that of another node, both since the
    /// start and since this node last declared a member dead. Until then, live members may be
    /// missing from the list, or this node may be the one that is cut off. The death of the only
    /// remaining peer needs no match, because no other node could provide one.
    pub fn has_synced(&self) -> bool {
        self.unconfirmed_deaths <= u8::from(self.members.live_count() == 0)
    }

    /// Returns the digest that pings and acks carry.
    pub(crate) fn advertised_digest(&self) -> u32 {
        if bruit_proto::mutant("digest compares equal always") {
            return 0;
        }
        self.members.digest_without(self.active.admission.unpublished())
    }

    pub(crate) fn on_record_request(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let answer =
            if self.is_leaving() { self.leave_update() } else { Some(self.local_update()) };
        if let Some(answer) = answer {
            cx.reply(from.path, Message::Update(answer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Record, Tags};
    use std::sync::Arc;

    const MINUTE: Duration = Duration::from_secs(60);

    fn resumed(tombstone: Duration, lost: Duration) -> Swim {
        let record =
            Record::new("n1", 1, vec!["127.0.0.1:1".parse().unwrap()], Tags::default()).unwrap();
        let mut swim = Swim::new(
            Arc::new(Config { tombstone, ..Config::of(crate::Profile::Lan) }),
            Arc::new(record),
        );
        swim.next_seq();
        swim.on_long_pause(Time::ZERO, lost);
        swim
    }

    fn after(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn ack_to_a_new_ping_ends_the_stale_period() {
        let mut swim = resumed(MINUTE, MINUTE);
        let before = swim.last_seq();
        for stale_seq in [before, before.wrapping_sub(1), before.wrapping_add(1)] {
            swim.note_ack_after_pause(after(5), stale_seq);
            assert!(swim.is_input_stale(after(5)), "the ping predates the pause or was never sent");
        }
        let seq = swim.next_seq();
        swim.note_ack_after_pause(after(6), seq);
        assert!(
            swim.is_input_stale(after(6))
                && !swim.is_input_stale(after(6) + Duration::from_micros(1))
        );
    }

    /// All buffered datagrams arrive with the same timestamp as the fresh ack behind them
    /// (simulator seed 7861134).
    #[test]
    fn buffered_input_is_not_a_sign_of_life() {
        let mut swim = resumed(MINUTE, MINUTE);
        let record =
            Record::new("n2", 2, vec!["127.0.0.1:2".parse().unwrap()], Tags::default()).unwrap();
        let peer = record.id();
        swim.members.insert(Arc::new(record), 1, crate::Status::Alive, Time::ZERO);
        let mut may_sync_at = |at| {
            swim.members.touch(peer, at);
            let seq = swim.next_seq();
            swim.note_ack_after_pause(at, seq);
            swim.may_sync(swim.members.get(peer).unwrap(), at)
        };
        assert!(!may_sync_at(after(6)) && may_sync_at(after(7)));
    }

    #[test]
    fn stale_period_times_out_without_acks() {
        let ends =
            |tombstone| (0..100).find(|s| !resumed(tombstone, tombstone).is_input_stale(after(*s)));
        assert_eq!([MINUTE, 60 * MINUTE].map(ends), [Some(30), Some(60)]);
    }

    /// Regression test for simulator seed 13010432.
    #[test]
    fn pings_from_live_members_extend_the_stale_period() {
        let ends = |status| {
            let mut swim = resumed(MINUTE, MINUTE);
            let record =
                Record::new("n2", 2, vec!["127.0.0.1:2".parse().unwrap()], Tags::default())
                    .unwrap();
            let peer = record.id();
            swim.members.insert(Arc::new(record), 1, status, Time::ZERO);
            (1..2_000).find(|s| {
                swim.note_ping_after_pause(after(*s), peer);
                !swim.is_input_stale(after(*s))
            })
        };
        assert_eq!([Status::Alive, Status::Left].map(ends), [Some(1_030), Some(30)]);
    }

    #[test]
    fn short_pause_starts_no_stale_period() {
        assert!(!resumed(MINUTE, MINUTE / 9).is_input_stale(Time::ZERO));
    }
}
