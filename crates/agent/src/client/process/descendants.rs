//! Finds the processes of a run that have left its process group, as `timeout` and `setsid` do.
//!
//! A process belongs to a run if it is in the group, if its parent belongs to the run, or if it has
//! inherited the run's mark. Without Linux's `/proc`, only the group is known.

use rustix::process::{
    Pid, Signal, getpid, kill_process, kill_process_group, test_kill_process_group,
};
use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};

/// The environment variable that holds the mark. Names that start with `BRUIT_` are settings.
pub(super) const MARK: &str = "_BRUIT_RUN";

/// Returns a mark that no concurrent run has.
pub(super) fn new_mark() -> String {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    // A process in a container may have the same id as this one.
    let process = getrandom::u64().unwrap_or_else(|_| std::process::id().into());
    format!("{process:x}.{}", RUNS.fetch_add(1, Ordering::Relaxed))
}

struct Process {
    id: i32,
    parent: i32,
    group: i32,
    /// The start time, which tells processes with the same id apart.
    started: u64,
    is_zombie: bool,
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
            started: fields.get(19)?.parse().ok()?,
            is_zombie: fields[0] == "Z",
        })
    }

    /// Returns the running processes that are no older than this one.
    fn candidates() -> Option<Vec<Process>> {
        // The ids in the `/proc` of another namespace mean other processes.
        let own = Process::read("self").filter(|own| own.id == getpid().as_raw_nonzero().get())?;
        let names = fs::read_dir("/proc")
            .ok()?
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let all = names
            .filter(|name| name.parse::<u32>().is_ok())
            .filter_map(|name| Process::read(&name));
        Some(all.filter(|process| process.started >= own.started && !process.is_zombie).collect())
    }

    fn has_variable(&self, variable: &str) -> bool {
        let all = fs::read(format!("/proc/{}/environ", self.id)).unwrap_or_default();
        all.split(|byte| *byte == 0).any(|one| one == variable.as_bytes())
    }
}

/// The processes of one run.
pub(super) struct Descendants {
    group: Pid,
    variable: String,
    /// The ids and start times of those found so far, which may since have lost their parents.
    known: BTreeSet<(i32, u64)>,
}

impl Descendants {
    pub(super) fn new(group: Pid, mark: &str) -> Descendants {
        Descendants { group, variable: format!("{MARK}={mark}"), known: BTreeSet::new() }
    }

    /// Sends a signal to each process, once.
    pub(super) fn signal(&mut self, signal: Signal) {
        let found = self.find().unwrap_or_default();
        _ = kill_process_group(self.group, signal);
        let others =
            found.iter().filter(|process| process.group != self.group.as_raw_nonzero().get());
        for id in others.filter_map(|process| Pid::from_raw(process.id)) {
            _ = kill_process(id, signal);
        }
    }

    pub(super) fn are_running(&mut self) -> bool {
        self.find()
            .map_or_else(|| test_kill_process_group(self.group).is_ok(), |found| !found.is_empty())
    }

    fn find(&mut self) -> Option<Vec<Process>> {
        let (mut found, mut rest): (Vec<_>, Vec<_>) =
            Process::candidates()?.into_iter().partition(|process| {
                process.group == self.group.as_raw_nonzero().get()
                    || self.known.contains(&(process.id, process.started))
                    || process.has_variable(&self.variable)
            });
        let mut visited = 0;
        while let Some(parent) = found.get(visited).map(|process| process.id) {
            found.extend(rest.extract_if(.., |process| process.parent == parent));
            visited += 1;
        }
        self.known = found.iter().map(|process| (process.id, process.started)).collect();
        Some(found)
    }
}
