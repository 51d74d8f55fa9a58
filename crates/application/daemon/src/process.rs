//! Measures the CPU, memory and file descriptor usage of processes and of the machine.

use crate::cgroup::MemoryScope;
use crate::memory_limit::MemoryLimit;
use anyhow::{Context, Result};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::read_to_string;
use std::ops::Range;
use std::time::Duration;

/// Fields 14 and 15 of `stat` in proc(5), counted from the end of the process name.
const OWN_TIMES: Range<usize> = 11..13;
/// The same, with the two fields for reaped children.
const ALL_TIMES: Range<usize> = 11..15;

/// Returns the user and system CPU time of this process. Linux only.
pub fn cpu() -> Result<Duration> {
    cpu_in("/proc/self/stat", OWN_TIMES)
}

/// Returns the user and system CPU time of a process, including that of threads that have ended.
/// Linux only.
pub fn cpu_of(process: u32) -> Result<Duration> {
    cpu_in(&format!("/proc/{process}/stat"), OWN_TIMES)
}

/// Like [`cpu_of`], but includes the descendants of the main thread, and all that were reaped.
pub fn cpu_of_tree(process: u32) -> Result<Duration> {
    let children = read_to_string(format!("/proc/{process}/task/{process}/children"))
        .context("cannot list the children of a process")?;
    let running = children.split_whitespace().map(|child| cpu_of_tree(child.parse()?));
    running.chain([cpu_in(&format!("/proc/{process}/stat"), ALL_TIMES)]).sum()
}

fn cpu_in(path: &str, times: Range<usize>) -> Result<Duration> {
    let stat = read_to_string(path).context("CPU time can only be measured on Linux")?;
    // The process name is in parentheses and may contain any character.
    let fields: Vec<&str> =
        stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |i: usize| {
        fields
            .get(i)
            .and_then(|f| f.parse::<u64>().ok())
            .with_context(|| format!("cannot parse {path}"))
    };
    Ok(Duration::from_millis(
        times.map(ticks).sum::<Result<u64>>()? * 1000 / clock_ticks_per_second(),
    ))
}

/// Returns the user and system CPU time of the current thread.
pub fn cpu_of_thread() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the resident set size of this process, in bytes. Linux only.
pub fn resident() -> Result<u64> {
    resident_in("/proc/self/statm")
}

fn resident_in(path: &str) -> Result<u64> {
    let statm = read_to_string(path).context("memory can only be measured on Linux")?;
    let pages: u64 = statm
        .split(' ')
        .nth(1)
        .and_then(|f| f.parse().ok())
        .with_context(|| format!("cannot parse {path}"))?;
    Ok(pages * page_size() as u64)
}

/// Returns the peak resident set size of this process since [`reset_peak`], in bytes. Linux only.
pub fn peak() -> Result<u64> {
    let status =
        read_to_string("/proc/self/status").context("memory can only be measured on Linux")?;
    Ok(field(&status, "VmHWM:")? << 10)
}

/// Resets the value that [`peak`] returns. Linux only.
pub fn reset_peak() -> Result<()> {
    // proc(5): 5 resets the peak resident set size.
    Ok(std::fs::write("/proc/self/clear_refs", "5")?)
}

/// Returns how many more bytes this process can allocate. This is the lowest of the memory that is
/// available on the machine, in the cgroup that limits the process, and under its resource limits
/// (`ulimit -v` and `ulimit -d`). Linux only.
pub fn free() -> Result<u64> {
    let read = |path| read_to_string(path).context("memory can only be measured on Linux");
    let machine = field(&read("/proc/meminfo")?, "MemAvailable:")? << 10;
    let cgroup = MemoryLimit::detect().filter(|limit| limit.file.is_some());
    let cgroup = cgroup.map(|limit| {
        limit.bytes.saturating_sub(MemoryScope::detect().used().unwrap_or(0.0) as u64)
    });
    let status = read("/proc/self/status")?;
    let left = |resource, used| {
        Some(getrlimit(resource).current?.saturating_sub(field(&status, used).ok()? << 10))
    };
    Ok([cgroup, left(Resource::As, "VmSize:"), left(Resource::Data, "VmData:")]
        .into_iter()
        .flatten()
        .fold(machine, u64::min))
}

/// Returns the one-minute load average. Linux only.
pub fn load() -> Result<f64> {
    let loads = read_to_string("/proc/loadavg").context("load can only be measured on Linux")?;
    loads.split(' ').next().and_then(|load| load.parse().ok()).context("cannot parse /proc/loadavg")
}

