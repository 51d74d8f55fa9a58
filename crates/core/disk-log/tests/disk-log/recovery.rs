//! Recovery of a damaged log: which records survive, and when the marker row is added.

use bruit_disk_log::{
    Damage, LogFile, MAGIC, MIN_COMPACTION_SIZE, Medium, Memory, Options, Rows, Table,
};
use bruit_proto::{Batch, Rng};
use std::io;
use std::ops::Range;

const MARKER: &[u8] = b"marker";
const SECTOR: usize = 512;
/// The end of the magic and the length record.
const HEAD: usize = 36;

fn open<M: Medium>(medium: M) -> (Table<M>, Rows, Option<Damage>) {
    let options = Options { damage_marker: Some(MARKER.into()), ..Options::default() };
    let (table, rows, damage) = Table::open_with(medium, options).unwrap();
    (table, rows.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect(), damage)
}

fn memory(log: &[u8]) -> Memory {
    Memory { log: Some(log.to_vec()), ..Memory::default() }
}

/// Returns the rows of a log without the marker, and whether the marker was present. The repaired
/// log must yield the same.
fn recover(log: &[u8]) -> (Rows, bool) {
    let (table, mut rows, _) = open(memory(log));
    let (_, reopened, damage) = open(table.medium().clone());
    assert!(reopened == rows && damage.is_none(), "the repaired log differs");
    let marked = rows.remove(MARKER).is_some();
    (rows, marked)
}

fn put(key: &str, value: &[u8]) -> Batch {
    vec![(key.into(), Some(value.to_vec()))]
}

/// A log with one record per batch.
struct Log {
    bytes: Vec<u8>,
    records: Vec<(Range<usize>, Batch)>,
}

impl Log {
    fn new(batches: impl IntoIterator<Item = Batch>) -> Log {
        let (mut table, mut records) = (open(Memory::default()).0, Vec::new());
        for batch in batches {
            let start = table.length().max(HEAD);
            table.commit(std::slice::from_ref(&batch)).unwrap();
            records.push((start..table.length(), batch));
        }
        Log { bytes: table.medium().log.clone().unwrap(), records }
    }

    /// Returns the same log as earlier versions wrote it, without position tags.
    fn untagged(&self) -> Log {
        let mut log = Log { bytes: MAGIC.to_vec(), records: Vec::new() };
        for (range, batch) in &self.records {
            let (start, body) = (log.bytes.len(), &self.bytes[range.start + 18..range.end]);
            let length = (body.len() as u32).to_le_bytes();
            let sum = crc32c::crc32c_append(crc32c::crc32c(&length), body).to_le_bytes();
            log.bytes.extend([&length[..], &sum, body].concat());
            log.records.push((start..log.bytes.len(), batch.clone()));
        }
        log
    }

    /// Returns the rows of the records that are unchanged in `damaged`.
    fn intact(&self, damaged: &[u8]) -> Rows {
        let mut rows = Rows::new();
        let intact = self
            .records
            .iter()
            .filter(|(range, _)| damaged.get(range.clone()) == self.bytes.get(range.clone()));
        for (key, value) in intact.flat_map(|(_, batch)| batch.clone()) {
            _ = if let Some(value) = value { rows.insert(key, value) } else { rows.remove(&key) };
        }
        rows
    }
}

/// Returns values that are logs themselves, with and without position tags.
fn nested(keys: usize) -> [Vec<u8>; 2] {
    let inner = Log::new((0..keys).map(|i| put(&format!("foreign-{i}"), b"never written")));
    [inner.untagged().bytes, inner.bytes]
}

/// Returns a log with overwrites, deletions, records of equal size, and values that are logs, the
/// last value included.
fn sample(nested_keys: usize) -> Log {
    let [untagged, tagged] = nested(nested_keys);
    let mut batches =
        vec![put("deleted", b"1"), put("backup", &untagged), vec![(b"deleted".to_vec(), None)]];
    batches.extend((0..6).map(|i| put(&format!("k{}", i % 4), &[i; 9])));
    batches.extend([
        [put("a", &tagged), put("b", b"2")].concat(),
        put("k1", b"last"),
        put("backup", &untagged),
    ]);
    Log::new(batches)
}

#[test]
fn log_that_is_shorter_than_at_its_last_clean_stop_sets_the_marker() {
    let log = sample(2);
    let mut table = open(memory(&log.bytes)).0;
    table.record_length();
    table.commit(&[put("later", b"value")]).unwrap();
    let bytes = table.medium().log.clone().unwrap();
    for length in HEAD..=bytes.len() {
        let (rows, is_marked) = recover(&bytes[..length]);
        assert_eq!(is_marked, length < log.bytes.len(), "{length} bytes");
        assert_eq!(rows.contains_key(&b"later"[..]), length == bytes.len());
    }
    // A copy of a log in use can have a part of each length.
    let mixed = [&bytes[..HEAD / 2], &log.bytes[HEAD / 2..]].concat();
    assert_eq!(recover(&mixed), (log.intact(&log.bytes), false));

    bruit_proto::plant("truncated log passes as torn");
    assert!(!recover(&bytes[..bytes.len() / 2]).1);
}

