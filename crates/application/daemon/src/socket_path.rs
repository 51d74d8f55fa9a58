//! The paths of the control sockets of the agents on this machine.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The maximum length of a Unix socket path. `sun_path` has 108 bytes on Linux and 104 elsewhere,
/// including the terminating NUL.
pub(crate) const MAX_PATH: usize = if cfg!(target_os = "linux") { 107 } else { 103 };
const SUFFIX: &str = ".sock";

/// Returns the directory in which this user's agents create their sockets:
/// `$XDG_RUNTIME_DIR/bruit`, or else `/run/bruit` if the user can write to it, or else
/// `~/.cache/bruit`.
pub fn folder() -> PathBuf {
    runtime().unwrap_or_else(|| match home() {
        Some(home) if !is_writable(&system()) => home,
        _ => system(),
    })
}

/// Returns the directories that a client searches: the user's first, then the system-wide one.
pub fn folders() -> Vec<PathBuf> {
    let own = runtime().or_else(|| home().filter(|home| home.is_dir()));
    own.filter(|folder| *folder != system()).into_iter().chain([system()]).collect()
}

fn runtime() -> Option<PathBuf> {
    std::env::var_os("XDG_RUNTIME_DIR")
        .filter(|d| !d.is_empty())
        .map(|d| PathBuf::from(d).join("bruit"))
}

/// After `sudo` or `su`, `HOME` may be another user's directory, which does not count.
pub(crate) fn home() -> Option<PathBuf> {
    let home = PathBuf::from(std::env::var_os("HOME")?);
    let is_own =
        home.metadata().is_ok_and(|home| home.uid() == rustix::process::geteuid().as_raw());
    is_own.then(|| home.join(".cache/bruit"))
}

/// Returns whether the directory can be written to, or can be created in its parent.
pub(crate) fn is_writable(folder: &Path) -> bool {
    let existing = match folder.parent() {
        Some(parent) if !folder.exists() => parent,
        _ => folder,
    };
    rustix::fs::access(existing, rustix::fs::Access::WRITE_OK).is_ok()
}

fn system() -> PathBuf {
    PathBuf::from("/run/bruit")
}

/// Returns the socket path for the agent `name`. Bytes that are unsafe in a file name are escaped
/// as `%XX`. A name that is too long for a socket path is truncated and suffixed with a hash of the
/// full name.
pub fn socket(folder: &Path, name: &str) -> PathBuf {
    let mut file = String::new();
    for (i, byte) in name.bytes().enumerate() {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) || (byte == b'.' && i > 0) {
            file.push(char::from(byte));
        } else {
            file.push_str(&format!("%{byte:02X}"));
        }
    }
    let room = MAX_PATH.saturating_sub(folder.join(SUFFIX).as_os_str().len());
    if file.len() > room {
        let hash = format!("{:016x}", bruit::PeerId::named(name).0);
        file.truncate(file.find('%').unwrap_or(file.len()).min(room.saturating_sub(hash.len())));
        file.push_str(&hash);
    }
    folder.join(file + SUFFIX)
}

/// Lists the agent names and socket paths in a directory, sorted by name. A missing directory
/// yields an empty list.
///
/// # Errors
/// Fails if the user may not read the directory, since agents could be running there unseen.
pub fn sockets(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
        entries => entries.into_iter().flatten().flatten(),
    };
    let mut found: Vec<_> =
        entries.filter_map(|e| Some((name(e.file_name().to_str()?)?, e.path()))).collect();
    found.sort();
    Ok(found)
}

fn name(file: &str) -> Option<String> {
    let text = file.strip_suffix(SUFFIX)?.as_bytes();
    let mut name = Vec::new();
    let mut i = 0;
    while i < text.len() {
        if text[i] == b'%' {
            let hex = std::str::from_utf8(text.get(i + 1..i + 3)?).ok()?;
            name.push(u8::from_str_radix(hex, 16).ok()?);
            i += 3;
        } else {
            name.push(text[i]);
            i += 1;
        }
    }
    String::from_utf8(name).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_round_trip_through_file_names() {
        for node in ["web-3", "../x", "10.0.0.1:7946", "é/%", ".hidden"] {
            let path = socket(Path::new("/d"), node);
            assert_eq!(path.parent(), Some(Path::new("/d")), "{node}");
            let file = path.file_name().and_then(|f| f.to_str()).expect("ASCII");
            assert_eq!(name(file).as_deref(), Some(node));
        }
        assert_eq!(name("x.txt"), None);
    }

    #[test]
    fn long_names_get_distinct_sockets_that_fit() {
        let folder = Path::new("/run/bruit");
        let paths =
            ["n".repeat(127), "n".repeat(128), "é".repeat(64)].map(|node| socket(folder, &node));
        assert!(
            paths[0] != paths[1] && paths.iter().all(|path| path.as_os_str().len() <= MAX_PATH)
        );
        for path in paths {
            let listed = name(path.file_name().unwrap().to_str().unwrap()).unwrap();
            assert_eq!(socket(folder, &listed), path);
        }
    }
}
