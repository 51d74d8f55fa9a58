use crate::base::Base;
use crate::changes::{Changes, Place};
use crate::config::Config;
use crate::counters::Counters;
use crate::item::Item;
use crate::message::Message;
use crate::name::Name;
use crate::origin::Origin;
use crate::outbox::Outbox;
use crate::pending_write::{PendingWrite, Safe};
use crate::refused::Refused;
use crate::row::Row;
use crate::saver::{self, Saver};
use bruit_antientropy::{self as antientropy, AntiEntropy};
use bruit_kit::{Invalid, Ring, Segment, Set, Version};
use bruit_proto::{
    Change, Context, Duration, Lost, Origin as From, Outlet, PeerId, Peers, Protocol, Receipt, Restored, Room, Sorted, StreamId,
    StreamNews, Time, Wire, Wiring, mutant, part,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// How long news waits for more to go with it, while much is written.
const GATHER: Duration = Duration::from_millis(1);
/// How often peers are met that were not, and a disk that failed is tried again.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Peers that are asked each second which database they have.
const MEETINGS: usize = 64;
/// Every how manieth second they are asked at least.
const SELDOM: u32 = 16;
/// Others that a new node, or one with a large item, compares with at once.
const HURRY: u32 = 3;
/// How long after that it does so again: what came meanwhile goes with one comparison, not with one each.
const PATIENCE: Duration = Duration::from_millis(50);
/// Nodes that wait to hear that something is on this one's disk.
const OWED: usize = 1024;

/// What this node's user is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// What became of a write. It holds in any case, here and at whoever heard of it.
    Written {
        /// Its number.
        id: u32,
        /// Where it is safe by now.
        safe: Safe,
        /// Whether that is what was asked for; if not, the time was up or the disk lost it.
        done: bool,
    },
    /// Something changed, since this place was the last.
    Changed(Place),
    /// All of the database is here now.
    Whole,
    /// This peer has a database that was written apart from ours.
    Apart(PeerId),
}

/// Its timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Of comparisons.
    Repair(antientropy::Timer),
    /// Something is due.
    Wake,
}

/// How much of the database is here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Nobody was met yet who has one.
    Looking,
    /// Others have more than this node: so much is here, in thousandths.
    Filling(u16),
    /// All of it is here.
    Whole,
}

/// What comparisons say.
#[derive(Debug)]
pub(crate) enum Said {
    Repair(antientropy::Event<Item>),
}

enum InRepair {}

part!(InRepair, Kv, AntiEntropy<Base>, Repair, 0);

/// One node's copy of the database.
#[derive(Debug)]
pub struct Kv {
    pub(crate) config: Arc<Config>,
    pub(crate) me: PeerId,
    pub(crate) repair: AntiEntropy<Base>,
    pub(crate) wiring: Wiring<Said>,
    /// Peers that have the same database, by id.
    pub(crate) friends: Vec<PeerId>,
    /// Peers that have another.
    pub(crate) apart: BTreeSet<PeerId>,
    pub(crate) origin: Origin,
    /// When the database began, by this node's own time.
    pub(crate) born: u64,
    pub(crate) stage: Stage,
    /// Since when it has all of it.
    pub(crate) whole_since: Time,
    /// Whether a database that was written apart is to be merged with this one.
    pub(crate) merges: bool,
    /// When it last took another's database.
    pub(crate) joined: Option<Time>,
    /// When it last had friends.
    pub(crate) befriended: Time,
    /// When a donor last gave something, or none was needed.
    pub(crate) served: Time,
    /// The wall's time at the start, in milliseconds, and the node's.
    pub(crate) start: (u64, Time),
    pub(crate) saver: Saver,
    pub(crate) outbox: Outbox,
    pub(crate) told_at: Time,
    pub(crate) writes: Vec<PendingWrite>,
    pub(crate) last_write: u32,
    pub(crate) owed: VecDeque<(PeerId, u32, u64)>,
    /// Something too large for a packet is new here.
    pub(crate) hurries: bool,
    pub(crate) hurried_at: Time,
    pub(crate) ticked: Time,
    /// Ticks since a peer came.
    pub(crate) lonely: u32,
    /// When the database changes by itself.
    pub(crate) due: Option<Time>,
    pub(crate) seen: Place,
    pub(crate) armed: Option<Time>,
    pub(crate) counters: Counters,
}

