//! The input of an import, which is read twice: to check it, and to write it.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use tempfile::SpooledTempFile;

/// The part of a pipe that is kept in memory. A longer one goes to a private file without a name.
const MAX_IN_MEMORY: usize = 8 << 20;

trait Replay: Read + Seek {}
impl<T: Read + Seek> Replay for T {}

pub(super) enum Input {
    File(File),
    /// A pipe, and a copy of what has been read from it.
    Pipe(Box<dyn Read>, SpooledTempFile),
}

impl Input {
    /// Opens `path`, or standard input for `-`.
    pub(super) fn open(path: &Path) -> io::Result<Input> {
        let pipe = |pipe| Input::Pipe(pipe, tempfile::spooled_tempfile(MAX_IN_MEMORY));
        if path == Path::new("-") {
            return Ok(pipe(Box::new(io::stdin())));
        }
        let file = File::open(path)?;
        Ok(if file.metadata()?.is_file() { Input::File(file) } else { pipe(Box::new(file)) })
    }

    /// Returns the size in bytes, unless it is a pipe.
    pub(super) fn size(&self) -> Option<u64> {
        let Input::File(file) = self else { return None };
        Some(file.metadata().ok()?.len())
    }

    /// Returns what has been read so far, and its size in bytes.
    pub(super) fn again(self) -> io::Result<(impl Read, u64)> {
        let mut input: Box<dyn Replay> = match self {
            Input::File(file) => Box::new(file),
            Input::Pipe(_, copy) => Box::new(copy),
        };
        let size = input.stream_position()?;
        input.rewind()?;
        Ok((input.take(size), size))
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Input::File(file) => file.read(buffer),
            Input::Pipe(pipe, copy) => {
                let size = pipe.read(buffer)?;
                copy.write_all(&buffer[..size]).map_err(|error| {
                    let directory = std::env::temp_dir();
                    io::Error::other(format!(
                        "cannot keep a copy in {}: {error}; set TMPDIR, or import a file",
                        directory.display()
                    ))
                })?;
                Ok(size)
            }
        }
    }
}
