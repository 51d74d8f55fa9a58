//! Finding out who has failed, and whether there are others outside.

use crate::active_view::{CROSSINGS, Neighbour};
use crate::census::is_after;
use crate::message::{Mark, Message};
use crate::{Cx, Event, HyParView, Timer};
use bruit_proto::{Origin, PeerId, Time, mutant};

/// Somebody outside the view who was pinged.
#[derive(Debug)]
pub(crate) struct Probed {
    /// A contact, maybe.
    id: PeerId,
    /// Whether its user waits to hear of it.
    joins: bool,
}

/// Beats from one look outside to the next.
const LOOK: u32 = 10;
/// Beats after which a count that has not changed is one: news goes a hop in each, and 100,000 nodes are eight hops apart.
const SETTLED: u32 = 10;
/// The shortest census, in beats, when somebody outside has reason for another.
const SHORTEST: u32 = 30;
/// The shortest, when a neighbour begins another.
const AT_ONCE: u32 = 5;
/// The longest, in beats; then each node begins another with a chance of one in [`LOTS`] a beat.
const LONGEST: u32 = 240;
const LOTS: u32 = 60;

impl HyParView {
    /// What is said with a ping or an ack to somebody who is a neighbour, or is not.
    pub(crate) fn mark(&self, now: Time, linked: bool) -> Mark {
        let settled = now.since(self.census.changed) >= self.config.every * SETTLED;
        Mark { epoch: self.census.epoch, digest: self.census.digest(), links: self.links.len() as u8, settled, linked }
    }

    pub(crate) fn on_beat(&mut self, cx: Cx<'_, '_>) {
        let (every, now) = (self.config.every, cx.now);
        cx.set(Timer::Beat, every);
        self.spent = crate::Spent::default();
        self.ping(cx, |link| link.pings == 0 && now.since(link.heard) >= every);
        self.announce_address(cx);
        self.refill(cx);
        self.looks += 1;
        if self.looks.is_multiple_of(LOOK) {
            self.look_outside(cx);
        }
        if now.since(self.census.since) >= every * LONGEST && cx.rng.below(LOTS) == 0 {
            self.begin_census(cx, self.census.epoch.wrapping_add(1));
        }
    }

    /// Pings some neighbours.
    fn ping(&mut self, cx: Cx<'_, '_>, which: impl Fn(&Neighbour) -> bool) {
        let (mark, due) = (self.mark(cx.now, true), cx.now + self.config.answer);
        for link in self.links.iter_mut().filter(|link| which(link)) {
            (link.pings, link.due) = (link.pings + 1, due);
            cx.send(link.card.id(), Message::Ping(mark));
        }
        self.wait(cx);
    }

    /// Whoever owes an answer is pinged again, and given up in the end.
    pub(crate) fn ping_again(&mut self, cx: Cx<'_, '_>) {
        let (now, most) = (cx.now, self.config.pings);
        let late = |link: &Neighbour| link.pings > 0 && link.due <= now;
        let failed = self.links.iter().filter(|link| late(link) && link.pings >= most).map(|link| link.card.id());
        failed.collect::<Vec<PeerId>>().into_iter().for_each(|peer| self.fail(cx, peer));
        self.ping(cx, late);
    }

    /// Somebody has to be refused because all places are taken: it is made sure that they are, once in a beat.
    pub(crate) fn make_sure(&mut self, cx: Cx<'_, '_>) {
        if !std::mem::replace(&mut self.spent.sure, true) {
            let (now, recent) = (cx.now, self.config.answer);
            self.ping(cx, |link| link.pings == 0 && now.since(link.heard) > recent);
        }
    }

    pub(crate) fn on_ping(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, mark: Mark) {
        let linked = self.see(peer, mark);
        if mark.linked && !linked {
            // Who was asked to be a neighbour again has just said yes: two that told each other off would do so for ever.
            if !self.asks(peer) {
                cx.reply(from.path, Message::Disconnect(None));
            }
            return;
        }
        cx.reply(from.path, Message::Ack(self.mark(cx.now, linked)));
        if linked && (mark.epoch, mark.digest) != (self.census.epoch, self.census.digest()) {
            cx.send(peer, Message::Census(self.census.epoch, self.census.lowest().to_vec()));
        } else if !linked {
            self.keep_up(cx, mark.epoch);
        }
    }

    pub(crate) fn on_ack(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, mark: Mark) {
        if !self.see(peer, mark) {
            self.on_seen(cx, from, peer, mark);
        }
    }

