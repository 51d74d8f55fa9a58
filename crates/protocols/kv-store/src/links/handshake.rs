//! Sends and answers the handshake, in which nodes learn which database their peers have. What
//! follows from a peer's database is for the [lineage](crate::lineage) to decide.

use super::Links;
use crate::absence::{Absences, Verdict};
use crate::origin::Claim;
use crate::peer_generations::{GenerationProgress, Stance};
use crate::protection::Protection;
use crate::replicas::{Role, WITNESSES, choose};
use crate::tunnels::{TUNNEL_PATH, Tunnels};
use crate::{Cx, Message, Origin, Store, SyncState};
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, Path, PeerId, StreamEvent, StreamId, Time, Wall};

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
/// How long members that have not announced their features can delay a node that already has an
/// answer from a replica.
pub(crate) const ANNOUNCEMENT_GRACE: Duration = Duration::from_secs(2);

/// The reason for sending this node's origin to its contacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Announcement {
    /// A new node has settled on an empty database. In a large cluster the contacts need not
    /// reply: each has offered that database already, or announces its own choice.
    FirstDatabase,
    /// Any other change.
    Change,
}

/// The schedule of handshake retries since a peer last appeared or changed its role.
#[derive(Debug, Default)]
pub(super) struct Retries {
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

impl Links {
    /// Starts a handshake. A node without a database sends, as its age, how long it has been
    /// searching.
    pub(crate) fn send_handshake(&mut self, cx: Cx, store: &Store, peer: PeerId) {
        self.add_contact(peer);
        self.tunnels.expect_answer(peer, cx.now);
        self.send_after_report(cx, peer, self.handshake_request(cx.now, store, peer));
    }

    /// Sends a handshake, after the report that it may need.
    pub(crate) fn send_after_report(&self, cx: Cx, peer: PeerId, handshake: Message) {
        for message in self.absence_report(peer).into_iter().chain([handshake]) {
            self.send(cx, peer, message);
        }
    }

    pub(crate) fn handshake_request(&self, now: Time, store: &Store, peer: PeerId) -> Message {
        self.handshake(now, store, peer, self.advertised_origin(store, now, peer), true)
    }

    /// Builds a handshake. It reports the generation once either side has been purged.
    fn handshake(
        &self,
        now: Time,
        store: &Store,
        peer: PeerId,
        origin: Origin,
        is_request: bool,
    ) -> Message {
        let needs_generation = store.generation().is_purged()
            || self.generations.contains_key(&peer)
            || store.is_following()
            || !store.saver().refusals().is_empty();
        if !needs_generation {
            return Message::Handshake { origin, is_request, progress: None };
        }
        let progress = GenerationProgress {
            generation: store.generation().clone(),
            is_settled: store.is_settled(),
            is_readable: store.state().is_readable(),
            is_stalled: self.is_copy_stalled,
            stance: Stance {
                protected_until: self.protection.until(now, store.saver().compared_at()),
                refusals: store.saver().refusals().to_vec(),
                is_divided: self.is_divided(store),
            },
        };
        Message::Handshake { origin, is_request, progress: Some(Box::new(progress)) }
    }

    pub(crate) fn set_copy_stalled(&mut self, is_stalled: bool) {
        self.is_copy_stalled = is_stalled;
    }

    /// Returns the origin for a handshake. A node that waits for a failed member's data reports
    /// that data exists, because a new node may not have learned of that member and would
    /// create a database.
    ///
    /// A withheld database is offered as complete only to its own replicas, so that no other gives
    /// way to it.
    fn advertised_origin(&self, store: &Store, now: Time, peer: PeerId) -> Origin {
        let mut origin = store.own_origin(now);
        origin.whole &= !store.admission().is_withheld() || self.replicas.is_active(peer);
        origin.filled |= !origin.has_database()
            && self.replicas.outlook().failed_members
            && self.offer.is_none();
        origin.discount_age(store.saver().unreported_downtime());
        origin
    }

    /// Returns the answer to a handshake that has been handled.
    pub(crate) fn answer(&self, cx: Cx, store: &Store, peer: PeerId, theirs: &Origin) -> Message {
        let mut origin = self.advertised_origin(store, cx.now, peer);
        if theirs.id != origin.id {
            // The peer may adopt the database, and would later mistake unreported downtime for time
            // that it has missed.
            origin.age = store.own_origin(cx.now).age;
        }
        if let Claim::NoDatabase { searched_ms, .. } = theirs.claim() {
            let readable_ms = cx.now.since(store.sync().readable_since()).as_millis() as u64;
            let is_newer = readable_ms < searched_ms;
            if (origin.whole && origin.filled && is_newer) || store.awaits_admission() {
                origin.decline();
            }
        }
        self.handshake(cx.now, store, peer, origin, false)
    }

