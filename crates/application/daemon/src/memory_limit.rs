//! Finds the memory limit of this process: that of the machine, or of its control groups. Linux
//! only.

use std::fmt;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The lowest limit on this process's memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimit {
    pub(crate) bytes: u64,
    /// The cgroup file that sets the limit, or `None` if the limit is the machine's memory.
    pub(crate) file: Option<PathBuf>,
}

impl MemoryLimit {
    /// Returns the limit, or `None` if the system does not report one.
    pub(crate) fn detect() -> Option<MemoryLimit> {
        MemoryLimit::below(Path::new("/"))
    }

    /// Reads `proc` and the cgroup file systems below `root`.
    pub(crate) fn below(root: &Path) -> Option<MemoryLimit> {
        let read = |file: &str| read_to_string(root.join(file)).unwrap_or_default();
        let machine = crate::process::field(&read("proc/meminfo"), "MemTotal:").ok();
        let machine = machine.map(|kib| MemoryLimit { bytes: kib << 10, file: None });
        let groups = read("proc/self/cgroup");
        let mounts = read("proc/self/mountinfo");
        let cgroups =
            mounts.lines().filter_map(|mount| limit_files(mount, &groups)).flatten().filter_map(
                |file| {
                    // Without a limit, version 2 has "max" and version 1 a huge number.
                    let bytes = read_to_string(root.join(file.strip_prefix("/").ok()?))
                        .ok()?
                        .trim()
                        .parse()
                        .ok()?;
                    Some(MemoryLimit { bytes, file: Some(file) })
                },
            );
        machine.into_iter().chain(cgroups).min_by_key(|limit| limit.bytes)
    }
}

/// Returns the limit files of this process's cgroup and its ancestors, if the `mountinfo` line
/// mounts the memory controller.
pub(crate) fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let (mount, file_system) = mount.split_once(" - ")?;
    let mut mount = mount.split(' ').skip(3).map(unescape);
    let mut file_system = file_system.split(' ');
    let mount_root = mount.next()?;
    let mount_point = PathBuf::from(mount.next()?);
    let has = |list: &str, name: &str| list.split(',').any(|item| item == name);
    // Above `memory.high` a process is throttled until it makes no progress.
    let (controller, names): (_, &[_]) = match (file_system.next()?, file_system.nth(1)?) {
        ("cgroup2", _) => ("", &["memory.max", "memory.high"]),
        ("cgroup", options) if has(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let group = groups.find(|(controllers, _)| has(controllers, controller))?.1;
    // A container sees only its own part of the hierarchy, mounted as the root.
    let visible = Path::new(group).strip_prefix(mount_root).unwrap_or(Path::new(""));
    let directories = visible.ancestors().map(|group| mount_point.join(group));
    Some(
        directories
            .flat_map(|directory| names.iter().map(move |name| directory.join(name)))
            .collect(),
    )
}

/// Decodes the octal escapes of a path in `mountinfo`.
fn unescape(path: &str) -> String {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some(file) => write!(
                f,
                "the cgroup's memory limit of {} MiB ({})",
                self.bytes >> 20,
                file.display()
            ),
            None => write!(f, "the machine's {} MiB of memory", self.bytes >> 20),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const MEMINFO: (&str, &str) =
        ("proc/meminfo", "MemTotal:        8388608 kB\nMemFree:         1 kB\n");
    const V2: &str =
        "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    /// Returns the limit in MiB and its file, on a system that has these files.
    fn detect(name: &str, files: &[(&str, &str)]) -> Option<(u64, String)> {
        let root = std::env::temp_dir().join(format!("bruit-memory-{}-{name}", std::process::id()));
        for (path, text) in files {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        let limit = MemoryLimit::below(&root);
        let _ = fs::remove_dir_all(&root);
        limit.map(|limit| (limit.bytes >> 20, limit.file.unwrap_or_default().display().to_string()))
    }

    #[test]
    fn without_a_cgroup_limit_the_machine_is_the_limit() {
        assert_eq!(detect("none", &[]), None);
        let files = [
            MEMINFO,
            ("proc/self/cgroup", "0::/a\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/a/memory.max", "max\n"),
            ("sys/fs/cgroup/a/memory.high", "17179869184\n"),
        ];
        assert_eq!(detect("machine", &files), Some((8192, String::new())));
    }

    #[test]
    fn the_lowest_limit_of_nested_v2_groups_applies() {
        let mut files = vec![
            MEMINFO,
            ("proc/self/cgroup", "0::/a.slice/b.slice/c.service\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/a.slice/memory.max", "134217728\n"),
            ("sys/fs/cgroup/a.slice/b.slice/memory.max", "max\n"),
            ("sys/fs/cgroup/a.slice/b.slice/c.service/memory.max", "268435456\n"),
            ("sys/fs/cgroup/a.slice/other.slice/memory.max", "1048576\n"),
        ];
        assert_eq!(
            detect("nested", &files),
            Some((128, "/sys/fs/cgroup/a.slice/memory.max".into()))
        );
        files.push(("sys/fs/cgroup/a.slice/b.slice/memory.high", "67108864\n"));
        assert_eq!(
            detect("high", &files),
            Some((64, "/sys/fs/cgroup/a.slice/b.slice/memory.high".into()))
        );
    }

    #[test]
    fn a_cgroup_namespace_has_its_limit_at_the_root() {
        let files = [
            ("proc/self/cgroup", "0::/\n"),
            ("proc/self/mountinfo", V2),
            ("sys/fs/cgroup/memory.max", "67108864\n"),
        ];
        assert_eq!(detect("namespace", &files), Some((64, "/sys/fs/cgroup/memory.max".into())));
    }

    #[test]
    fn v1_groups_are_found_relative_to_the_root_of_their_mount() {
        let mounts = "31 30 0:27 /docker/x /cgroup\\040v1/cpu rw - cgroup cgroup rw,cpu\n32 30 \
                      0:28 /docker/x /cgroup\\040v1/memory rw master:9 - cgroup cgroup \
                      rw,blkio,memory\n";
        let mounts = [mounts, V2].concat();
        let mut files = vec![
            MEMINFO,
            ("proc/self/cgroup", "5:cpu:/docker/x/other\n4:blkio,memory:/docker/x/agent\n0::/\n"),
            ("proc/self/mountinfo", &mounts),
            ("cgroup v1/memory/memory.limit_in_bytes", "134217728\n"),
            ("cgroup v1/memory/agent/memory.limit_in_bytes", "9223372036854771712\n"),
            ("cgroup v1/memory/other/memory.limit_in_bytes", "1048576\n"),
        ];
        assert_eq!(
            detect("v1", &files),
            Some((128, "/cgroup v1/memory/memory.limit_in_bytes".into()))
        );
        files.push(("cgroup v1/memory/agent/memory.limit_in_bytes", "67108864\n"));
        assert_eq!(
            detect("v1-own", &files),
            Some((64, "/cgroup v1/memory/agent/memory.limit_in_bytes".into()))
        );
    }
}
