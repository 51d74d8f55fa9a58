//! The handshake, in which nodes learn which database their peers have.

mod creation;
mod operator;

pub use operator::MergeEffect;

use super::downtime::Downtime;
use super::{Cx, Event, Kv, TICK};
use crate::admission::{Admission, Standing};
use crate::generation::{Generation, Part};
use crate::meeting::{Decision, Join, Meeting, MergeRequest};
use crate::message::Message;
use crate::origin::{Claim, Origin};
use crate::replicas::Role;
use crate::sync::{Input, SyncState};
use bruit_data_structures::Backoff;
use bruit_proto::{Context, Duration, PeerId, Time, mutant};

/// Handshakes are retried with one peer in this many per tick, within [`RETRIES`]. If all nodes
/// retried all their peers at once, a cold start on a slow link would keep that link too busy for
/// the replies to arrive.
const PEERS_PER_RETRY: usize = 16;
/// The minimum and maximum number of handshakes retried per tick, if that many are pending.
const RETRIES: (usize, usize) = (4, 64);
/// Unanswered handshakes are retried with exponential backoff up to this many ticks: the peer may
/// not run the store.
const MAX_BACKOFF: u32 = 16;
/// The backoff limit, in ticks, for a node that is not synced and depends on the replies.
const MAX_BACKOFF_UNSYNCED: u32 = 2;
/// For this long a new node accepts only donors that were readable before it started, since others
/// may lack recent writes.
const PREFER_ESTABLISHED: Duration = Duration::from_secs(2);
/// How long members that have not announced their features can delay a node that already has an
/// answer from a replica.
pub(super) const ANNOUNCEMENT_GRACE: Duration = Duration::from_secs(2);

/// The identity of the local database, and the state of handshakes and of the search for a
/// database.
#[derive(Debug)]
pub(super) struct Discovery {
    origin: Origin,
    /// The id of a [vacant](super::identity) database, while the node searches as if it had none.
    set_aside: Option<u64>,
    /// When the database was created, in node time.
    created_at: u64,
    retries: Retries,
    /// Set if this node's origin must be sent to its contacts at the end of the turn.
    announcement: Option<Announcement>,
    /// When the last obstacle to creating a database disappeared.
    clear_since: Option<Time>,
    /// A complete but empty database that a peer has offered, and when the first such offer came.
    offer: Option<(Origin, Time)>,
    /// Whether this process created the database and no peer has adopted it yet.
    provisional: bool,
    /// Whether this process has had a handshake with a replica.
    has_met_replica: bool,
    /// Whether the node has set a provisional database aside on joining a cluster.
    has_joined: bool,
    merge_request: Option<MergeRequest>,
    /// Whether only the operator creates a database, which then never gives way to another.
    is_manual: bool,
    /// The only database that such a node may take, once it has chosen a cluster.
    cluster: Option<u64>,
    /// When this node last adopted another database.
    adopted_at: Option<Time>,
    /// The last member that sent a handshake without being among the peers.
    unlisted: Option<PeerId>,
}

/// The reason for sending this node's origin to its contacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Announcement {
    /// A new node has settled on an empty database. In a large cluster the contacts need not
    /// reply: each has offered that database already, or announces its own choice.
    FirstDatabase,
    /// Any other change.
    Change,
}

/// The schedule of handshake retries since a peer last appeared or changed its role.
#[derive(Debug, Default)]
struct Retries {
    count: u32,
    /// Ticks since the last retry.
    ticks: u32,
}

impl Retries {
    /// Counts a tick, and returns `true` if a retry is due. The first two ticks have one each.
    fn tick(&mut self, max_backoff: u32) -> bool {
        self.ticks += 1;
        let is_due = self.ticks >= Backoff::new(1, max_backoff).delay(self.count.saturating_sub(1));
        if is_due {
            *self = Retries { count: self.count.saturating_add(1), ticks: 0 };
        }
        is_due
    }
}