pub(crate) type Cx<'a, 'b> = &'a mut Context<'b, Kv>;

impl Kv {
    /// One node, with what earlier processes kept.
    ///
    /// # Errors
    /// If `config` is out of its bounds.
    pub fn new(me: PeerId, config: Arc<Config>, restored: Restored) -> Result<Kv, Invalid> {
        config.check()?;
        let mut base = Base::new(config.max);
        let whose = saver::restore(&mut base, restored);
        // Without a mark on the disk there was no database; with one, and not whole, it goes on filling itself.
        let (born, stage) = whose
            .as_ref()
            .map_or((0, Stage::Looking), |origin| (origin.age, if origin.whole { Stage::Whole } else { Stage::Filling(0) }));
        let origin = whose.unwrap_or(Origin { id: 0, age: 0, filled: false, whole: false, merged: Vec::new() });
        Ok(Kv {
            repair: AntiEntropy::new(Arc::clone(&config.repair), base)?,
            config,
            me,
            wiring: Wiring::default(),
            friends: Vec::new(),
            apart: BTreeSet::new(),
            origin,
            born,
            stage,
            whole_since: Time::ZERO,
            merges: false,
            befriended: Time::ZERO,
            served: Time::ZERO,
            joined: None,
            start: (0, Time::ZERO),
            saver: Saver::default(),
            outbox: Outbox::default(),
            told_at: Time::ZERO,
            writes: Vec::new(),
            last_write: 0,
            owed: VecDeque::new(),
            hurries: false,
            hurried_at: Time::ZERO,
            ticked: Time::ZERO,
            lonely: 0,
            due: None,
            seen: Place::default(),
            armed: None,
            counters: Counters::default(),
        })
    }

    /// What it has.
    pub fn base(&self) -> &Base {
        self.repair.ledger()
    }

    /// How much of the database is here.
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// The number of the database.
    pub fn id(&self) -> u64 {
        self.origin.id
    }

    /// The most bytes that the database may have.
    pub fn max(&self) -> u64 {
        self.config.max
    }

    /// Peers that have the same database, by id.
    pub fn friends(&self) -> &[PeerId] {
        &self.friends
    }

    /// Peers that have another one, which was written apart.
    pub fn apart(&self) -> impl Iterator<Item = PeerId> {
        self.apart.iter().copied()
    }

    /// What it did so far.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// What comparisons did so far.
    pub fn repairs(&self) -> antientropy::Counters {
        self.repair.counters()
    }

    /// Changes that the disk does not have yet; and whether it lost the last ones.
    pub fn unsaved(&self) -> (usize, bool) {
        (self.base().unsaved.len(), self.saver.failing)
    }

    /// Pieces that it holds beside its data, for the laws.
    pub fn holds(&self) -> usize {
        self.writes.len() + self.owed.len() + self.friends.len() + self.apart.len()
    }

    /// The value of a key.
    ///
    /// # Errors
    /// [`Refused::NotWhole`]: it may have one that is not here yet.
    pub fn get(&self, key: &str) -> Result<Option<&Row>, Refused> {
        self.must_be_whole()?;
        Ok(self.base().row(key))
    }

    /// What changed since a place, of keys that begin like this.
    pub fn changes(&self, from: Place, prefix: &str, most: usize) -> Changes {
        self.base().changes(from, prefix, most)
    }

    /// # Errors
    /// [`Refused::NotWhole`]: what is not here may be elsewhere.
    pub fn must_be_whole(&self) -> Result<(), Refused> {
        if self.stage == Stage::Whole { Ok(()) } else { Err(Refused::NotWhole) }
    }

    pub(crate) fn base_mut(&mut self) -> &mut Base {
        self.repair.ledger_mut()
    }

    /// This node's own time, in milliseconds.
    pub(crate) fn millis(&self, now: Time) -> u64 {
        self.start.0 + now.since(self.start.1).as_millis() as u64
    }

