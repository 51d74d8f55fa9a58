//! An ext4 file system on a loop device, whose power can be cut.
//!
//! The image and the mount exist only in the sandbox. `mount -o loop` marks its device for
//! automatic release, so the kernel frees the device when the file system is unmounted or the
//! sandbox ends, however it ends.

use super::node_file;
use crate::node::Node;
use crate::process::{command, run};
use anyhow::{Context, Result, ensure};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Leaves about as much free space as a tmpfs disk has.
const IMAGE_BYTES: u64 = 40 << 20;
/// Without periodic commits and implicit flushes on rename, only what a program syncs is durable.
const MOUNT_OPTIONS: &str = "loop,commit=600,noauto_da_alloc";

pub(super) struct Volume {
    image: PathBuf,
    mount_point: PathBuf,
}

impl Volume {
    pub(super) fn of(node: Node) -> Volume {
        Volume { image: node_file(node, "image"), mount_point: node_file(node, "disk") }
    }

    pub(super) fn create(&self) -> Result<()> {
        File::create_new(&self.image)?.set_len(IMAGE_BYTES)?;
        run(command("mkfs.ext4").args(["-q", "-b", "4096", "-m", "0"]).arg(&self.image), "")?;
        self.mount()
    }

    /// Shuts the file system down without flushing its data or its journal, and mounts what is left
    /// in the image.
    pub(super) fn cut_power(&self) -> Result<()> {
        // xfs_io gets the verified descriptor instead of a path, so it cannot reach any other file
        // system. Its `shutdown` without `-f` is the ioctl that ext4 calls EXT4_IOC_SHUTDOWN, with
        // EXT4_GOING_FLAGS_NOLOGFLUSH.
        let root = open_verified(&self.mount_point, &self.image)?;
        let output = command("xfs_io")
            .args(["-x", "-r", "-c", "shutdown", "/proc/self/fd/0"])
            .stdin(root)
            .output();
        let output = output.context("cannot run xfs_io")?;
        ensure!(
            output.status.success()
                && File::create(self.mount_point.join("still-writable")).is_err(),
            "xfs_io did not shut down {}: {}",
            self.mount_point.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        );
        run(command("umount").arg(&self.mount_point), "")?;
        self.mount()
    }

    fn mount(&self) -> Result<()> {
        run(
            command("mount")
                .args(["-t", "ext4", "-o", MOUNT_OPTIONS])
                .arg(&self.image)
                .arg(&self.mount_point),
            "",
        )
    }
}

/// Opens `dir` only if it is on a loop device that is backed by `image`. losetup identifies the
/// image by device and inode, so the image of another sandbox does not match although it has the
/// same path.
fn open_verified(dir: &Path, image: &Path) -> Result<File> {
    let root = File::open(dir).with_context(|| format!("cannot open {}", dir.display()))?;
    let device = root.metadata()?.dev();
    let refusal = || {
        format!("refusing to shut down {}: it is not a mount of {}", dir.display(), image.display())
    };
    ensure!(image.is_file(), refusal());
    let losetup = command("losetup")
        .args(["--list", "--noheadings", "--output", "NAME", "--associated"])
        .arg(image)
        .output();
    let names = String::from_utf8(losetup.with_context(refusal)?.stdout)?;
    ensure!(
        names
            .split_whitespace()
            .any(|name| fs::metadata(name).is_ok_and(|node| node.rdev() == device)),
        refusal()
    );
    Ok(root)
}

/// Checks that a power cut keeps a synced file and loses an unsynced one. Call it only inside a
/// sandbox.
pub(crate) fn probe() -> Result<()> {
    let volume = Volume::of(Node(0));
    fs::create_dir(&volume.mount_point)?;
    volume.create()?;
    let [synced, unsynced] = ["synced", "unsynced"].map(|name| volume.mount_point.join(name));
    fs::write(&synced, "data")?;
    File::open(&synced)?.sync_all()?;
    File::open(&volume.mount_point)?.sync_all()?;
    fs::write(&unsynced, "data")?;
    volume.cut_power()?;
    let has_data = |path| fs::read(path).is_ok_and(|data| data == b"data");
    ensure!(has_data(&synced), "a simulated power cut lost a file that was synced");
    ensure!(!has_data(&unsynced), "a simulated power cut kept a file that was not synced");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls only the guard, which opens a directory and changes nothing.
    #[test]
    fn a_directory_that_is_not_a_mount_of_the_image_is_refused() {
        let dir = std::env::temp_dir().join(format!(
            "bruit-blackbox-{}-{}",
            std::process::id(),
            fastrand::u64(..)
        ));
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("image"), "").unwrap();
        let results = ["image", "missing"].map(|image| open_verified(&dir, &dir.join(image)));
        fs::remove_dir_all(&dir).unwrap();
        for result in results {
            assert!(result.unwrap_err().to_string().starts_with("refusing to shut down"));
        }
    }
}
