use crate::changes::{Changes, Journal, Place};
use crate::clock::Clock;
use crate::item::{Gone, Item, version};
use crate::keys::Keys;
use crate::name::Name;
use crate::row::{Life, NEVER, Row};
use crate::shared::{Done, SHARED};
use crate::stamp::Stamp;
use crate::unsaved::Unsaved;
use bruit_kit::{Ledger, Order, Set, Sketch, Span, Sum, Sums, Symbol, Taken, Version};
use bruit_proto::{PeerId, Wall, mutant};
use std::collections::BTreeSet;
use std::ops::Bound;

/// What a row takes beside its key and value: 36 bytes of head, and its places in two indexes.
const ROW: u64 = 160;
/// What a deleted key takes.
const GONE: u64 = 64;
/// For how long an expired value is known as gone: ten minutes. Clocks that run at other speeds, by a ten-thousandth, are that
/// far apart after ten weeks; without it a node whose clock is behind would give the value back.
const GRACE: u64 = 600_000;
/// The most that expire in one turn.
const SLICE: usize = 1000;

/// What this node has of a key.
#[derive(Clone, Debug)]
enum Held {
    Value(Row),
    Gone(Stamp),
    /// Gone until then.
    Fading(Box<(Stamp, u64)>),
}

impl Held {
    fn stamp(&self) -> Stamp {
        match self {
            Held::Value(row) => row.stamp(),
            Held::Gone(stamp) => *stamp,
            Held::Fading(gone) => gone.0,
        }
    }

    fn row(&self) -> Option<&Row> {
        match self {
            Held::Value(row) => Some(row),
            _ => None,
        }
    }

    /// When something happens to it by itself.
    fn until(&self) -> Option<u64> {
        match self {
            Held::Value(row) => row.life().map(|life| life.until),
            Held::Gone(_) => None,
            Held::Fading(gone) => Some(gone.1),
        }
    }

    /// Until when somebody who was away might bring this back, or what was before it.
    fn past(&self) -> u64 {
        match self {
            Held::Value(row) => row.life().map_or(NEVER, |life| life.until.max(life.past)),
            Held::Gone(_) => NEVER,
            Held::Fading(gone) => gone.1,
        }
    }

    fn cost(&self) -> u64 {
        match self {
            Held::Value(row) => ROW + row.key_bytes().len() as u64 + row.value().len() as u64,
            _ => GONE,
        }
    }
}

/// That a key is gone: for good, or until then.
fn gone(stamp: Stamp, past: u64) -> Held {
    if past == NEVER { Held::Gone(stamp) } else { Held::Fading(Box::new((stamp, past.saturating_add(GRACE)))) }
}

/// All keys, by name and by text, with what follows from each change of them.
#[derive(Debug)]
pub struct Base {
    rows: Sums<Held>,
    sketch: Sketch,
    keys: Keys,
    /// What changes by itself, and when.
    due: BTreeSet<(u64, Name)>,
    pub(crate) clock: Clock,
    /// Node time in milliseconds, in which deadlines are kept.
    pub(crate) now: u64,
    /// Milliseconds that the entry of this turn is known to have spent in transit.
    pub(crate) transit: u64,
    pub(crate) unsaved: Unsaved,
    journal: Journal,
    bytes: u64,
    shared: (usize, u64),
    /// The sizes above which local and replicated writes are refused.
    write_limit: u64,
    replication_limit: u64,
    refused: u64,
    /// A replicated entry did not fit since the last [`take_overflow`](Base::take_overflow).
    overflowed: bool,
    /// Who brought rows: a row has its number here, from one.
    peers: Vec<PeerId>,
    /// Who speaks now.
    via: u16,
    /// The keys that the TTL audit has requested, and the copies of their current versions that have arrived.
    audited: BTreeSet<Name>,
    duplicates: Vec<Item>,
}

impl Base {
    pub(crate) fn new(max: u64) -> Base {
        Base {
            rows: Sums::default(),
            sketch: Sketch::default(),
            keys: Keys::default(),
            due: BTreeSet::new(),
            clock: Clock::default(),
            now: 0,
            transit: 0,
            unsaved: Unsaved::default(),
            journal: Journal::default(),
            bytes: 0,
            shared: (0, 0),
            write_limit: max,
            // Nodes that accept writes concurrently can exceed the limit together, and must still converge.
            replication_limit: max.saturating_mul(2),
            refused: 0,
            overflowed: false,
            peers: Vec::new(),
            via: 0,
            audited: BTreeSet::new(),
            duplicates: Vec::new(),
        }
    }

    pub(crate) fn limit_memory(&mut self, bytes: u64) {
        self.write_limit = self.write_limit.min(bytes - bytes / 10);
        self.replication_limit = self.replication_limit.min(bytes);
    }