impl Discovery {
    /// Creates the state of a node whose log belongs to the database `stored`, if any.
    pub(super) fn new(stored: Option<Origin>) -> Discovery {
        let origin = stored.unwrap_or(Origin::NONE);
        Discovery {
            created_at: origin.age,
            origin,
            set_aside: None,
            retries: Retries::default(),
            announcement: None,
            clear_since: None,
            offer: None,
            provisional: false,
            has_met_replica: false,
            has_joined: false,
            merge_request: None,
            is_manual: false,
            cluster: None,
            adopted_at: None,
            unlisted: None,
        }
    }

    pub(super) fn id(&self) -> u64 {
        self.origin.id
    }

    pub(super) fn has_database(&self) -> bool {
        self.origin.has_database()
    }

    /// Returns the origin in its on-disk form.
    pub(super) fn stored_origin(&self) -> Origin {
        Origin {
            id: self.set_aside.unwrap_or(self.origin.id),
            age: self.created_at,
            ..self.origin.clone()
        }
    }

    pub(super) fn merged(&self) -> &[u64] {
        &self.origin.merged
    }

    pub(super) fn has_met_replica(&self) -> bool {
        self.has_met_replica
    }

    pub(super) fn is_manual(&self) -> bool {
        self.is_manual
    }

    pub(super) fn end_merge_request(&mut self) {
        self.merge_request = None;
    }

    pub(super) fn set_aside(&mut self) {
        self.set_aside = Some(self.origin.take_id());
    }

    pub(super) fn is_set_aside(&self) -> bool {
        self.set_aside.is_some()
    }

    /// Makes the database older by this many milliseconds. Returns `false` if it would then predate
    /// node time, which can happen on a machine whose clock started in 1970.
    pub(super) fn backdate(&mut self, millis: u64) -> bool {
        let Some(created_at) = self.created_at.checked_sub(millis) else { return false };
        self.created_at = created_at;
        true
    }

    pub(super) fn announce(&mut self) {
        self.announcement = Some(Announcement::Change);
        self.reset_backoff();
    }

    pub(super) fn reset_backoff(&mut self) {
        self.retries = Retries::default();
    }

    pub(super) fn on_unlisted(&mut self, peer: PeerId) {
        self.unlisted = Some(peer);
    }
}

impl Kv {
    /// Reports that the node has joined a cluster. A database that it created while alone is no
    /// longer considered up to date.
    pub fn on_joined(&mut self, cx: &mut Context<'_, Self>) {
        let admission = self.admission();
        let was_alone = admission.standing == Standing::Alone;
        let was_provisional = std::mem::take(&mut self.discovery.provisional);
        if !was_alone && !was_provisional {
            return;
        }
        if was_alone {
            self.saver.set_admission(Admission { standing: Standing::Joining, ..admission });
        }
        if self.is_vacant() && self.state().is_readable() {
            self.discovery.has_joined = true;
            self.set_database_aside(cx);
        } else if was_provisional {
            self.apply(cx, Input::FellBehind);
            self.catch_up.gate_readiness();
        }
        self.flush(cx);
    }

    /// Takes the member, if any, that has sent a handshake although it is not among the peers. It
    /// runs the store without announcing so, and the caller should add it to the peers.
    pub fn take_unlisted(&mut self) -> Option<PeerId> {
        self.discovery.unlisted.take()
    }

    /// Returns the age of the database in milliseconds.
    pub(super) fn database_age(&self, now: Time) -> u64 {
        self.millis(now)
            .saturating_sub(self.discovery.created_at)
            .saturating_add(self.downtime.missed())
    }

    pub(super) fn own_origin(&self, now: Time) -> Origin {
        // A bootstrapping node reports that data exists, even before the first entry has arrived.
        let filled = self.has_data() || self.state() == SyncState::Bootstrapping;
        let age = if self.discovery.has_database() {
            self.database_age(now)
        } else {
            let searched = now.since(self.sync.since());
            if searched < PREFER_ESTABLISHED { searched.as_millis() as u64 } else { 0 }
        };
        let mut origin = Origin {
            age,
            filled,
            whole: self.state().is_readable(),
            ..self.discovery.origin.clone()
        };
        if self.generation().is_purged() {
            origin.establish();
        }
        origin
    }

