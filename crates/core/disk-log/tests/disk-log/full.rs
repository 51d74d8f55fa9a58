//! Regaining space on a full medium.

use bruit_disk_log::{LogFile, Medium, Memory, Options, Rows, Table};
use bruit_proto::Batch;
use std::io::{self, ErrorKind};
use std::ops::Range;

const CAPACITY: usize = 1 << 20;
const MARKER: &[u8] = b"marker";

/// A medium on which the log, the next log and the reserve share a fixed capacity.
#[derive(Clone, Debug)]
struct Disk {
    memory: Memory,
    capacity: usize,
    reserve: Option<usize>,
    /// The size of the log's hole; `None` if holes are not supported.
    hole: Option<usize>,
    /// The number of writes until a crash, after which all writes fail.
    writes_left: usize,
    written: usize,
    read: usize,
    /// Whether the log has been synchronised since this was last reset.
    is_synced: bool,
}

impl Disk {
    fn new() -> Disk {
        let memory = Memory::default();
        Disk {
            memory,
            capacity: CAPACITY,
            reserve: None,
            hole: Some(0),
            writes_left: usize::MAX,
            written: 0,
            read: 0,
            is_synced: false,
        }
    }

    fn used(&self) -> usize {
        let files = [&self.memory.log, &self.memory.next].into_iter().flatten();
        files.map(Vec::len).sum::<usize>() + self.reserve.unwrap_or(0) - self.hole.unwrap_or(0)
    }

    /// Prepares a write of this many bytes.
    fn write(&mut self, bytes: usize) -> io::Result<&mut Memory> {
        self.writes_left = self.writes_left.checked_sub(1).ok_or(ErrorKind::Other)?;
        self.memory.free_space = Some(self.capacity - self.used());
        self.written += bytes;
        Ok(&mut self.memory)
    }
}

