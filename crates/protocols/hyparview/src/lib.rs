//! Partial membership, in which no node holds the full member list. Based on Leitão, Pereira,
//! Rodrigues 2007, "HyParView: a membership protocol for reliable gossip-based broadcast".
//!
//! ```text
//!   joiner ── Join ──> contact ── ForwardJoin (random walk) ──> last node ── Neighbour ──> joiner
//!
//!   active view, 5:      symmetric links to neighbours, which are pinged when idle
//!        │ 6 unanswered pings free a slot                     ^ Accept
//!        v                                                    │
//!   passive view, 100:   a random candidate is sent a Neighbour request
//!                        every 30 s, entries are shuffled with the last node of a random walk
//! ```
//!
//! The active view is the peer table for other protocols: [`HyParView`] implements [`Peers`].
//!
//! Differences from the paper:
//!
//! * **Datagrams instead of connections.** The paper keeps a connection to each neighbour and
//!   treats a broken one as a failure. Here each side establishes a link only after the other has
//!   answered: an accepting node waits for the requester's next message before it evicts a
//!   neighbour. An idle neighbour is pinged, and fails after [`Config::pings`] unanswered pings.
//!   Other protocols can report an unresponsive neighbour with [`HyParView::unreachable`].
//! * **An evicted neighbour is referred to a free slot**, at the new node that displaced it. A
//!   joiner is thus spliced *into* a link, and no node loses one. In the paper, evicted nodes
//!   search on their own and evict others in turn.
//! * **Eviction is limited.** The older half of the neighbours is exempt, as is any node that would
//!   be left with fewer than two links, and there is at most one eviction per tick. A flood of
//!   joins can take at most half of a view, and evictions do not cascade.
//! * **A contact suggests other nodes** to a joiner, whether it accepts the joiner or not.
//! * **New nodes are mixed in.** A join walks log2 n hops, and the joiner later swaps some links
//!   with random nodes. Otherwise thousands of simultaneous joiners would mostly be each other's
//!   neighbours, with long paths between them.
//! * **Islands merge.** An island is a part of the overlay that is disconnected from the rest. A
//!   node periodically pings an entry of its passive view, a lost neighbour or a contact. A sketch
//!   of all nodes, which neighbours share, shows whether that node is on another island (`census`).
//! * **It can run alongside full membership** while a cluster migrates between the two. It then
//!   receives that member table, whose addresses are already in the address book.
//! * **The passive view** has 100 entries instead of 30, and reserves half of them for peers that
//!   have answered (`passive_view`).
//!
//! `walks` implements joins and shuffles, `handshake` links two nodes, and `replacement` replaces
//! failed neighbours. `active_view` keeps their records, and `failure_detection` answers pings and
//! detects islands.

mod active_view;
mod census;
mod config;
mod counters;
mod descriptor;
mod failure_detection;
mod handshake;
mod limits;
mod message;
mod passive_view;
mod replacement;
mod requests;
mod sampling;
mod seed_watch;
mod seeds;
mod walks;

pub use bruit_data_structures::Invalid;
pub use config::Config;
pub use counters::Counters;
pub use descriptor::PeerDescriptor;
pub use message::{Message, Priority, Status};

use active_view::{Accepted, Neighbour};
use bruit_proto::{
    Change, CloseReason, Context, Duration, Origin, PeerId, Peers, Protocol, Record, Rng, Time,
};
use census::Census;
use passive_view::PassiveView;
use requests::Requests;
use seed_watch::SeedWatch;
use std::collections::VecDeque;
use std::sync::Arc;

/// HyParView's timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The periodic tick, at which idle neighbours are pinged.
    Tick,
    /// A request or ping has timed out.
    Timeout,
    /// The views are due to be mixed: the passive view by a shuffle and, after a join, the active
    /// view by a link swap.
    Shuffle,
}