    /// Returns the origin for a handshake. A node that waits for a failed member's data reports
    /// that data exists, because a new node may not have learned of that member and would
    /// create a database.
    ///
    /// A withheld database is offered as complete only to its own replicas, so that no other gives
    /// way to it.
    pub(super) fn advertised_origin(&self, now: Time, peer: PeerId) -> Origin {
        let mut origin = self.own_origin(now);
        origin.whole &= !self.admission().is_withheld() || self.replicas.is_active(peer);
        origin.filled |= !origin.has_database()
            && self.replicas.outlook().failed_members
            && self.discovery.offer.is_none();
        origin.discount_age(self.saver.unreported_downtime());
        origin
    }

    /// Starts a handshake. A node without a database sends, as its age, how long it has been
    /// searching.
    pub(super) fn send_handshake(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        self.contacts.add(peer);
        self.tunnels.expect_answer(peer, cx.now);
        self.send_after_report(cx, peer, self.handshake_request(cx, peer));
    }

    /// Handles a peer's handshake, and returns the answer if there is one.
    pub(super) fn on_handshake(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        theirs: &Origin,
        is_request: bool,
    ) -> Option<Message> {
        self.review_sides(cx);
        let claim = theirs.claim();
        if is_request && claim == Claim::Database && self.state() == SyncState::Discovering {
            // Only a reply takes this node's start time into account.
            self.send_handshake(cx, peer);
            return None;
        }
        self.contacts.add(peer);
        self.classify(cx, peer, theirs, claim);
        self.review_rival(peer, theirs);
        self.advance_admission();
        if !theirs.whole
            && theirs.id == self.discovery.origin.id
            && mutant("whole by one that is not")
        {
            self.apply(cx, Input::TransferVerified);
        }
        is_request.then(|| {
            let mut origin = self.advertised_origin(cx.now, peer);
            if theirs.id != origin.id {
                // The peer may adopt the database, and would later mistake unreported downtime for
                // time that it has missed.
                origin.age = self.own_origin(cx.now).age;
            }
            if let Claim::NoDatabase { searched_ms, .. } = claim {
                let readable_ms = cx.now.since(self.sync.readable_since()).as_millis() as u64;
                let is_newer = readable_ms < searched_ms;
                if (origin.whole && origin.filled && is_newer) || self.awaits_admission() {
                    origin.decline();
                }
            }
            self.handshake(cx, peer, origin, false)
        })
    }

    fn classify(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: &Origin, claim: Claim) {
        let is_new = !self.discovery.has_database();
        let is_foreign = self.discovery.cluster.is_some_and(|id| !theirs.includes(id));
        let is_discovering = self.state() == SyncState::Discovering;
        let role = match claim {
            Claim::NoDatabase { is_declining: true, .. } if self.replicas.is_active(peer) => return,
            Claim::NoDatabase { is_declining: false, data_exists: false, .. } => Role::New,
            Claim::NoDatabase { .. } => Role::Unsettled,
            // Without a replica, the node neither copies a side nor relays writes between them.
            Claim::Database if self.is_between_sides => Role::Unsettled,
            Claim::Database if is_new && is_foreign => Role::Unsettled,
            Claim::Database if is_new && (theirs.filled || (theirs.whole && !is_discovering)) => {
                self.adopt_database(cx, theirs, false)
            }
            Claim::Database if is_new && theirs.whole => {
                let first = self.discovery.offer.as_ref().map_or(cx.now, |(_, first)| *first);
                self.discovery.offer = Some((theirs.clone(), first));
                Role::Empty { database: theirs.id }
            }
            Claim::Database if is_new => Role::Unsettled,
            Claim::Database => self.meet(cx, peer, theirs),
        };
        self.set_role(cx, peer, role);
    }

