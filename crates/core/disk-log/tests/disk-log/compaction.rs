//! Incremental compaction with concurrent writes, crashes and corruption at every step.

use crate::effort;
use crate::table::apply;
use bruit_disk_log::{LogFile, MIN_COMPACTION_SIZE, Medium, Memory, Rows, Table};
use bruit_proto::{Batch, Rng};
use std::io;

/// A medium that crashes after a number of calls: the last call is torn, and all later ones fail.
/// It counts the bytes moved.
#[derive(Clone, Debug)]
struct Crashing {
    memory: Memory,
    calls_left: usize,
    moved: usize,
}

impl Crashing {
    fn new(memory: Memory) -> Crashing {
        Crashing { memory, calls_left: usize::MAX, moved: 0 }
    }

    /// Accounts for one call. Returns how many of these bytes are written, and the outcome of the
    /// call.
    fn next_call(&mut self, bytes: usize) -> (usize, io::Result<()>) {
        let crashed = || Err(io::Error::other("simulated crash"));
        self.moved += bytes;
        let left = self.calls_left;
        self.calls_left = left.saturating_sub(1);
        match left {
            0 => (0, crashed()),
            1 => (bytes / 2, crashed()),
            _ => (bytes, Ok(())),
        }
    }
}

impl Medium for Crashing {
    fn length(&mut self, file: LogFile) -> io::Result<Option<usize>> {
        self.memory.length(file)
    }
    fn read(&mut self, file: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.next_call(into.len()).1?;
        self.memory.read(file, at, into)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.next_call(bytes.len());
        self.memory.append(&bytes[..taken])?;
        outcome
    }
    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.next_call(0).1?;
        self.memory.truncate(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.next_call(bytes.len());
        self.memory.write_next(&bytes[..taken])?;
        outcome
    }
    fn sync_next(&mut self) -> io::Result<()> {
        self.next_call(0).1?;
        self.memory.sync_next()
    }
    fn replace(&mut self) -> io::Result<()> {
        self.next_call(0).1?;
        self.memory.replace()
    }
    fn discard(&mut self) {
        if self.next_call(0).1.is_ok() {
            self.memory.discard();
        }
    }
    fn set_aside(&mut self) -> io::Result<String> {
        self.next_call(0).1?;
        self.memory.set_aside()
    }
}

/// Returns a batch of small changes, so that even a short log has more keys than fit in one
/// compaction window.
fn batch(rng: &mut Rng) -> Batch {
    let change = |rng: &mut Rng| {
        let key = rng.below(100_000).to_be_bytes()[1..].to_vec();
        (key, (rng.below(4) > 0).then(|| vec![rng.below(256) as u8]))
    };
    (0..1 + rng.below(200)).map(|_| change(rng)).collect()
}

fn rows(memory: &Memory) -> Rows {
    let (_, rows, damage) = Table::open(memory.clone()).unwrap();
    assert_eq!(damage, None);
    rows
}

/// Returns a table that is due for compaction, its rows, its batches with their record offsets, and
/// the RNG.
fn due_for_compaction(seed: u64) -> (Table<Crashing>, Rows, Vec<(usize, Batch)>, Rng) {
    let (mut table, mut rng, mut rows, mut batches) =
        (fresh(), Rng::seeded(seed), Rows::new(), Vec::new());
    while table.length() < MIN_COMPACTION_SIZE {
        let batch = batch(&mut rng);
        batches.push((table.length().max(8), batch.clone()));
        apply(&mut rows, &batch);
        table.commit(&[batch]).unwrap();
    }
    (table, rows, batches, rng)
}

fn fresh() -> Table<Crashing> {
    Table::open(Crashing::new(Memory::default())).unwrap().0
}

#[test]
fn compaction_preserves_rows_during_concurrent_writes() {
    for seed in effort::sample(0..3) {
        let (mut table, mut expected, _, mut rng) = due_for_compaction(seed);
        let (before, mut slices) = (table.length(), 0);
        while table.step() {
            slices += 1;
            for _ in 0..rng.below(8) {
                let batch = batch(&mut rng);
                apply(&mut expected, &batch);
                table.commit(&[batch]).unwrap();
            }
            assert_eq!(rows(&table.medium().memory), expected, "slice {slices}");
        }
        assert_eq!(rows(&table.medium().memory), expected);
        assert!(
            table.length() < before && slices > 3,
            "{before} bytes became {} in {slices} slices",
            table.length()
        );
        assert_eq!(Some(table.length()), table.medium().memory.log.as_ref().map(Vec::len));
        assert_eq!(table.medium().memory.next, None);
    }
}

