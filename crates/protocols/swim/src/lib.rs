//! SWIM membership and failure detection with Lifeguard, as a state machine without I/O.
//!
//! * Das, Gupta, Motivala: *SWIM*, DSN 2002. Probing in random round-robin order, indirect probes,
//!   suspicion, incarnations, piggybacked dissemination.
//! * Dadgar, Phillips, Currey: *Lifeguard*, 2017. Local health, suspicion that shrinks with each
//!   confirmation, the buddy system.
//!
//! This implementation adds the following, for production problems that the papers leave open:
//!
//! * **Digests and delta sync.** Every ping and ack carries a four-byte digest of the sender's live
//!   members. Equal views cost nothing more. A persistent mismatch starts a delta sync, which
//!   transfers only the differences (`sync`).
//! * **Faster confirmation.** A helper's nack confirms a suspicion, and suspect updates carry their
//!   accusers. Just before a suspicion expires, the suspect is pinged directly: the *last call*
//!   (`suspicion`).
//! * **Early detection of killed processes.** A suspicion ends early if a port that was open
//!   refuses connections and other members do not reach the suspect (`port_watch`).
//! * **Tolerance of pauses.** A member whose host accepts connections stays suspect for longer
//!   (`pause_check`).
//! * **Detection of mass failures.** A node whose helpers are silent too searches for other
//!   survivors, and checks the remaining members through them in parallel (`survey`).
//! * **Direct refutation.** A suspect replies directly to its accuser. A member that is listed as
//!   dead or left and still sends pings receives its own tombstone, so that it can refute it.
//! * **Automatic partition healing**, however long the partition lasted. Dead members are pinged in
//!   turn every two periods (`missing`), and a seed every minute (`maintenance`).
//! * **Adaptive timeouts.** On a congested network the whole protocol slows down instead of adding
//!   traffic. If only some peers are far away, only the probe timeout grows (`pacing`).
//! * **Admission control.** A seed serves a bounded volume of full syncs and redirects the other
//!   joiners (`admission`).
//! * **Restart without seeds.** With persistence, a node rejoins through the members that it stored
//!   (`persistence`).
//!
//! | modules | purpose |
//! |---|---|
//! | `members`, `member` | the member table, and the precedence of statuses |
//! | `updates`, `broadcast_queue` | applying and disseminating membership updates |
//! | `probe`, `survey`, `suspicion`, `deadline`, `port_watch`, `pause_check`, `suspicion_log` | failure detection, and the evidence behind each suspicion |
//! | `verdict` | checking the deaths that other members declare |
//! | `sync`, `join`, `admission` | stream sessions: delta sync and both sides of a join |
//! | `leave` | graceful and forced leave |
//! | `missing` | remembering and calling the members that are gone without having left |
//! | `maintenance` | periodic work: seeds, tombstone expiry, and recovery from long pauses |
//! | `reachability` | detection of blocked UDP and of a wrong advertised address |
//! | `disruptions` | the record of stalls, accusations and refused names, for operators |
//! | `deaths` | the last death of each member and its likely cause, for operators |
//! | `tcp_fallback` | membership with peers that answer only over TCP |
//! | `record_check` | confirmation that given members have the local record |
//! | `partial_view`, `duplicate_name` | operation under partial membership |
//! | `active_state` | state that an idle node does not allocate |
//! | `dialect` | the differences from memberlist |

mod active_state;
mod admission;
mod broadcast_queue;
mod config;
mod counters;
mod deadline;
mod deaths;
mod dialect;
mod disruptions;
mod duplicate_name;
mod health;
mod invariants;
mod join;
mod leave;
mod maintenance;
mod member;
mod members;
mod message;
mod missing;
mod notation;
mod pacing;
mod partial_view;
mod pause_check;
mod persistence;
mod port_watch;
mod probe;
mod reachability;
mod record_check;
mod relay;
mod survey;
mod suspicion;
mod suspicion_log;
mod sync;
mod tcp_fallback;
mod updates;
mod user_ping;
mod verdict;
mod wire;

