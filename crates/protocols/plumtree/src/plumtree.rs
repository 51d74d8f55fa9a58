use crate::config::Config;
use crate::message::{Announcement, Message};
use crate::missing::Missing;
use bruit_data_structures::{Invalid, Set};
use bruit_proto::{Change, Context, Origin, PeerId, Peers, Protocol, Time, mix};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The timers of [`Plumtree`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Announces the items received since the last announcement.
    Announce,
    /// Requests announced items that have not arrived.
    Graft,
}

/// The events that [`Plumtree`] emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, starting at 1 and saturating at 255.
        hop: u8,
    },
}

/// Cumulative counters of a [`Plumtree`] node, in messages unless stated otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Items sent, on eager links or on request.
    pub data: u64,
    /// Received items that the node already had.
    pub duplicates: u64,
    /// Announcements sent, each for one or more items.
    pub announcements: u64,
    /// Links made eager, because an item did not arrive or a shorter path was announced.
    pub grafts: u64,
    /// Links made lazy, because an item arrived twice or over too many hops.
    pub prunes: u64,
    /// Announced ids that were ignored because a neighbour exceeded [`Config::MAX_UNCONFIRMED`].
    pub dropped: u64,
}

/// Multicast of the items of `S` along a self-organising tree.
#[derive(Debug)]
pub struct Plumtree<S: Set> {
    config: Arc<Config>,
    set: S,
    /// The neighbours that receive only ids. All others receive the items.
    lazy: Vec<PeerId>,
    /// The items to announce, each as its id, the next hop count, and the peer that it came from.
    to_announce: Vec<(S::Id, u8, Option<PeerId>)>,
    /// Whether announcements are deferred until the timer fires.
    batching: bool,
    missing: Missing<S::Id>,
    /// The rank of the item that shapes the tree, and the time until which no item of a higher rank
    /// replaces it.
    shaping: Option<(u64, Time)>,
    /// The arrival time of the last new item.
    last_arrival: Time,
    counters: Counters,
}

/// How long one item shapes the tree, in graft timeouts. With a shorter period, the trees of busy
/// clusters break apart. With a longer one, links grafted because of packet loss stay eager for
/// longer and cause duplicates.
const SHAPING_TIMEOUTS: u32 = 10;

type Cx<'a, 'b, S> = &'a mut Context<'b, Plumtree<S>>;

