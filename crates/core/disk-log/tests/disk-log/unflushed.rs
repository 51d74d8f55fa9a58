//! Records that are appended without a flush.

use bruit_disk_log::{Memory, Options, Table};
use bruit_proto::{Batch, Flush, Rng};

const MARKER: &[u8] = b"damaged";

/// Returns the table, its number of rows, and whether it is corrupt. The rows must be the first
/// ones.
fn open(memory: Memory) -> (Table<Memory>, usize, bool) {
    let options = Options { damage_marker: Some(MARKER.into()), ..Options::default() };
    let (table, ..) = Table::open_with(memory, options).unwrap();
    let mut rows = table.rows();
    let is_corrupt = rows.remove(MARKER).is_some();
    assert!(is_corrupt || rows.keys().zip(0..).all(|(key, index)| *key == [index]), "a gap");
    (table, rows.len(), is_corrupt)
}

fn row(index: usize, value: Vec<u8>) -> [Batch; 1] {
    [vec![(vec![index as u8], Some(value))]]
}

#[test]
fn a_power_cut_keeps_the_flushed_records_and_a_prefix_of_the_others() {
    let mut gaps = 0;
    for seed in 0..5000 {
        let mut rng = Rng::seeded(seed);
        let (mut table, ..) = open(Memory::default());
        let mut flushed = 0;
        let mut records = Vec::new();
        let written = 1 + rng.below(40) as usize;
        for index in 0..written {
            let size = [20, 200, 3000][rng.below(3) as usize];
            let value = vec![rng.below(3) as u8; rng.below(size) as usize];
            let flush = if rng.below(10) == 0 { Flush::Now } else { Flush::Later };
            let start = table.length();
            table.write(&row(index, value), flush).unwrap();
            records.push(start..table.length());
            if table.is_flushed() {
                flushed = index + 1;
            }
        }
        let mut memory = table.medium().clone();
        assert_eq!(open(memory.clone()).1, written, "a crash of the process loses nothing");
        memory.cut_power(&mut rng);
        let before = table.medium().log.as_ref().unwrap();
        gaps += u32::from(!before.starts_with(memory.log.as_ref().unwrap()));
        // A gap that changes only one bit of a record passes for a flipped bit.
        let changes = before.iter().zip(memory.log.as_ref().unwrap());
        let bits = Vec::from_iter(changes.map(|(old, new)| (old ^ new).count_ones()));
        let is_flip =
            |record| bits.get(record).is_some_and(|it: &[u32]| it.iter().sum::<u32>() == 1);
        let is_ambiguous = records.into_iter().any(is_flip);
        let (_, kept, is_corrupt) = open(memory);
        assert!(
            (!is_corrupt || is_ambiguous) && kept >= flushed,
            "seed {seed}: {kept} of {flushed}"
        );
    }
    assert!(gaps > 1000, "{gaps}");
}

#[test]
fn damage_to_a_run_is_corruption_unless_a_power_cut_explains_it() {
    let (mut table, ..) = open(Memory::default());
    table.commit(&row(0, vec![1])).unwrap();
    let start = table.length();
    for index in 1..4 {
        table.write(&row(index, vec![index as u8 % 2; 1100]), Flush::Later).unwrap();
    }
    let end = table.length();
    table.flush().unwrap();
    for at in start..end {
        let mut memory = table.medium().clone();
        memory.log.as_mut().unwrap()[at] ^= 1 << (at % 8);
        assert!(open(memory).2, "a flipped bit at {at}");
    }
    // A record that follows a flush proves that the run was durable.
    table.commit(&row(4, vec![1])).unwrap();
    let mut memory = table.medium().clone();
    memory.log.as_mut().unwrap()[512..1024].fill(0);
    assert!(open(memory).2);
}

#[test]
fn a_failed_write_drops_the_unflushed_records() {
    let (mut table, ..) = open(Memory::default());
    table.commit(&row(0, vec![1])).unwrap();
    table.write(&row(1, vec![1]), Flush::Later).unwrap();
    table.medium_mut().free_space = Some(5);
    assert!(table.write(&row(2, vec![1]), Flush::Later).is_err() && table.is_flushed());
    table.medium_mut().free_space = None;
    assert_eq!(open(table.medium().clone()).1, 1);
}

#[test]
fn a_compaction_copies_only_flushed_records() {
    let (mut table, ..) = open(Memory::default());
    table.write(&row(0, vec![1; 1 << 20]), Flush::Later).unwrap();
    assert!(!table.step());
    table.flush().unwrap();
    assert!(table.step());
    table.write(&row(1, vec![1]), Flush::Later).unwrap();
    assert!(table.is_flushed());
}