/// A notification from HyParView to the enclosing stack or driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The active view changed; [`Peers`] already reflects it. A neighbour that has
    /// [left](Change::Left) may still be in the cluster as a neighbour of other nodes.
    Peer {
        /// The neighbour that changed.
        peer: PeerId,
        /// The kind of change.
        change: Change,
    },
    /// A join succeeded.
    Joined {
        /// The contact through which the node joined.
        contact: PeerId,
    },
    /// A contact did not answer. It is retried as long as the node has no other candidates.
    JoinFailed {
        /// The contact that failed.
        contact: PeerId,
        /// The reason for the failure.
        why: CloseReason,
    },
}

type Cx<'a, 'b> = &'a mut Context<'b, HyParView>;

/// The maximum number of contacts retained; 64 ids take half a kilobyte.
const MAX_SEEDS: usize = 64;
/// The maximum number of lost peers retained. After a partition each node probes different ones, so
/// a few are enough.
const MAX_LOST: usize = 8;
/// The maximum number of non-neighbours kept in the address book. It covers all requests of one
/// tick.
const MAX_TEMPORARY_ADDRESSES: usize = 2 * Config::MAX_ACTIVE;

/// The work done for other nodes in the current tick, for rate limiting.
#[derive(Debug, Default)]
struct TickUsage {
    /// Joins answered.
    joins: u32,
    /// Joins forwarded.
    forwarded: u32,
    /// Random walks forwarded or terminated.
    walks: u32,
    /// Neighbours evicted.
    displaced: u32,
    /// Whether the idle neighbours have been pinged after a refusal.
    verified: bool,
}

/// The HyParView state machine of one node.
#[derive(Debug)]
pub struct HyParView {
    config: Arc<Config>,
    record: Arc<Record>,
    descriptor: PeerDescriptor,
    /// The active view, sorted by id.
    links: Vec<Neighbour>,
    passive: PassiveView,
    requests: Requests,
    accepted: Vec<Accepted>,
    /// The number of failed requests since the active view last changed. No request is sent before
    /// `retry_at`.
    refusals: u32,
    retry_at: Time,
    seeds: VecDeque<PeerId>,
    seed_watch: SeedWatch,
    /// The contact that answered a join, until the first neighbour is added.
    join_contact: Option<PeerId>,
    /// Peers that stopped answering. They are pinged periodically, so that a partition can heal.
    lost: Vec<PeerDescriptor>,
    /// The node or contact outside the active view that was pinged last, until it answers.
    outside_probe: Option<PeerId>,
    /// The contacts that a node with neighbours was asked to join, each with the time until which
    /// it is pinged.
    join_probes: Vec<(PeerId, Time)>,
    ticks: u32,
    /// The number of link swaps still to make, one per shuffle.
    swaps_left: u8,
    census: Census,
    /// The peers listed in the last shuffle, until it is answered.
    shuffled: Vec<PeerId>,
    /// The non-neighbours that were added to the address book, oldest first.
    temporary_addresses: VecDeque<PeerId>,
    usage: TickUsage,
    left: bool,
    counters: Counters,
}

impl HyParView {
    /// Creates a node with its own `record`.
    ///
    /// # Errors
    /// If a setting in `config` is out of range.
    pub fn new(config: Arc<Config>, record: Arc<Record>) -> Result<HyParView, Invalid> {
        config.check()?;
        Ok(HyParView {
            config,
            descriptor: PeerDescriptor::of(&record),
            links: Vec::new(),
            passive: PassiveView::default(),
            requests: Requests::default(),
            accepted: Vec::new(),
            refusals: 0,
            retry_at: Time::ZERO,
            seeds: VecDeque::new(),
            seed_watch: SeedWatch::default(),
            join_contact: None,
            lost: Vec::new(),
            outside_probe: None,
            join_probes: Vec::new(),
            ticks: 0,
            swaps_left: 0,
            census: Census::new(record.id()),
            shuffled: Vec::new(),
            temporary_addresses: VecDeque::new(),
            usage: TickUsage::default(),
            left: false,
            counters: Counters::default(),
            record,
        })
    }

