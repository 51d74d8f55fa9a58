//! Partial views: a membership in which nobody knows everybody, after Leitão, Pereira, Rodrigues 2007, "HyParView: a membership
//! protocol for reliable gossip-based broadcast".
//!
//! ```text
//!   join ──> contact ── forward-join, a random walk ──> whoever is at its end: neighbour?
//!
//!   active view, 5:      neighbours, both ways; pinged when they are silent        <── accept ── neighbour? <──┐
//!        │ 6 pings without an answer                                                                          │
//!        └────────────────────> a place is free ─────────────────────────────────────> one of the reserve ────┘
//!   passive view, 100:   the reserve; shuffled with that of somebody at the end of a walk, every 30 s
//! ```
//!
//! The active views are the table of peers that other protocols are lent: [`HyParView`] is a [`Peers`].
//!
//! Where this departs from the paper:
//!
//! * **Datagrams, no connections.** The paper keeps one to each neighbour and takes a broken one for a failure. Here a neighbour
//!   counts once it has answered, for both: who accepts waits for a first word, and only then makes room. Who is silent is pinged,
//!   and given up after [`Config::pings`] of them; whoever talks to neighbours and finds that one does not answer says so
//!   ([`HyParView::unreachable`]).
//! * **Who makes room is told where there is room**: at whoever displaced it, which is new and has free places. So a joiner is put
//!   *into* a link, and nobody loses one by it. The paper leaves the displaced to look for themselves, and to displace others.
//! * **Not everybody makes room**: not the older half of the neighbours, nobody who would have fewer than two left, and one in a
//!   beat. So a flood of joins takes at most half of a view, and who is displaced never has to displace.
//! * **A joiner is not alone with its contact**, which names others, whether it takes it or not.
//! * **Newcomers are mixed.** A join is a walk of log2 n hops, and whoever joined crosses some links with links of random nodes
//!   afterwards: thousands that come at once would be neighbours of each other, and all ways between them long.
//! * **Islands find each other.** A node looks outside now and then: at somebody of the reserve, at a neighbour that it lost, at a
//!   contact. A count of all nodes, which neighbours share, tells an island from the own one: see `census`.
//! * **Beside a table of all members**, while a cluster changes from the one to the other, it is lent that table: where somebody is who
//!   is in it, the book knows already.
//! * **The reserve** keeps 100 instead of 30, and half of it for those who have answered: see `passive_view`.
//!
//! How the files divide it: `active_view` has the neighbours and how one becomes one; `walks` are joins and shuffles;
//! `failure_detection` finds failures and islands.

mod active_view;
mod card;
mod census;
mod config;
mod counters;
mod failure_detection;
mod message;
mod passive_view;
mod walks;

pub use bruit_kit::Invalid;
pub use card::Card;
pub use config::Config;
pub use counters::Counters;
pub use message::{Mark, Message, Priority};

use active_view::{Accepted, Invited, Neighbour};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Peers, Protocol, Record, Rng, Time, Why};
use census::Census;
use failure_detection::Probed;
use passive_view::PassiveView;
use std::collections::VecDeque;
use std::sync::Arc;

/// The names of its timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Silent neighbours are pinged.
    Beat,
    /// Somebody who was asked has not answered.
    Answer,
    /// The reserve is shuffled.
    Shuffle,
}

/// What it tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A neighbour came or went; [`Peers`] already shows it. One that has [left](Change::Left) may be a neighbour of others.
    Peer {
        /// Who.
        peer: PeerId,
        /// What happened.
        change: Change,
    },
    /// A join reached the cluster.
    Joined {
        /// The contact through which.
        contact: PeerId,
    },
    /// A contact did not answer. It is asked again while nobody else is known.
    JoinFailed {
        /// Which.
        contact: PeerId,
        /// Why.
        why: Why,
    },
}

type Cx<'a, 'b> = &'a mut Context<'b, HyParView>;

/// Contacts that are remembered: 64 ids are half a kilobyte.
const MAX_SEEDS: usize = 64;
/// Neighbours remembered that were lost: each node looks for another part of those behind a cut, so few are enough.
const MAX_LOST: usize = 8;
/// Others than neighbours whose addresses the book knows at once: all that may be asked in one beat.
const MAX_GUESTS: usize = 2 * Config::MAX_ACTIVE;