impl<S: Set<Id: Hash>> Plumtree<S> {
    /// Creates a node that initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        let missing = Missing::default();
        let counters = Counters::default();
        Ok(Plumtree {
            config,
            set,
            lazy: Vec::new(),
            to_announce: Vec::new(),
            batching: false,
            missing,
            shaping: None,
            last_arrival: Time::ZERO,
            counters,
        })
    }

    /// Stores an item and broadcasts it if it is new. Returns `true` if it was new.
    pub fn publish(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> bool {
        let is_new = self.set.insert(item.clone());
        if is_new {
            // A node without eager links is not in the tree, so it pushes to all neighbours instead
            // of waiting for a graft.
            if links(cx.peers).all(|peer| self.lazy.contains(&peer)) {
                self.lazy.clear();
            }
            self.forward(cx, &item, None, 1);
        }
        is_new
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// forwarded.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.set
    }

    /// Returns the ids of the items that have not been announced yet.
    pub fn unannounced(&self) -> impl Iterator<Item = S::Id> {
        self.to_announce.iter().map(|entry| entry.0)
    }

    /// Returns `true` if nothing is waiting to be announced or requested.
    pub fn is_quiet(&self) -> bool {
        self.to_announce.is_empty() && self.missing.len() == 0
    }

    /// Returns `true` if this neighbour is sent items rather than only their ids.
    pub fn is_eager(&self, peer: PeerId) -> bool {
        !self.lazy.contains(&peer)
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the number of entries held in memory: lazy links, ids to announce, and announcements
    /// of missing items.
    pub fn tracked_entries(&self) -> usize {
        self.lazy.len() + self.to_announce.len() + self.missing.len()
    }

    /// Forwards an item by eager push to the neighbours in the tree, and by lazy push to the
    /// others.
    fn forward(&mut self, cx: Cx<'_, '_, S>, item: &S::Item, via: Option<PeerId>, hop: u8) {
        for peer in links(cx.peers).filter(|peer| Some(*peer) != via && !self.lazy.contains(peer)) {
            cx.send(peer, Message::Gossip { item: item.clone(), hop });
            self.counters.data += 1;
        }
        self.to_announce.push((S::id(item), hop, via));
        if !self.batching || self.to_announce.len() == Config::MAX_IDS {
            self.announce(cx);
        }
    }

    /// Announces pending items to the lazy neighbours, except to the one that sent each, and starts
    /// the announcement interval.
    fn announce(&mut self, cx: Cx<'_, '_, S>) {
        let to_announce = std::mem::take(&mut self.to_announce);
        for peer in links(cx.peers).filter(|peer| self.lazy.contains(peer)) {
            let ids: Vec<Announcement<S::Id>> = to_announce
                .iter()
                .filter(|entry| entry.2 != Some(peer))
                .map(|entry| Announcement { id: entry.0, hop: entry.1 })
                .collect();
            if !ids.is_empty() {
                self.counters.announcements += 1;
                cx.send(peer, Message::Have(ids));
            }
        }
        self.batching = true;
        cx.set(Timer::Announce, self.config.announce);
    }

    fn make_eager(&mut self, peer: PeerId) {
        self.lazy.retain(|lazy| *lazy != peer);
    }

    fn make_lazy(&mut self, peers: &dyn Peers, peer: PeerId) {
        if self.is_eager(peer) && links(peers).any(|link| link == peer) {
            self.lazy.push(peer);
        }
    }

    /// Returns `true` if this item may change links. Only one concurrent item may, the same on all
    /// nodes: they arrive first over different paths, and together they would prune every path to
    /// some nodes.
    fn shapes(&mut self, now: Time, id: S::Id) -> bool {
        let rank = rank(id);
        let was_idle = now.since(self.last_arrival) > self.config.graft;
        if was_idle || self.shaping.is_none_or(|(lowest, until)| rank < lowest || until <= now) {
            self.shaping = Some((rank, now + self.config.graft * SHAPING_TIMEOUTS));
        }
        self.shaping.is_some_and(|shaping| shaping.0 == rank)
    }

    /// Handles an item. The first copy makes its link eager, and a duplicate prunes its link.
    fn on_gossip(&mut self, cx: Cx<'_, '_, S>, from: Origin, item: S::Item, hop: u8) {
        let id = S::id(&item);
        let shapes = self.shapes(cx.now, id);
        if !self.set.insert(item.clone()) {
            self.counters.duplicates += 1;
            if shapes {
                self.prune(cx, from);
            }
            return;
        }
        self.last_arrival = cx.now;
        cx.notify(Event::News { item: item.clone(), via: from.peer, hop });
        if let Some(peer) = from.peer {
            self.make_eager(peer);
        }
        let is_far = shapes
            && u32::from(hop)
                > 2 * cx.peers.cluster_size().max(1).ilog2() + u32::from(self.config.slack);
        let shorter = self
            .missing
            .remove(id)
            .filter(|(peer, announced)| is_far && Some(*peer) != from.peer && *announced < hop);
        self.forward(cx, &item, from.peer, hop.saturating_add(1));
        if let Some((peer, _)) = shorter {
            self.graft(cx, peer, Vec::new());
            self.prune(cx, from);
        }
    }

    fn prune(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        if let Some(peer) = from.peer {
            self.make_lazy(cx.peers, peer);
        }
        self.counters.prunes += 1;
        cx.reply(from.path, Message::Prune);
    }

    fn graft(&mut self, cx: Cx<'_, '_, S>, peer: PeerId, ids: Vec<Announcement<S::Id>>) {
        self.make_eager(peer);
        self.counters.grafts += 1;
        cx.send(peer, Message::Graft(ids));
    }

    fn on_have(&mut self, cx: Cx<'_, '_, S>, from: Origin, ids: Vec<Announcement<S::Id>>) {
        let Some(peer) = from.peer.filter(|peer| cx.peers.contains(*peer)) else { return };
        let due = cx.now + self.config.graft;
        for Announcement { id, hop } in ids {
            if !self.set.has(id) && !self.missing.announce(id, peer, hop, due) {
                self.counters.dropped += 1;
            }
        }
        self.set_graft_timer(cx);
    }

    fn set_graft_timer(&self, cx: Cx<'_, '_, S>) {
        if let Some(next) = self.missing.next() {
            cx.set(Timer::Graft, next.since(cx.now));
        }
    }

    /// Requests announced items that have not arrived, batched by peer.
    fn on_missing(&mut self, cx: Cx<'_, '_, S>) {
        let mut requests: BTreeMap<PeerId, Vec<Announcement<S::Id>>> = BTreeMap::new();
        for (peer, entry) in self.missing.due(cx.now, cx.now + self.config.graft_retry) {
            requests.entry(peer).or_default().push(entry);
        }
        for (peer, ids) in requests {
            for ids in ids.chunks(Config::MAX_IDS) {
                self.graft(cx, peer, ids.to_vec());
            }
        }
        self.set_graft_timer(cx);
    }

    fn on_graft(&mut self, cx: Cx<'_, '_, S>, from: Origin, ids: Vec<Announcement<S::Id>>) {
        let Some(peer) = from.peer.filter(|peer| cx.peers.is_member(*peer)) else { return };
        self.make_eager(peer);
        for Announcement { id, hop } in ids {
            let Some(item) = self.set.get(id) else { continue };
            self.counters.data += 1;
            cx.reply(from.path, Message::Gossip { item, hop });
        }
    }
}

/// Returns an item's rank. It is a hash of the id, so that neither one sender nor the oldest item
/// always wins.
fn rank(id: impl Hash) -> u64 {
    struct RankHasher(u64);
    impl Hasher for RankHasher {
        fn write(&mut self, bytes: &[u8]) {
            self.0 = bytes.iter().fold(self.0, |rank, byte| mix(rank ^ u64::from(*byte)));
        }
        fn finish(&self) -> u64 {
            self.0
        }
    }
    let mut rank = RankHasher(0);
    id.hash(&mut rank);
    rank.finish()
}

/// Returns the neighbours that are served.
fn links(peers: &dyn Peers) -> impl Iterator<Item = PeerId> {
    (0..peers.len().min(Config::MAX_LINKS)).map(|i| peers.get(i))
}

impl<S: Set<Id: Hash>> Protocol for Plumtree<S> {
    type Message = Message<S::Id, S::Item>;
    type Timer = Timer;
    type Event = Event<S::Item>;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        match message {
            Message::Gossip { item, hop } => self.on_gossip(cx, from, item, hop),
            Message::Have(ids) => self.on_have(cx, from, ids),
            Message::Graft(ids) => self.on_graft(cx, from, ids),
            Message::Prune => {
                if let Some(peer) = from.peer {
                    self.make_lazy(cx.peers, peer);
                }
            }
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Announce => {
                self.batching = false;
                if !self.to_announce.is_empty() {
                    self.announce(cx);
                }
            }
            Timer::Graft => self.on_missing(cx),
        }
    }

    /// Resets the state of a neighbour that joined or departed. A new link starts out eager, so
    /// that it is tried. If an eager link is lost, another is grafted immediately, rather than
    /// after an item goes missing.
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Changed | Change::Suspected) {
            return;
        }
        let was_eager = self.is_eager(peer);
        self.make_eager(peer);
        self.missing.forget(peer);
        if was_eager && change != Change::Up && !self.lazy.is_empty() {
            let other = self.lazy[cx.rng.below(self.lazy.len() as u32) as usize];
            self.graft(cx, other, Vec::new());
        }
    }
}
