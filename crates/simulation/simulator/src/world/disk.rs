use bruit_disk_log::{Memory, Options, Rows, Table};
use bruit_proto::{Batch, Flush, PersistError, Restored, Rng};
use std::collections::VecDeque;

/// The length of the magic line at the start of a log, in bytes.
const MAGIC: usize = 8;
/// The number of write-ahead keys that are retained, as in a data directory.
const WRITE_AHEAD_KEYS: usize = 8_192;

/// A simulated disk that survives restarts: the same table that an agent uses, backed by memory.
///
/// A batch becomes durable some time after it is submitted. If the process ends before that, it may
/// be partially written.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// Created on first use, because most simulations persist nothing.
    table: Option<Box<Table<Memory>>>,
    /// The latest write-ahead keys. They survive a crash of the process.
    write_ahead: VecDeque<Vec<u8>>,
    /// The write-ahead keys that the latest process found and synced at its start. Only these
    /// survive a power cut.
    synced_write_ahead: VecDeque<Vec<u8>>,
    full: bool,
    damaged: u32,
    damage_marker: Option<Vec<u8>>,
}

impl Disk {
    /// Returns all durable rows, by key.
    pub fn rows(&self) -> Rows {
        self.table.as_ref().map(|table| table.rows()).unwrap_or_default()
    }

    /// Returns the state that the next process restores.
    pub fn restored(&self) -> Restored {
        let mut restored = Restored::new(self.rows());
        restored.add_missing(self.write_ahead.iter().cloned());
        restored
    }

    /// Sets whether the disk is full. A full disk fails all writes.
    pub fn set_full(&mut self, full: bool) {
        self.full = full;
        let room = self.full.then_some(0);
        self.table().medium_mut().free_space = room;
    }

    /// Flips one bit of the log, outside its first line. The record that holds it is lost at the
    /// next start or compaction.
    pub fn flip(&mut self, bit: u32) {
        let log = self.table.as_mut().and_then(|table| table.medium_mut().log.as_mut());
        let Some(rows) = log.and_then(|log| log.get_mut(MAGIC..)).filter(|rows| !rows.is_empty())
        else {
            return;
        };
        let at = bit as usize % (8 * rows.len());
        rows[at / 8] ^= 1 << (at % 8);
    }

    /// From the next start on, a row with this key is added when corrupt records are dropped, as on
    /// the disk of a real node.
    pub fn set_damage_marker(&mut self, key: &[u8]) {
        self.damage_marker = Some(key.to_vec());
    }

    /// Returns the number of process starts that found the log damaged.
    pub fn damaged(&self) -> u32 {
        self.damaged
    }

    fn table(&mut self) -> &mut Table<Memory> {
        let fresh =
            || Box::new(Table::open(Memory::default()).expect("an empty in-memory table opens").0);
        self.table.get_or_insert_with(fresh)
    }

    pub(crate) fn write(&mut self, batch: Batch, flush: Flush) -> Result<(), PersistError> {
        let table = self.table();
        let result = table.write(&[batch], flush);
        table.step();
        result.map_err(|_| PersistError)
    }

    pub(crate) fn flush(&mut self) -> Result<(), PersistError> {
        let Some(table) = self.table.as_mut().filter(|it| !it.is_flushed()) else { return Ok(()) };
        let result = table.flush();
        table.step();
        result.map_err(|_| PersistError)
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.table.as_ref().is_none_or(|table| table.is_flushed())
    }

    pub(crate) fn write_ahead(&mut self, key: Vec<u8>) {
        if self.full {
            return;
        }
        if self.write_ahead.len() == WRITE_AHEAD_KEYS {
            self.write_ahead.pop_front();
        }
        self.write_ahead.push_back(key);
    }

    /// Drops the write-ahead keys that were not synced, and part of such records.
    pub(crate) fn cut_power(&mut self, rng: &mut Rng) {
        if let Some(table) = &mut self.table {
            table.medium_mut().cut_power(rng);
        }
        self.write_ahead.clone_from(&self.synced_write_ahead);
    }

    /// Writes part of a batch, as when the process ends during the write.
    pub(crate) fn tear(&mut self, batch: &Batch, rng: &mut Rng) {
        self.table().tear(batch, rng);
    }

    /// Syncs the write-ahead keys and reopens the table from its log, as a starting process does.
    pub(crate) fn open(&mut self) {
        self.synced_write_ahead.clone_from(&self.write_ahead);
        let Some(table) = &mut self.table else { return };
        let medium = std::mem::take(table.medium_mut());
        let options = Options { damage_marker: self.damage_marker.clone(), ..Options::default() };
        let (found, _, damage) =
            Table::open_with(medium, options).expect("a log in memory can be read and set aside");
        self.damaged += u32::from(damage.is_some());
        **table = found;
    }
}
