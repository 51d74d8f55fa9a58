//! What the local node knows about the cluster, and how it passes that on.
//!
//! [`View`] is the lowest part: the detector and the sessions read it and report to it, and it
//! calls neither. It changes a member's status together with its suspicion, the log and the event.
//! The caller then sets the timers anew, and decides whether a received update is gossiped.
//!
//! | module | holds |
//! |---|---|
//! | `updates`, `suspect` | the changes of status (SWIM section 4.2) |
//! | `members`, `missing` | the member table, and the members that have dropped out of it |
//! | `suspicions`, `deadline` | the running suspicions, and how long each lasts |
//! | `broadcasts` | the updates to gossip (SWIM section 4.1) |
//! | `health`, `pacing` | what lengthens the timeouts |
//! | `staleness` | whether input dates from before a long pause |
//! | `suspicion_log`, `deaths`, `disruptions` | what operators are told |

pub(crate) mod broadcasts;
pub(crate) mod deadline;
pub(crate) mod deaths;
pub(crate) mod disruptions;
mod health;
pub(crate) mod members;
pub(crate) mod missing;
pub(crate) mod pacing;
mod rival;
mod staleness;
pub(crate) mod suspect;
pub(crate) mod suspicion_log;
pub(crate) mod suspicions;
pub(crate) mod tombstones;
pub(crate) mod updates;

use crate::{Config, Counters, Cx, Member, Message, SharedView, Status, Update};
use broadcasts::{Audience, Broadcasts};
use bruit_data_structures::{Lamport, Lazy};
use bruit_proto::{Duration, PeerId, Record, Room, StreamId, Time, mutant};
use deaths::Deaths;
use disruptions::Disruptions;
use health::Health;
use members::Members;
use missing::{AbsentMembers, Missing};
use pacing::{Pacing, Timing};
use rival::Rival;
use staleness::Staleness;
use std::collections::VecDeque;
use std::sync::Arc;
use suspicion_log::SuspicionLog;
use suspicions::Suspicions;

/// The length of the recent-update list.
const RECENT_LIST_LEN: usize = 16;

/// Why the local node has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure {
    /// It leaves gracefully, and publishes a `Left` update.
    Leave,
    /// It has lost a name conflict. It publishes nothing, because the other process keeps the name.
    NameTaken,
}

/// The local node's view of the cluster.
pub(crate) struct View {
    config: Arc<Config>,
    members: Members,
    health: Health,
    /// The number of members that this node has declared dead since its digest last matched a
    /// peer's. It starts at the maximum.
    unconfirmed_deaths: u8,
    /// Whether the table contains only the neighbours in an overlay.
    is_partial: bool,
    /// The number of probes started, which is here to fill the padding. At one per second it
    /// overflows after 136 years.
    probes: u32,
    active: Lazy<Active>,
}

/// What a node does not allocate until its view changes.
struct Active {
    broadcasts: Broadcasts,
    /// The members that have changed last, the latest first (Demers et al. 1987, section 1.3).
    recent: VecDeque<PeerId>,
    /// The joiners of which no other member is expected to know yet.
    unpublished: Vec<PeerId>,
    /// The Lamport clock that orders intents: leave, force-leave and prune.
    clock: Lamport,
    departure: Option<Departure>,
    suspicions: Suspicions,
    absent: AbsentMembers,
    pacing: Pacing,
    staleness: Staleness,
    rival: Rival,
    log: SuspicionLog,
    deaths: Deaths,
    disruptions: Option<Box<Disruptions>>,
    counts: Counts,
}

bruit_data_structures::idle!(Active {
    broadcasts: Broadcasts::FRESH,
    recent: VecDeque::new(),
    unpublished: Vec::new(),
    clock: Lamport::START,
    departure: None,
    suspicions: Suspicions::FRESH,
    absent: AbsentMembers::FRESH,
    pacing: Pacing::FRESH,
    staleness: Staleness::FRESH,
    rival: Rival::FRESH,
    log: SuspicionLog::NONE,
    deaths: Deaths::FRESH,
    disruptions: None,
    counts: Counts { suspicions: 0, refuted: 0, declared_dead: 0, refutations: 0, refused: 0 },
});

/// The view's share of the [`Counters`].
struct Counts {
    suspicions: u64,
    refuted: u64,
    declared_dead: u64,
    refutations: u64,
    refused: u64,
}

