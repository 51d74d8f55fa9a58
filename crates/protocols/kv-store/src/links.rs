//! What this node knows of its peers, and how it reaches them.
//!
//! Data flows only between nodes that have compared their databases in a [handshake]. Each
//! handshake gives a peer its [`Role`], and reports its [generation](generations).

mod contacts;
mod disks;
mod divergence;
mod generations;
mod handshake;

pub(crate) use self::contacts::ESCALATION_DELAY;
pub use self::disks::Disks;
pub(crate) use self::handshake::{ANNOUNCEMENT_GRACE, replica};

use self::handshake::{Announcement, Retries};
use crate::absence::Absences;
use crate::deferred::Deferred;
use crate::peer_generations::PeerGenerations;
use crate::protection::Protection;
use crate::replicas::{Accept, Replicas, Role};
use crate::tree::Tree;
use crate::tunnels::Tunnels;
use crate::{Config, Cx, Event, Message, Origin, Outlook, Root, Store, SyncState};
use bruit_data_structures::{Segment, SpanningTree};
use bruit_proto::{PeerId, Peers, Sorted, Time};
use std::collections::BTreeSet;

/// A larger write crosses into each zone only once. A smaller one takes the fewest hops.
const MAX_SMALL_WRITE: usize = 8 << 10;

/// A replica's peers: their roles, the handshakes with them, and the paths to them.
#[derive(Debug, Default)]
pub struct Links {
    me: PeerId,
    fan_out: u32,
    replicas: Replicas,
    generations: PeerGenerations,
    /// Whether this node needs a copy, and waits because its peers have diverged.
    is_between_sides: bool,
    /// Whether this process has had a handshake with a replica.
    has_met_replica: bool,
    /// A complete but empty database that a peer has offered, and when the first such offer came.
    offer: Option<(Origin, Time)>,
    /// The last member that sent a handshake without being among the peers.
    unlisted: Option<PeerId>,
    /// The live peers that have been sent this node's origin, and must be sent its changes.
    contacts: BTreeSet<PeerId>,
    next_review: Option<Time>,
    /// When the first and the latest review of the contacts took place.
    reviewed: Option<(Time, Time)>,
    deferred: Deferred,

    retries: Retries,
    /// Set if this node's origin must be sent to its contacts at the end of the turn.
    announcement: Option<Announcement>,
    /// Whether handshakes report the copy of a later generation as stalled.
    is_copy_stalled: bool,
    tunnels: Tunnels,
    absences: Absences,
    protection: Protection,
    disks: Disks,
    /// The id of the next request for an acknowledgement.
    next_request: u32,
}

/// What follows from a peer's new role as a replica.
pub(crate) struct NewReplica {
    /// Whether updates between the two may have been skipped or ignored.
    pub(crate) may_differ: bool,
    /// If the peer has just become readable, the number of replicas that are likely to notice.
    pub(crate) observers: Option<usize>,
}

impl Links {
    pub(crate) fn new(store: &Store) -> Links {
        let Config { fan_out, disk, .. } = *store.config();
        let mut links =
            Links { me: store.me(), fan_out, disks: Disks::new(disk), ..Links::default() };
        links.replicas.set_has_database(store.has_database());
        links.select_replicas(store);
        links
    }

    pub(crate) fn start(&mut self, cx: Cx) {
        // The id is random, so that late answers to the previous process do not match.
        self.next_request = cx.rng.bits() as u32;
        self.protection.start(cx.now);
        self.absences.start(cx.now);
        self.announce_change();
    }

    /// Updates what is known about members that are not among the peers. Takes effect in the next
    /// turn, or with [`poll`](crate::Kv::poll).
    pub fn set_outlook(&mut self, outlook: Outlook) {
        self.replicas.set_outlook(outlook);
    }

    /// Sets the number of live peers that run the store.
    pub(crate) fn set_peer_count(&mut self, count: usize) {
        self.replicas.set_peer_count(count);
    }

    /// Returns the value last passed to [`set_outlook`](Links::set_outlook).
    pub fn outlook(&self) -> Outlook {
        self.replicas.outlook()
    }
}