    /// Ends the handling of a handshake that has arrived on `path`. Its answer, if any, follows the
    /// report of the peer's `absence`.
    pub(crate) fn end_handshake(
        &mut self,
        cx: Cx,
        peer: PeerId,
        path: Path,
        absence: Option<Message>,
        answer: Option<Message>,
    ) {
        if let Some(answer) = answer {
            let disks = if self.replicas.is_readable(peer) {
                None
            } else {
                self.disks.stopped_report(cx.peers)
            };
            // The answer takes the way of the request, so that an answer by datagram proves both
            // directions.
            for message in [absence, disks, Some(answer)].into_iter().flatten() {
                if path == TUNNEL_PATH {
                    self.send(cx, peer, message);
                } else {
                    cx.send(peer, message);
                }
            }
        }
        self.absences.on_handshake(peer);
    }

    pub(crate) fn on_unlisted(&mut self, peer: PeerId) {
        self.unlisted = Some(peer);
    }

    /// Takes the member, if any, that has sent a handshake although it is not among the peers. It
    /// runs the store without announcing so, and the caller should add it to the peers.
    pub fn take_unlisted(&mut self) -> Option<PeerId> {
        self.unlisted.take()
    }

    /// Notes a peer's complete but empty database.
    pub(crate) fn on_offer(&mut self, now: Time, theirs: &Origin) {
        let first = self.offer.as_ref().map_or(now, |(_, first)| *first);
        self.offer = Some((theirs.clone(), first));
    }

    pub(crate) fn offer(&self) -> Option<&(Origin, Time)> {
        self.offer.as_ref()
    }

    /// Returns whether a peer has offered an empty database, which this node has not taken yet.
    pub fn has_offer(&self) -> bool {
        self.offer.is_some()
    }

    /// Makes this turn end with a handshake to all contacts.
    pub(crate) fn announce_change(&mut self) {
        self.announcement = Some(Announcement::Change);
        self.reset_backoff();
    }

    /// Does the same for a new node that has just settled on an empty database.
    pub(crate) fn announce_first_database(&mut self) {
        self.announcement = Some(Announcement::FirstDatabase);
    }

    /// Sends this node's origin to its contacts if it has changed during the turn.
    pub(crate) fn send_announcement(&mut self, cx: Cx, store: &Store) {
        let Some(announcement) = self.announcement.take() else { return };
        for i in 0..cx.peers.len() {
            let peer = cx.peers.get(i);
            if !self.is_large_cluster(cx) {
                self.send_handshake(cx, store, peer);
            } else if self.contacts.contains(&peer) {
                let origin = self.advertised_origin(store, cx.now, peer);
                let is_request = announcement == Announcement::Change;
                let handshake = self.handshake(cx.now, store, peer, origin, is_request);
                self.send_after_report(cx, peer, handshake);
            }
        }
    }

    pub(crate) fn reset_backoff(&mut self) {
        self.retries = Retries::default();
    }

    /// Repeats the handshake with contacts that are not yet replicas with a complete copy.
    pub(crate) fn retry_handshakes(&mut self, cx: Cx, store: &Store) {
        let limit = if store.state().is_readable() { MAX_BACKOFF } else { MAX_BACKOFF_UNSYNCED };
        if !self.retries.tick(limit) {
            return;
        }
        let is_settled = |peer: &PeerId| {
            self.replicas.is_active(*peer)
                && self.replicas.is_readable(*peer)
                && self.shares_generation(store, *peer)
        };
        let mut peers: Vec<PeerId> =
            (0..cx.peers.len()).map(|i| cx.peers.get(i)).filter(|peer| !is_settled(peer)).collect();
        self.retain_wanted(cx, store, &mut peers);
        let budget = (cx.peers.len() as usize / PEERS_PER_RETRY).clamp(RETRIES.0, RETRIES.1);
        if peers.len() > budget {
            let first = cx.rng.below(peers.len() as u32);
            peers.rotate_left(first as usize);
            // Unresponsive peers block a decision, so they go first. The first slot stays random so
            // that no other peer starves.
            peers[1..].sort_by_key(|peer| self.replicas.role(*peer).is_some());
        }
        for peer in peers.into_iter().take(budget) {
            self.send_handshake(cx, store, peer);
        }
    }
}

// A long absence is reported ahead of a handshake.
impl Links {
    pub(crate) fn absences_mut(&mut self) -> &mut Absences {
        &mut self.absences
    }

