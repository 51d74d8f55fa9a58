//! The active view, and how somebody becomes a neighbour.

use crate::card::Card;
use crate::message::{Message, Priority};
use crate::{Cx, Event, HyParView, MAX_LOST, Timer};
use bruit_proto::{Change, Context, Origin, PeerId, Time, Why, mutant};

/// A neighbour.
#[derive(Debug)]
pub(crate) struct Neighbour {
    pub(crate) card: Card,
    /// When it became one.
    since: Time,
    /// When it said something last.
    pub(crate) heard: Time,
    /// How many neighbours it has.
    pub(crate) links: u8,
    /// Pings since then.
    pub(crate) pings: u32,
    /// When the last of them should be answered.
    pub(crate) due: Time,
    /// Whether it has yet to confirm this node's new address.
    pub(crate) has_old_address: bool,
}

/// Somebody whom this node asked to be its neighbour.
#[derive(Debug)]
pub(crate) struct Invited {
    /// A contact, if this is a join.
    id: PeerId,
    until: Time,
    /// Whether somebody makes room for it.
    wanted: bool,
    /// Who: one that will find room with who is asked.
    gives: Option<PeerId>,
}

/// Somebody whom this node has promised to be its neighbour, and who has not said anything since.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) card: Card,
    until: Time,
    /// Whether somebody makes room for it.
    wanted: bool,
    /// Who has room for that one.
    pub(crate) room: Option<Card>,
}

/// How often a node asks all round until it waits before the next time: as long as an answer may take, then twice as long each time.
const PATIENCE: u32 = 2;
/// The longest that it waits, in beats; who has nobody waits for one.
const SLOWEST: u32 = 32;
/// Who has fewer neighbours than this makes no room: it would be left with one.
const FEW: u8 = 3;
/// Links that a node crosses after it joined, or its island: the last of 10,000 that join within a minute is then 8 hops from any
/// other, and not 12.
pub(crate) const CROSSINGS: u8 = 4;
/// Others that are named to whoever asks to be a neighbour: an answer is at most five times as long as a request.
const NAMED: usize = 4;

impl HyParView {
    pub(crate) fn find(&self, peer: PeerId) -> Result<usize, usize> {
        self.links.binary_search_by_key(&peer, |link| link.card.id())
    }

    pub(crate) fn is_linked(&self, peer: PeerId) -> bool {
        self.find(peer).is_ok()
    }

    /// Whether somebody is asked to be a neighbour now.
    pub(crate) fn asks(&self, peer: PeerId) -> bool {
        self.asked.iter().any(|asked| asked.id == peer)
    }

    /// Somebody spoke: it lives, and if it was accepted, it counts now.
    pub(crate) fn hear(&mut self, cx: Cx<'_, '_>, peer: PeerId, message: &Message) {
        if let Ok(i) = self.find(peer) {
            (self.links[i].heard, self.links[i].pings) = (cx.now, 0);
        } else if !matches!(message, Message::Join(_) | Message::Neighbour { .. } | Message::Disconnect(_))
            && let Some(i) = self.accepted.iter().position(|accepted| accepted.card.id() == peer)
        {
            let Accepted { card, wanted, room, .. } = self.accepted.swap_remove(i);
            let room = room.or_else(|| Some(card.clone()));
            self.link(cx, card, wanted, None, room);
        }
    }

    /// Whoever talks to its neighbours finds that one does not answer: it is replaced at once. "Each node tests its entire active
    /// view every time it forwards a message."
    pub fn unreachable(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.is_linked(peer) {
            self.fail(cx, peer);
            self.refill(cx);
        }
    }

    /// A neighbour is gone without a word.
    pub(crate) fn fail(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if mutant("failed neighbour kept") {
            return;
        }
        if let Some(card) = self.unlink(cx, peer, Change::Down) {
            self.counters.failed += 1;
            self.lose(cx, card);
        }
    }