// Reading.
impl View {
    pub(crate) fn new(config: Arc<Config>, base: Arc<SharedView>, record: Arc<Record>) -> View {
        View {
            members: Members::new(base, record),
            health: Health::new(config.health_limit),
            unconfirmed_deaths: u8::MAX,
            is_partial: false,
            probes: 0,
            active: Lazy::default(),
            config,
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn me(&self) -> &Member {
        self.members.me()
    }

    pub(crate) fn id(&self) -> PeerId {
        self.me().id()
    }

    /// Returns a member that is in the table and not pruned, or is absent and listed as dead.
    pub(crate) fn listed(&self, peer: PeerId) -> Option<&Member> {
        let held = self.members.get(peer);
        if held.is_some() { held.filter(|m| !m.pruned) } else { self.missing().find_listed(peer) }
    }

    /// Returns all [listed](View::listed) members.
    pub(crate) fn all_listed(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|m| !m.pruned).chain(self.missing().listed())
    }

    /// Returns how many listed members have `status`, without reading the live ones.
    pub(crate) fn count_listed(&self, status: Status) -> usize {
        let suspects = self.suspicions().count();
        match status {
            Status::Alive => self.members.count() as usize - suspects,
            Status::Suspect => suspects,
            _ => {
                let held = self.members.tombstones().chain([self.me()]).filter(|m| !m.pruned);
                held.chain(self.missing().listed()).filter(|m| m.status == status).count()
            }
        }
    }

    pub(crate) fn missing(&self) -> Missing<'_> {
        self.active.absent.beside(&self.members, &self.config)
    }

    pub(crate) fn timing(&self) -> Timing<'_> {
        self.active.pacing.timing(&self.config, &self.members, &self.health)
    }

    pub(crate) fn health(&self) -> u8 {
        self.health.score()
    }

    pub(crate) fn clock(&self) -> u64 {
        self.active.clock.now()
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    pub(crate) fn departure(&self) -> Option<Departure> {
        self.active.departure
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.departure().is_some()
    }

    /// Returns the local node's `Left` update, if it is leaving gracefully. Everything that a left
    /// node sends must carry this update, or it would be taken as a sign of life.
    pub(crate) fn leave_update(&self) -> Option<Update> {
        (self.departure() == Some(Departure::Leave)).then(|| self.members.tombstone(self.me()))
    }

    /// Returns the digest that pings and acks carry.
    pub(crate) fn advertised_digest(&self) -> u32 {
        if mutant("digest compares equal always") {
            return 0;
        }
        self.members.digest_without(self.active.unpublished.iter().copied())
    }

    pub(crate) fn has_unpublished(&self) -> bool {
        !self.active.unpublished.is_empty()
    }

    /// See [`Swim::has_synced`](crate::Swim::has_synced).
    pub(crate) fn has_synced(&self) -> bool {
        self.unconfirmed_deaths <= u8::from(self.members.live_count() == 0)
    }

    pub(crate) fn staleness(&self) -> &Staleness {
        &self.active.staleness
    }

    /// Returns whether `member` may be sent in a sync: it is live, and was seen within half the
    /// tombstone time and after any long local pause.
    ///
    /// The receiver counts the member as seen. So one that is dead elsewhere is not sent, or a
    /// series of joiners could hand it on for longer than its tombstones last.
    pub(crate) fn may_sync(&self, member: &Member, now: Time) -> bool {
        let seen_recently = !self.staleness().predates_pause(member)
            && now.since(member.heard) < self.config.tombstone / 2;
        let is_dead_elsewhere =
            self.active.suspicions.get(member.id()).is_some_and(|it| it.is_dead_elsewhere());
        let fresh = member.id() == self.id() || (seen_recently && !is_dead_elsewhere);
        member.is_live() && (fresh || mutant("sync passes on an old alive"))
    }

    /// Returns the live members that have changed last.
    pub(crate) fn recently_changed(&self) -> impl Iterator<Item = &Member> {
        self.active.recent.iter().filter_map(|peer| self.members.get(*peer)).filter(|m| m.is_live())
    }

    pub(crate) fn broadcasts(&self) -> &Broadcasts {
        &self.active.broadcasts
    }

    pub(crate) fn suspicions(&self) -> &Suspicions {
        &self.active.suspicions
    }

    pub(crate) fn log(&self) -> &SuspicionLog {
        &self.active.log
    }

    pub(crate) fn deaths(&self) -> &Deaths {
        &self.active.deaths
    }

    pub(crate) fn disruptions(&self) -> Option<&Disruptions> {
        self.active.disruptions.as_deref()
    }

    pub(crate) fn counters(&self) -> Counters {
        let counts = &self.active.counts;
        Counters {
            probes: self.probes.into(),
            suspicions: counts.suspicions,
            refuted: counts.refuted,
            declared_dead: counts.declared_dead,
            refutations: counts.refutations,
            members_refused: counts.refused,
            news_dropped: self.active.broadcasts.dropped(),
            ..Counters::default()
        }
    }

    /// Panics unless the member table is consistent with itself and with the suspicions.
    pub(crate) fn check_invariants(&self) {
        self.members.check_invariants();
        let suspicions = &self.active.suspicions;
        let mut suspects = 0;
        for member in self.members.iter().filter(|member| member.status == Status::Suspect) {
            suspects += 1;
            let suspected = suspicions.get(member.id()).map(|suspicion| suspicion.incarnation());
            assert_eq!(suspected, Some(member.incarnation), "every suspect has a suspicion");
        }
        assert_eq!(suspicions.count(), suspects, "every suspicion has a suspect");
        let status = self.me().status;
        assert!(matches!(status, Status::Alive | Status::Left), "a node never accuses itself");
    }
}