pub use config::{Config, Dialect, Order, Profile};
pub use counters::Counters;
pub use deadline::{LONGEST_LAN_FLOOR, MAX_OUTAGE_TOLERANCE};
pub use deaths::{Death, Silence};
pub use disruptions::{Disruptions, NameClaim, Series, StallLengths};
pub use member::{Member, Status, supersedes};
pub use members::SharedView;
pub use message::{LifecycleProbe, MAX_ACCUSERS, MAX_DEPTH, MAX_FINGERPRINTS, Message, Update};
pub use missing::{MAX_MISSING_LIST, MissingMember, call_index};
pub use pause_check::{DEFAULT_PAUSE_TOLERANCE, MAX_PAUSE_TOLERANCE};
pub use reachability::Unreachable;
pub use suspicion::suspicion_timeout;
pub use suspicion_log::{
    ProbeAction, ProbeStep, RecoveryEvidence, SuspicionEnd, SuspicionOutcome, SuspicionRecord,
};
pub use tcp_fallback::TcpAnswer;
pub use user_ping::MAX_PINGS;

use bruit_data_structures::Lazy;
use bruit_proto::{
    BadRecord, Change, CloseReason, Context, Duration, Origin, Outlet, PeerId, Peers, PersistError,
    Protocol, Receipt, Record, Rng, Room, StreamEvent, StreamId, Tags, Time,
};
use std::net::SocketAddr;
use std::sync::Arc;

/// SWIM's timers. Timers that are due at the same time fire in declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The next gossip round is due.
    Gossip,
    /// A direct ping has timed out, so indirect pings are due.
    Indirect,
    /// The next protocol period begins.
    Probe,
    /// A ping relayed for another member has timed out, so a nack is due, or the parallel probes
    /// after a mass failure are due for their next step.
    Relay,
    /// A suspicion is due for a last call or has expired, or the confirmation of a refused
    /// connection is due for its next step.
    Suspicion,
    /// A connection attempt is slow, or a failed join is due for a retry.
    Join,
    /// Queued joiners are due to be served or broadcast.
    Admission,
    /// The holder of a claimed name has not answered a check.
    Claim,
    /// A newly joined node is due to compare its view with another random member.
    Settle,
    /// A graceful leave is due to be sent again or has timed out.
    Leave,
    /// A ping requested with [`Swim::ping`] has timed out.
    Ping,
}

/// A notification from SWIM to the enclosing stack or driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A member joined, failed, left or changed its record. [`Peers`] already reflects the change.
    Peer {
        /// The member that changed.
        peer: PeerId,
        /// The kind of change.
        change: Change,
    },
    /// A member became suspect, after a local probe or an update from a peer.
    Suspected {
        /// The suspected member.
        peer: PeerId,
        /// The first accuser.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion.
    Refuted {
        /// The member that is alive again.
        peer: PeerId,
    },
    /// A join succeeded: the first full sync is complete.
    Joined {
        /// The contact through which the node joined.
        contact: PeerId,
    },
    /// A contact was unreachable or timed out. It is retried as long as the node has no live peers.
    JoinFailed {
        /// The contact that failed.
        contact: PeerId,
        /// The reason for the failure.
        why: CloseReason,
    },
    /// A ping requested with [`Swim::ping`] was answered or timed out.
    Pinged {
        /// The pinged member.
        peer: PeerId,
        /// The sequence number that [`Swim::ping`] returned.
        seq: u32,
        /// The round-trip time, or `None` if no ack arrived within one period.
        rtt: Option<Duration>,
    },
    /// The local node lost a name conflict with another process. Stop it, or restart it under
    /// another name.
    NameTaken,
    /// The graceful leave was acknowledged or timed out. The process may exit.
    Gone,
    /// The node became isolated (`true`) because no peer has answered for several periods, or is no
    /// longer isolated (`false`).
    Isolated(bool),
}

/// The error of a rejected call. The call had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// No member has the given name.
    #[error("member {0:?} not found; list the members to see their names")]
    Unknown(String),
    /// The local node has left or is leaving.
    #[error("this node has left or is leaving the cluster; restart it to make changes")]
    Leaving,
    /// [`MAX_PINGS`] pings are already in flight.
    #[error("too many pings in flight (limit {MAX_PINGS}); wait for some to complete")]
    Busy,
    /// The new record is invalid or exceeds a size limit.
    #[error("{0}")]
    Record(BadRecord),
}

