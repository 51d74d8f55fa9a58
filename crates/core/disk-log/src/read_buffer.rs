use crate::medium::{LogFile, Medium};
use std::io;

/// The size of one read: 256 KiB, so that the cost of a system call is negligible.
pub(crate) const READ_SIZE: usize = 256 << 10;

/// A read buffer over a log.
#[derive(Clone, Debug)]
pub(crate) struct ReadBuffer {
    file: LogFile,
    bytes: Vec<u8>,
    /// The offset of `bytes` in the log.
    start: usize,
}

impl ReadBuffer {
    pub(crate) fn new(file: LogFile) -> ReadBuffer {
        ReadBuffer { file, bytes: Vec::new(), start: 0 }
    }

    /// Returns `length` bytes at offset `at`, or fewer if the log ends or `end` comes first.
    /// Nothing beyond `end` is buffered.
    pub(crate) fn get(
        &mut self,
        medium: &mut impl Medium,
        at: usize,
        length: usize,
        end: usize,
    ) -> io::Result<&[u8]> {
        let available = end.saturating_sub(at);
        let length = length.min(available);
        if length == 0 {
            return Ok(&[]);
        }
        if at < self.start || at + length > self.start + self.bytes.len() {
            let passed = at
                .checked_sub(self.start)
                .map_or(self.bytes.len(), |passed| passed.min(self.bytes.len()));
            self.bytes.drain(..passed);
            self.start = at;
            self.fill(medium, length.max(READ_SIZE).min(available))?;
        }
        let rest = &self.bytes[at - self.start..];
        Ok(&rest[..length.min(rest.len())])
    }

    fn fill(&mut self, medium: &mut impl Medium, wanted: usize) -> io::Result<()> {
        let mut filled = self.bytes.len();
        self.bytes.resize(wanted, 0);
        let outcome = loop {
            match medium.read(self.file, self.start + filled, &mut self.bytes[filled..]) {
                Ok(read) if read > 0 && filled + read < wanted => filled += read,
                last => break last.map(|read| filled += read),
            }
        };
        self.bytes.truncate(filled);
        outcome
    }
}