// Sending.
impl View {
    /// Pings `target`. A suspect is also sent its suspicion, so that it can refute it at once
    /// (Lifeguard section IV-C, the buddy system).
    pub(crate) fn ping(&mut self, cx: Cx, target: PeerId, seq: u32) {
        cx.send(target, self.ping_message(seq));
        if self.config.buddy
            && let Some(suspicion) = self.suspicion_mut(target)
        {
            cx.send(target, Message::Update(suspicion.as_update()));
            suspicion.note_ping(cx.now);
        }
    }

    /// Returns a ping with the [advertised digest](View::advertised_digest).
    pub(crate) fn ping_message(&self, seq: u32) -> Message {
        Message::Ping { seq, digest: self.advertised_digest() }
    }

    /// Writes the [`leave_update`](View::leave_update) to a stream, if there is one.
    pub(crate) fn write_leave_update(&self, cx: Cx, stream: StreamId) {
        if let Some(leave_update) = self.leave_update() {
            _ = cx.write(stream, Message::Update(leave_update));
        }
    }

    /// Queues an update for gossip. The peer that it came `from` is not sent a copy.
    pub(crate) fn broadcast(&mut self, cx: Cx, update: Update, from: Option<PeerId>) {
        let (broadcasts, audience) = self.gossip();
        broadcasts.add(cx, audience, update, from);
    }

    /// Records an update that has been applied, and gossips it if it `is_news` to other members.
    pub(crate) fn spread(&mut self, cx: Cx, update: Update, from: Option<PeerId>, is_news: bool) {
        self.note_recent_change(update.about());
        if is_news && !self.staleness().is_stale(cx.now) {
            self.broadcast(cx, update, from);
        } else {
            self.active.broadcasts.cancel(update.about());
        }
    }

    /// Notes that an update about `peer` has arrived again.
    pub(crate) fn on_duplicate_update(&mut self, peer: PeerId) {
        if !self.active.broadcasts.is_empty() {
            let (broadcasts, audience) = self.gossip();
            broadcasts.on_duplicate(audience, peer);
        }
    }

    pub(crate) fn run_gossip_round(&mut self, cx: Cx) {
        let (broadcasts, audience) = self.gossip();
        broadcasts.run_round(cx, audience);
    }

    /// Fills the spare room of a packet to `peer` with updates.
    pub(crate) fn piggyback(&mut self, now: Time, peer: PeerId, room: &mut Room<'_, Message>) {
        if let Some(leave_update) = self.leave_update()
            && room.offer(Message::Update(leave_update)).is_err()
        {
            return;
        }
        if !self.active.broadcasts.is_empty() {
            let (broadcasts, audience) = self.gossip();
            broadcasts.piggyback(now, audience, peer, room);
        }
    }

    fn gossip(&mut self) -> (&mut Broadcasts, Audience<'_>) {
        let delay = self.timing().excess(self.config.gossip_every);
        let audience = Audience { config: &self.config, members: &self.members, delay };
        (&mut self.active.broadcasts, audience)
    }

    fn note_recent_change(&mut self, peer: PeerId) {
        let recent = &mut self.active.recent;
        recent.retain(|other| *other != peer);
        recent.push_front(peer);
        recent.truncate(RECENT_LIST_LEN);
    }
}