/// The SWIM state machine of one node.
pub struct Swim {
    config: Arc<Config>,
    members: members::Members,
    probe: probe::Probe,
    health: health::Health,
    active: Lazy<active_state::ActiveState>,
    maintenance: maintenance::Maintenance,
    /// The number of probes started. At one per second it overflows after 136 years.
    probes: u32,
    /// The number of members that this node has declared dead since its digest last matched a
    /// peer's. It starts at the maximum.
    unconfirmed_deaths: u8,
    /// The state supplied by an overlay protocol, or `None` if SWIM alone determines the
    /// membership.
    partial_view: Option<Box<partial_view::PartialView>>,
}

impl Swim {
    /// Creates a node with its own `record`. All nodes of a process can share one `config`.
    pub fn new(config: Arc<Config>, record: Arc<Record>) -> Swim {
        Swim::with_base(config, Arc::default(), record)
    }

    /// Creates a node that starts with all members of `base` alive in its table. Many nodes can
    /// share one `base`.
    pub fn with_base(config: Arc<Config>, base: Arc<SharedView>, record: Arc<Record>) -> Swim {
        Swim {
            members: members::Members::new(base, record),
            probe: probe::Probe::default(),
            health: health::Health::new(config.health_limit),
            active: Lazy::default(),
            maintenance: maintenance::Maintenance::default(),
            probes: 0,
            unconfirmed_deaths: u8::MAX,
            partial_view: None,
            config,
        }
    }

    /// Returns all known members except pruned ones: the local node first, and
    /// [restored](Member::is_restored) members last.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|m| !m.pruned).chain(self.listed_absent())
    }

    /// Returns how many of the [members](Swim::members) have `status`, without reading the live
    /// ones.
    pub fn member_count(&self, status: Status) -> usize {
        let suspects = self.active.suspicions.count();
        match status {
            Status::Alive => self.members.count() as usize - suspects,
            Status::Suspect => suspects,
            _ => {
                let held = self.members.tombstones().chain([self.me()]).filter(|m| !m.pruned);
                held.chain(self.listed_absent()).filter(|m| m.status == status).count()
            }
        }
    }

    /// Returns the member with this id, unless it is unknown or pruned.
    pub fn member(&self, peer: PeerId) -> Option<&Member> {
        let held = self.members.get(peer);
        if held.is_some() { held.filter(|m| !m.pruned) } else { self.find_listed_absent(peer) }
    }

    /// Returns the local node's entry.
    pub fn me(&self) -> &Member {
        self.members.me()
    }

    /// Returns the digest of the live members. Equal views have equal digests.
    pub fn digest(&self) -> u32 {
        self.members.digest()
    }

    /// Returns the local health score (Lifeguard section IV-A), from 0 (healthy) to
    /// `health_limit - 1`.
    pub fn health(&self) -> u8 {
        self.health.score()
    }

    /// Returns the target of the probe in flight, if any.
    pub fn probing(&self) -> Option<PeerId> {
        self.probe.target()
    }

    /// Returns whether the node appears to be cut off: no peer has answered for several periods, or
    /// all peers have failed.
    pub fn is_isolated(&self) -> bool {
        self.active.isolation.isolated
    }

    /// Returns whether the last probe failed without a response from any peer. Any member that is
    /// listed as alive may then be gone.
    pub fn is_unanswered(&self) -> bool {
        self.probe.unanswered > 0
    }

    /// Returns whether the node has begun or completed a leave.
    pub fn is_leaving(&self) -> bool {
        self.active.leave.is_some()
    }

    /// Returns a snapshot of the counters.
    pub fn counters(&self) -> Counters {
        Counters { probes: self.probes.into(), ..self.active.counters }
    }

    /// Returns the current accusers of `peer`, the initiator first. Empty unless `peer` is suspect.
    pub fn accusers(&self, peer: PeerId) -> &[PeerId] {
        self.active.suspicions.accusers(peer)
    }

    /// Replaces the local node's tags. Changes made faster than they are gossiped are coalesced.
    ///
    /// # Errors
    /// [`Refused::Record`] if the tags exceed the size limit; [`Refused::Leaving`] if the node has
    /// begun to leave.
    pub fn set_tags(&mut self, cx: &mut Context<'_, Self>, tags: Tags) -> Result<(), Refused> {
        let record = self.me().record.with_tags(tags).map_err(Refused::Record)?;
        self.announce(cx, record)
    }

    /// Replaces the addresses that this node advertises.
    ///
    /// # Errors
    /// [`Refused::Record`] if the addresses are invalid; [`Refused::Leaving`] if the node has begun
    /// to leave.
    pub fn set_addresses(
        &mut self,
        cx: &mut Context<'_, Self>,
        addresses: Vec<SocketAddr>,
    ) -> Result<(), Refused> {
        let me = &self.me().record;
        let record = Record::new(me.name(), me.session(), addresses, me.tags().clone())
            .map_err(Refused::Record)?;
        self.observe(reachability::Reachability::trust_address);
        self.announce(cx, record)
    }

    fn announce(&mut self, cx: &mut Context<'_, Self>, record: Record) -> Result<(), Refused> {
        if self.is_leaving() {
            return Err(Refused::Leaving);
        }
        if record.digest() != self.me().record.digest() {
            let me = self.me().id();
            self.members.update(me, |m| {
                m.record = Arc::new(record);
                m.incarnation = m.incarnation.saturating_add(1);
            });
            if !self.is_partial() {
                self.broadcast_own_record(cx);
            }
        }
        Ok(())
    }

    fn id(&self) -> PeerId {
        self.members.me().id()
    }

    fn native(&self) -> bool {
        self.config.dialect == Dialect::Native
    }
}

