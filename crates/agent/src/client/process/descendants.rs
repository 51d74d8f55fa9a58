//! Signals the processes of a run, including those that have left its process group, as `timeout`
//! and `setsid` do. Without Linux's `/proc`, only the group is known.

use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};
use std::fs;

struct Process {
    id: i32,
    parent: i32,
    group: i32,
}

impl Process {
    fn read(name: &str) -> Option<Process> {
        let stat = fs::read(format!("/proc/{name}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The program's name, in parentheses, may contain anything.
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        Some(Process {
            id: stat.split(' ').next()?.parse().ok()?,
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
        })
    }
}

/// Makes this process the parent of every descendant that loses its own, so that none can leave the
/// tree.
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_child_subreaper(Some(getpid()));
}

/// Sends each signal once to the members of `group` and to the other descendants of this process.
pub(super) fn signal(group: Pid, signals: &[Signal]) {
    let mut others = find().unwrap_or_default();
    others.retain(|process| process.group != group.as_raw_nonzero().get());
    for signal in signals {
        _ = kill_process_group(group, *signal);
        for id in others.iter().filter_map(|process| Pid::from_raw(process.id)) {
            _ = kill_process(id, *signal);
        }
    }
}

fn find() -> Option<Vec<Process>> {
    // The ids in the `/proc` of another namespace mean other processes.
    let own = Process::read("self").filter(|own| own.id == getpid().as_raw_nonzero().get())?;
    let mut rest: Vec<Process> = fs::read_dir("/proc")
        .ok()?
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| name.parse::<u32>().is_ok())
        .filter_map(|name| Process::read(&name))
        .collect();
    let mut found = vec![own];
    let mut visited = 0;
    while let Some(parent) = found.get(visited).map(|process| process.id) {
        found.extend(rest.extract_if(.., |process| process.parent == parent));
        visited += 1;
    }
    Some(found.split_off(1))
}
