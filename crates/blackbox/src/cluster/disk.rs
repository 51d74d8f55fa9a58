//! A node's disk: a small file system that contains its data directory. It is a tmpfs unless the
//! node's power may be cut.

use super::ext4::Volume;
use super::node_file;
use crate::node::Node;
use crate::process::{command, run};
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Many times what a round writes, and still quick to fill.
const SIZE: &str = "size=32m";
/// The log's first line names its format. An agent refuses to start on a format that it does not
/// know, so that line is spared.
const HEADER_BYTES: usize = 64;

pub(crate) struct Disk {
    mount_point: PathBuf,
    backup_dir: PathBuf,
    ext4: Option<Volume>,
}

impl Disk {
    pub(super) fn of(node: Node, on_ext4: bool) -> Disk {
        Disk {
            mount_point: node_file(node, "disk"),
            backup_dir: node_file(node, "backup"),
            ext4: on_ext4.then(|| Volume::of(node)),
        }
    }

    pub(super) fn create(&self) -> Result<()> {
        fs::create_dir(&self.mount_point)?;
        match &self.ext4 {
            Some(volume) => volume.create()?,
            None => run(
                command("mount").args(["-t", "tmpfs", "-o", SIZE, "tmpfs"]).arg(&self.mount_point),
                "",
            )?,
        }
        fs::create_dir(self.data_dir())?;
        self.sync()
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.mount_point.join("data")
    }

    pub(crate) fn wipe(&self) -> Result<()> {
        fs::remove_dir_all(self.data_dir())?;
        fs::create_dir(self.data_dir())?;
        self.sync()
    }

    pub(crate) fn backup(&self) -> Result<()> {
        copy_dir(&self.data_dir(), &self.backup_dir)
    }

    pub(crate) fn restore(&self) -> Result<()> {
        copy_dir(&self.backup_dir, &self.data_dir())?;
        self.sync()
    }

    /// Flips one to three bits in the first half of the `kv` log. Damage to the last record would
    /// look like a write that a crash interrupted, which an agent may drop silently.
    pub(crate) fn corrupt(&self, rng: &mut Rng) -> Result<()> {
        let path = self.data_dir().join("kv");
        let mut log = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let half = log.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
        ensure!(
            half > HEADER_BYTES,
            "cannot corrupt {}: it has only {} bytes",
            path.display(),
            log.len()
        );
        for _ in 0..rng.u8(1..=3) {
            log[rng.usize(HEADER_BYTES..half)] ^= 1 << rng.u8(..8);
        }
        fs::write(path, log)?;
        self.sync()
    }

    /// Takes all free space with a file beside the data directory.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut ballast = File::create(self.ballast())?;
        let chunk = vec![0; 1 << 20];
        loop {
            match ballast.write_all(&chunk) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                result => result.context("cannot fill the disk")?,
            }
        }
    }

    pub(crate) fn free(&self) -> Result<()> {
        fs::remove_file(self.ballast())?;
        self.sync()
    }

    /// Discards everything that has not been synced.
    pub(crate) fn cut_power(&self) -> Result<()> {
        self.ext4
            .as_ref()
            .with_context(|| {
                format!("cannot cut the power of {}: it is a tmpfs", self.mount_point.display())
            })?
            .cut_power()
    }

    /// Makes a change by the harness durable, so that a later power cut does not undo it.
    fn sync(&self) -> Result<()> {
        let root = File::open(&self.mount_point)?;
        #[cfg(target_os = "linux")]
        rustix::fs::syncfs(root)?;
        #[cfg(not(target_os = "linux"))]
        root.sync_all()?;
        Ok(())
    }

    fn ballast(&self) -> PathBuf {
        self.mount_point.join("ballast")
    }
}

/// Replaces `to` with a copy of `from`.
pub(super) fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    run(command("cp").arg("-a").arg(from).arg(to), "")
}
