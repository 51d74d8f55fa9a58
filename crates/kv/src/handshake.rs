//! Who has the same database, and how a node comes to it.

use crate::kv::{Cx, Event, Kv, Stage, TICK};
use crate::message::Message;
use crate::origin::{Origin, Verdict};
use bruit_proto::{Context, Duration, PeerId, Time, mutant};

/// A node that lacks some of the database, and meets nobody for a minute who has all of it, goes on with what there is: those who
/// had the rest may never come back.
const ORPHANED: Duration = Duration::from_secs(60);

impl Kv {
    /// Merges this database with another that was written apart, as soon as somebody is met who has one. On a node that does not
    /// have all of its own yet: what it has is all there is, for those who had the rest are gone for good.
    pub fn merge(&mut self, cx: &mut Context<'_, Self>) {
        if self.stage != Stage::Whole {
            self.be_whole(cx);
            return self.go_on(cx);
        }
        self.merges = true;
        let apart: Vec<PeerId> = self.apart.iter().copied().collect();
        apart.into_iter().for_each(|peer| self.meet(cx, peer));
    }

    fn own_origin(&self, now: Time) -> Origin {
        let filled = self.base().len() > self.base().shared().0 || self.base().gone() > 0;
        let (age, whole) = (self.millis(now).saturating_sub(self.born), self.stage == Stage::Whole);
        Origin { age, filled, whole, ..self.origin.clone() }
    }

    /// Asks a peer which database it has. Who looks for one says how long it has.
    pub(crate) fn meet(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let mut origin = self.own_origin(cx.now);
        if origin.id == 0 {
            origin.age = cx.now.since(self.start.1).as_millis() as u64;
        }
        cx.send(peer, Message::Meet(origin, true));
    }

    /// Answers. One that looks for a database is given it by those alone who had all of it when that one began: who came later may
    /// still lack what all others had by then.
    pub(crate) fn answer(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: &Origin) {
        let mut origin = self.own_origin(cx.now);
        if theirs.id == 0 && origin.whole && (cx.now.since(self.whole_since).as_millis() as u64) < theirs.age {
            origin.id = 0;
        }
        cx.send(peer, Message::Meet(origin, false));
    }

    pub(crate) fn on_meet(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: &Origin) {
        let mine = self.own_origin(cx.now);
        let verdict = match (self.origin.id, theirs.id) {
            (_, 0) => Verdict::Wait,
            (0, _) => Verdict::Join,
            _ => mine.meets(theirs),
        };
        let merges = verdict == Verdict::Apart && self.merges;
        match verdict {
            Verdict::Same => self.befriend(cx, peer, theirs),
            // All are told of it, so nodes that lead each other in a circle would do nothing else. They meet again.
            Verdict::Join | Verdict::Apart if self.origin.id != 0 && self.joined.is_some_and(|at| cx.now.since(at) < TICK) => {}
            Verdict::Join => self.join(cx, peer, mine, theirs),
            Verdict::Apart if merges => {
                self.merges = false;
                self.join(cx, peer, mine, theirs);
            }
            Verdict::Wait => {}
            Verdict::Apart => {
                if self.apart.insert(peer) {
                    cx.notify(Event::Apart(peer));
                }
            }
        }
    }

    /// Of two who lack some of it neither is a friend to the other: who fills itself asks its friends, and whoever has answered has
    /// all there is.
    fn befriend(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: &Origin) {
        self.apart.remove(&peer);
        if self.stage != Stage::Whole && !theirs.whole && !mutant("whole by one that is not") {
            return self.friends.retain(|friend| *friend != peer);
        }
        // Somebody has said that there is something: this one was away when it was written, and is met again when it has it.
        if self.stage != Stage::Whole && self.repair.is_fetching() && !theirs.filled {
            return;
        }
        if let Err(at) = self.friends.binary_search(&peer) {
            self.friends.insert(at, peer);
        }
        if self.stage != Stage::Whole {
            self.fill(cx, peer, theirs.filled);
        }
    }

    /// Takes another's database, with all that is in this one.
    fn join(&mut self, cx: Cx<'_, '_>, peer: PeerId, mut mine: Origin, theirs: &Origin) {
        if !mine.filled && (theirs.filled || !theirs.whole) {
            self.stage = Stage::Filling(0);
        }
        mine.join(theirs);
        self.born = self.millis(cx.now).saturating_sub(theirs.age);
        (self.origin, self.joined, self.lonely) = (mine, Some(cx.now), 0);
        self.saver.origin_changed();
        self.friends.clear();
        self.apart.clear();
        self.befriend(cx, peer, theirs);
        let all: Vec<PeerId> = (0..cx.peers.len()).map(|i| cx.peers.get(i)).collect();
        all.into_iter().for_each(|peer| self.meet(cx, peer));
    }

    /// Asks a friend for all that is lacking.
    fn fill(&mut self, cx: Cx<'_, '_>, peer: PeerId, has_some: bool) {
        if has_some {
            if self.stage == Stage::Looking {
                self.stage = Stage::Filling(0);
            }
            if !self.repair.is_fetching() {
                self.in_repair(cx, |repair, cx| repair.fetch(cx, peer));
            }
        } else {
            self.be_whole(cx);
        }
    }

    /// No wait for a database, or for the rest of one, is without an end.
    pub(crate) fn stop_waiting_if_late(&mut self, cx: Cx<'_, '_>) {
        if !self.friends.is_empty() {
            self.befriended = cx.now;
        }
        if !self.repair.is_fetching() {
            self.served = cx.now;
        }
        let alone = cx.now.since(self.befriended);
        match self.stage {
            Stage::Looking if alone >= self.config.alone.min(ORPHANED) => self.be_whole(cx),
            Stage::Filling(_) if alone >= ORPHANED => self.be_whole(cx),
            // Who fetches is no donor, so two whose own is gone would wait for each other, and every new node for them.
            Stage::Whole if cx.now.since(self.served) >= ORPHANED => self.repair.stop_fetching(),
            Stage::Looking | Stage::Filling(_) | Stage::Whole => {}
        }
    }

    pub(crate) fn be_whole(&mut self, cx: Cx<'_, '_>) {
        if self.origin.id == 0 {
            self.origin.id = cx.rng.bits().max(1);
            self.born = self.millis(cx.now);
        }
        (self.stage, self.whole_since, self.lonely) = (Stage::Whole, cx.now, 0);
        self.repair.stop_fetching();
        self.saver.became_whole(self.repair.ledger());
        cx.notify(Event::Whole);
    }
}
