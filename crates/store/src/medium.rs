use std::io;
use std::ops::Range;

/// A log that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// The log.
    Log,
    /// The one that was set aside last.
    Aside,
}

/// Where the bytes of a table are: a log, one that was set aside, and the next, which is being written to take its place.
pub trait Medium {
    /// Bytes of a log; `None` if there is none.
    ///
    /// # Errors
    /// The medium's. A log that is there and cannot be read is no reason to begin another.
    fn length(&mut self, which: Which) -> io::Result<Option<usize>>;

    /// Reads from byte `at` on. How many bytes that were; none at the end.
    ///
    /// # Errors
    /// The medium's.
    fn read(&mut self, which: Which, at: usize, into: &mut [u8]) -> io::Result<usize>;

    /// Adds to the end of the log. Once this returns it survives a crash.
    ///
    /// # Errors
    /// The medium's. Any part of it may be there or not.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Takes off the log what follows its first `length` bytes. This needs no room.
    ///
    /// # Errors
    /// The medium's. The first `length` bytes are there.
    fn cut(&mut self, length: usize) -> io::Result<()>;

    /// Adds to the end of the next log, and begins it if there is none. It need not survive a crash.
    ///
    /// # Errors
    /// The medium's. Any part of it may be there or not: the next log is to be [discarded](Medium::discard).
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Once this returns, all that was written to the next log survives a crash.
    ///
    /// # Errors
    /// The medium's: the next log is to be [discarded](Medium::discard).
    fn sync_next(&mut self) -> io::Result<()>;

    /// Puts the next log, which was synchronised, in the place of this one, or makes it the first. Whatever crashes meanwhile,
    /// one of the two is there, whole; nothing is appended to the new one before it is sure to be that.
    ///
    /// # Errors
    /// The medium's. The old one is there.
    fn replace(&mut self) -> io::Result<()>;

    /// Frees a part of the room of the log that was replaced last, where a whole one takes long to go. Whether there is more.
    fn release(&mut self) -> bool {
        false
    }

    /// There is no next log any more, and its room is free.
    fn discard(&mut self);

    /// Keeps the log, as it is now, aside as well, for whoever wants to look into it; an older one that was set aside is
    /// gone. Returns its name there, which is empty if nothing is set aside. Without a log nothing changes.
    ///
    /// # Errors
    /// The medium's. The log is where it was.
    fn set_aside(&mut self) -> io::Result<String>;

    /// Makes the log durable, including what an earlier process wrote and did not synchronise.
    ///
    /// # Errors
    /// The medium's.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Checks that the next process would find this log: that nothing else has deleted or replaced it.
    ///
    /// # Errors
    /// The medium's: it would not.
    fn verify(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// The size of the reserve, or `None` if [`reserve`](Medium::reserve) was never called on this medium, by any process.
    fn reserved(&mut self) -> Option<usize> {
        None
    }

    /// Sets the size of the reserve: space that nothing else can use until the reserve shrinks again.
    ///
    /// # Errors
    /// The medium's. The reserve keeps its size.
    fn reserve(&mut self, _bytes: usize) -> io::Result<()> {
        Ok(())
    }

    /// Overwrites bytes within the first sector of the log, atomically and durably.
    ///
    /// # Errors
    /// The medium's. The log has either the old bytes or the new ones.
    fn overwrite(&mut self, _at: usize, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Frees the space of a range of the log, which then reads as zeros. The length of the log does not change.
    ///
    /// # Errors
    /// The medium's, in particular if it does not support sparse files.
    fn punch_hole(&mut self, _range: Range<usize>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A medium in memory.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The log.
    pub log: Option<Vec<u8>>,
    /// What was set aside last.
    pub aside: Option<Vec<u8>>,
    /// The next log.
    pub next: Option<Vec<u8>>,
    /// How many bytes of the next log survive a crash: no more of them ever take the log's place.
    pub synced: usize,
    /// How many more bytes it takes before it is full; a write that comes to that point is torn there.
    pub room: Option<usize>,
}

impl Memory {
    fn take(&mut self, bytes: usize) -> (usize, io::Result<()>) {
        let Some(room) = &mut self.room else { return (bytes, Ok(())) };
        let taken = bytes.min(*room);
        *room -= taken;
        let full = || Err(io::Error::from(io::ErrorKind::StorageFull));
        (taken, if taken < bytes { full() } else { Ok(()) })
    }
}

impl Medium for Memory {
    fn length(&mut self, which: Which) -> io::Result<Option<usize>> {
        let log = if which == Which::Log { &self.log } else { &self.aside };
        Ok(log.as_ref().map(Vec::len))
    }

    fn read(&mut self, which: Which, at: usize, into: &mut [u8]) -> io::Result<usize> {
        let log = if which == Which::Log { &self.log } else { &self.aside };
        let rest = log.as_deref().and_then(|log| log.get(at..)).unwrap_or_default();
        let length = rest.len().min(into.len());
        into[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (taken, outcome) = self.take(bytes.len());
        self.log.get_or_insert_default().extend_from_slice(&bytes[..taken]);
        outcome
    }

    fn cut(&mut self, length: usize) -> io::Result<()> {
        self.log.get_or_insert_default().truncate(length);
        Ok(())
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
        Ok(())
    }

    fn discard(&mut self) {
        let length = self.next.take().map_or(0, |next| next.len());
        self.room = self.room.map(|room| room + length);
        self.synced = 0;
    }

    fn set_aside(&mut self) -> io::Result<String> {
        if self.log.is_some() {
            self.aside = self.log.clone();
        }
        Ok(if self.aside.is_some() { "aside".into() } else { String::new() })
    }
}