/// What others may cost a node in one beat.
#[derive(Debug, Default)]
struct Spent {
    /// Joins answered.
    joins: u32,
    /// Joins sent on.
    forwarded: u32,
    /// Walks of others passed on or ended.
    walks: u32,
    /// Neighbours displaced.
    displaced: u32,
    /// Whether it was made sure that all neighbours live.
    sure: bool,
}

/// One node's partial view of its cluster.
#[derive(Debug)]
pub struct HyParView {
    config: Arc<Config>,
    record: Arc<Record>,
    card: Card,
    /// The active view, in order of ids.
    links: Vec<Neighbour>,
    reserve: PassiveView,
    asked: Vec<Invited>,
    accepted: Vec<Accepted>,
    /// Refusals since a neighbour was won or lost, and when to ask again.
    refusals: u32,
    again: Time,
    seeds: VecDeque<PeerId>,
    /// The contact that let this node in, until it has a neighbour.
    through: Option<PeerId>,
    lost: Vec<Card>,
    looked: Option<Probed>,
    looks: u32,
    /// Shuffles at which a link is still to be crossed.
    crossings: u8,
    census: Census,
    /// Whom the last shuffle named, until it is answered.
    shuffled: Vec<PeerId>,
    guests: VecDeque<PeerId>,
    spent: Spent,
    left: bool,
    counters: Counters,
}

impl HyParView {
    /// One node; `record` is its own.
    ///
    /// # Errors
    /// If `config` is out of its bounds.
    pub fn new(config: Arc<Config>, record: Arc<Record>) -> Result<HyParView, Invalid> {
        config.check()?;
        Ok(HyParView {
            config,
            card: Card::of(&record),
            links: Vec::new(),
            reserve: PassiveView::default(),
            asked: Vec::new(),
            accepted: Vec::new(),
            refusals: 0,
            again: Time::ZERO,
            seeds: VecDeque::new(),
            through: None,
            lost: Vec::new(),
            looked: None,
            looks: 0,
            crossings: 0,
            census: Census::new(record.id()),
            shuffled: Vec::new(),
            guests: VecDeque::new(),
            spent: Spent::default(),
            left: false,
            counters: Counters::default(),
            record,
        })
    }

    /// The neighbours, in order of their ids: the active view.
    pub fn neighbours(&self) -> impl Iterator<Item = &Card> {
        self.links.iter().map(|link| &link.card)
    }

    /// The others that it knows: the passive view.
    pub fn reserve(&self) -> impl Iterator<Item = PeerId> {
        self.reserve.ids()
    }

    /// The same, and where they are.
    pub fn reserve_cards(&self) -> impl Iterator<Item = &Card> {
        self.reserve.cards()
    }

    /// How many nodes the cluster has, this one included: counted up to 16, and else estimated, most often within a third.
    pub fn size(&self) -> u32 {
        self.census.size().max(self.links.len() as u32 + 1)
    }

    /// What it did so far.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// What its views take, in bytes. With the usual settings at most 16 KiB: 10.7 for the reserve, 2 for eight lost neighbours and
    /// 4 for those asked, accepted and linked, all with the longest names.
    pub fn memory(&self) -> usize {
        let cards = self.neighbours().chain(self.accepted.iter().map(|accepted| &accepted.card)).chain(&self.lost);
        let rooms = self.accepted.iter().filter_map(|accepted| accepted.room.as_ref());
        let lists = self.links.capacity() * size_of::<Neighbour>()
            + self.asked.capacity() * size_of::<Invited>()
            + self.accepted.capacity() * size_of::<Accepted>()
            + self.lost.capacity() * size_of::<Card>()
            + (self.seeds.capacity() + self.guests.capacity() + self.shuffled.capacity()) * size_of::<PeerId>();
        size_of::<HyParView>() + lists + self.reserve.memory() + cards.chain(rooms).map(Card::heap).sum::<usize>()
    }