    /// Returns the message that precedes a handshake with a peer that has long been absent.
    pub(crate) fn absence_report(&self, peer: PeerId) -> Option<Message> {
        let absence = self.absences.to_report(peer)?;
        Some(Message::Absence { millis: absence.as_millis() as u64 })
    }

    /// Returns `true` if a stranger's handshake shows missed time, and has to wait until the known
    /// replicas have confirmed the local age, have refuted it, or are gone.
    pub(crate) fn postpones_handshake(
        &mut self,
        cx: Cx,
        store: &Store,
        peer: PeerId,
        theirs: &Origin,
    ) -> bool {
        if self.absences.verdict(peer) != Verdict::Stranger
            || store.state() != SyncState::Synced
            || theirs.id != store.id()
            || !store.has_missed_time(cx.now, theirs.age)
            || self.absences.is_age_confirmed(cx.now)
        {
            return false;
        }
        let known = choose(cx.rng, &Vec::from_iter(self.replicas.readable()), WITNESSES, |_| false);
        self.absences.doubt_age();
        for replica in &known {
            self.send_handshake(cx, store, *replica);
        }
        !known.is_empty()
    }

    /// Returns `true` if the time that the handshake of `peer` shows as `missed` was a freeze.
    /// Nobody's [protection](crate::protection) is known then.
    pub(crate) fn detect_freeze(&mut self, now: Time, peer: PeerId, missed: Duration) -> bool {
        let was_frozen = match self.absences.verdict(peer) {
            Verdict::Present => false,
            Verdict::Frozen => true,
            Verdict::Stranger => self.replicas.readable().next().is_none(),
        };
        if was_frozen {
            self.absences.on_freeze(now, missed);
            self.protection = Protection::default();
            self.protection.start(now);
            for known in self.generations.values_mut() {
                known.progress.stance.protected_until = Wall::default();
            }
        }
        was_frozen
    }
}

/// Returns the role of a peer that has the local database.
pub(crate) fn replica(theirs: &Origin) -> Role {
    Role::Replica { readable: theirs.whole, has_data: theirs.filled }
}

// Handshakes open tunnels, keep them open and end them.
impl Links {
    pub(crate) fn tunnels(&self) -> &Tunnels {
        &self.tunnels
    }

    pub(crate) fn tunnels_mut(&mut self) -> &mut Tunnels {
        &mut self.tunnels
    }

    /// Tests whether datagrams can be exchanged with `peer`, and uses a stream for them if not.
    pub(crate) fn test_datagrams(&mut self, cx: Cx, store: &Store, peer: PeerId) {
        if self.tunnels.suspect(peer, cx.now) {
            cx.send(peer, self.handshake_request(cx.now, store, peer));
        }
    }

    /// Sets whether round trips are slower than expected. An unanswered handshake is then no sign
    /// of a firewall, and a stream would add to the congestion, so only
    /// [`test_datagrams`](crate::Kv::test_datagrams) leads to one.
    pub fn set_network_slow(&mut self, is_slow: bool) {
        self.tunnels.set_network_slow(is_slow);
    }

    pub(crate) fn on_stream(
        &mut self,
        cx: Cx,
        store: &Store,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if event == StreamEvent::Opened {
            if let Some(peer) = self.tunnels.on_opened(stream, cx.now) {
                self.send_both_ways(cx, store, stream, peer);
            }
        } else if let Some(peer) =
            self.tunnels.on_closed(stream).filter(|peer| cx.peers.is_member(*peer))
        {
            self.test_datagrams(cx, store, peer);
        }
    }

    /// Sends a handshake on a tunnel, and one by datagram, whose answer ends the tunnel.
    pub(crate) fn send_both_ways(&self, cx: Cx, store: &Store, stream: StreamId, peer: PeerId) {
        let request = self.handshake_request(cx.now, store, peer);
        _ = cx.write(stream, request.clone());
        cx.send(peer, request);
    }
}