// The roles of the peers.
impl Links {
    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Returns the peers that have an independently created database, or have
    /// [diverged](crate::Kv::diverged_peers).
    pub fn conflicting_peers(&self) -> impl Iterator<Item = PeerId> {
        self.replicas.having(|role| matches!(role, Role::Conflicting { .. }))
    }

    /// Returns the peers that have been sent a handshake and have not answered it, by datagram or
    /// on a stream.
    pub fn unanswered_peers(&self) -> impl Iterator<Item = PeerId> {
        self.contacts.iter().copied().filter(|peer| self.replicas.role(*peer).is_none())
    }

    pub(crate) fn has_met_replica(&self) -> bool {
        self.has_met_replica
    }

    /// Returns `true` if no live member can have writes that this node lacks.
    pub(crate) fn has_no_catch_up_source(&self) -> bool {
        self.replicas.readable().next().is_none() && self.replicas.knows_all_members()
    }

    /// Selects the replicas that this node exchanges data with in its sync state.
    pub(crate) fn select_replicas(&mut self, store: &Store) {
        self.replicas.accept(match store.state() {
            SyncState::CatchingUp | SyncState::Synced => Accept::All,
            SyncState::Degraded(_)
                if !store.has_data() && !store.table().displaced.is_holding() =>
            {
                Accept::Readable
            }
            _ => Accept::WithData,
        });
    }

    /// Sets the role that a handshake has shown.
    pub(crate) fn set_role(
        &mut self,
        cx: Cx,
        store: &Store,
        peer: PeerId,
        role: Role,
    ) -> Option<NewReplica> {
        let was_readable = self.replicas.is_readable(peer);
        let old = self.replicas.set(peer, role);
        match role {
            _ if old == Some(role) => {}
            Role::Replica { readable, has_data } => {
                self.has_met_replica = true;
                // A handshake was lost or overtaken, so updates between the two may have been
                // skipped or ignored. The peer makes no transfer that would bring them.
                let was_mistaken = old == Some(Role::New) && readable;
                let may_differ = was_mistaken && (has_data || store.has_data());
                let observers = (readable && !was_readable).then(|| {
                    // In a large cluster, few nodes contact a peer when it appears, but its
                    // neighbours always do.
                    let is_neighbour = self.is_large_cluster(cx)
                        && self.neighbours(cx).any(|neighbour| neighbour == peer);
                    if is_neighbour { 1 } else { self.replicas.all().len() }
                });
                return Some(NewReplica { may_differ, observers });
            }
            Role::UnknownGeneration => {}
            Role::Conflicting { .. } if matches!(old, Some(Role::Conflicting { .. })) => {}
            Role::Conflicting { .. } => {
                self.schedule_review(cx.now);
                cx.notify(Event::Apart(peer));
            }
            Role::New | Role::Empty { .. } | Role::Unsettled => self.reset_backoff(),
        }
        None
    }

    /// Forgets the roles, because the database has changed or has been set aside.
    pub(crate) fn forget_roles(&mut self, store: &Store) {
        self.replicas.clear();
        self.replicas.set_has_database(store.has_database());
    }

    /// Forgets what the peers were to the previous database, and announces the new one.
    pub(crate) fn on_database_changed(&mut self, store: &Store) {
        self.forget_roles(store);
        self.forget_joins();
        self.announce_change();
        self.offer = None;
    }

    pub(crate) fn on_peer_up(&mut self, cx: Cx, store: &Store, peer: PeerId) {
        self.absences.on_peer_up(cx.now, peer);
        self.reset_backoff();

        if self.is_large_cluster(cx) {
            self.replicas.presume(peer);
            self.schedule_review(cx.now);
        } else {
            self.send_handshake(cx, store, peer);
        }
    }

    /// Forgets the role and the generation of a peer that has failed or left.
    pub(crate) fn forget_peer(&mut self, now: Time, peer: PeerId) {
        self.replicas.remove(peer);
        self.disks.forget(peer);
        self.absences.on_peer_lost(now, peer);
        self.generations.remove(&peer);
    }

    /// Ends the tunnels to such a peer, and replaces it as a contact.
    pub(crate) fn disconnect(&mut self, cx: Cx, peer: PeerId) {
        self.tunnels.remove(cx, peer);
        self.contacts.remove(&peer);
        self.schedule_review(cx.now);
    }