    /// Remembers somebody who does not answer, in the place of a random one.
    pub(crate) fn lose(&mut self, cx: Cx<'_, '_>, card: Card) {
        self.lost.retain(|lost| lost.id() != card.id());
        if self.lost.len() == MAX_LOST {
            self.lost.swap_remove(cx.rng.below(MAX_LOST as u32) as usize);
        }
        self.lost.push(card);
    }

    fn unlink(&mut self, cx: Cx<'_, '_>, peer: PeerId, change: Change) -> Option<Card> {
        let link = self.links.remove(self.find(peer).ok()?);
        self.remember_guest(cx, peer);
        (self.refusals, self.again) = (0, cx.now);
        self.tell(cx, peer, change);
        Some(link.card)
    }

    /// Has as many asked to be neighbours as there are places. "It selects a random node q from its passive view." Who knows nobody
    /// that answers begins again with those whom it lost, and with its contacts.
    pub(crate) fn refill(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.again {
            return;
        }
        while self.links.len() + self.asked.len() < self.config.active {
            let Some(card) = self.candidate(cx).or_else(|| if self.links.is_empty() { self.lost.pop() } else { None }) else {
                break;
            };
            self.ask(cx, &card, false);
        }
        if self.links.is_empty() && self.asked.is_empty() {
            self.knock(cx);
        } else if self.links.len() + self.asked.len() < self.config.active && self.shuffled.is_empty() {
            // Neighbours know others, unless the cluster is as small as this.
            self.pause(cx);
            self.send_shuffle(cx);
        }
    }

    /// One of the reserve at random who is not asked already.
    fn candidate(&self, cx: Cx<'_, '_>) -> Option<Card> {
        self.reserve.one(cx.rng, false, |id| self.asks(id)).cloned()
    }

    /// "p sends to q a NEIGHBOR request with its own identifier and a priority level": high if it has nobody.
    pub(crate) fn ask(&mut self, cx: Cx<'_, '_>, card: &Card, wanted: bool) {
        if card.id() == self.id() || self.is_linked(card.id()) || self.asks(card.id()) {
            return;
        }
        self.meet(cx, card);
        let priority = if self.links.is_empty() { Priority::High } else { Priority::Low };
        cx.send(card.id(), Message::Neighbour { card: self.card.clone(), priority, room: None });
        self.await_answer(cx, card.id(), wanted, None);
    }

    /// Crosses a link with one of another island, by the way that its word came: two within islands become two between them.
    pub(crate) fn bridge(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId) {
        if let Some(request) = self.cross(cx, peer) {
            self.counters.islands += 1;
            cx.reply(from.path, request);
        }
    }

    /// Whoever joined crosses some links with links of random nodes, and so do all of a small island that was found. Those that came
    /// together are neighbours of each other, and would hang by few links, with long ways to all others; crossed, all are one random
    /// graph, in which everybody is near.
    pub(crate) fn mix(&mut self, cx: Cx<'_, '_>) {
        let Some(left) = self.crossings.checked_sub(1) else { return };
        self.crossings = left;
        if let Some(card) = self.candidate(cx)
            && let Some(request) = self.cross(cx, card.id())
        {
            self.meet(cx, &card);
            cx.send(card.id(), request);
        }
    }

    /// The request by which two links become two others: who makes room for `peer` here is a neighbour, from then on, of the one that
    /// makes room for this node there. None if no neighbour gives way.
    fn cross(&mut self, cx: Cx<'_, '_>, peer: PeerId) -> Option<Message> {
        if self.is_linked(peer) || self.asked.iter().any(|asked| asked.wanted) {
            return None;
        }
        let is_full = self.links.len() >= self.config.active;
        let gives = if is_full { self.gives_way(cx) } else { None };
        if is_full && gives.is_none() {
            return None;
        }
        let room = gives.map(|i| self.links[i].card.clone());
        let gives = room.as_ref().map(Card::id);
        self.await_answer(cx, peer, true, gives);
        Some(Message::Neighbour { card: self.card.clone(), priority: Priority::High, room })
    }