#[test]
fn log_without_a_length_gets_one_by_compaction() {
    let (mut table, ..) = Table::open(Memory::default()).unwrap();
    table.commit(&[put("key", &[7; 100])]).unwrap();
    let mut table = open(table.medium().clone()).0;
    while table.step() {}
    let bytes = table.medium().log.clone().unwrap();
    assert!(!recover(&bytes).1 && recover(&bytes[..bytes.len() - 1]).1);
}

#[test]
fn flipped_bit_anywhere_costs_one_record_and_sets_the_marker() {
    for log in [sample(2), sample(2).untagged()] {
        for bit in 0..8 * log.bytes.len() {
            let mut damaged = log.bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            // A higher format number is refused.
            if bruit_disk_log::check_format(&damaged).is_ok() {
                let (rows, is_marked) = recover(&damaged);
                let is_in_length = (MAGIC.len()..log.records[0].0.start).contains(&(bit / 8));
                assert!(rows == log.intact(&damaged) && (is_marked || is_in_length), "bit {bit}");
            }
        }
    }
}

#[test]
fn adjacent_damaged_records_do_not_hide_the_rest() {
    for log in [sample(2), sample(2).untagged()] {
        for run in log.records.windows(3) {
            let mut damaged = log.bytes.clone();
            run.iter().for_each(|(range, _)| damaged[range.start + 5] ^= 1);
            assert_eq!(
                recover(&damaged),
                (log.intact(&damaged), true),
                "from byte {}",
                run[0].0.start
            );
        }
    }
}

#[test]
fn overwritten_ranges_cost_only_the_records_that_they_touch() {
    let (log, mut rng) = (sample(60), Rng::seeded(1));
    let last = log.records.last().unwrap().0.start;
    for round in 0..300 {
        let mut damaged = log.bytes.clone();
        for _ in 0..1 + round % 3 {
            // Often a header, so that the search begins inside a value that is a log.
            let header = log.records[rng.below(11) as usize].0.start;
            let from = if round % 2 == 0 { header } else { rng.below(last as u32) as usize };
            let to = last.min(from + 8 + rng.below(SECTOR as u32) as usize);
            damaged[from..to].fill_with(|| if round % 5 == 0 { 0 } else { rng.below(256) as u8 });
        }
        assert_eq!(recover(&damaged), (log.intact(&damaged), true), "round {round}");
    }
}

#[test]
fn truncated_log_does_not_set_the_marker() {
    for log in [sample(2), sample(2).untagged()] {
        for length in MAGIC.len()..log.bytes.len() {
            let torn = &log.bytes[..length];
            assert_eq!(recover(torn), (log.intact(torn), false), "{length} bytes");
        }
    }
}

#[test]
fn unwritten_sectors_of_the_last_append_do_not_set_the_marker() {
    let [value, _] = nested(30);
    // The second append begins at every offset around a sector boundary.
    for padding in 450..490 {
        let mut table = open(Memory::default()).0;
        table.commit(&[put("kept", &vec![1; padding])]).unwrap();
        let (before, start) = (table.rows(), table.length());
        table.commit(&[put("a", &value), put("b", b"1"), put("c", b"2")]).unwrap();
        let log = table.medium().log.clone().unwrap();
        let sectors = start / SECTOR..log.len().div_ceil(SECTOR);
        for missing in 1..1 << sectors.len() {
            let mut torn = log.clone();
            for (_, sector) in sectors.clone().enumerate().filter(|(i, _)| missing >> i & 1 == 1) {
                torn[start.max(sector * SECTOR)..log.len().min((sector + 1) * SECTOR)].fill(0);
            }
            if torn != log {
                assert_eq!(
                    recover(&torn),
                    (before.clone(), false),
                    "padding {padding}, sectors {missing:b}"
                );
            }
        }
    }
}

#[test]
fn corruption_that_resembles_a_torn_tail_sets_the_marker() {
    // A value of zeros looks like unwritten sectors.
    let log = Log::new([put("a", b"1"), put("zeros", &[0; 4 * SECTOR])]);
    for at in log.records[1].0.clone().step_by(3) {
        let mut damaged = log.bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        assert_eq!(recover(&damaged), (log.intact(&damaged), true), "byte {at}");
    }
    // The zeros begin in a record that was followed by another, so it had been acknowledged.
    let log = Log::new([put("a", &[1; SECTOR]), put("b", b"2")]);
    let mut damaged = log.bytes.clone();
    damaged[SECTOR..].fill(0);
    assert_eq!(recover(&damaged), (Rows::new(), true));
    // A wrong length in the last complete record, before a torn one.
    let mut damaged = [&log.bytes[..], &[9, 0, 0]].concat();
    damaged[log.records[1].0.start + 1] ^= 1;
    assert_eq!(recover(&damaged), (log.intact(&damaged), true));
}

