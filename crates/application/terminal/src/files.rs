//! Files that commands read and write.

use anyhow::{Context, Result};
use std::fmt;
use std::io::{self, Write};
use std::path::Path;

/// The context of an error that makes a command exit with 78.
#[derive(Debug)]
pub struct UnusableFile(String);

impl UnusableFile {
    /// Creates the context "cannot `action` `path`".
    pub fn new(action: &str, path: &Path) -> UnusableFile {
        UnusableFile(format!("cannot {action} {}", path.display()))
    }
}

impl fmt::Display for UnusableFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Writes a file that may already exist, so a retry overwrites what a failed attempt left. The path
/// may name a device or a pipe.
pub fn overwrite(path: &Path, contents: &str) -> Result<()> {
    std::fs::write(path, contents).context(UnusableFile::new("write", path))
}

/// Creates a file that must not exist and that only its owner can read. It appears complete or not
/// at all, even after a crash.
pub fn create_secret(path: &Path, contents: &[u8]) -> io::Result<()> {
    write_temporary(path, contents)?.persist_noclobber(path)?;
    // Best effort: a directory can be writable without being readable.
    _ = std::fs::File::open(directory_of(path)).and_then(|directory| directory.sync_all());
    Ok(())
}

/// Checks that [`create_secret`] could write beside `path`, and leaves nothing behind.
pub fn probe_secret(path: &Path) -> io::Result<()> {
    if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    write_temporary(path, b"probe").map(drop)
}

/// Writes a file of mode 0600 in the directory of `path`. It is removed when it is dropped.
fn write_temporary(path: &Path, contents: &[u8]) -> io::Result<tempfile::NamedTempFile> {
    if path.as_os_str() == "-" {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "`-` does not mean standard output here; give a file name",
        ));
    }
    let directory = directory_of(path);
    // The original error names the temporary file.
    let describe = |error: io::Error| match error.kind() {
        kind @ io::ErrorKind::NotFound => {
            io::Error::new(kind, format!("the directory {} does not exist", directory.display()))
        }
        kind => kind.into(),
    };
    let mut file =
        tempfile::Builder::new().prefix(".bruit-").tempfile_in(directory).map_err(describe)?;
    file.as_file_mut().write_all(contents)?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
