//! What scenarios and fleets share: starting and stopping processes, and advancing time while the
//! clients check each answer.

use super::clients::Client;
use super::excuses::Excuse;
use super::hosts::Hosts;
use super::purges::Purges;
use super::scenario::Stop;
use super::truth::{Dns, Host, Origin, Process, Setup, Truth};
use super::writes::Write;
use crate::check::timing::{Misses, Wait};
use crate::check::{Invariant, Violation};
use bruit_proto::Rng;
use bruit_sim::Disk;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

/// With the time for its writes, this makes the database more than a minute old, and so
/// established.
const AGEING_TIME: Duration = Duration::from_secs(56);
/// How long the nodes may take to come to rest after a change. Failure detection at a node that is
/// cut off is the slowest step.
const REST_TIMEOUT: Duration = Duration::from_secs(60);
/// A time in which a write reaches all disks, even if anti-entropy has to deliver it.
const REPLICATION_TIME: Duration = Duration::from_secs(3);
/// Clients probe after this fraction of the time since the last change, within [`PROBE_INTERVALS`],
/// and after every event.
const PROBE_FRACTION: u32 = 16;
const PROBE_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(1), Duration::from_millis(100));
/// The cost of a probe grows with the square of the nodes. Each node beyond this number delays it
/// by [`PROBE_DELAY`].
const CLOSELY_PROBED: usize = 4;
const PROBE_DELAY: Duration = Duration::from_millis(8);

/// The outcome of a step, which fails at a safety failure.
pub(super) type Step = Result<(), Violation>;

/// A copy of a disk, and what it holds.
#[derive(Clone, Default)]
pub(super) struct Backup {
    pub(super) disk: Disk,
    pub(super) host: Host,
}

/// The choices in a cluster's first minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Founding {
    /// The nodes that write before and after the backup.
    writers: [u32; 2],
    /// Varies the phase of the nodes' periodic timers.
    offset_ms: u32,
}

impl Founding {
    pub(super) fn draw(rng: &mut Rng, founders: u32) -> Founding {
        Founding { writers: [rng.below(founders), rng.below(founders)], offset_ms: rng.below(2000) }
    }
}

/// One run of a scenario or a fleet.
pub(super) struct Run {
    pub(super) hosts: Hosts,
    pub(super) truth: Truth,
    pub(super) purges: Purges,
    pub(super) clients: Vec<Client>,
    pub(super) excuses: RefCell<BTreeSet<Excuse>>,
    pub(super) misses: Misses,
    pub(super) timeline: Option<Vec<(Duration, String)>>,
    pub(super) rng: Rng,
    last_change: Duration,
    last_port: u16,
}

impl Run {
    pub(super) fn new(setup: Setup, seed: u64, rng: Rng) -> Run {
        let mut hosts = Hosts::new(setup.addresses, seed);
        setup.agents.transports.apply(&mut hosts.cluster);
        Run {
            hosts,
            truth: Truth::new(setup),
            purges: Purges::default(),
            clients: Vec::new(),
            excuses: RefCell::default(),
            misses: Misses::default(),
            timeline: None,
            rng,
            last_change: Duration::ZERO,
            last_port: 8000,
        }
    }

    pub(super) fn with_timeline(self) -> Run {
        Run { timeline: Some(Vec::new()), ..self }
    }

    pub(super) fn now(&self) -> Duration {
        self.hosts.cluster.now()
    }