#[test]
fn emptied_or_stale_log_sets_the_marker() {
    for log in [&[][..], &MAGIC[..3], &[0; 4096]] {
        assert_eq!(recover(log), (Rows::new(), true));
    }
    let only_aside = Memory { aside: Some(sample(1).bytes), ..Memory::default() };
    assert!(open(only_aside).1.contains_key(MARKER));
    assert!(open(Memory::default()).1.is_empty(), "a new table has lost nothing");
}

#[test]
fn marker_survives_a_repair_that_runs_out_of_space() {
    let log = sample(2);
    let mut damaged = log.bytes.clone();
    damaged[log.records[0].0.start + 22] ^= 1;
    let mut expected = log.intact(&damaged);
    expected.insert(MARKER.into(), Vec::new());
    for free_space in (0..log.bytes.len() + 30).step_by(7) {
        let (mut table, rows, _) =
            open(Memory { free_space: Some(free_space), ..memory(&damaged) });
        assert_eq!(
            (&rows, &open(table.medium().clone()).1),
            (&expected, &expected),
            "room {free_space}"
        );
        table.medium_mut().free_space = None;
        table.commit(&[vec![(MARKER.to_vec(), None)]]).unwrap();
        assert_eq!(table.damage(), None, "it was reported at the start");
        assert_eq!(
            recover(table.medium().log.as_ref().unwrap()),
            (log.intact(&damaged), false),
            "room {free_space}"
        );
    }
}

#[test]
fn damage_found_by_compaction_sets_the_marker() {
    let log =
        Log::new((0..40).map(|i| put(&format!("k{}", i % 3), &[i; MIN_COMPACTION_SIZE / 32])));
    let flip: fn(&mut Vec<u8>) = |log| log[100] ^= 1;
    // The last two would be a torn tail at a start, but this process has acknowledged those
    // records.
    for damage in
        [flip, |log| log.truncate(MIN_COMPACTION_SIZE), |log| log[MIN_COMPACTION_SIZE..].fill(0)]
    {
        let mut table = open(memory(&log.bytes)).0;
        damage(table.medium_mut().log.as_mut().unwrap());
        let expected = log.intact(table.medium().log.as_ref().unwrap());
        while table.step() {}
        assert!(table.damage().is_some());
        assert_eq!(recover(table.medium().log.as_ref().unwrap()), (expected, true));
    }
}

#[test]
fn log_of_an_earlier_version_gets_position_tags() {
    let log = sample(2).untagged();
    let (mut table, rows, _) = open(memory(&log.bytes));
    while table.step() {}
    table.commit(&[put("new", b"1")]).unwrap();
    let (mut table, reopened, _) = open(table.medium().clone());
    assert_eq!(reopened.len(), rows.len() + 1);
    assert_eq!(table.medium().log.as_ref().unwrap()[16..19], [8, 0xff, 0xb7]);
    assert!(!table.step(), "the log is rewritten only once");
}

/// Counts the bytes that are read, and is otherwise a full medium.
struct Counting(Memory, usize);

impl Medium for Counting {
    fn length(&mut self, file: LogFile) -> io::Result<Option<usize>> {
        self.0.length(file)
    }
    fn read(&mut self, file: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(file, at, into).inspect(|read| self.1 += read)
    }
    fn append(&mut self, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }
    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.0.truncate(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.append(bytes)
    }
    fn sync_next(&mut self) -> io::Result<()> {
        Ok(())
    }
    fn replace(&mut self) -> io::Result<()> {
        self.append(&[])
    }
    fn discard(&mut self) {}
    fn set_aside(&mut self) -> io::Result<String> {
        Ok(String::new())
    }
}

#[test]
fn recovery_reads_a_bounded_multiple_of_the_log() {
    // Every fourth offset of this value looks like the header of a record of 1 MiB.
    let lengths = (1u32 << 20).to_le_bytes().repeat(1 << 10);
    let log = Log::new((0..1_000).map(|i| put(&format!("k{i}"), &lengths)));
    let damages: [fn(&mut [u8]); 2] =
        [|record| record[2] ^= 0x10, |record| record[..40].fill(0xff)];
    for damage in damages {
        let mut damaged = log.bytes.clone();
        log.records.iter().step_by(2).for_each(|(range, _)| damage(&mut damaged[range.clone()]));
        let (table, mut rows, _) = open(Counting(memory(&damaged), 0));
        assert!(rows.remove(MARKER).is_some() && rows == log.intact(&damaged));
        assert!(
            table.medium().1 < 5 * damaged.len(),
            "{} bytes were read of {}",
            table.medium().1,
            damaged.len()
        );
    }
}
