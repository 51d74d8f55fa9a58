//! Measures the built-in gauge `memory_used`: the memory in use in this process's container, or
//! else on the machine. Linux only.

use crate::memory_limit::{MemoryLimit, limit_files};
use crate::process;
use anyhow::{Context, Result};
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The scope whose memory usage is measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemoryScope {
    Machine,
    /// The directory of a cgroup.
    Cgroup(PathBuf),
}

impl MemoryScope {
    /// Returns the cgroup that limits this process's memory, or else that of its container, or else
    /// the machine.
    pub(crate) fn detect() -> MemoryScope {
        MemoryScope::below(Path::new("/"))
    }

    fn below(root: &Path) -> MemoryScope {
        let read = |file: &str| read_to_string(root.join(file)).unwrap_or_default();
        let directory = |file: PathBuf| Some(root.join(file.parent()?.strip_prefix("/").ok()?));
        let groups = read("proc/self/cgroup");
        let mounts = read("proc/self/mountinfo");
        let container = |mount: &str| {
            let top = directory(limit_files(mount, &groups)?.pop()?)?;
            // The host's root cgroup has no `memory.current` in version 2, and is the only one with
            // `release_agent` in version 1.
            let is_v1_child =
                top.join("memory.usage_in_bytes").exists() && !top.join("release_agent").exists();
            (top.join("memory.current").exists() || is_v1_child).then_some(top)
        };
        let limiting = MemoryLimit::below(root).and_then(|limit| directory(limit.file?));
        limiting
            .or_else(|| mounts.lines().find_map(container))
            .map_or(MemoryScope::Machine, MemoryScope::Cgroup)
    }

    /// Returns the bytes in use. Like `docker stats` and the kubelet, this excludes a cgroup's
    /// inactive page cache.
    pub(crate) fn used(&self) -> Result<f64> {
        let MemoryScope::Cgroup(directory) = self else { return process::used() };
        let read = |name: &str| read_to_string(directory.join(name));
        let (usage, inactive) = match read("memory.current") {
            Ok(usage) => (usage, "inactive_file "),
            Err(_) => (read("memory.usage_in_bytes")?, "total_inactive_file "),
        };
        let usage: u64 =
            usage.trim().parse().context("the cgroup's memory usage is not a number")?;
        let inactive =
            process::field(&read("memory.stat").unwrap_or_default(), inactive).unwrap_or(0);
        Ok(usage.saturating_sub(inactive) as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const V2: (&str, &str) = ("proc/self/mountinfo", "30 23 0:26 / /cg rw - cgroup2 cgroup2 rw\n");
    const V1: (&str, &str) =
        ("proc/self/mountinfo", "32 30 0:28 / /cg rw - cgroup cgroup rw,memory\n");

    /// Returns the cgroup usage on a system that has these files, or `None` if the machine's usage
    /// applies.
    fn used(name: &str, files: &[(&str, &str)]) -> Option<f64> {
        let root = std::env::temp_dir().join(format!("bruit-cgroup-{}-{name}", std::process::id()));
        for (path, text) in files {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        let used = Some(MemoryScope::below(&root))
            .filter(|scope| *scope != MemoryScope::Machine)
            .map(|scope| scope.used());
        let _ = fs::remove_dir_all(&root);
        used.map(Result::unwrap)
    }

    #[test]
    fn a_service_reports_the_machine_unless_its_memory_is_limited() {
        let mut files = vec![
            V2,
            ("proc/self/cgroup", "0::/a/b\n"),
            ("cg/a/b/memory.current", "5\n"),
            ("cg/a/memory.current", "900\n"),
        ];
        assert_eq!(used("service", &files), None);
        files.extend([
            ("cg/a/memory.max", "4096\n"),
            ("cg/a/memory.stat", "active_file 1\ninactive_file 200\n"),
        ]);
        assert_eq!(used("limited", &files), Some(700.0));
    }

    #[test]
    fn a_container_without_a_limit_reports_its_own_group() {
        let files = [
            V2,
            ("proc/self/cgroup", "0::/\n"),
            ("cg/memory.max", "max\n"),
            ("cg/memory.current", "300\n"),
        ];
        assert_eq!(used("v2", &files), Some(300.0));
        let stat = ("cg/memory.stat", "inactive_file 1\ntotal_inactive_file 100\n");
        let mut files = vec![
            V1,
            ("proc/self/cgroup", "4:memory:/\n"),
            ("cg/memory.usage_in_bytes", "300\n"),
            stat,
        ];
        assert_eq!(used("v1", &files), Some(200.0));
        files.push(("cg/release_agent", ""));
        assert_eq!(used("v1-host", &files), None);
    }
}