/// Returns the machine's memory that is in use and cannot be reclaimed, in bytes. Linux only.
pub fn used() -> Result<f64> {
    let table = read_to_string("/proc/meminfo").context("memory can only be measured on Linux")?;
    let free = field(&table, "MemAvailable:")?;
    Ok((field(&table, "MemTotal:")?.saturating_sub(free) << 10) as f64)
}

/// Parses the number after `name` in a kernel table such as `/proc/meminfo`, ignoring a `kB`
/// suffix.
pub(crate) fn field(table: &str, name: &str) -> Result<u64> {
    let line = table.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.trim_end_matches("kB").trim().parse().ok())
        .with_context(|| format!("field {name} not found"))
}

/// Returns the number of open file descriptors in this process. Linux only.
pub fn open_files() -> Result<usize> {
    Ok(std::fs::read_dir("/proc/self/fd")
        .context("open files can only be counted on Linux")?
        .count())
}

/// The CPU time of each thread of a process, with nanosecond resolution. Linux only.
#[derive(Debug)]
pub struct ThreadTimes(BTreeMap<OsString, Duration>);

impl ThreadTimes {
    /// Reads the current times.
    pub fn of(process: u32) -> Result<ThreadTimes> {
        let threads = std::fs::read_dir(format!("/proc/{process}/task"))
            .context("CPU time can only be measured on Linux")?;
        let mut times = BTreeMap::new();
        for thread in threads {
            let thread = thread?;
            // The thread may have just ended.
            let Ok(stat) = read_to_string(thread.path().join("schedstat")) else { continue };
            let nanos = stat
                .split(' ')
                .next()
                .and_then(|f| f.parse().ok())
                .context("cannot parse schedstat")?;
            times.insert(thread.file_name(), Duration::from_nanos(nanos));
        }
        anyhow::ensure!(!times.is_empty(), "this kernel does not provide scheduler statistics");
        Ok(ThreadTimes(times))
    }

    /// Returns the CPU time that the threads which still exist have used since `earlier`.
    pub fn since(&self, earlier: &ThreadTimes) -> Duration {
        self.0
            .iter()
            .map(|(thread, time)| {
                time.saturating_sub(earlier.0.get(thread).copied().unwrap_or_default())
            })
            .sum()
    }
}

/// Returns the resident memory of a process and the anonymous (not file-backed) part of it, in MiB.
/// Linux only.
pub fn memory_mib(process: u32) -> Result<(f64, f64)> {
    let text = read_to_string(format!("/proc/{process}/smaps_rollup"))
        .context("memory can only be measured on Linux")?;
    let mib = |name| anyhow::Ok(field(&text, name)? as f64 / 1024.0);
    Ok((mib("Rss:")?, mib("Anonymous:")?))
}

/// Returns the proportional set size of a process, in MiB: a shared page is divided among its
/// users. Linux only.
pub fn proportional_mib(process: u32) -> Result<f64> {
    let text = read_to_string(format!("/proc/{process}/smaps_rollup"))
        .context("memory can only be measured on Linux")?;
    Ok(field(&text, "Pss:")? as f64 / 1024.0)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::process::{Command, Stdio};

    /// The sizes that the kernel reports in kB and in pages must agree, whatever the page size.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn resident_size_uses_the_system_page_size() {
        // Other tests allocate in this process between the two readings. A child that has echoed a
        // byte is idle.
        let mut cat =
            Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("cat");
        cat.stdin.as_mut().expect("a pipe").write_all(b"x").expect("a write");
        cat.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("an echo");

        let status = std::fs::read_to_string(format!("/proc/{}/status", cat.id())).expect("/proc");
        let kib = super::field(&status, "VmRSS:").expect("a number");
        let pages = super::resident_in(&format!("/proc/{}/statm", cat.id())).expect("/proc") >> 10;
        cat.wait().expect("cat exits when its input is closed");
        assert!(pages > kib / 2 && pages < kib * 2, "{pages} KiB in pages, {kib} KiB");
    }

    #[test]
    fn a_thread_that_ends_does_not_reduce_the_cpu_time() {
        use super::{Duration, OsString, ThreadTimes};
        let thread = |id: &str, seconds| (OsString::from(id), Duration::from_secs(seconds));
        let earlier = ThreadTimes([thread("1", 5), thread("2", 9)].into());
        assert_eq!(
            ThreadTimes([thread("1", 6), thread("3", 2)].into()).since(&earlier),
            Duration::from_secs(3)
        );
    }
}
