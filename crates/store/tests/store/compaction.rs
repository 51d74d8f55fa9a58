//! A log that is written anew while it is written to: whatever ends it or damages it, in whatever slice.

use bruit_proto::{Batch, Rng};
use bruit_store::{Medium, Memory, Rows, SHORT, Table, Which};
use std::io;

/// Memory that ends after so many calls: the last is torn, and none after it does anything. It counts the bytes that move.
#[derive(Clone, Debug)]
struct Mortal {
    memory: Memory,
    calls: usize,
    moved: usize,
}

impl Mortal {
    fn new(memory: Memory) -> Mortal {
        Mortal { memory, calls: usize::MAX, moved: 0 }
    }

    /// How many of these bytes it still takes.
    fn live(&mut self, bytes: usize) -> (usize, io::Result<()>) {
        let dead = || Err(io::Error::other("it ended"));
        self.moved += bytes;
        let left = self.calls;
        self.calls = left.saturating_sub(1);
        match left {
            0 => (0, dead()),
            1 => (bytes / 2, dead()),
            _ => (bytes, Ok(())),
        }
    }
}

impl Medium for Mortal {
    fn length(&mut self, which: Which) -> io::Result<Option<usize>> {
        self.memory.length(which)
    }
    fn read(&mut self, which: Which, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.live(into.len()).1?;
        self.memory.read(which, at, into)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.live(bytes.len());
        self.memory.append(&bytes[..taken])?;
        outcome
    }
    fn cut(&mut self, length: usize) -> io::Result<()> {
        self.live(0).1?;
        self.memory.cut(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.live(bytes.len());
        self.memory.write_next(&bytes[..taken])?;
        outcome
    }
    fn sync_next(&mut self) -> io::Result<()> {
        self.live(0).1?;
        self.memory.sync_next()
    }
    fn replace(&mut self) -> io::Result<()> {
        self.live(0).1?;
        self.memory.replace()
    }
    fn discard(&mut self) {
        if self.live(0).1.is_ok() {
            self.memory.discard();
        }
    }
    fn set_aside(&mut self) -> io::Result<String> {
        self.live(0).1?;
        self.memory.set_aside()
    }
}

/// Small changes, so that a short log has more keys than one window.
fn batch(rng: &mut Rng) -> Batch {
    let change = |rng: &mut Rng| {
        let key = rng.below(100_000).to_be_bytes()[1..].to_vec();
        (key, (rng.below(4) > 0).then(|| vec![rng.below(256) as u8]))
    };
    (0..1 + rng.below(200)).map(|_| change(rng)).collect()
}

fn apply(rows: &mut Rows, batch: &Batch) {
    for (key, value) in batch {
        match value {
            Some(value) => drop(rows.insert(key.clone(), value.clone())),
            None => drop(rows.remove(key)),
        }
    }
}

fn rows(memory: &Memory) -> Rows {
    let (_, rows, damage) = Table::open(memory.clone()).unwrap();
    assert_eq!(damage, None);
    rows
}

/// A table whose log is about to be written anew, its rows, and what was kept, with where its record begins.
fn long(seed: u64) -> (Table<Mortal>, Rows, Vec<(usize, Batch)>, Rng) {
    let (mut table, mut rng, mut rows, mut kept) = (fresh(), Rng::seeded(seed), Rows::new(), Vec::new());
    while table.length() < SHORT {
        let batch = batch(&mut rng);
        kept.push((table.length().max(8), batch.clone()));
        apply(&mut rows, &batch);
        table.keep(&[batch]).unwrap();
    }
    (table, rows, kept, rng)
}

fn fresh() -> Table<Mortal> {
    Table::open(Mortal::new(Memory::default())).unwrap().0
}

#[test]
fn it_says_the_same_before_and_after_whatever_is_kept_meanwhile() {
    for seed in 0..3 {
        let (mut table, mut safe, _, mut rng) = long(seed);
        let (before, mut slices) = (table.length(), 0);
        while table.step() {
            slices += 1;
            for _ in 0..rng.below(8) {
                let batch = batch(&mut rng);
                apply(&mut safe, &batch);
                table.keep(&[batch]).unwrap();
            }
            assert_eq!(rows(&table.medium().memory), safe, "slice {slices}");
        }
        assert_eq!(rows(&table.medium().memory), safe);
        assert!(table.length() < before && slices > 3, "{before} bytes became {} in {slices} slices", table.length());
        assert_eq!(Some(table.length()), table.medium().memory.log.as_ref().map(Vec::len));
        assert_eq!(table.medium().memory.next, None);
    }
}

#[test]
fn whatever_ends_it_one_of_the_two_logs_is_there_whole() {
    let (table, rows_before, _, rng) = long(1);
    let mut ends = 0;
    for calls in 0.. {
        let (mut table, mut safe, mut rng) = (table.clone(), rows_before.clone(), rng.clone());
        table.medium_mut().calls = calls;
        let mut last = Batch::new();
        while table.medium().calls > 0 && table.step() {
            last = batch(&mut rng);
            if table.keep(&[last.clone()]).is_err() {
                break;
            }
            apply(&mut safe, &std::mem::take(&mut last));
        }
        let (_, found, damage) = Table::open(table.medium().memory.clone()).unwrap();
        assert!(damage.is_none_or(|damage| !last.is_empty() && damage.lost > 0), "call {calls}");
        assert_eq!(found, safe, "call {calls}");
        if table.medium().calls > 0 {
            break;
        }
        ends += 1;
    }
    assert!(ends > 20, "only {ends} moments");
}

#[test]
fn a_full_medium_loses_nothing_and_it_is_tried_again_later() {
    let (mut table, mut safe, _, mut rng) = long(2);
    // Less than the next log needs.
    table.medium_mut().memory.room = Some(50_000);
    let mut more = |table: &mut Table<Mortal>, safe: &mut Rows| {
        let batch = batch(&mut rng);
        apply(safe, &batch);
        table.keep(&[batch]).unwrap();
    };
    while table.step() {
        more(&mut table, &mut safe);
    }
    assert_eq!(table.medium().memory.next, None, "its room is free again");
    assert_eq!(rows(&table.medium().memory), safe);
    table.medium_mut().memory.room = None;
    let mut longest = 0;
    while table.length() >= longest {
        longest = table.length();
        more(&mut table, &mut safe);
        table.step();
    }
    assert!(longest < 2 * SHORT, "{longest}");
    assert_eq!(rows(&table.medium().memory), safe);
}

/// Of a batch that finds no room because of the next log, the next log gives way.
#[test]
fn what_is_kept_goes_before_the_next_log() {
    let (mut table, mut safe, _, mut rng) = long(3);
    while table.medium().memory.next.as_ref().is_none_or(|next| next.len() < 10_000) {
        assert!(table.step());
    }
    table.medium_mut().memory.room = Some(0);
    let batch = batch(&mut rng);
    apply(&mut safe, &batch);
    table.keep(&[batch]).unwrap();
    assert_eq!((rows(&table.medium().memory), &table.medium().memory.next), (safe, &None));
}

#[test]
fn damage_is_left_out_and_told_and_what_follows_it_is_kept() {
    let (table, _, kept, mut rng) = long(4);
    for i in 0..32 {
        let mut table = table.clone();
        let hit = rng.below(kept.len() as u32) as usize;
        let (begins, ends) = (kept[hit].0, kept.get(hit + 1).map_or(table.length(), |next| next.0));
        // Its length and its sum, too.
        let at = if i % 4 == 0 { begins + i / 4 % 8 } else { begins + rng.below((ends - begins) as u32) as usize };
        let log = table.medium_mut().memory.log.as_mut().unwrap();
        log[at] ^= 1 << rng.below(8);
        let damaged = log.clone();
        while table.step() {}
        let damage = table.damage().unwrap_or_else(|| panic!("byte {at} was changed unseen"));
        assert_eq!((damage.good, damage.lost), (begins, ends - begins), "byte {at}");
        assert_eq!(table.medium().memory.aside, Some(damaged), "set aside as it was");
        let mut others = Rows::new();
        kept.iter().filter(|(other, _)| *other != begins).for_each(|(_, batch)| apply(&mut others, batch));
        assert_eq!(rows(&table.medium().memory), others, "byte {at}");
        assert_eq!(table.damage(), None, "once");
    }
}

/// Nobody waits for more than a slice: it reads and writes a bounded number of bytes, however long the log.
#[test]
fn a_slice_is_a_slice() {
    let (mut table, mut most, mut slices) = (fresh(), 0, 0);
    for n in 0..60_000u32 {
        table.keep(&[vec![(n.to_be_bytes().to_vec(), Some(vec![1; 100]))]]).unwrap();
        let before = table.medium().moved;
        slices += u32::from(table.step());
        most = most.max(table.medium().moved - before);
    }
    assert!(slices > 50 && most < 1 << 20, "{most} bytes in one of {slices}");
}