#[test]
fn crash_during_compaction_leaves_one_complete_log() {
    let (table, rows_before, _, rng) = due_for_compaction(1);
    let mut crash_points = 0;
    let step = effort::sample_or(5, 1);
    for calls_left in (0..).step_by(step) {
        let (mut table, mut expected, mut rng) = (table.clone(), rows_before.clone(), rng.clone());
        table.medium_mut().calls_left = calls_left;
        let mut last = Batch::new();
        while table.medium().calls_left > 0 && table.step() {
            last = batch(&mut rng);
            if table.commit(&[last.clone()]).is_err() {
                break;
            }
            apply(&mut expected, &std::mem::take(&mut last));
        }
        let (_, found, damage) = Table::open(table.medium().memory.clone()).unwrap();
        assert!(
            damage.is_none_or(|damage| !last.is_empty() && damage.lost > 0),
            "call {calls_left}"
        );
        assert_eq!(found, expected, "call {calls_left}");
        if table.medium().calls_left > 0 {
            break;
        }
        crash_points += 1;
    }
    assert!(crash_points > 20 / step, "only {crash_points} crash points were tested");
}

#[test]
fn compaction_is_retried_after_running_out_of_space() {
    let (mut table, mut expected, _, mut rng) = due_for_compaction(2);
    // Less than the next log needs.
    table.medium_mut().memory.free_space = Some(50_000);
    let mut write_batch = |table: &mut Table<Crashing>, expected: &mut Rows| {
        let batch = batch(&mut rng);
        apply(expected, &batch);
        table.commit(&[batch]).unwrap();
    };
    while table.step() {
        write_batch(&mut table, &mut expected);
    }
    assert_eq!(table.medium().memory.next, None, "the next log must be discarded");
    assert_eq!(rows(&table.medium().memory), expected);
    table.medium_mut().memory.free_space = None;
    let mut longest = 0;
    while table.length() >= longest {
        longest = table.length();
        write_batch(&mut table, &mut expected);
        table.step();
    }
    assert!(longest < 2 * MIN_COMPACTION_SIZE, "{longest}");
    assert_eq!(rows(&table.medium().memory), expected);
}

#[test]
fn write_aborts_a_compaction_that_took_its_space() {
    let (mut table, mut expected, _, mut rng) = due_for_compaction(3);
    while table.medium().memory.next.as_ref().is_none_or(|next| next.len() < 10_000) {
        assert!(table.step());
    }
    table.medium_mut().memory.free_space = Some(0);
    let batch = batch(&mut rng);
    apply(&mut expected, &batch);
    table.commit(&[batch]).unwrap();
    assert_eq!((rows(&table.medium().memory), &table.medium().memory.next), (expected, &None));
}

#[test]
fn compaction_skips_and_reports_a_damaged_record() {
    let (table, _, batches, mut rng) = due_for_compaction(4);
    for i in effort::sample(0..32) {
        let mut table = table.clone();
        let hit = rng.below(batches.len() as u32) as usize;
        let (start, end) =
            (batches[hit].0, batches.get(hit + 1).map_or(table.length(), |next| next.0));
        // Every fourth round damages the header: the length or the checksum.
        let at = if i % 4 == 0 {
            start + i / 4 % 8
        } else {
            start + rng.below((end - start) as u32) as usize
        };
        let log = table.medium_mut().memory.log.as_mut().unwrap();
        log[at] ^= 1 << rng.below(8);
        let damaged = log.clone();
        while table.step() {}
        let damage =
            table.damage().unwrap_or_else(|| panic!("corruption of byte {at} was not detected"));
        assert_eq!((damage.good, damage.lost), (start, end - start), "byte {at}");
        assert_eq!(
            table.medium().memory.aside,
            Some(damaged),
            "the damaged log must be set aside unchanged"
        );
        let mut others = Rows::new();
        batches
            .iter()
            .filter(|(other, _)| *other != start)
            .for_each(|(_, batch)| apply(&mut others, batch));
        assert_eq!(rows(&table.medium().memory), others, "byte {at}");
        assert_eq!(table.damage(), None, "damage is reported only once");
    }
}

/// A step reads and writes a bounded number of bytes regardless of the log's length, which bounds
/// the delay of writes.
#[test]
fn compaction_step_does_bounded_io() {
    let (mut table, mut max_bytes, mut slices) = (fresh(), 0, 0);
    for n in 0..60_000u32 {
        table.commit(&[vec![(n.to_be_bytes().to_vec(), Some(vec![1; 100]))]]).unwrap();
        let before = table.medium().moved;
        slices += u32::from(table.step());
        max_bytes = max_bytes.max(table.medium().moved - before);
    }
    assert!(
        slices > 50 && max_bytes < 1 << 20,
        "the largest of {slices} steps transferred {max_bytes} bytes"
    );
}