    /// What expires by itself does so.
    pub(crate) fn pass(&mut self, cx: Cx<'_, '_>) {
        let now = self.millis(cx.now);
        self.due = self.base_mut().pass(now).map(|after| cx.now + Duration::from_millis(after));
    }

    /// Those in a segment of the ring are told what this node has of this version.
    pub(crate) fn publish(&mut self, root: PeerId, segment: Segment, version: Version<Name>) {
        let Some(item) = self.base().get(version) else { return };
        if item.size() + crate::message::HEAD > self.config.repair.packet {
            return self.hurries = true;
        }
        self.counters.dropped += self.outbox.add(root, segment, item);
    }

    /// What is too large for a packet, or a whole database, is had by comparing, and by that at once.
    fn hurry(&mut self, cx: Cx<'_, '_>) {
        let mut some = Vec::new();
        Sorted(&self.friends).pick(cx.rng, HURRY, &|_| false, &mut some);
        some.into_iter().for_each(|peer| self.in_repair(cx, |repair, cx| repair.begin(cx, peer)));
    }

    pub(crate) fn in_repair<R>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut AntiEntropy<Base>, &mut Context<'_, AntiEntropy<Base>>) -> R,
    ) -> R {
        let mut dice = cx.rng.clone();
        let result = cx.lend::<InRepair, _>(&mut self.wiring, &mut dice, &Sorted(&self.friends), |cx| f(&mut self.repair, cx));
        *cx.rng = dice;
        result
    }

    /// News from a friend, which goes on to those that it names.
    fn on_tell(&mut self, root: PeerId, last: PeerId, items: Vec<Item>) {
        let ring = Ring { peers: &Sorted(&self.friends), me: self.me, root, fan_out: self.config.fan_out };
        let below = Segment::between(ring.offset(self.me), last.0.wrapping_sub(root.0));
        let below = below.filter(|segment| ring.among(*segment, self.me).next().is_some());
        for item in items {
            let version = item.version();
            if self.base_mut().insert(item) {
                self.counters.heard += 1;
            } else {
                self.counters.known += 1;
            }
            // Known here is not known there; what has been overtaken is told by whoever overtook it.
            if let Some(segment) = below {
                self.publish(root, segment, version);
            }
        }
    }

    fn on_have(&mut self, cx: Cx<'_, '_>, peer: PeerId, id: u32, versions: &[Version<Name>]) {
        // Who lacks something is asked again.
        if !versions.iter().all(|version| self.base().has(*version)) {
            return;
        }
        if self.saver.is_idle(self.base()) || mutant("kept said before the disk has it") {
            return cx.send(peer, Message::Kept(id, self.config.disk));
        }
        let is_owed = self.owed.iter().any(|owed| (owed.0, owed.1) == (peer, id));
        if !is_owed && self.owed.len() < OWED {
            let last = self.base().unsaved.last();
            self.owed.push_back((peer, id, last));
        }
    }

    /// All that is due; then what goes to the disk and to others, and the timer. Every entry ends here.
    pub(crate) fn go_on(&mut self, cx: Cx<'_, '_>) {
        while let Some(Said::Repair(said)) = self.wiring.next_said() {
            match said {
                antientropy::Event::News(item) => self.hurries |= item.size() > self.config.repair.packet,
                antientropy::Event::Progress { permille, .. } => {
                    self.served = cx.now;
                    if let Stage::Filling(share) = &mut self.stage {
                        *share = permille;
                    }
                }
                // Who was long away fetches, too, and is whole all the while.
                antientropy::Event::Whole if self.stage == Stage::Whole => {}
                antientropy::Event::Whole => self.be_whole(cx),
            }
        }
        if cx.now.since(self.ticked) >= TICK {
            self.tick(cx);
        }
        if self.hurries && cx.now.since(self.hurried_at) >= PATIENCE {
            (self.hurries, self.hurried_at) = (false, cx.now);
            // What comes while this node fills itself others have.
            if !self.repair.is_fetching() {
                self.hurry(cx);
            }
        }
        self.save(cx);
        self.ask(cx);
        if !self.outbox.is_empty() && cx.now.since(self.told_at) >= GATHER {
            self.told_at = cx.now;
            let (packet, fan_out) = (self.config.repair.packet, self.config.fan_out);
            for (peer, message) in self.outbox.take(self.me, &Sorted(&self.friends), fan_out, packet) {
                if let Message::Tell(_, _, items) = &message {
                    self.counters.told += items.len() as u64;
                }
                cx.send(peer, message);
            }
        }
        let place = self.base().place();
        if place != self.seen {
            cx.notify(Event::Changed(self.seen));
            self.seen = place;
        }
        self.arm(cx);
    }

    fn arm(&mut self, cx: Cx<'_, '_>) {
        let gathered = (!self.outbox.is_empty()).then_some(self.told_at + GATHER);
        let hurries = self.hurries.then_some(self.hurried_at + PATIENCE);
        let writes = self.writes.iter().map(PendingWrite::next);
        let next = writes.chain(gathered).chain(hurries).chain(self.due).chain([self.ticked + TICK]).min();
        if next != self.armed {
            self.armed = next;
            next.into_iter().for_each(|at| cx.set(Timer::Wake, at.since(cx.now)));
        }
    }

    fn tick(&mut self, cx: Cx<'_, '_>) {
        self.ticked = cx.now;
        self.saver.waits = false;
        self.stop_waiting_if_late(cx);
        // Who never answers may have no database: it is asked ever more seldom.
        self.lonely += 1;
        if !self.lonely.is_power_of_two() && !self.lonely.is_multiple_of(SELDOM) {
            return;
        }
        let known = |peer: &PeerId| self.friends.binary_search(peer).is_ok();
        let unmet: Vec<PeerId> =
            (0..cx.peers.len()).map(|i| cx.peers.get(i)).filter(|peer| !known(peer)).take(MEETINGS).collect();
        unmet.into_iter().for_each(|peer| self.meet(cx, peer));
    }

    /// Brings what changed to the disk.
    fn save(&mut self, cx: Cx<'_, '_>) {
        loop {
            let whose = || Origin { age: self.born, whole: self.stage == Stage::Whole, ..self.origin.clone() };
            let Some((batch, upto, names)) = self.saver.batch(self.repair.ledger_mut(), whose) else { return };
            let receipt = cx.persist(batch);
            self.saver.begun(receipt, upto, names);
            if mutant("write acknowledged before the disk has it") {
                self.are_here(upto);
            }
        }
    }

    /// What changed up to there is on this node's disk.
    fn are_here(&mut self, upto: u64) {
        for write in self.writes.iter_mut().filter(|write| !write.here && write.place <= upto) {
            write.here = true;
            write.safe.add(self.config.disk);
        }
    }

    /// Others are asked whether they have what somebody waits for.
    fn ask(&mut self, cx: Cx<'_, '_>) {
        for i in 0..self.writes.len() {
            let write = &mut self.writes[i];
            let (id, lacks) = (write.id, write.lacks());
            let Some(versions) = write.ask(cx.now).map(<[_]>::to_vec) else { continue };
            let mut some = Vec::new();
            let write = &self.writes[i];
            // One more than is needed, since one may be busy.
            Sorted(&self.friends).pick(cx.rng, lacks + 1, &|peer| write.has(peer), &mut some);
            some.into_iter().for_each(|peer| cx.send(peer, Message::Have(id, versions.clone())));
        }
        let now = cx.now;
        for write in self.writes.extract_if(.., |write| write.is_done() || write.is_late(now)) {
            cx.notify(Event::Written { id: write.id, safe: write.safe, done: write.is_done() });
        }
    }
}