    /// Returns the active view, sorted by id.
    pub fn neighbours(&self) -> impl Iterator<Item = &PeerDescriptor> {
        self.links.iter().map(|link| &link.descriptor)
    }

    /// Returns the ids in the passive view.
    pub fn passive_view(&self) -> impl Iterator<Item = PeerId> {
        self.passive.ids()
    }

    /// Returns the descriptors in the passive view.
    pub fn passive_descriptors(&self) -> impl Iterator<Item = &PeerDescriptor> {
        self.passive.descriptors()
    }

    /// Returns the cluster size, including the local node. It is exact up to 16 nodes, and
    /// otherwise usually within a third.
    pub fn size(&self) -> u32 {
        self.census.size().max(self.links.len() as u32 + 1)
    }

    /// Returns a snapshot of the counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the memory used by the views, in bytes.
    ///
    /// With default settings and the longest names it is at most 16 KiB: 10.7 for the passive view,
    /// 2 for eight lost peers, and 4 for pending requests, accepted requests and neighbours.
    pub fn memory(&self) -> usize {
        let descriptors = self
            .neighbours()
            .chain(self.accepted.iter().map(|accepted| &accepted.descriptor))
            .chain(&self.lost);
        let referrals = self.accepted.iter().filter_map(|accepted| accepted.referral.as_ref());
        let lists = self.links.capacity() * size_of::<Neighbour>()
            + self.requests.memory()
            + self.join_probes.capacity() * size_of::<(PeerId, Time)>()
            + self.accepted.capacity() * size_of::<Accepted>()
            + self.lost.capacity() * size_of::<PeerDescriptor>()
            + (self.seeds.capacity()
                + self.temporary_addresses.capacity()
                + self.shuffled.capacity())
                * size_of::<PeerId>();
        size_of::<HyParView>()
            + lists
            + self.passive.memory()
            + descriptors.chain(referrals).map(PeerDescriptor::heap).sum::<usize>()
    }

    /// Leaves the cluster gracefully. The neighbours are referred to each other in pairs, to
    /// replace the links that they lose.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        let links = std::mem::take(&mut self.links);
        for (i, link) in links.iter().enumerate() {
            let other = links.get(i ^ 1).map(|other| other.descriptor.clone());
            cx.send(link.descriptor.id(), Message::Disconnect { referral: other });
        }
        for link in links {
            self.notify_change(cx, link.descriptor.id(), Change::Left);
        }
        for timer in [Timer::Tick, Timer::Timeout, Timer::Shuffle] {
            cx.cancel(timer);
        }
        self.left = true;
    }

    /// Adds a possible cluster member to the passive view, such as one restored from disk or
    /// reported by another protocol.
    pub fn add_passive(&mut self, rng: &mut Rng, record: &Record) {
        let descriptor = PeerDescriptor::of(record);
        if descriptor.id() != self.id() && !self.is_linked(descriptor.id()) {
            self.passive.insert(rng, self.config.passive, descriptor, false, &[]);
        }
    }

    /// Replaces this node's own record. New addresses are announced to each neighbour until it
    /// confirms them.
    pub fn set_record(&mut self, cx: &mut Context<'_, Self>, record: Arc<Record>) {
        cx.set_peer_record(self.id(), Some(&record));
        let old = std::mem::replace(&mut self.descriptor, PeerDescriptor::of(&record));
        self.record = record;
        if !old.has_addresses_of(&self.descriptor) {
            for link in self.links.iter_mut() {
                link.has_old_address = true;
            }
            self.announce_address(cx);
        }
    }

    fn id(&self) -> PeerId {
        self.descriptor.id()
    }

    fn notify_change(&self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        cx.notify(Event::Peer { peer, change });
    }

    /// Temporarily adds a non-neighbour to the address book, so that messages can be sent to it.
    fn add_temporary_address(&mut self, cx: &mut Context<'_, Self>, descriptor: &PeerDescriptor) {
        if self.is_linked(descriptor.id()) || cx.peers.contains(descriptor.id()) {
            return;
        }
        cx.set_peer_record(descriptor.id(), Some(&descriptor.record()));
        self.track_temporary_address(cx, descriptor.id());
    }

    fn track_temporary_address(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.temporary_addresses.retain(|other| *other != peer);
        self.temporary_addresses.push_back(peer);
        if self.temporary_addresses.len() > MAX_TEMPORARY_ADDRESSES
            && let Some(gone) = self.temporary_addresses.pop_front()
            && !cx.peers.contains(gone)
        {
            cx.set_peer_record(gone, None);
        }
    }
}

