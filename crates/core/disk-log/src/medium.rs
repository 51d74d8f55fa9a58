//! The storage interface of a table, and an in-memory implementation.

use crate::salvage::SECTOR;
use bruit_proto::Rng;
use std::io;
use std::ops::Range;

/// Selects the log to read from a [`Medium`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFile {
    /// The current log.
    Log,
    /// The damaged log that was most recently set aside.
    Aside,
}

/// The storage of a table.
///
/// A medium holds up to three logs: the current log, a damaged log that was set aside, and the
/// *next log*, which is being written to replace the current one.
pub trait Medium {
    /// Returns the length of a log in bytes, or `None` if it does not exist.
    ///
    /// # Errors
    /// A log that exists but cannot be read must be reported as an error, so that it is not
    /// replaced by an empty one.
    fn length(&mut self, file: LogFile) -> io::Result<Option<usize>>;

    /// Reads from offset `at`. Returns the number of bytes read, which is zero at the end of the
    /// log.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn read(&mut self, file: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize>;

    /// Appends to the log, and makes all of it durable.
    ///
    /// # Errors
    /// After an error, any part of `bytes` may have been written.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Appends to the log so that the bytes survive the process, but perhaps not a power cut.
    ///
    /// # Errors
    /// After an error, any part of `bytes` may have been written.
    fn append_unsynced(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.append(bytes)
    }

    /// Truncates the log to `length` bytes. This must not require free space.
    ///
    /// # Errors
    /// After an error, the first `length` bytes are still intact.
    fn truncate(&mut self, length: usize) -> io::Result<()>;

    /// Appends to the next log, creating it if necessary. The write need not be durable.
    ///
    /// # Errors
    /// After an error, any part of `bytes` may have been written, and the next log must be
    /// [discarded](Medium::discard).
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes all writes to the next log durable.
    ///
    /// # Errors
    /// After an error, the next log must be [discarded](Medium::discard).
    fn sync_next(&mut self) -> io::Result<()>;

    /// Atomically makes the next log, which must be synced, the current log.
    ///
    /// After a crash, either the old or the new log must be present and complete. The replacement
    /// must be durable before anything is appended to the new log.
    ///
    /// # Errors
    /// After an error, the old log is still current.
    fn replace(&mut self) -> io::Result<()>;

    /// Frees part of the space of the last replaced log, for media on which deleting a large file
    /// is slow. Returns whether more remains to be freed.
    fn release(&mut self) -> bool {
        false
    }

    /// Deletes the next log and frees its space.
    fn discard(&mut self);

    /// Preserves the current log for inspection, replacing any log that was set aside earlier. Does
    /// nothing if there is no log.
    ///
    /// Returns the name of the preserved file, or an empty string if there is none.
    ///
    /// # Errors
    /// After an error, the current log is unchanged.
    fn set_aside(&mut self) -> io::Result<String>;