impl Protocol for Kv {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.start = (cx.wall.0, cx.now);
        (self.ticked, self.befriended, self.served, self.whole_since) = (cx.now, cx.now, cx.now, cx.now);
        let process = cx.rng.bits() as u32;
        let back = self.base_mut().begin(process, cx.wall.0);
        // With a clock that was set back the process before may have given out stamps above the one on the disk, which were lost with
        // it: this one begins elsewhere within half a second.
        let clock = &mut self.base_mut().clock;
        clock.0 = clock.0.saturating_add(u64::from(process) % (saver::AHEAD / 2));
        if back > 0 {
            self.born = self.born.saturating_sub(back);
            self.saver.origin_changed();
        }
        // Who still answers the process before means another write.
        self.last_write = cx.rng.bits() as u32;
        self.seen = self.base().place();
        self.in_repair(cx, |repair, cx| repair.on_start(cx));
        self.pass(cx);
        if self.stage == Stage::Looking && self.config.alone.is_zero() {
            self.be_whole(cx);
        }
        self.go_on(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: From, message: Message) {
        self.pass(cx);
        let peer = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer));
        self.base_mut().hear(peer);
        let is_friend = peer.is_some_and(|peer| self.friends.binary_search(&peer).is_ok());
        match (message, peer) {
            (Message::Meet(theirs, asks), Some(peer)) => {
                // Who looks for a database goes by answers alone: they heed how long it has looked.
                if !asks || self.stage != Stage::Looking {
                    self.on_meet(cx, peer, &theirs);
                }
                if asks {
                    self.answer(cx, peer, &theirs);
                }
            }
            (Message::Tell(root, last, items), Some(_)) if is_friend => self.on_tell(root, last, items),
            (Message::Have(id, versions), Some(peer)) if is_friend => self.on_have(cx, peer, id, &versions),
            (Message::Kept(id, disk), Some(peer)) if is_friend => {
                self.writes.iter_mut().filter(|write| write.id == id).for_each(|write| write.on_kept(peer, disk));
            }
            (Message::Repair(message), Some(_)) if is_friend => {
                self.in_repair(cx, |repair, cx| repair.on_message(cx, from, message));
            }
            _ => self.counters.strangers += 1,
        }
        self.go_on(cx);
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        self.pass(cx);
        match timer {
            Timer::Repair(timer) => self.in_repair(cx, |repair, cx| repair.on_timer(cx, timer)),
            Timer::Wake => self.armed = None,
        }
        self.go_on(cx);
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        match change {
            Change::Up => {
                self.lonely = 0;
                self.meet(cx, peer);
            }
            Change::Down | Change::Left => {
                self.friends.binary_search(&peer).into_iter().for_each(|at| _ = self.friends.remove(at));
                self.apart.remove(&peer);
            }
            Change::Changed | Change::Suspected => {}
        }
        self.in_repair(cx, |repair, cx| repair.on_peer(cx, peer, change));
        self.go_on(cx);
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        self.wiring.stream(stream, what);
        self.in_repair(cx, |repair, cx| repair.on_stream(cx, stream, what));
        self.go_on(cx);
    }

    fn on_stored(&mut self, cx: &mut Context<'_, Self>, receipt: Receipt, outcome: Result<(), Lost>) {
        self.saver.on_stored(self.repair.ledger_mut(), receipt, outcome.is_ok());
        let safe = self.saver.safe;
        if outcome.is_err() {
            self.counters.lost += 1;
            // What it lost is written anew, after others. Who asked for it asks again.
            self.owed.clear();
            // Whoever waits for it is told, although it holds and is tried again.
            for write in self.writes.extract_if(.., |write| !write.here) {
                cx.notify(Event::Written { id: write.id, safe: write.safe, done: false });
            }
        }
        self.are_here(safe);
        while self.owed.front().is_some_and(|owed| owed.2 <= safe) {
            let owed = self.owed.pop_front();
            owed.into_iter().for_each(|(peer, id, _)| cx.send(peer, Message::Kept(id, self.config.disk)));
        }
        self.go_on(cx);
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        // Who stood still has waited for nobody.
        for since in [&mut self.befriended, &mut self.served] {
            *since = cx.now.min(*since + lost);
        }
        self.in_repair(cx, |repair, cx| repair.on_pause(cx, lost));
        self.go_on(cx);
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Stream(_) = to {
            room.lend::<InRepair, _>(|room| self.in_repair(cx, |repair, cx| repair.fill(cx, to, room)));
        }
    }
}
