use crate::base::Base;
use crate::item::Item;
use crate::name::Name;
use crate::origin::Origin;
use crate::unsaved::Unwritten;
use bruit_kit::Hlc;
use bruit_proto::{Batch, Reader, Receipt, Restored, Wire, mutant};
use std::collections::VecDeque;

/// What one batch has at most: 256 KiB, which take a millisecond to put together, and the rest of a write that began in it.
const BATCH: usize = 256 << 10;
/// Batches that the disk has at once: one that it writes, and one that waits.
const AT_ONCE: usize = 2;
/// So far ahead of the last stamp lies the one on the disk, a second: others hear of a write before the disk has it, and the next
/// process must not use its stamp again.
pub(crate) const AHEAD: u64 = 1000 << 16;

const ITEM: u8 = b'v';
const CLOCK: u8 = b'c';
const ORIGIN: u8 = b'o';
/// This node's own time when it wrote last: a clock that is behind it was set back.
const TIME: u8 = b't';

/// Brings what changed to the disk, in order.
#[derive(Debug, Default)]
pub(crate) struct Saver {
    under_way: VecDeque<Batched>,
    /// The stamp on the disk.
    clock: Hlc,
    /// All that took place up to here is safe.
    pub(crate) safe: u64,
    /// What the node had when it became whole took place up to here: a disk that has less must not say that it has all.
    whole: u64,
    origin_changed: bool,
    /// The disk lost the last batch that came back.
    pub(crate) failing: bool,
    /// Nothing more is given to it until it is tried again.
    pub(crate) waits: bool,
}

#[derive(Debug)]
struct Batched {
    receipt: Receipt,
    upto: u64,
    names: Vec<Name>,
    done: bool,
}

impl Saver {
    pub(crate) fn origin_changed(&mut self) {
        self.origin_changed = true;
    }

    /// The node has all of the database now; the disk will when it has all that changed so far.
    pub(crate) fn became_whole(&mut self, base: &Base) {
        (self.whole, self.origin_changed) = (base.unsaved.last(), true);
    }

    /// Whether nothing is on its way to the disk.
    pub(crate) fn is_idle(&self, base: &Base) -> bool {
        self.under_way.is_empty() && base.unsaved.len() == 0
    }

    /// The next batch, if the disk takes one and there is something; hand its receipt to [`begun`](Saver::begun).
    pub(crate) fn batch(&mut self, base: &mut Base, whose: impl FnOnce() -> Origin) -> Option<(Batch, u64, Vec<Name>)> {
        if self.waits || self.under_way.len() >= AT_ONCE || (base.unsaved.len() == 0 && !self.origin_changed) {
            return None;
        }
        let (mut batch, mut names, mut size, mut upto, mut with) = (Batch::new(), Vec::new(), 0, self.last(), 0);
        while (size < BATCH || upto < with)
            && let Some((place, Unwritten { name, with: also })) = base.unsaved.pop()
        {
            (upto, with) = (place, also.max(with));
            names.push(name);
            let value = base.saved(name).map(|item| written(&item));
            size += 17 + value.as_ref().map_or(0, Vec::len);
            batch.push((key(ITEM, &name), value));
        }
        if base.clock > self.clock {
            self.clock = Hlc(base.clock.0.saturating_add(AHEAD));
            batch.push((vec![CLOCK], Some(self.clock.0.to_be_bytes().to_vec())));
        }
        let (was_whole, is_whole) = (self.last() >= self.whole, upto >= self.whole);
        if std::mem::take(&mut self.origin_changed) || was_whole != is_whole {
            let (mut origin, mut value) = (whose(), Vec::new());
            origin.whole &= is_whole;
            origin.encode(&mut value);
            batch.push((vec![ORIGIN], Some(value)));
        }
        batch.push((vec![TIME], Some(base.now.to_be_bytes().to_vec())));
        Some((batch, upto, names))
    }

    fn last(&self) -> u64 {
        self.under_way.back().map_or(self.safe, |batched| batched.upto)
    }

    pub(crate) fn begun(&mut self, receipt: Receipt, upto: u64, names: Vec<Name>) {
        self.under_way.push_back(Batched { receipt, upto, names, done: false });
    }

    /// What became of a batch. If it is lost, all that was in it has changed anew.
    pub(crate) fn on_stored(&mut self, base: &mut Base, receipt: Receipt, is_safe: bool) {
        let Some(i) = self.under_way.iter().position(|batched| batched.receipt == receipt) else { return };
        self.failing = !is_safe;
        if is_safe {
            self.under_way[i].done = true;
            while self.under_way.front().is_some_and(|batched| batched.done) {
                self.safe = self.under_way.pop_front().map_or(self.safe, |batched| batched.upto);
            }
        } else {
            let lost = self.under_way.remove(i);
            let names = lost.map_or(Vec::new(), |batched| batched.names);
            names.iter().for_each(|name| _ = base.unsaved.add(*name));
            base.unsaved.tie(names.iter().copied());
            if self.safe < self.whole {
                self.whole = base.unsaved.last();
            }
            (self.waits, self.origin_changed, self.clock) = (true, true, Hlc::default());
        }
    }
}

fn key(of: u8, name: &Name) -> Vec<u8> {
    let mut key = vec![of];
    name.encode(&mut key);
    key
}

fn written(item: &Item) -> Vec<u8> {
    let mut value = Vec::with_capacity(item.size());
    item.encode(&mut value);
    value
}

/// What earlier processes kept; each row is freed as it is taken, for of many there is no room twice. One that cannot be read is
/// passed over: others have it. Which database it is: its age stands for when it began, in milliseconds of this node's time.
pub(crate) fn restore(base: &mut Base, restored: Restored) -> Option<Origin> {
    let mut whose = None;
    for (key, value) in restored.into_rows() {
        let mut input = Reader::new(&value);
        match key.first() {
            Some(&ITEM) => Item::decode(&mut input).into_iter().for_each(|item| base.restore(item)),
            Some(&CLOCK) => input.u64().into_iter().for_each(|clock| base.clock = base.clock.max(Hlc(clock))),
            Some(&TIME) => input.u64().into_iter().for_each(|now| base.now = now),
            Some(&ORIGIN) => whose = Origin::decode(&mut input).ok(),
            _ => {}
        }
    }
    if mutant("stamps begin anew with each process") {
        base.clock = Hlc::default();
    }
    whose
}