    /// Handles a peer that may have restarted, and then no longer counts this node among its
    /// contacts. A replica's new state emerges with the next message. Any other role could lead to
    /// a wrong decision, such as that no member has data.
    pub(crate) fn on_peer_changed(&mut self, cx: Cx, peer: PeerId) {
        if self.replicas.role(peer).is_some_and(|role| !matches!(role, Role::Replica { .. })) {
            self.replicas.forget_role(peer);
            self.request_handshake(cx.now, peer);
        }
    }
}

// Sending.
impl Links {
    /// Sends a message by UDP, or in a tunnel if UDP is blocked.
    pub(crate) fn send(&self, cx: Cx, peer: PeerId, message: Message) {
        self.tunnels.send(cx, peer, message);
    }

    /// Sends a message to a replica, after a handshake if it is only presumed to be one.
    pub(crate) fn send_to_replica(&mut self, cx: Cx, peer: PeerId, message: Message) {
        if self.replicas.is_active(peer) {
            self.send(cx, peer, message);
        } else {
            self.deferred.add_outbound(peer, cx.now, message);
        }
    }

    /// Returns the messages that wait for a handshake.
    pub(crate) fn deferred(&self) -> &Deferred {
        &self.deferred
    }

    pub(crate) fn deferred_mut(&mut self) -> &mut Deferred {
        &mut self.deferred
    }

    /// Returns the broadcast tree of `root`, which takes zones into account.
    pub(crate) fn tree<'a>(&'a self, members: &'a dyn Peers, root: Root) -> Tree<'a> {
        Tree { replicas: self.replicas.all(), members, me: self.me, root, fan_out: self.fan_out }
    }

    /// Returns the root of the tree for a local write whose keys and values have `size` bytes.
    pub(crate) fn root_for_write(&self, members: &dyn Peers, size: usize) -> Root {
        let tree = self.tree(members, Root::Writer(self.me));
        if size > MAX_SMALL_WRITE { tree.root_for_bulk() } else { tree.root }
    }

    /// Returns the segment from this node up to the id `last`, or `None` if this node is a leaf.
    pub(crate) fn subtree(&self, root: Root, last: PeerId) -> Option<Segment> {
        let ring = SpanningTree {
            peers: &Sorted(self.replicas.all()),
            me: self.me,
            root: root.id(),
            fan_out: self.fan_out,
        };
        root.segment(self.me, last)
            .filter(|segment| ring.descendants(*segment, self.me).next().is_some())
    }

    /// Tells the children in this node's subtree that an update is on its way.
    pub(crate) fn send_notice(&mut self, cx: Cx, root: Root, last: PeerId) {
        let Some(segment) = self.subtree(root, last) else { return };
        for (child, segment) in self.tree(cx.peers, root).children(segment, self.me) {
            let last = root.last_of(segment);
            self.send_to_replica(cx, child, Message::UpdateNotice { root, last });
        }
    }
}

// Acknowledgements, which writes and handovers both request.
impl Links {
    /// Allocates `count` consecutive request ids and returns the first.
    pub(crate) fn take_request_ids(&mut self, count: usize) -> u32 {
        let first = self.next_request;
        self.next_request = first.wrapping_add(count as u32);
        first
    }

    /// Returns which members have a disk.
    pub fn disks(&self) -> &Disks {
        &self.disks
    }

    /// Returns that for changes of the membership.
    pub fn disks_mut(&mut self) -> &mut Disks {
        &mut self.disks
    }

    /// Returns `true` if this node has a disk, and no other replica has one.
    pub fn is_last_disk(&self) -> bool {
        self.disks.has_disk() && self.replicas.all().iter().all(|it| self.disks.lacks_disk(*it))
    }

    /// Sends a barrier to a batch of the replicas that have not answered one yet.
    pub(crate) fn search_disks(&mut self, cx: Cx) {
        let Some(batch) = self.disks.next_batch(cx.now, cx.rng, self.replicas.all()) else {
            return;
        };
        let id = self.take_request_ids(1);
        for peer in batch {
            self.send_to_replica(cx, peer, Message::Barrier { id });
        }
    }
}
