use crate::medium::{Medium, Which};
use std::io;

/// Bytes that are read at once: 256 KiB, so that the cost of a system call is negligible.
pub(crate) const PIECE: usize = 256 << 10;

/// A read buffer over a log.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    which: Which,
    bytes: Vec<u8>,
    /// The offset of `bytes` in the log.
    begins: usize,
}

impl Window {
    pub(crate) fn new(which: Which) -> Window {
        Window { which, bytes: Vec::new(), begins: 0 }
    }

    /// The `length` bytes at offset `at`; fewer if the log ends, or `end` comes first. Nothing beyond `end` is buffered.
    pub(crate) fn get(&mut self, medium: &mut impl Medium, at: usize, length: usize, end: usize) -> io::Result<&[u8]> {
        let available = end.saturating_sub(at);
        let length = length.min(available);
        if length == 0 {
            return Ok(&[]);
        }
        if at < self.begins || at + length > self.begins + self.bytes.len() {
            let passed = at.checked_sub(self.begins).map_or(self.bytes.len(), |passed| passed.min(self.bytes.len()));
            self.bytes.drain(..passed);
            self.begins = at;
            self.fill(medium, length.max(PIECE).min(available))?;
        }
        let rest = &self.bytes[at - self.begins..];
        Ok(&rest[..length.min(rest.len())])
    }

    fn fill(&mut self, medium: &mut impl Medium, wanted: usize) -> io::Result<()> {
        let mut filled = self.bytes.len();
        self.bytes.resize(wanted, 0);
        let outcome = loop {
            match medium.read(self.which, self.begins + filled, &mut self.bytes[filled..]) {
                Ok(read) if read > 0 && filled + read < wanted => filled += read,
                last => break last.map(|read| filled += read),
            }
        };
        self.bytes.truncate(filled);
        outcome
    }
}