impl Medium for Disk {
    fn length(&mut self, file: LogFile) -> io::Result<Option<usize>> {
        self.memory.length(file)
    }
    fn read(&mut self, file: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.memory.read(file, at, into).inspect(|read| self.read += read)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write(bytes.len())?.append(bytes)
    }
    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.write(0)?.truncate(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write(bytes.len())?.write_next(bytes)
    }
    fn sync_next(&mut self) -> io::Result<()> {
        self.write(0)?.sync_next()
    }
    fn replace(&mut self) -> io::Result<()> {
        self.write(0)?.replace()?;
        self.hole = self.hole.map(|_| 0);
        Ok(())
    }
    fn discard(&mut self) {
        self.memory.discard();
    }
    fn set_aside(&mut self) -> io::Result<String> {
        Ok(String::new())
    }
    fn sync(&mut self) -> io::Result<()> {
        self.is_synced = true;
        Ok(())
    }
    fn reserved(&mut self) -> Option<usize> {
        self.reserve
    }
    fn reserve(&mut self, bytes: usize) -> io::Result<()> {
        if self.used() - self.reserve.unwrap_or(0) + bytes > self.capacity {
            return Err(ErrorKind::StorageFull.into());
        }
        self.write(0)?;
        self.reserve = Some(bytes);
        Ok(())
    }
    fn overwrite(&mut self, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.write(bytes.len())?.log.as_mut().unwrap()[at..at + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
    fn punch_hole(&mut self, range: Range<usize>) -> io::Result<()> {
        self.hole.ok_or(ErrorKind::Unsupported)?;
        if let Some(hole) = self.write(0)?.log.as_mut().unwrap().get_mut(range.clone()) {
            hole.fill(0);
            self.hole = Some(range.len());
        }
        Ok(())
    }
}

fn open(disk: Disk) -> (Table<Disk>, Rows) {
    let options = Options { damage_marker: Some(MARKER.into()), reserve: true };
    let (table, rows, _) =
        Table::open_with(Disk { writes_left: usize::MAX, ..disk }, options).unwrap();
    (table, rows.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect())
}

fn put(n: usize, size: usize) -> Batch {
    vec![(format!("key-{n:05}").into_bytes(), Some(vec![n as u8; size]))]
}

/// Replaces values by tombstones, as the key-value store does.
fn delete(keys: impl Iterator<Item = usize>) -> Batch {
    keys.flat_map(|n| put(n, 30)).collect()
}

/// Writes a batch as the disk thread does, and applies it to `rows` if it was stored.
fn write(table: &mut Table<Disk>, rows: &mut Rows, batch: Batch) -> bool {
    let batch = [batch];
    let stored = table.commit(&batch).is_ok() || table.reclaim(&batch);
    if stored {
        rows.extend(batch.into_iter().flatten().map(|(key, value)| (key, value.unwrap())));
    }
    while table.step() {}
    stored
}

/// Returns a table of live values on a disk that has no free space.
fn full(disk: Disk, size: usize) -> (Table<Disk>, Rows) {
    let (mut table, mut rows) = open(disk);
    for n in 0.. {
        if !write(&mut table, &mut rows, put(n, size)) {
            break;
        }
    }
    table.medium_mut().capacity = table.medium().used();
    (table, rows)
}

#[test]
fn deleting_any_share_of_the_keys_frees_space() {
    for size in [1_000, 50_000] {
        let (table, rows) = full(Disk::new(), size);
        let keys = rows.len();
        assert!(keys * size > CAPACITY / 2);
        for deleted in [
            delete(0..keys),
            delete(keys * 3 / 4..keys),
            delete(0..keys / 4),
            delete((0..keys).step_by(3)),
        ] {
            let (mut table, mut rows, count) = (table.clone(), rows.clone(), deleted.len());
            assert!(
                write(&mut table, &mut rows, deleted),
                "{count} of {keys} values of {size} bytes"
            );
            assert!((0..count / 2).all(|n| write(&mut table, &mut rows, put(keys + n, size))));
            assert!(open(table.medium().clone()).1 == rows);
        }
    }
}

#[test]
fn disk_can_be_filled_and_freed_repeatedly() {
    let (mut table, mut rows) = full(Disk::new(), 5_000);
    let mut keys = 0..rows.len();
    for round in 0..6 {
        assert!(write(&mut table, &mut rows, delete(keys.by_ref().take(30))), "round {round}");
        let before = keys.end;
        while write(&mut table, &mut rows, put(keys.end, 5_000)) {
            keys.end += 1;
        }
        assert!(keys.end > before + 10, "round {round}");
        let found;
        (table, found) = open(table.medium().clone());
        assert!(found == rows, "round {round}");
    }
}

#[test]
fn nothing_is_rewritten_while_nothing_can_be_gained() {
    let (mut table, mut rows) = full(Disk::new(), 5_000);
    let before = table.medium().clone();
    for _ in 0..20 {
        assert!(!write(&mut table, &mut rows, put(9_999, 5_000)) && !table.reclaim(&[]));
    }
    let after = table.medium();
    assert!(after.memory.log == before.memory.log && after.reserve == before.reserve);
    assert!(after.written - before.written < 21 * 5_000, "only the failed appends");
    assert!(after.read - before.read < 5 * CAPACITY, "one dry run for each of the two attempts");
}

#[test]
fn crash_during_reclaim_loses_nothing() {
    let (table, rows) = full(Disk::new(), 20_000);
    let deleted = delete((0..rows.len()).step_by(3));
    let mut with_deletes = rows.clone();
    with_deletes.extend(deleted.iter().map(|(key, value)| (key.clone(), value.clone().unwrap())));
    for writes in 0.. {
        let mut table = table.clone();
        table.medium_mut().writes_left = writes;
        let stored = table.reclaim(std::slice::from_ref(&deleted));
        let (mut reopened, mut found) = open(table.medium().clone());
        assert!(found == with_deletes || (!stored && found == rows), "crash after {writes} writes");
        assert!(write(&mut reopened, &mut found, deleted.clone()), "crash after {writes} writes");
        assert!(
            write(&mut reopened, &mut found, put(9_999, 20_000)),
            "crash after {writes} writes"
        );
        if table.medium().writes_left > 0 {
            assert!(
                stored && writes > 30 && table.medium().hole > Some(0),
                "it was compacted in place"
            );
            break;
        }
    }
}

#[test]
fn without_sparse_files_the_remaining_rows_must_fit_into_the_reserve() {
    let (mut table, mut rows) = full(Disk { hole: None, ..Disk::new() }, 5_000);
    let (keys, before) = (rows.len(), table.medium().clone());
    assert!(!write(&mut table, &mut rows, delete(0..keys / 2)));
    assert!(
        table.medium().memory.log == before.memory.log && table.medium().reserve == before.reserve
    );
    assert!(
        write(&mut table, &mut rows, delete(0..keys - 10))
            && write(&mut table, &mut rows, put(keys, 5_000))
    );
    assert!(open(table.medium().clone()).1 == rows);
}

#[test]
fn damage_found_in_place_sets_the_marker() {
    let (mut table, mut rows) = full(Disk::new(), 5_000);
    table.medium_mut().memory.log.as_mut().unwrap()[100] ^= 1;
    assert!(write(&mut table, &mut rows, delete(100..130)) && table.medium().hole > Some(0));
    assert!(table.damage().is_some() && open(table.medium().clone()).1.contains_key(MARKER));
}

#[test]
fn damaged_start_record_loses_no_row() {
    let (mut table, mut rows) = full(Disk::new(), 5_000);
    assert!(write(&mut table, &mut rows, delete(100..130)) && table.medium().hole > Some(0));
    rows.insert(MARKER.into(), Vec::new());
    for at in [8, 13, 20, 27, 30] {
        let mut disk = table.medium().clone();
        disk.memory.log.as_mut().unwrap()[at] ^= 1;
        assert!(open(disk).1 == rows, "byte {at}");
    }
}

#[test]
fn missing_log_sets_the_marker() {
    let mut table = open(Disk::new()).0;
    table.commit(&[put(0, 1)]).unwrap();
    let mut disk = Disk { memory: Memory::default(), ..table.medium().clone() };
    for _ in 0..2 {
        let (table, rows) = open(disk);
        assert_eq!(rows, Rows::from([(MARKER.into(), Vec::new())]));
        disk = table.medium().clone();
    }
}

#[test]
fn reopening_with_enough_space_removes_the_hole() {
    let (mut table, mut rows) = full(Disk::new(), 5_000);
    assert!(write(&mut table, &mut rows, delete(100..130)) && table.medium().hole > Some(0));
    let mut table = open(Disk { capacity: 3 * CAPACITY, ..table.medium().clone() }).0;
    while table.step() {}
    assert!(table.medium().hole == Some(0) && open(table.medium().clone()).1 == rows);
}

/// After a process crash, the last record may be in the page cache only.
#[test]
fn log_is_synced_before_its_rows_are_returned() {
    let (mut table, _) = open(Disk::new());
    table.commit(&[put(1, 10)]).unwrap();
    let (table, rows) = open(Disk { is_synced: false, ..table.medium().clone() });
    assert!(rows.len() == 1 && table.medium().is_synced);
}
