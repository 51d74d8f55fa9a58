//! Reads text files, accepting the encodings and line endings that common editors produce.

pub(super) use bruit::text::Text;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a file: 1 MiB.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Reads a file in UTF-8 or UTF-16, without its byte order mark. Invalid bytes become replacement
/// characters.
///
/// # Errors
/// Fails if the file cannot be read or is larger than 1 MiB.
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(Text::read(&read_bytes(path)?).text)
}

pub(super) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let size = File::open(path)?.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes)?;
    if size as u64 > MAX_FILE_SIZE {
        Err(io::Error::other("it is larger than 1 MiB"))
    } else {
        Ok(bytes)
    }
}