// Evidence that changes no status.
impl View {
    /// Records that a message arrived from `peer`, whatever its status in the table.
    pub(crate) fn note_heard(&mut self, peer: PeerId, now: Time) {
        self.members.touch(peer, now);
    }

    /// Records that the digest of a peer equals the local one.
    pub(crate) fn note_equal_digest(&mut self) {
        self.unconfirmed_deaths = 0;
    }

    /// Records the round trip of a direct ping to `peer`.
    pub(crate) fn note_round_trip(&mut self, peer: PeerId, sent: Time, now: Time) {
        self.members.set_rtt(peer, sent, now);
    }

    pub(crate) fn count_probe(&mut self) {
        self.probes += 1;
    }

    pub(crate) fn health_mut(&mut self) -> &mut Health {
        &mut self.health
    }

    pub(crate) fn clock_mut(&mut self) -> &mut Lamport {
        &mut self.active.clock
    }

    pub(crate) fn log_mut(&mut self) -> &mut SuspicionLog {
        &mut self.active.log
    }

    pub(crate) fn disruptions_mut(&mut self) -> &mut Disruptions {
        self.active.disruptions.get_or_insert_default()
    }

    /// Sets the joiners that the advertised digest leaves out.
    pub(crate) fn set_unpublished(&mut self, joiners: impl Iterator<Item = PeerId>) {
        self.active.unpublished = joiners.collect();
    }

    pub(crate) fn set_outage_tolerance(&mut self, tolerance: Duration) {
        self.active.pacing.set_outage_tolerance(tolerance);
    }

    /// Adapts the timeouts to a direct ping that `peer` has acknowledged.
    pub(crate) fn sample_round_trip(&mut self, peer: PeerId, sent: Time, now: Time) -> Pace {
        if !self.active.pacing.is_sample(&self.config, now.since(sent)) {
            return Pace::default();
        }
        let before = self.active.pacing.slowdown();
        let is_surprising = self.active.pacing.sample(&self.config, peer, sent, now);
        Pace { has_changed: self.follow_slowdown(before, now), is_surprising }
    }

    /// Drops the outdated round trips. Returns whether that has changed the timeouts.
    pub(crate) fn expire_round_trips(&mut self, now: Time) -> bool {
        let Some(active) = self.active.get_mut() else { return false };
        let before = active.pacing.slowdown();
        active.pacing.expire(&self.config, now);
        self.follow_slowdown(before, now)
    }

    /// Returns whether the timers have to follow a change of the slowdown from `old`.
    fn follow_slowdown(&mut self, old: u32, now: Time) -> bool {
        let new = self.active.pacing.slowdown();
        if new == old || self.is_leaving() {
            return false;
        }
        if new < old {
            // Running suspicions keep the fraction of their time that is left. Otherwise they would
            // all expire now.
            self.active.suspicions.rescale(now, |elapsed| elapsed * new / old);
        }
        true
    }

    /// Excludes a local pause of length `lost` from the suspicions. `last_seq` is the number of
    /// the last ping before it.
    pub(crate) fn on_pause(&mut self, now: Time, lost: Duration, last_seq: u32) {
        if self.active.staleness.on_pause(&self.config, now, lost, last_seq) {
            self.active.broadcasts.clear();
        }
        self.active.suspicions.shift(lost);
    }

    /// Notes a datagram with a ping from `peer`, which a long pause may have delayed. Returns
    /// whether to ping it in turn: only an ack ends the stale period, and all members that this
    /// node probes may have been replaced.
    pub(crate) fn note_ping(&mut self, peer: PeerId, now: Time) -> bool {
        if !self.staleness().is_stale(now) {
            return false;
        }
        let status = self.members.status(peer);
        self.active.staleness.on_ping(&self.config, now, status);
        !status.is_some_and(Status::is_live)
    }

    /// Notes a datagram with an ack to the ping `seq`, when the last ping was `last_seq`.
    pub(crate) fn note_ack(&mut self, seq: u32, last_seq: u32, now: Time) {
        if let Some(active) = self.active.get_mut() {
            active.staleness.on_ack(now, seq, last_seq);
        }
    }
}

/// What a round trip means for the timeouts.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pace {
    /// Whether the running timers have to be set anew.
    pub(crate) has_changed: bool,
    /// Whether it was so much slower than expected that it should be checked.
    pub(crate) is_surprising: bool,
}