/// The peer table for the other protocols of a stack: the active view.
impl Peers for HyParView {
    fn len(&self) -> u32 {
        self.links.len() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        self.links[i as usize].descriptor.id()
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.is_linked(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        let after = self.links.partition_point(|link| link.descriptor.id() <= peer);
        self.links.get(after).or(self.links.first()).map(|link| link.descriptor.id())
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let before = self.links.partition_point(|link| link.descriptor.id() < peer);
        before
            .checked_sub(1)
            .map_or(self.links.last(), |i| self.links.get(i))
            .map(|link| link.descriptor.id())
    }
    fn cluster_size(&self) -> u32 {
        self.size() - 1
    }
    /// Any other node may be a member. The cluster label and the encryption keys exclude outsiders.
    fn is_member(&self, peer: PeerId) -> bool {
        peer != self.id() && peer != PeerId::NONE && !peer.is_contact()
    }
}

impl Protocol for HyParView {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.set_peer_record(self.id(), Some(&self.record));
        let tick = self.config.every;
        let shuffle = self.config.shuffle_every;
        // Random offsets keep nodes that start together from ticking in step.
        let first = cx.rng.between(Duration::ZERO, tick);
        cx.set(Timer::Tick, first);
        let first = cx.rng.between(Duration::ZERO, shuffle);
        cx.set(Timer::Shuffle, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        let Some(peer) = from.peer.filter(|peer| self.is_member(*peer)) else {
            return cx.reject(from, "sender is unidentified or has this node's name");
        };
        if self.left {
            return;
        }
        self.mark_seen(cx, peer, &message);
        match message {
            Message::Join(joiner) => {
                if self.admit_join() {
                    self.on_join(cx, from, joiner);
                }
            }
            Message::ForwardJoin { joiner, hops_left } => {
                if self.admit_walk(peer) {
                    self.on_forward_join(cx, peer, joiner, hops_left);
                }
            }
            Message::Shuffle { descriptors, hops_left } => {
                if self.admit_walk(peer) {
                    self.on_shuffle(cx, peer, descriptors, hops_left);
                }
            }
            Message::ShuffleReply { descriptors } => self.on_shuffle_reply(cx, descriptors),
            Message::Neighbour { sender, priority, referral } => {
                self.on_neighbour(cx, from, sender, priority, referral)
            }
            Message::Accept { sender, alternatives } => {
                self.on_accept(cx, from, sender, alternatives)
            }
            Message::Refuse { alternatives } => self.on_refuse(cx, from, peer, alternatives),
            Message::Disconnect { referral } => self.on_disconnect(cx, peer, referral),
            Message::Ping(status) => self.on_ping(cx, from, peer, status),
            Message::Ack(status) => self.on_ack(cx, from, peer, status),
            Message::Census { epoch, lowest } => self.on_census(cx, peer, epoch, &lowest),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Tick => self.on_tick(cx),
            Timer::Timeout => self.on_timeout(cx),
            Timer::Shuffle => {
                cx.set(Timer::Shuffle, self.config.shuffle_every);
                self.swap_random_link(cx);
                self.start_shuffle(cx);
            }
        }
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        for link in self.links.iter_mut() {
            link.last_seen = (link.last_seen + lost).min(cx.now);
            link.pings = 0;
        }
    }
}
