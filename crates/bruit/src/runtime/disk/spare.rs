//! Replaces a file atomically on a full disk, by overwriting a spare copy and exchanging the two.
//!
//! Neither is removed or truncated, because another program may take the freed space at once.

use super::directory::sync;
use super::files::create_private;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Returns once `text` is durable, and the spare has the space for a text of the same length.
pub(super) fn replace(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let [path, spare, old] = ["", ".new", ".old"].map(|end| dir.join(format!("{name}{end}")));
    // Until the previous exchange is durable, a power cut can make the spare the file again.
    sync(dir)?;
    overwrite(&spare, text)?.sync_all()?;
    // Without a file yet, or without hard links, the last step creates a new spare.
    _ = fs::hard_link(&path, &old);
    fs::rename(&spare, &path)?;
    _ = fs::rename(&old, &spare);
    sync(dir)?;
    // This also erases the previous text, which may have secrets.
    overwrite(&spare, text).map(drop)
}

/// Writes `text` to a file that only this user can read, padded with spaces to the file's length.
fn overwrite(path: &Path, text: &str) -> io::Result<File> {
    let reopen = || {
        let file = File::options().write(true).open(path)?;
        #[cfg(unix)]
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
        io::Result::Ok(file)
    };
    let mut file = reopen().or_else(|_| create_private(path))?;
    let mut bytes = text.as_bytes().to_vec();
    bytes.resize(bytes.len().max(file.metadata()?.len() as usize), b' ');
    file.write_all(&bytes)?;
    Ok(file)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    #[test]
    fn the_file_and_its_spare_are_exchanged_and_keep_their_space() {
        let dir = std::env::temp_dir().join(format!("bruit-spare-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let paths = ["file", "file.new"].map(|name| dir.join(name));
        replace(&dir, "file", "secret").unwrap();
        // An open file keeps its inode number from being reused.
        let [file, spare] = paths.each_ref().map(|path| File::open(path).unwrap());
        file.set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        replace(&dir, "file", "new").unwrap();
        for (path, before) in paths.iter().zip([spare, file]) {
            let now = fs::metadata(path).unwrap();
            assert_eq!((now.ino(), now.mode() & 0o777), (before.metadata().unwrap().ino(), 0o600));
            assert_eq!(fs::read_to_string(path).unwrap(), "new   ");
        }
        fs::remove_dir_all(dir).unwrap();
    }
}