    /// Makes the log durable, including what an earlier process wrote and did not synchronise.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Checks that the next process would find this log: that nothing else has deleted or replaced
    /// it.
    ///
    /// # Errors
    /// Returns an error if the log was deleted or replaced.
    fn verify(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the size of the reserve, or `None` if no process has ever called
    /// [`reserve`](Medium::reserve) on this medium.
    fn reserved(&mut self) -> Option<usize> {
        None
    }

    /// Sets the size of the reserve: space that nothing else can use until the reserve shrinks
    /// again.
    ///
    /// # Errors
    /// After an error, the reserve keeps its size.
    fn reserve(&mut self, _bytes: usize) -> io::Result<()> {
        Ok(())
    }

    /// Overwrites bytes within the first sector of the log, atomically and durably.
    ///
    /// # Errors
    /// After an error, the log has either the old bytes or the new ones.
    fn overwrite(&mut self, _at: usize, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Frees the space of a range of the log, which then reads as zeros. The length of the log does
    /// not change.
    ///
    /// # Errors
    /// Returns any I/O error, in particular if the medium does not support sparse files.
    fn punch_hole(&mut self, _range: Range<usize>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// An in-memory [`Medium`] that can simulate torn writes and a full disk.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The current log.
    pub log: Option<Vec<u8>>,
    /// The number of bytes at the end of the log that a [power cut](Memory::cut_power) can destroy.
    pub unsynced: usize,
    /// The log that was most recently set aside.
    pub aside: Option<Vec<u8>>,
    /// The next log.
    pub next: Option<Vec<u8>>,
    /// The number of synced bytes of the next log. Only these become part of the log when it is
    /// replaced.
    pub synced: usize,
    /// The free space in bytes, or `None` if unlimited. A write that exceeds it is torn at that
    /// point.
    pub free_space: Option<usize>,
}

impl Memory {
    /// Discards the unsynced bytes of the log.
    pub fn lose_unsynced(&mut self) {
        let unsynced = std::mem::take(&mut self.unsynced);
        self.log.iter_mut().for_each(|log| log.truncate(log.len() - unsynced));
    }

    /// Cuts the unsynced bytes of the log short at random, and turns some of their sectors into
    /// zeros.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        let unsynced = std::mem::take(&mut self.unsynced);
        let Some(log) = self.log.as_mut().filter(|_| unsynced > 0) else { return };
        let synced = log.len() - unsynced;
        log.truncate(synced + rng.below(unsynced as u32 + 1) as usize);
        for (index, sector) in log.chunks_mut(SECTOR).enumerate().skip(synced / SECTOR) {
            if rng.below(4) == 0 {
                sector[synced.saturating_sub(index * SECTOR)..].fill(0);
            }
        }
    }

    fn take(&mut self, bytes: usize) -> (usize, io::Result<()>) {
        let Some(free_space) = &mut self.free_space else { return (bytes, Ok(())) };
        let taken = bytes.min(*free_space);
        *free_space -= taken;
        let full = || Err(io::Error::from(io::ErrorKind::StorageFull));
        (taken, if taken < bytes { full() } else { Ok(()) })
    }
}

impl Medium for Memory {
    fn length(&mut self, file: LogFile) -> io::Result<Option<usize>> {
        let log = if file == LogFile::Log { &self.log } else { &self.aside };
        Ok(log.as_ref().map(Vec::len))
    }

    fn read(&mut self, file: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        let log = if file == LogFile::Log { &self.log } else { &self.aside };
        let rest = log.as_deref().and_then(|log| log.get(at..)).unwrap_or_default();
        let length = rest.len().min(into.len());
        into[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.append_unsynced(bytes)?;
        self.sync()
    }

    fn append_unsynced(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.take(bytes.len());
        self.log.get_or_insert_default().extend_from_slice(&bytes[..taken]);
        self.unsynced += taken;
        outcome
    }

    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.log.get_or_insert_default().truncate(length);
        self.sync()
    }

    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.take(bytes.len());
        self.next.get_or_insert_default().extend_from_slice(&bytes[..taken]);
        outcome
    }

    fn sync_next(&mut self) -> io::Result<()> {
        self.synced = self.next.as_ref().map_or(0, Vec::len);
        Ok(())
    }

    fn replace(&mut self) -> io::Result<()> {
        let mut next = self.next.take().ok_or(io::ErrorKind::NotFound)?;
        next.truncate(std::mem::take(&mut self.synced));
        self.log = Some(next);
        self.sync()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        Ok(())
    }

    fn discard(&mut self) {
        let length = self.next.take().map_or(0, |next| next.len());
        self.free_space = self.free_space.map(|free_space| free_space + length);
        self.synced = 0;
    }

    fn set_aside(&mut self) -> io::Result<String> {
        if self.log.is_some() {
            self.aside = self.log.clone();
        }
        Ok(if self.aside.is_some() { "aside".into() } else { String::new() })
    }

    fn overwrite(&mut self, at: usize, bytes: &[u8]) -> io::Result<()> {
        let target = self.log.as_mut().and_then(|log| log.get_mut(at..at + bytes.len()));
        target.ok_or(io::ErrorKind::UnexpectedEof)?.copy_from_slice(bytes);
        Ok(())
    }
}