    /// Carries out the [decision](Meeting::decide) about a peer's database, and returns its role.
    fn meet(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: &Origin) -> Role {
        let mine = self.own_origin(cx.now);
        let unpurged = Generation::default();
        let generation = self.generations.get(&peer).map(|known| &known.progress.generation);
        // Each adoption is announced to all contacts, so nodes that follow each other in a cycle
        // would do nothing else.
        let has_just_adopted = self.discovery.adopted_at.is_some_and(|at| cx.now.since(at) < TICK);
        let meeting = Meeting {
            mine: Part { origin: &mine, generation: self.generation() },
            theirs: Part { origin: theirs, generation: generation.unwrap_or(&unpurged) },
            admission: self.admission(),
            has_data: self.has_data(),
            has_diverged: self.divergence(cx.now).has_diverged_from(peer),
            is_pinned: self.discovery.is_manual,
            merge_request: self.discovery.merge_request.as_ref(),
            is_busy: has_just_adopted || self.is_following(),
        };
        let conflicting = Role::Conflicting { database: theirs.id, readable: theirs.whole };
        let decision = meeting.decide();
        let is_explicit_merge = match decision {
            Decision::Same => theirs.has_explicit_merge_unknown_to(&mine),
            Decision::Adopt { yields } | Decision::Merge { yields } => !yields && self.has_data(),
            Decision::Follow(_) => !self.is_following(),
            _ => false,
        };
        if is_explicit_merge && !mutant("explicit merge saves nothing") {
            let table = self.table_mut();
            table.displaced.begin_explicit_merge(table.clock.wall());
            self.saver.save_metadata();
        }
        match decision {
            Decision::Same => {
                self.detect_newcomer(peer, &mine, theirs);
                self.learn_merged(theirs);
                self.compare_age(cx, peer, theirs.age);
                replica(theirs)
            }
            Decision::Adopt { yields } => self.adopt_database(cx, theirs, yields),
            Decision::Merge { yields } => {
                self.discovery.end_merge_request();
                self.adopt_database(cx, theirs, yields)
            }
            Decision::Follow(join) => {
                self.generations.entry(peer).and_modify(|known| known.join = Some(join));
                if join == Join::Unite { conflicting } else { Role::Unsettled }
            }
            Decision::Defer => Role::Unsettled,
            decision @ (Decision::Lead | Decision::Absorb) => {
                if decision == Decision::Absorb {
                    self.discovery.origin.absorb(theirs);
                    self.saver.save_metadata();
                    self.discovery.announce();
                }
                if theirs.yields_to(&self.discovery.origin) {
                    let table = self.table_mut();
                    table.displaced.add_newcomer(peer, table.clock.wall());
                }
                Role::Unsettled
            }
            Decision::Conflict => conflicting,
        }
    }

    /// Records the merges that a replica knows of, so that any replica can tell a node that has
    /// missed one.
    fn learn_merged(&mut self, theirs: &Origin) {
        let origin = &mut self.discovery.origin;
        let before = origin.merged.clone();
        origin.add_merged(&[&before[..], &theirs.merged].concat());
        if origin.merged != before {
            self.saver.save_metadata();
        }
    }

    fn set_role(&mut self, cx: Cx<'_, '_>, peer: PeerId, role: Role) {
        let was_readable = self.replicas.is_readable(peer);
        let old = self.replicas.set(peer, role);
        if old == Some(role) {
            return;
        }
        match role {
            Role::Replica { readable, has_data } => {
                self.discovery.provisional = false;
                self.discovery.has_met_replica = true;
                // A handshake was lost or overtaken, so updates between the two may have been
                // skipped or ignored. The peer makes no transfer that would bring them.
                let was_mistaken = old == Some(Role::New) && readable;
                if was_mistaken && (has_data || self.has_data()) {
                    self.dissemination.early_sync.request_with(peer);
                }
                if readable && !was_readable {
                    // In a large cluster, few nodes contact a peer when it appears, but its
                    // neighbours always do.
                    let is_neighbour = self.is_large_cluster(cx)
                        && self.neighbours(cx).any(|neighbour| neighbour == peer);
                    let replicas = if is_neighbour { 1 } else { self.replicas().len() };
                    self.expiry.on_replica(cx.rng, peer, replicas);
                }
            }
            Role::UnknownGeneration => {}
            Role::Conflicting { .. } if matches!(old, Some(Role::Conflicting { .. })) => {}
            Role::Conflicting { .. } => {
                self.contacts.schedule_review(cx.now);
                cx.notify(Event::Apart(peer));
            }
            Role::New | Role::Empty { .. } | Role::Unsettled => self.discovery.reset_backoff(),
        }
    }