    pub(super) fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(timeline) = &mut self.timeline {
            timeline.push((self.hosts.cluster.now(), line()));
        }
    }

    pub(super) fn violation(&self, invariant: Invariant, node: u32, message: String) -> Violation {
        Violation { at: self.now(), invariant, node: Some(node), message, overrun: None }
    }

    /// Returns `applies`, and counts the excuse if it does. Call this only where a check would
    /// otherwise fail.
    pub(super) fn allows(&self, excuse: Excuse, applies: bool) -> bool {
        if applies {
            self.excuses.borrow_mut().insert(excuse);
        }
        applies
    }

    /// Logs an action of the script or the operator, and updates the contacts.
    pub(super) fn record_change(&mut self, line: impl FnOnce() -> String) {
        self.log(line);
        self.last_change = self.now();
        self.truth.update_contacts(self.last_change);
    }

    pub(super) fn choose<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.rng.below(values.len() as u32) as usize]
    }

    pub(super) fn choose_time(&mut self, milliseconds: &[u64]) -> Duration {
        Duration::from_millis(self.choose(milliseconds))
    }

    pub(super) fn shuffled(&mut self, mut nodes: Vec<u32>) -> Vec<u32> {
        for last in (1..nodes.len()).rev() {
            nodes.swap(last, self.rng.below(last as u32 + 1) as usize);
        }
        nodes
    }

    /// Lets the running nodes form a cluster, write keys and age. Returns a backup of each from
    /// before the last writes.
    pub(super) fn establish_cluster(
        &mut self,
        founding: Founding,
    ) -> Result<Vec<Backup>, Violation> {
        let founders: Vec<u32> = self.truth.running().collect();
        self.come_to_rest(Duration::ZERO)?;
        self.write_everywhere(founding.writers[0], &[Write::Original, Write::Obsolete])?;
        self.idle(AGEING_TIME / 2);
        let last_writes = [Write::Delete, Write::Recent];
        let mut backups: Vec<Backup> = founders.iter().map(|node| self.back_up(*node)).collect();
        for backup in &mut backups {
            backup.host.missed_writes = last_writes.to_vec();
        }
        self.log(|| "the disks are backed up".into());
        self.write_everywhere(founding.writers[1], &last_writes)?;
        self.idle(AGEING_TIME / 2 + Duration::from_millis(founding.offset_ms.into()));
        Ok(backups)
    }

    fn write_everywhere(&mut self, writer: u32, writes: &[Write]) -> Step {
        if !self.write(writer, writes) {
            return Err(self.violation(
                Invariant::N4,
                writer,
                "is ready, but refuses a write".into(),
            ));
        }
        // Until a write has spread, not finding it is no false answer.
        self.idle(REPLICATION_TIME);
        self.come_to_rest(Duration::ZERO)
    }

    /// Separates these addresses from all others.
    pub(super) fn partition(&mut self, addresses: Vec<u32>) {
        self.hosts.cluster.partition(&addresses);
        self.truth.partition = addresses;
    }

    /// Ends all faults of the network and of DNS.
    pub(super) fn repair(&mut self) {
        self.hosts.cluster.heal();
        self.truth.setup.agents.transports.apply(&mut self.hosts.cluster);
        self.hosts.cluster.set_site_link(&[], None);
        self.truth.fault = None;
        self.truth.partition.clear();
        self.truth.dns = Dns::Current;
        self.record_change(|| "the network and DNS work again".into());
    }

    fn next_port(&mut self) -> u16 {
        self.last_port += 1;
        self.last_port
    }

    /// Moves the services of a node to a new port.
    pub(super) fn change_port(&mut self, node: u32) {
        self.truth.process_mut(node).port = self.next_port();
        self.hosts.register(node, self.last_port);
    }

    /// Adds a node with a new name, without starting it.
    pub(super) fn add_node(&mut self, address: u32) -> u32 {
        self.truth.hosts.push(Host::default());
        self.clients.push(Client::default());
        self.hosts.add(address)
    }

    /// Copies the disk of a node, which may lack the latest writes in its memory.
    pub(super) fn back_up(&mut self, node: u32) -> Backup {
        let mut host = Host { process: None, ..self.truth.host(node).clone() };
        let stored = self.hosts.stored_replica(node);
        host.writes.retain(|write| {
            // A disk with a complete copy has the first writes, unless it is an earlier backup that
            // has not stored them yet. `docs/reference/guarantees.md`: "A complete replica can be
            // stale". K7 applies from when a node "has stored its delete".
            let is_first = !matches!(
                write,
                Write::Numbered(_) | Write::Large(_) | Write::Record { .. } | Write::Imported(_)
            );
            (is_first && stored.state().is_readable() && !host.missed_writes.contains(write))
                || host.stored_writes.contains(write)
                || self.hosts.is_applied(*write, stored.table())
        });
        Backup { disk: self.hosts.disk(node).clone(), host }
    }

    /// Notes the writes that have reached a restored disk, which no crash may then take from it.
    pub(super) fn update_missed_writes(&mut self, node: u32) {
        let host = self.truth.host_mut(node);
        if host.missed_writes.iter().any(|write| host.writes.contains(write)) {
            let stored = self.hosts.stored_replica(node);
            host.missed_writes.retain(|write| !self.hosts.is_applied(*write, stored.table()));
        }
    }

    /// Replaces the disk of a node that does not run.
    pub(super) fn restore(&mut self, node: u32, backup: Backup) {
        *self.hosts.disk(node) = backup.disk;
        *self.truth.host_mut(node) = backup.host;
    }

    /// Returns a process with the common settings.
    pub(super) fn new_process(&self, origin: Origin) -> Process {
        Process {
            origin,
            bootstrap_expect: self.truth.setup.bootstrap_expect,
            ..Process::default()
        }
    }

    /// Starts a process with the disk that its host has now.
    pub(super) fn spawn(&mut self, node: u32, process: Process) {
        let address = self.hosts.address(node);
        let process = Process {
            started: self.now(),
            address,
            port: self.next_port(),
            resolved_seeds: Vec::new(),
            ..process
        };
        let line = format!(
            "n{node} starts at address {address} with service port {} (disk: {:?})",
            process.port, process.origin
        );
        let host = self.truth.host_mut(node);
        host.process = Some(process);
        host.has_handed_over = false;
        host.has_had_witness = false;
        // The write just before a crash may not have reached the disk. The next probe finds it if
        // it did.
        host.writes.retain(|write| !matches!(write, Write::Last(_)));
        self.clients[node as usize] = Client::default();
        self.hosts.start(node, &self.truth);
        self.record_change(|| line);
    }

    pub(super) fn stop(&mut self, node: u32, stop: Stop) {
        let address = self.hosts.address(node);
        match stop {
            Stop::PowerCut => self.hosts.cluster.unplug(address),
            Stop::Leave => _ = self.hosts.cluster.stop(address),
            _ => self.hosts.cluster.kill(address),
        }
        self.truth.host_mut(node).process = None;
        self.record_change(|| format!("n{node} stops ({stop:?})"));
    }

    /// Advances time without clients.
    pub(super) fn idle(&mut self, span: Duration) {
        let end = self.now() + span;
        while self.now() < end {
            self.hosts.look_up_seeds(&mut self.truth);
            let span = Duration::from_secs(1).min(end - self.now());
            self.hosts.cluster.run(span);
            self.hosts.cluster.take_events();
        }
    }

    /// Advances time to the next probe, and checks the answers.
    pub(super) fn step(&mut self) -> Step {
        self.hosts.look_up_seeds(&mut self.truth);
        let interval = ((self.now() - self.last_change) / PROBE_FRACTION)
            .clamp(PROBE_INTERVALS.0, PROBE_INTERVALS.1);
        let further_nodes = self.truth.running().skip(CLOSELY_PROBED).count() as u32;
        self.hosts.cluster.run(PROBE_DELAY * further_nodes);
        let mut has_run = false;
        self.hosts.cluster.run_until(interval, |_| std::mem::replace(&mut has_run, true));
        self.hosts.cluster.take_events();
        self.probe_all()?;
        self.hosts.cluster.check_one_node();
        self.finish_leaves()
    }

    pub(super) fn wait(&mut self, span: Duration) -> Step {
        let end = self.now() + span;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Runs until `check` passes. Taking more than [`REST_TIMEOUT`] is a timing miss.
    pub(super) fn eventually(&mut self, check: impl Fn(&Self) -> Step) -> Step {
        self.within(self.truth.setup.paced(REST_TIMEOUT), check)
    }

    /// Runs until `check` passes. Taking more than `bound` is a timing miss, and never passing is a
    /// safety failure.
    pub(super) fn within(&mut self, bound: Duration, check: impl Fn(&Self) -> Step) -> Step {
        let since = self.now();
        loop {
            self.step()?;
            let Err(violation) = check(self) else { return Ok(()) };
            if self.now() >= since + bound {
                self.misses.record_wait(violation, Wait { since, bound })?;
            }
        }
    }

    /// Runs for at least `span`, and until everything holds that must hold once the nodes have had
    /// time.
    pub(super) fn come_to_rest(&mut self, span: Duration) -> Step {
        self.wait(span)?;
        self.eventually(Self::check_at_rest)
    }
}