/// The peer table for the other protocols of a stack: the live members, excluding the local node.
impl Peers for Swim {
    fn len(&self) -> u32 {
        self.members.live_count()
    }
    fn get(&self, i: u32) -> PeerId {
        self.members.live_at(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        peer != self.id() && self.members.status(peer).is_some_and(Status::is_live)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.members.next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.members.previous(peer)
    }
    fn cluster_size(&self) -> u32 {
        self.peer_estimate().map_or(self.len(), |others| others.max(self.len()))
    }
    fn is_member(&self, peer: PeerId) -> bool {
        self.is_cluster_member(peer)
    }
    fn round_trip(&self, peer: PeerId) -> Duration {
        let own = self.members.get(peer).and_then(Member::rtt);
        // A member that has never answered may be behind the same queue as one that was late.
        let assumed = || self.members.round_trip().max(self.late_round_trip());
        own.map_or_else(assumed, |own| own.0).min(pacing::MAX_ROUND_TRIP)
    }
    fn zone(&self, peer: PeerId) -> Option<&str> {
        self.members.get(peer)?.record.tags().get("zone")
    }
}

impl Protocol for Swim {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let me = self.id();
        let record = self.me().record.clone();
        // A member of a shared view has `since` zero. Skip the update at time zero, so that no
        // override is allocated.
        if self.me().since != cx.now {
            self.members.update(me, |m| m.since = cx.now);
        }
        cx.set_peer_record(me, Some(&record));
        if self.is_partial() {
            return;
        }
        self.start_probing(cx);
        self.start_maintenance(cx);
        self.rejoin(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        if let Some(peer) = from.peer {
            self.mark_seen(cx, peer);
            self.note_caller(cx.now);
        }
        if from.path.stream().is_none() {
            self.observe(reachability::Reachability::on_datagram);
            if let Some(peer) = from.peer {
                self.note_survivor(cx, peer);
            }
        }
        // The stack has taken the probes of the protocols that this node runs.
        let message = message.without_probe();
        if self.is_partial() {
            return self.on_partial_message(cx, from, message);
        }
        match message {
            Message::Ping { seq, digest } => self.on_ping(cx, from, seq, digest),
            Message::Ack { seq, digest } => {
                self.note_neighbour_digest(from, digest);
                self.on_ack(cx, from, seq, digest);
            }
            Message::PingReq { seq, target } => self.on_ping_req(cx, from, seq, target),
            Message::Nack { .. } if from.path.stream().is_some() => {}
            Message::Nack { seq } => self.on_nack(cx, from, seq),
            Message::QueryProbe { .. }
            | Message::QueryProbeAck { .. }
            | Message::LifecycleProbe { .. }
            | Message::LifecycleProbeAck { .. } => {
                unreachable!("probes have become pings and acks")
            }
            Message::StateStreamsQuery => self.on_state_streams_query(cx, from),
            Message::StateStreamsReply => self.on_state_streams_reply(from),
            Message::Update(update) => self.on_update(cx, from, update),
            Message::RecordRequest if from.path.stream().is_some() => {
                self.on_stream_record_request(cx, from)
            }
            Message::RecordRequest => self.on_record_request(cx, from),
            Message::NameCheck { seq, session } => self.on_name_check(cx, from, seq, session),
            Message::NameCheckAck { seq } => self.on_name_check_ack(cx, from, seq),
            Message::Join { incarnation, record } => self.on_join(cx, from, incarnation, record),
            Message::StaleIncarnation { incarnation } => {
                self.on_stale_incarnation(cx, from, incarnation)
            }
            Message::NameTaken => self.on_name_taken(cx, from),
            Message::Busy { ask } => self.on_busy(cx, from, ask),
            Message::RecentMembers { is_request, fingerprints } => {
                self.on_recent_members(cx, from, is_request, &fingerprints)
            }
            Message::MemberRequest { fingerprints } => {
                self.on_member_request(cx, from, &fingerprints)
            }
            Message::SyncEnd { digest, clock } => self.on_sync_end(cx, from, digest, clock),
            Message::Checksums { depth, sums } => self.on_checksums(cx, from, depth, &sums),
            Message::DifferingBuckets { depth, buckets, fingerprints } => {
                self.on_differing_buckets(cx, from, depth, &buckets, &fingerprints)
            }
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Gossip => self.send_broadcasts(cx),
            Timer::Indirect => self.on_ping_timeout(cx),
            Timer::Probe => {
                self.ping_unlisted_neighbours(cx);
                self.begin_period(cx);
            }
            Timer::Relay => {
                self.advance_survey(cx);
                self.nack_relays(cx);
            }
            Timer::Suspicion => self.end_suspicions(cx),
            Timer::Join => self.on_join_timer(cx),
            Timer::Admission => self.admit_waiting(cx),
            Timer::Claim => self.check_claims(cx),
            Timer::Settle => self.settle(cx),
            Timer::Leave => self.send_leave(cx),
            Timer::Ping => self.expire_user_pings(cx),
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.probe_stream(cx, stream, event);
        self.survey_stream(cx.now, stream, event);
        self.port_stream(cx, stream, event);
        self.pause_stream(cx, stream, event);
        self.join_stream(cx, stream, event);
        self.sync_stream(cx, stream, event);
        self.leave_stream(cx, stream, event);
        if event != StreamEvent::Opened && self.active.admission.has_stream(stream) {
            self.active.admission.remove_stream(stream);
        }
    }

    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.stored(receipt, outcome);
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.record_stall(cx.now, lost);
        if self.is_partial() {
            return self.shift_user_pings(cx, lost);
        }
        self.on_long_pause(cx.now, lost);
        self.active.suspicions.shift(lost);
        self.cancel_confirmation();
        self.schedule_suspicion_timer(cx);
        self.forget_overdue_pings();
        self.restart_probing(cx);
        if self.is_input_stale(cx.now)
            && self.detects_mass_failures()
            && !bruit_proto::mutant("long pause starts no survey")
        {
            self.start_survey(cx);
        }
        self.shift_user_pings(cx, lost);
        self.health.raise(1);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        match to {
            Outlet::Packet(peer) => self.piggyback(cx.now, peer, room),
            Outlet::Stream(stream) => self.fill_stream(stream, room),
        }
    }
}

/// Picks up to `k` distinct live peers at random, excluding those for which `skip` returns `true`.
fn pick_live(
    members: &members::Members,
    rng: &mut Rng,
    k: u32,
    skip: impl Fn(PeerId) -> bool,
) -> Vec<PeerId> {
    let live = members.live_count();
    let mut out = Vec::new();
    for _ in 0..3 * k {
        if live == 0 || out.len() as u32 >= k {
            break;
        }
        let peer = members.live_at(rng.below(live));
        if !out.contains(&peer) && !skip(peer) {
            out.push(peer);
        }
    }
    out
}

/// Returns the earlier of two optional times.
fn earlier(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    [a, b].into_iter().flatten().min()
}