    pub(crate) fn write_limit(&self) -> u64 {
        self.write_limit
    }

    pub(crate) fn take_overflow(&mut self) -> bool {
        std::mem::take(&mut self.overflowed)
    }

    /// What comes now, this peer brings.
    pub(crate) fn hear(&mut self, peer: Option<PeerId>) {
        let Some(peer) = peer else { return self.via = 0 };
        let known = self.peers.iter().position(|known| *known == peer);
        let at = known.unwrap_or(self.peers.len());
        // Of more than 65,535 the others have no number.
        self.via = u16::try_from(at + 1).unwrap_or(0);
        if known.is_none() && self.via != 0 {
            self.peers.push(peer);
        }
    }

    /// The last writer whose timestamp was more than a minute ahead of this node's clock, and by how many milliseconds. One of
    /// the two clocks is wrong.
    pub fn fast_clock(&self) -> Option<(PeerId, u64)> {
        self.clock.fast_writer()
    }

    /// Who brought a row to this node; nothing: it was written here, or was on the disk.
    pub fn via(&self, row: &Row) -> Option<PeerId> {
        self.peers.get(usize::from(row.via()).checked_sub(1)?).copied()
    }

    /// How long a value still holds, in milliseconds, if it has an end.
    pub fn left(&self, row: &Row) -> Option<u64> {
        row.life().map(|life| life.until.saturating_sub(self.now))
    }

    /// Restores node time and wall time as they were when the disk was last written.
    pub(crate) fn restore_time(&mut self, now: u64, wall: u64) {
        self.now = now;
        self.clock.restore_wall(Wall(wall));
    }

    /// Advances node time by the downtime, as far as the wall clock shows it.
    pub(crate) fn start(&mut self, process: u32, wall: Wall) {
        self.now = self.now.saturating_add(wall.0.saturating_sub(self.clock.wall().0));
        self.clock.set_wall(wall);
        self.journal.begin(process);
    }

    /// Keys that have a value.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether no key has a value.
    pub fn is_empty(&self) -> bool {
        self.keys.len() == 0
    }

    /// Keys that are known as gone.
    pub fn gone(&self) -> usize {
        self.rows.len() - self.keys.len()
    }

    /// The part of [`bytes`](Base::bytes) that tombstones take.
    pub fn tombstone_bytes(&self) -> u64 {
        self.gone() as u64 * GONE
    }

    /// Bytes that all of it takes, as [`Config::max`](crate::Config::max) counts them.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Items of peers that were refused: there is no room even for what others have, or their stamp is from another century.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// The sum of all, which equal databases have alike.
    pub fn sum(&self) -> u64 {
        Ledger::sum(self, Order::Place, Span::ALL).prints
    }

    fn held(&self, name: Name) -> Option<&Held> {
        self.rows.at(name.mark()).next()
    }

    /// The version of a key's value or tombstone.
    pub(crate) fn version_of(&self, name: Name) -> Option<Version<Name>> {
        self.held(name).map(|held| version(name, held.stamp()))
    }

    pub(crate) fn size_of(&self, name: Name) -> usize {
        self.held(name).map_or(0, Held::cost) as usize
    }

    /// The milliseconds that a key's value has left, as [`Item::remaining`].
    pub(crate) fn remaining(&self, name: Name) -> u64 {
        self.held(name).and_then(Held::row).map_or(0, |row| self.left(row).unwrap_or(u64::MAX))
    }

    /// The keys whose values have a TTL, by deadline.
    pub(crate) fn expiring(&self) -> impl DoubleEndedIterator<Item = Name> {
        self.due.iter().map(|(_, name)| *name).filter(|name| self.held(*name).is_some_and(|held| held.row().is_some()))
    }

    /// From now on, keeps the first copy that arrives of the current version of each of these keys.
    pub(crate) fn collect_duplicates(&mut self, names: BTreeSet<Name>) {
        self.audited = names;
    }

    pub(crate) fn take_duplicates(&mut self) -> Vec<Item> {
        std::mem::take(&mut self.duplicates)
    }

    /// Replaces a version with a peer's copy of it, which has another deadline.
    pub(crate) fn correct(&mut self, item: Item) {
        let name = item.version().key;
        self.set(name, Some(self.arrived(item)));
        self.unsaved.add(name);
    }

    /// What a key has.
    pub fn row(&self, key: &str) -> Option<&Row> {
        self.keys.get(key.as_bytes())
    }

    /// What was last done to a key, as far as it is known.
    pub fn done(&self, key: &str) -> Option<Done> {
        let held = self.held(Name::of(key))?;
        Some(Done { key: key.to_owned(), stamp: held.stamp(), value: held.row().map(|row| row.value().to_vec()) })
    }

    /// How many [`SHARED`] keys have a value, and how often one of them changed.
    pub fn shared(&self) -> (usize, u64) {
        self.shared
    }