    /// Notes how many neighbours a neighbour has; whether it is one.
    fn see(&mut self, peer: PeerId, mark: Mark) -> bool {
        let Ok(i) = self.find(peer) else { return false };
        self.links[i].links = mark.links;
        true
    }

    fn begin_census(&mut self, cx: Cx<'_, '_>, epoch: u32) {
        self.census.begin(cx.now, self.id(), epoch);
    }

    /// Whether the census is so many beats old.
    fn is_aged(&self, now: Time, beats: u32) -> bool {
        now.since(self.census.since) >= self.config.every * beats
    }

    /// What neighbours counted is united. Who has less than the other is told, so that both have the same.
    pub(crate) fn on_census(&mut self, cx: Cx<'_, '_>, peer: PeerId, epoch: u32, lowest: &[u32]) {
        if !self.is_linked(peer) {
            return;
        }
        if is_after(epoch, self.census.epoch) {
            if !self.is_aged(cx.now, AT_ONCE) {
                return; // it is told again
            }
            self.begin_census(cx, epoch);
        }
        if epoch == self.census.epoch {
            let was_settled = self.mark(cx.now, true).settled;
            if self.census.unite(cx.now, lowest) && was_settled {
                self.crossings = CROSSINGS; // its island was the smaller one
            }
        }
        if (epoch, lowest) != (self.census.epoch, self.census.lowest()) {
            cx.send(peer, Message::Census(self.census.epoch, self.census.lowest().to_vec()));
        }
    }

    /// Pings somebody outside: one of the reserve whom this node has not heard yet, a neighbour that it lost, a contact, in turn.
    /// Who was asked last and has not answered is lost.
    fn look_outside(&mut self, cx: Cx<'_, '_>) {
        if mutant("islands never look for each other") {
            return;
        }
        if let Some(card) = self.looked.take().and_then(|looked| self.reserve.remove(looked.id)) {
            self.lose(cx, card);
        }
        let turn = self.looks / LOOK;
        if turn.is_multiple_of(3)
            && let Some(contact) = self.seeds.pop_front()
        {
            self.seeds.push_back(contact);
            return self.look_at(cx, contact, false);
        }
        let lost = (turn % 3 == 1 && !self.lost.is_empty()).then(|| self.lost.remove(0));
        self.lost.extend(lost.clone());
        if let Some(card) = lost.or_else(|| self.reserve.one(cx.rng, true, |_| false).cloned()) {
            self.meet(cx, &card);
            cx.send(card.id(), Message::Ping(self.mark(cx.now, false)));
            self.looked = Some(Probed { id: card.id(), joins: false });
        }
    }

    /// Pings a contact, of which its user hears if this is how it `joins`.
    pub(crate) fn look_at(&mut self, cx: Cx<'_, '_>, contact: PeerId, joins: bool) {
        cx.send(contact, Message::Ping(self.mark(cx.now, false)));
        self.looked = Some(Probed { id: contact, joins });
    }

    /// Somebody outside answered. Equal counts are one island; two that differ, and do not change any more, are two.
    fn on_seen(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, mark: Mark) {
        let Some(Probed { id, joins }) = self.looked.take_if(|looked| looked.id == peer || looked.id.is_contact()) else {
            return;
        };
        if id.is_contact() && joins {
            cx.notify(Event::Joined { contact: id });
        }
        let back = self.lost.iter().position(|lost| lost.id() == peer).map(|i| self.lost.remove(i));
        let returned = back.is_some();
        if let Some(card) = back.or_else(|| self.reserve.get(peer).cloned()) {
            self.put_by(cx, card.clone(), true, &[]);
            if self.links.len() < self.config.active {
                self.ask(cx, &card, false);
            }
        }
        if mark.epoch != self.census.epoch {
            return self.keep_up(cx, mark.epoch);
        }
        if mark.digest != self.census.digest() {
            if mark.settled && self.mark(cx.now, false).settled {
                self.bridge(cx, from, peer);
            }
        } else if returned && self.is_aged(cx.now, SHORTEST) {
            // Who was cut off may have been counted before it was.
            self.begin_census(cx, mark.epoch.wrapping_add(1));
        }
    }

    /// Islands count by numbers of their own; only counts of one number can be held against each other.
    fn keep_up(&mut self, cx: Cx<'_, '_>, epoch: u32) {
        if is_after(epoch, self.census.epoch) && self.is_aged(cx.now, SHORTEST) {
            self.begin_census(cx, epoch);
        }
    }
}