    pub(crate) fn await_answer(&mut self, cx: Cx<'_, '_>, id: PeerId, wanted: bool, gives: Option<PeerId>) {
        self.counters.asked += 1;
        self.asked.push(Invited { id, until: cx.now + self.config.answer, wanted, gives });
        self.wait(cx);
    }

    /// Wakes when the next answer is late.
    pub(crate) fn wait(&self, cx: Cx<'_, '_>) {
        let asked = self.asked.iter().map(|asked| asked.until);
        let pinged = self.links.iter().filter(|link| link.pings > 0).map(|link| link.due);
        if let Some(next) = asked.chain(self.accepted.iter().map(|accepted| accepted.until)).chain(pinged).min() {
            cx.set(Timer::Answer, next.since(cx.now));
        }
    }

    /// "If the connection fails to establish, node q is considered failed and removed from p's passive view; another node q' is
    /// selected at random and a new attempt is made."
    pub(crate) fn on_late(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        self.accepted.retain(|accepted| accepted.until > now);
        while let Some(i) = self.asked.iter().position(|asked| asked.until <= now) {
            let late = self.asked.remove(i).id;
            if late.is_contact() {
                cx.notify(Event::JoinFailed { contact: late, why: Why::Late });
                self.pause(cx);
            } else if let Some(card) = self.reserve.remove(late) {
                self.lose(cx, card);
            }
        }
        self.ping_again(cx);
        self.refill(cx);
        self.wait(cx);
    }

    /// The request that somebody answers. A contact answers by its own name.
    fn answered(&mut self, peer: PeerId) -> Option<Invited> {
        let by_name = self.asked.iter().position(|asked| asked.id == peer);
        let i = by_name.or_else(|| self.asked.iter().position(|asked| asked.id.is_contact()))?;
        let asked = self.asked.remove(i);
        if asked.id.is_contact() {
            self.through = Some(asked.id);
        }
        Some(asked)
    }

    /// "A node q that receives a high priority request will always accept the request, even if it has to drop a random member from
    /// its active view." Here only as often as [`makes_room`](HyParView::makes_room) says.
    pub(crate) fn on_neighbour(&mut self, cx: Cx<'_, '_>, from: Origin, card: Card, priority: Priority, room: Option<Card>) {
        if from.peer != Some(card.id()) {
            return cx.reject(from, "asks in another's name");
        }
        let peer = card.id();
        self.update_address(cx, &card);
        let known = self.is_linked(peer) || self.accepted.iter().any(|accepted| accepted.card.id() == peer);
        if !known {
            let is_free = self.links.len() + self.accepted.len() < self.config.active;
            let wanted = !is_free && self.makes_room(cx, priority);
            if !is_free && !wanted {
                let others = self.others(cx, peer);
                return cx.reply(from.path, Message::Refuse(others));
            }
            let until = cx.now + self.config.answer * 2;
            self.accepted.push(Accepted { card, until, wanted, room });
            self.wait(cx);
        }
        let others = self.others(cx, peer);
        cx.reply(from.path, Message::Accept(self.card.clone(), others));
    }

    /// Takes the address of a neighbour, or of an accepted node, from a card that the node itself sent. Its messages keep the link
    /// alive wherever they come from, so failure detection would never remove the old address.
    fn update_address(&mut self, cx: Cx<'_, '_>, card: &Card) {
        let peer = card.id();
        if let Some(accepted) = self.accepted.iter_mut().find(|accepted| accepted.card.id() == peer) {
            accepted.card = card.clone();
        }
        if let Ok(i) = self.find(peer)
            && !self.links[i].card.has_addresses_of(card)
        {
            self.links[i].card = card.clone();
            if !cx.peers.contains(peer) {
                cx.know(peer, Some(&card.record()));
            }
            self.tell(cx, peer, Change::Changed);
        }
    }