    /// Rows whose keys begin like this, in the order of their bytes; with `after`, those that follow it.
    pub fn scan<'a>(&'a self, prefix: &'a str, after: Option<&'a str>) -> impl Iterator<Item = &'a Row> {
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after.as_bytes()),
            _ => Bound::Included(prefix.as_bytes()),
        };
        self.keys.from(from).take_while(move |row| row.key().starts_with(prefix))
    }

    /// What changed since then.
    pub fn changes(&self, from: Place, prefix: &str, most: usize) -> Changes {
        self.journal.since(from, prefix, most, |name| self.held(name).and_then(Held::row).cloned())
    }

    /// The place after all changes.
    pub fn place(&self) -> Place {
        self.journal.end()
    }

    /// How many bytes more there are with this.
    pub(crate) fn grows_by(&self, key: &str, value: usize) -> i64 {
        let held = self.held(Name::of(key)).map_or(0, Held::cost);
        (ROW + key.len() as u64 + value as u64) as i64 - held as i64
    }

    /// This node writes a value; `ttl` in milliseconds.
    pub(crate) fn put(&mut self, stamp: Stamp, key: &str, value: &[u8], ttl: Option<u64>) -> (Version<Name>, u64) {
        let life = ttl.map(|ttl| Life { until: self.now.saturating_add(ttl), past: 0 });
        let row = Row::new(stamp, life, key, value);
        let name = row.name();
        (version(name, stamp), self.replace(name, Held::Value(row)))
    }

    /// This node deletes a key that has a value.
    pub(crate) fn delete(&mut self, stamp: Stamp, key: &str) -> (Version<Name>, u64) {
        let name = Name::of(key);
        let past = self.held(name).map_or(NEVER, Held::past);
        (version(name, stamp), self.replace(name, gone(stamp, past)))
    }

    /// Puts this in the place of what is held, of which nothing that may come back is forgotten.
    fn replace(&mut self, name: Name, mut held: Held) -> u64 {
        if let Some(past) = self.held(name).map(Held::past) {
            held = match held {
                Held::Value(row) => {
                    let life = row.life().map(|life| Life { past: life.past.max(past), ..life });
                    Held::Value(row.with(life))
                }
                Held::Fading(fading) if past == NEVER => Held::Gone(fading.0),
                Held::Fading(fading) => Held::Fading(Box::new((fading.0, fading.1.max(past)))),
                gone => gone,
            };
        }
        let is_forgotten = held.row().is_none() && mutant("delete forgotten at once");
        self.set(name, Some(held).filter(|_| !is_forgotten));
        self.unsaved.add(name)
    }

    /// The one place where rows come and go.
    fn set(&mut self, name: Name, held: Option<Held>) {
        let old = self.rows.remove(name.mark(), |_, _| true);
        let value = old.as_ref().and_then(Held::row);
        let is_shared = |row: Option<&Row>| row.is_some_and(|row| row.key_bytes().starts_with(SHARED.as_bytes()));
        let (was, is) = (is_shared(value), is_shared(held.as_ref().and_then(Held::row)));
        self.shared = (self.shared.0 + usize::from(is) - usize::from(was), self.shared.1 + u64::from(was || is));
        if let Some(old) = &old {
            self.bytes -= old.cost();
            self.sketch.remove(Base::symbol(&version(name, old.stamp())));
            old.until().into_iter().for_each(|until| _ = self.due.remove(&(until, name)));
        }
        match held.as_ref().map(|held| (held.row(), held.stamp())) {
            Some((Some(row), stamp)) => {
                let is_known = self.keys.replace(row.clone());
                if !(is_known && mutant("change of a known key not journaled")) {
                    self.journal.put(name, stamp);
                }
            }
            other => {
                if let Some(row) = value {
                    self.keys.remove(row.key().as_bytes());
                    self.journal.gone(row.key(), other.map_or(row.stamp(), |other| other.1));
                }
            }
        }
        if let Some(held) = held {
            self.bytes += held.cost();
            held.until().into_iter().for_each(|until| _ = self.due.insert((until, name)));
            let print = version(name, held.stamp()).print(name.mark().0);
            self.sketch.insert(Symbol::new(name.mark().0, print));
            self.rows.insert(name.mark(), print, held);
        }
    }

    /// Milliseconds until the next entry expires.
    pub(crate) fn next_expiry(&self) -> Option<u64> {
        self.due.first().map(|(until, _)| until.saturating_sub(self.now))
    }

    /// Advances node time and expires a slice of the entries that are due.
    pub(crate) fn expire(&mut self, now: u64) {
        (self.now, self.transit) = (self.now.max(now), 0);
        for _ in 0..SLICE {
            let Some(&(until, name)) = self.due.first() else { break };
            if until > self.now {
                break;
            }
            let held = self.held(name).and_then(|held| match held {
                Held::Value(row) if !mutant("expired value forgotten at once") => Some(gone(row.stamp(), held.past())),
                _ => None,
            });
            self.set(name, held);
            self.unsaved.add(name);
        }
    }

    /// What the disk is to have under a name; nothing: it is to have nothing.
    pub(crate) fn saved(&self, name: Name) -> Option<Item> {
        self.held(name).map(|held| match held {
            Held::Value(row) => Item::Value(row.clone()),
            Held::Gone(stamp) => Item::Gone(name, Gone { stamp: *stamp, until: None }),
            Held::Fading(gone) => Item::Gone(name, Gone { stamp: gone.0, until: Some(gone.1) }),
        })
    }

    /// Takes what the disk had.
    pub(crate) fn restore(&mut self, item: Item) {
        let version = item.version();
        self.clock.on_restored(version.at);
        let held = match item {
            Item::Value(row) => Held::Value(row),
            Item::Gone(_, Gone { stamp, until: None }) => Held::Gone(stamp),
            Item::Gone(_, Gone { stamp, until: Some(until) }) => Held::Fading(Box::new((stamp, until))),
        };
        self.set(version.key, Some(held));
    }

    /// As it travels: with what is left of its life.
    fn item(&self, name: Name, held: &Held) -> Item {
        let left = |until: u64| until.saturating_sub(self.now);
        match held {
            Held::Value(row) => {
                let past = |past| if past == NEVER { NEVER } else { left(past) };
                Item::Value(row.with(row.life().map(|life| Life { until: left(life.until), past: past(life.past) })))
            }
            Held::Gone(stamp) => Item::Gone(name, Gone { stamp: *stamp, until: None }),
            Held::Fading(gone) => Item::Gone(name, Gone { stamp: gone.0, until: Some(left(gone.1)) }),
        }
    }

    /// As it is kept.
    fn arrived(&self, item: Item) -> Held {
        let until = |left: u64| self.now.saturating_add(left.saturating_sub(self.transit)).min(NEVER - 1);
        match item {
            Item::Value(row) => {
                let past = |past| if past == NEVER { NEVER } else { until(past) };
                let life = row.life().map(|life| Life { until: until(life.until), past: past(life.past) });
                Held::Value(row.with(life).by_way_of(self.via))
            }
            Item::Gone(_, Gone { stamp, until: None }) => Held::Gone(stamp),
            Item::Gone(_, Gone { stamp, until: Some(left) }) => Held::Fading(Box::new((stamp, until(left)))),
        }
    }
}