    /// Switches to a peer's database, keeping the local data unless it `yields` to the peer's.
    /// Returns the peer's role.
    fn adopt_database(&mut self, cx: Cx<'_, '_>, theirs: &Origin, yields: bool) -> Role {
        let mut mine = self.own_origin(cx.now);
        if yields {
            self.hold_entries(cx);
        }
        let input =
            if mine.filled && mine.whole && !yields { Input::FellBehind } else { Input::DataFound };
        mine.adopt(theirs);
        self.set_origin(cx.now, mine);
        self.abort_transfer();
        if theirs.filled {
            self.apply(cx, input);
        }
        replica(theirs)
    }

    pub(super) fn set_origin(&mut self, now: Time, origin: Origin) {
        if self.is_vacant() && self.discovery.set_aside != Some(origin.id) {
            self.table_mut().drop_tombstones();
        }
        if self.discovery.set_aside.take().is_some() {
            self.saver.set_complete_at(None);
        }
        self.saver.set_admission(Admission::shared(self.me));
        self.discovery.created_at = self.millis(now).saturating_sub(origin.age);
        self.discovery.origin = origin;
        self.downtime = Downtime::default();
        self.saver.set_unreported_downtime(0);
        self.saver.save_metadata();
        self.replicas.clear();
        for known in self.generations.values_mut() {
            known.join = None;
        }
        self.discovery.announce();
        self.discovery.adopted_at = Some(now);
        self.discovery.offer = None;
        self.discovery.provisional = false;
    }

    /// Sends this node's origin to its contacts if it has changed during the turn.
    pub(super) fn announce(&mut self, cx: Cx<'_, '_>) {
        let Some(announcement) = self.discovery.announcement.take() else { return };
        for i in 0..cx.peers.len() {
            let peer = cx.peers.get(i);
            if !self.is_large_cluster(cx) {
                self.send_handshake(cx, peer);
            } else if self.contacts.contains(peer) {
                let origin = self.advertised_origin(cx.now, peer);
                let is_request = announcement == Announcement::Change;
                self.send_after_report(cx, peer, self.handshake(cx, peer, origin, is_request));
            }
        }
    }

    /// Repeats the handshake with contacts that are not yet replicas with a complete copy.
    pub(super) fn retry_handshakes(&mut self, cx: Cx<'_, '_>) {
        let limit = if self.state().is_readable() { MAX_BACKOFF } else { MAX_BACKOFF_UNSYNCED };
        if !self.discovery.retries.tick(limit) {
            return;
        }
        let is_settled = |peer: &PeerId| {
            self.replicas.is_active(*peer)
                && self.replicas.is_readable(*peer)
                && self.shares_generation(*peer)
        };
        let mut peers: Vec<PeerId> =
            (0..cx.peers.len()).map(|i| cx.peers.get(i)).filter(|peer| !is_settled(peer)).collect();
        self.retain_wanted(cx, &mut peers);
        let budget = (cx.peers.len() as usize / PEERS_PER_RETRY).clamp(RETRIES.0, RETRIES.1);
        if peers.len() > budget {
            let first = cx.rng.below(peers.len() as u32);
            peers.rotate_left(first as usize);
            // Unresponsive peers block a decision, so they go first. The first slot stays random so
            // that no other peer starves.
            peers[1..].sort_by_key(|peer| self.replicas.role(*peer).is_some());
        }
        for peer in peers.into_iter().take(budget) {
            self.send_handshake(cx, peer);
        }
    }
}

fn replica(theirs: &Origin) -> Role {
    Role::Replica { readable: theirs.whole, has_data: theirs.filled }
}