    /// Repeats the neighbour request, which carries this node's card, to the neighbours that have its old address.
    pub(crate) fn announce_address(&self, cx: Cx<'_, '_>) {
        for link in self.links.iter().filter(|link| link.has_old_address) {
            cx.send(link.card.id(), Message::Neighbour { card: self.card.clone(), priority: Priority::Low, room: None });
        }
    }

    /// Whether a neighbour will make room for whoever asks: one that is silent for anybody, another for who has high priority.
    fn makes_room(&mut self, cx: Cx<'_, '_>, priority: Priority) -> bool {
        if self.accepted.len() >= self.config.active {
            return false;
        }
        if self.silent().is_some() {
            return true;
        }
        let may = priority == Priority::High && self.spent.displaced == 0 && self.gives_way(cx).is_some();
        self.spent.displaced += u32::from(may);
        if !may {
            self.make_sure(cx);
        }
        may
    }

    /// Whom somebody else may ask: neighbours, and who may soon be one.
    fn others(&self, cx: Cx<'_, '_>, but: PeerId) -> Vec<Card> {
        let soon = self.accepted.iter().map(|accepted| &accepted.card);
        some(cx, NAMED, self.neighbours().chain(soon).filter(|card| card.id() != but))
    }

    /// A neighbour that owes an answer to more than one ping.
    fn silent(&self) -> Option<usize> {
        (0..self.links.len()).filter(|i| self.links[*i].pings > 1).max_by_key(|i| self.links[*i].pings)
    }

    /// The neighbour that can best do without this node: of the younger half the one with the most links, at random among equals.
    fn gives_way(&self, cx: Cx<'_, '_>) -> Option<usize> {
        let mut ages: Vec<Time> = self.links.iter().map(|link| link.since).collect();
        ages.sort_unstable();
        let young = ages.get(ages.len().div_ceil(2))?;
        let can = |i: &usize| self.links[*i].since >= *young && self.links[*i].links >= FEW;
        (0..self.links.len()).filter(can).max_by_key(|i| (self.links[*i].links, cx.rng.bits()))
    }

    /// "If the node q accepts the NEIGHBOR request, p will remove q's identifier from its passive view and add it to the active
    /// view."
    pub(crate) fn on_accept(&mut self, cx: Cx<'_, '_>, from: Origin, card: Card, others: Vec<Card>) {
        if from.peer != Some(card.id()) {
            return cx.reject(from, "accepts in another's name");
        }
        self.update_address(cx, &card);
        if let Ok(i) = self.find(card.id())
            && std::mem::take(&mut self.links[i].has_old_address)
        {
            return;
        }
        let Some(Invited { wanted, gives, .. }) = self.answered(card.id()) else { return };
        let (peer, room) = (card.id(), if gives.is_none() { Some(card.clone()) } else { None });
        if self.link(cx, card, wanted, gives, room) {
            let mark = self.mark(cx.now, true);
            cx.send(peer, Message::Ping(mark));
        }
        self.put_some_by(cx, others);
        self.refill(cx);
    }

    /// "If q rejects the NEIGHBOR request, the initiator will select another node from its passive view and repeat the whole
    /// procedure (without removing q from its passive view)."
    pub(crate) fn on_refuse(&mut self, cx: Cx<'_, '_>, peer: PeerId, others: Vec<Card>) {
        if self.answered(peer).is_none() {
            return;
        }
        self.counters.refused += 1;
        self.put_some_by(cx, others);
        self.pause(cx);
        self.refill(cx);
    }

    /// Another request came to nothing.
    pub(crate) fn pause(&mut self, cx: Cx<'_, '_>) {
        self.refusals += 1;
        if let Some(slower) = (self.refusals / self.config.active as u32).checked_sub(PATIENCE) {
            let most = self.config.every * if self.links.is_empty() { 1 } else { SLOWEST };
            self.again = cx.now + (self.config.answer * (1 << slower.min(16))).min(most);
        }
    }

