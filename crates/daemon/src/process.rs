//! What a process costs.

use anyhow::{Context, Result};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::time::{ClockId, clock_gettime};
use std::fs::read_to_string;
use std::time::Duration;

/// Processor time of this process so far, user and system. Linux alone.
pub fn cpu() -> Result<Duration> {
    let stat = read_to_string("/proc/self/stat").context("processor time is measured on Linux alone")?;
    // The name of the process, in parentheses, may hold anything.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |i: usize| fields.get(i).and_then(|f| f.parse::<u64>().ok()).context("a field of /proc/self/stat");
    // Fields 14 and 15 of proc(5); the first two are before the parenthesis.
    Ok(Duration::from_millis((ticks(11)? + ticks(12)?) * 1000 / clock_ticks_per_second()))
}

/// Processor time of this thread so far, user and system.
pub fn cpu_of_thread() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Memory of this process, in bytes. Linux alone.
pub fn resident() -> Result<u64> {
    let statm = read_to_string("/proc/self/statm").context("memory is measured on Linux alone")?;
    let pages: u64 = statm.split(' ').nth(1).and_then(|f| f.parse().ok()).context("a field of /proc/self/statm")?;
    Ok(pages * page_size() as u64)
}

/// Memory of this process, in MiB. Linux alone.
pub fn resident_mib() -> Result<f64> {
    Ok(resident()? as f64 / f64::from(1 << 20))
}

/// The most memory that this process had since [`forget_peak`], in bytes. Linux alone.
pub fn peak() -> Result<u64> {
    let status = read_to_string("/proc/self/status").context("memory is measured on Linux alone")?;
    Ok(field(&status, "VmHWM:")? << 10)
}

/// From now on [`peak`] is of what comes. Linux alone.
pub fn forget_peak() -> Result<()> {
    // proc(5): 5 resets the peak resident set size.
    Ok(std::fs::write("/proc/self/clear_refs", "5")?)
}

/// Memory that a process may still take without ending others, in bytes: of the machine, and of the control group that this one
/// sees as its root, as in a container. Linux alone.
pub fn free() -> Result<u64> {
    let machine = field(&read_to_string("/proc/meminfo").context("memory is measured on Linux alone")?, "MemAvailable:")? << 10;
    let group = |name| read_to_string(format!("/sys/fs/cgroup/{name}")).ok()?.trim().parse::<u64>().ok();
    let left = group("memory.max").zip(group("memory.current")).map(|(most, taken)| most.saturating_sub(taken));
    Ok(machine.min(left.unwrap_or(u64::MAX)))
}

/// How many processes ran or waited to run, on average over the last minute. Linux alone.
pub fn load() -> Result<f64> {
    let loads = read_to_string("/proc/loadavg").context("load is measured on Linux alone")?;
    loads.split(' ').next().and_then(|load| load.parse().ok()).context("a field of /proc/loadavg")
}

/// Memory of this machine that is in use and cannot be taken without ending somebody, in bytes. Linux alone.
pub fn used() -> Result<f64> {
    let table = read_to_string("/proc/meminfo").context("memory is measured on Linux alone")?;
    let free = field(&table, "MemAvailable:")?;
    Ok((field(&table, "MemTotal:")?.saturating_sub(free) << 10) as f64)
}

/// A figure in kB of one of the kernel's tables.
pub(crate) fn field(table: &str, name: &str) -> Result<u64> {
    let line = table.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.trim_end_matches("kB").trim().parse().ok()).with_context(|| format!("no {name}"))
}

/// Files that this process has open. Linux alone.
pub fn open_files() -> Result<usize> {
    Ok(std::fs::read_dir("/proc/self/fd").context("files are counted on Linux alone")?.count())
}

/// Time that a process has had a processor, all its threads together, to the nanosecond.
pub fn on_cpu(process: u32) -> Result<Duration> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).context("processor time is measured on Linux alone")?;
    let mut all = Duration::ZERO;
    for thread in threads {
        let stat =
            read_to_string(thread?.path().join("schedstat")).context("this kernel keeps no statistics of its scheduler")?;
        let nanos = stat.split(' ').next().and_then(|f| f.parse().ok()).context("a field of schedstat")?;
        all += Duration::from_nanos(nanos);
    }
    Ok(all)
}

/// Memory of a process, in MiB: resident, and of that anonymous, which is its own and not pages of files.
pub fn memory_mib(process: u32) -> Result<(f64, f64)> {
    let text = read_to_string(format!("/proc/{process}/smaps_rollup")).context("memory is measured on Linux alone")?;
    let mib = |name| anyhow::Ok(field(&text, name)? as f64 / 1024.0);
    Ok((mib("Rss:")?, mib("Anonymous:")?))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    /// The kernel says the same in kB and in pages, whatever a page is.
    #[test]
    fn memory_is_counted_in_pages_of_this_machine() {
        let status = std::fs::read_to_string("/proc/self/status").expect("/proc");
        let kib = super::field(&status, "VmRSS:").expect("a figure");
        let pages = super::resident().expect("/proc") >> 10;
        assert!(pages > kib / 2 && pages < kib * 2, "{pages} KiB in pages, {kib} KiB");
    }
}