impl Set for Base {
    type Id = Version<Name>;
    type Item = Item;

    fn id(item: &Item) -> Version<Name> {
        item.version()
    }

    fn has(&self, id: Version<Name>) -> bool {
        let is_later = |held: &Held| held.stamp() >= Stamp { at: id.at, by: id.by };
        self.held(id.key).is_some_and(|held| is_later(held) || mutant("earlier of two writes wins"))
    }

    fn get(&self, id: Version<Name>) -> Option<Item> {
        let held = self.held(id.key).filter(|held| held.stamp() == Stamp { at: id.at, by: id.by })?;
        Some(self.item(id.key, held))
    }

    fn insert(&mut self, item: Item) -> bool {
        let id = item.version();
        if self.has(id) {
            if self.audited.contains(&id.key) && self.version_of(id.key) == Some(id) {
                self.audited.remove(&id.key);
                self.duplicates.push(item);
            }
            return false;
        }
        let held = self.arrived(item);
        let grows = held.cost().saturating_sub(self.held(id.key).map_or(0, Held::cost));
        let overflows = grows > 0 && self.bytes + grows > self.replication_limit;
        self.overflowed |= overflows;
        if overflows || !self.clock.observe(id.at, id.by) {
            self.refused += 1;
            return false;
        }
        self.replace(id.key, held);
        true
    }
}

impl Ledger for Base {
    type Key = Name;

    fn place(name: Name) -> u64 {
        name.mark().0
    }

    /// There is no order of time here, and of it no more than all: comparisons go by place.
    fn sum(&self, order: Order, span: Span) -> Sum {
        if order == Order::Place || span == Span::ALL { self.rows.sum(span) } else { Sum::default() }
    }

    fn versions(&self, order: Order, span: Span) -> impl DoubleEndedIterator<Item = Version<Name>> {
        let spans = (order == Order::Place).then_some(span).into_iter();
        spans.flat_map(|span| self.rows.iter(span)).map(|(mark, held)| version(Name::at(mark), held.stamp()))
    }

    fn sketch(&self) -> Option<&Sketch> {
        Some(&self.sketch)
    }

    fn take(&mut self, item: Item, _: Wall) -> Taken<Item> {
        if self.insert(item) { Taken::News } else { Taken::Known }
    }
}