    /// Leaves the cluster: neighbours are told of each other, so that none lacks one for it.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        let links = std::mem::take(&mut self.links);
        for (i, link) in links.iter().enumerate() {
            let other = links.get(i ^ 1).map(|other| other.card.clone());
            cx.send(link.card.id(), Message::Disconnect(other));
        }
        links.into_iter().for_each(|link| self.tell(cx, link.card.id(), Change::Left));
        [Timer::Beat, Timer::Answer, Timer::Shuffle].into_iter().for_each(|timer| cx.cancel(timer));
        self.left = true;
    }

    /// Somebody who may be of the cluster: an earlier process knew it, or another protocol does.
    pub fn hear_of(&mut self, rng: &mut Rng, record: &Record) {
        let card = Card::of(record);
        if card.id() != self.id() && !self.is_linked(card.id()) {
            self.reserve.insert(rng, self.config.passive, card, false, &[]);
        }
    }

    /// Replaces this node's own record. New addresses are announced to each neighbour until it confirms them.
    pub fn set_record(&mut self, cx: &mut Context<'_, Self>, record: Arc<Record>) {
        cx.know(self.id(), Some(&record));
        let old = std::mem::replace(&mut self.card, Card::of(&record));
        self.record = record;
        if !old.has_addresses_of(&self.card) {
            self.links.iter_mut().for_each(|link| link.has_old_address = true);
            self.announce_address(cx);
        }
    }

    fn id(&self) -> PeerId {
        self.card.id()
    }

    fn tell(&self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        cx.notify(Event::Peer { peer, change });
    }

    /// Sees to it that the book knows where somebody is who is no neighbour, for a while.
    fn meet(&mut self, cx: &mut Context<'_, Self>, card: &Card) {
        if self.is_linked(card.id()) || cx.peers.contains(card.id()) {
            return;
        }
        cx.know(card.id(), Some(&card.record()));
        self.remember_guest(cx, card.id());
    }

    fn remember_guest(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.guests.retain(|guest| *guest != peer);
        self.guests.push_back(peer);
        if self.guests.len() > MAX_GUESTS
            && let Some(gone) = self.guests.pop_front()
            && !cx.peers.contains(gone)
        {
            cx.know(gone, None);
        }
    }
}

/// The table that other parts of a stack are lent: the neighbours.
impl Peers for HyParView {
    fn len(&self) -> u32 {
        self.links.len() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        self.links[i as usize].card.id()
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.is_linked(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        let after = self.links.partition_point(|link| link.card.id() <= peer);
        self.links.get(after).or(self.links.first()).map(|link| link.card.id())
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let before = self.links.partition_point(|link| link.card.id() < peer);
        before.checked_sub(1).map_or(self.links.last(), |i| self.links.get(i)).map(|link| link.card.id())
    }
    fn cluster_size(&self) -> u32 {
        self.size() - 1
    }
    /// Anybody may be: who is not of the cluster, the node's label and keys keep out.
    fn is_member(&self, peer: PeerId) -> bool {
        peer != self.id() && peer != PeerId::NONE && !peer.is_contact()
    }
}

impl Protocol for HyParView {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.know(self.id(), Some(&self.record));
        let (beat, shuffle) = (self.config.every, self.config.shuffle_every);
        // Nodes that start together need not beat together.
        let first = cx.rng.between(Duration::ZERO, beat);
        cx.set(Timer::Beat, first);
        let first = cx.rng.between(Duration::ZERO, shuffle);
        cx.set(Timer::Shuffle, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        let Some(peer) = from.peer.filter(|peer| self.is_member(*peer)) else {
            return cx.reject(from, "no name of another node");
        };
        if self.left {
            return;
        }
        self.hear(cx, peer, &message);
        match message {
            Message::Join(card) => self.on_join(cx, from, card),
            Message::ForwardJoin(card, left) => self.on_forward_join(cx, peer, card, left),
            Message::Neighbour { card, priority, room } => self.on_neighbour(cx, from, card, priority, room),
            Message::Accept(card, others) => self.on_accept(cx, from, card, others),
            Message::Refuse(others) => self.on_refuse(cx, peer, others),
            Message::Disconnect(room) => self.on_disconnect(cx, peer, room),
            Message::Ping(mark) => self.on_ping(cx, from, peer, mark),
            Message::Ack(mark) => self.on_ack(cx, from, peer, mark),
            Message::Census(epoch, lowest) => self.on_census(cx, peer, epoch, &lowest),
            Message::Shuffle(cards, left) => self.on_shuffle(cx, peer, cards, left),
            Message::ShuffleReply(cards) => self.on_shuffle_reply(cx, cards),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Beat => self.on_beat(cx),
            Timer::Answer => self.on_late(cx),
            Timer::Shuffle => self.shuffle(cx),
        }
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.links.iter_mut().for_each(|link| (link.heard, link.pings) = ((link.heard + lost).min(cx.now), 0));
    }
}
