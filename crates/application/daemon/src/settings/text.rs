//! Reads the text files that users give to bruit.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The maximum size of a file: 1 MiB.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Reads and [decodes](bruit::text::decode) a file.
///
/// # Errors
/// Fails if the file cannot be read, is larger than 1 MiB, or is not valid text.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let size = File::open(path)?.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes)?;
    if size as u64 > MAX_FILE_SIZE {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    bruit::text::decode(&bytes).map(Into::into)
}

/// Reads a file of certificates or keys.
///
/// # Errors
/// As for [`read_text`], with a remedy for the binary formats of such files.
pub fn read_pem(path: &Path) -> io::Result<String> {
    read_text(path).map_err(|error| match error.kind() {
        kind @ ErrorKind::InvalidData => {
            io::Error::new(kind, format!("{error}; convert DER or a keystore to PEM"))
        }
        _ => error,
    })
}