    /// Somebody is a neighbour from now on, if there is room, or somebody `gives` way to it, or whoever does that best. Who does is
    /// told who has `room`.
    fn link(&mut self, cx: Cx<'_, '_>, card: Card, wanted: bool, gives: Option<PeerId>, room: Option<Card>) -> bool {
        let peer = card.id();
        if self.is_linked(peer) {
            return true;
        }
        if self.links.len() >= self.config.active {
            let given = gives.and_then(|peer| self.find(peer).ok());
            let other = self.silent().or(given).or_else(|| self.gives_way(cx)).filter(|_| wanted);
            let Some(i) = other else {
                self.meet(cx, &card);
                cx.send(peer, Message::Disconnect(None));
                self.put_by(cx, card, true, &[]);
                return false;
            };
            self.displace(cx, self.links[i].card.id(), room);
        }
        if !cx.peers.contains(peer) {
            cx.know(peer, Some(&card.record()));
        }
        self.guests.retain(|guest| *guest != peer);
        self.reserve.remove(peer);
        self.lost.retain(|lost| lost.id() != peer);
        self.asked.retain(|asked| asked.id != peer);
        if self.links.is_empty() {
            self.crossings = CROSSINGS;
        }
        let at = self.find(peer).unwrap_or_else(|at| at);
        self.links.insert(
            at,
            Neighbour { card, since: cx.now, heard: cx.now, links: 1, pings: 0, due: cx.now, has_old_address: false },
        );
        self.refusals = 0;
        self.counters.linked += 1;
        self.tell(cx, peer, Change::Up);
        self.through.take().into_iter().for_each(|contact| cx.notify(Event::Joined { contact }));
        true
    }

    fn displace(&mut self, cx: Cx<'_, '_>, peer: PeerId, room: Option<Card>) {
        cx.send(peer, Message::Disconnect(room));
        if let Some(card) = self.unlink(cx, peer, Change::Left) {
            self.counters.displaced += 1;
            self.put_by(cx, card, true, &[]);
        }
    }

    /// "The member that is dropped will receive a DISCONNECT notification", and puts the sender in reserve.
    pub(crate) fn on_disconnect(&mut self, cx: Cx<'_, '_>, peer: PeerId, room: Option<Card>) {
        self.accepted.retain(|accepted| accepted.card.id() != peer);
        let Some(card) = self.unlink(cx, peer, Change::Left) else { return };
        self.put_by(cx, card, true, &[]);
        room.into_iter().for_each(|card| self.ask(cx, &card, false));
        self.refill(cx);
    }

    /// Puts somebody in reserve.
    pub(crate) fn put_by(&mut self, cx: Cx<'_, '_>, card: Card, proven: bool, sent: &[PeerId]) {
        if card.id() != self.id() && !self.is_linked(card.id()) {
            self.reserve.insert(cx.rng, self.config.passive, card, proven, sent);
        }
    }

    fn put_some_by(&mut self, cx: Cx<'_, '_>, others: Vec<Card>) {
        others.into_iter().take(NAMED).for_each(|card| self.put_by(cx, card, false, &[]));
    }

    /// Up to `most` neighbours at random, but for some.
    pub(crate) fn some_links(&self, cx: Cx<'_, '_>, most: usize, skip: impl Fn(PeerId) -> bool) -> Vec<Card> {
        some(cx, most, self.neighbours().filter(|card| !skip(card.id())))
    }
}

/// Up to `most` of these at random.
fn some<'a>(cx: Cx<'_, '_>, most: usize, of: impl Iterator<Item = &'a Card>) -> Vec<Card> {
    let mut all: Vec<&Card> = of.collect();
    let some = (0..most).map_while(|_| (!all.is_empty()).then(|| all.swap_remove(cx.rng.below(all.len() as u32) as usize)));
    some.cloned().collect()
}
