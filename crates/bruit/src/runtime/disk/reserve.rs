use super::files::create_private;
use bruit_proto::mix;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::path::PathBuf;

/// The number of bytes per write while the file grows.
const CHUNK_SIZE: usize = 64 << 10;

/// A file that only occupies space, so that the space is available when the disk is full. It is
/// truncated, never removed: its presence shows that its log has existed.
pub(super) struct Reserve {
    path: PathBuf,
    size: Option<usize>,
}

impl Reserve {
    pub(super) fn new(path: PathBuf) -> Reserve {
        let size =
            fs::metadata(&path).ok().map(|file| usize::try_from(file.len()).unwrap_or(usize::MAX));
        Reserve { path, size }
    }

    /// Returns the size in bytes, or `None` if the file does not exist.
    pub(super) fn size(&self) -> Option<usize> {
        self.size
    }

    pub(super) fn resize(&mut self, size: usize) -> io::Result<()> {
        // Windows denies truncating a file that is open for appending.
        let mut file = match File::options().write(true).open(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => create_private(&self.path)?,
            file => file?,
        };
        let before = usize::try_from(file.seek(SeekFrom::End(0))?).unwrap_or(usize::MAX);
        self.size = Some(before);
        if size < before {
            file.set_len(size as u64)?;
            // Some file systems reuse the space only after the truncation is committed.
            let _ = file.sync_all();
        }
        for at in (before..size).step_by(CHUNK_SIZE) {
            // Zeros would take no space on a file system that compresses.
            let mut filler = vec![0; CHUNK_SIZE];
            for (word, n) in filler.as_chunks_mut().0.iter_mut().zip(at as u64..) {
                *word = mix(n).to_le_bytes();
            }
            file.write_all(&filler[..CHUNK_SIZE.min(size - at)])
                .inspect_err(|_| _ = file.set_len(before as u64))?;
        }
        self.size = Some(size);
        Ok(())
    }
}
