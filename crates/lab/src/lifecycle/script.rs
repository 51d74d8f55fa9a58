//! The course of a scenario: the cluster forms and ages, suffers an outage, returns in waves, and is repaired.
//!
//! What the factors leave open, such as the order of the stops and the length of the outage, is drawn from the seed.

use super::clients::Client;
use super::excuses::Excuse;
use super::hosts::Hosts;
use super::scenario::{Block, Return, Scenario, SeedList, Stop, Storage};
use super::truth::{Host, Process, Truth};
use super::writes::Write;
use crate::check::{Invariant, Violation};
use bruit_proto::{PeerId, Rng};
use bruit_sim::{Direction, Disk};
use std::collections::BTreeSet;
use std::time::Duration;

/// With the time for its writes, this makes the database more than a minute old, and so established.
const AGEING_TIME: Duration = Duration::from_secs(56);
/// How long the nodes may take to come to rest after a change. Failure detection at a node that is cut off is the slowest step.
const REST_TIMEOUT: Duration = Duration::from_secs(60);
/// The least time between two waves. It lets a node that listens for its cluster come to a decision.
const MIN_WAVE: Duration = Duration::from_secs(6);
/// A time in which a write reaches all disks, even if anti-entropy has to deliver it.
const REPLICATION_TIME: Duration = Duration::from_secs(3);
/// Clients probe after this fraction of the time since the last change, within [`PROBE_INTERVALS`], and after every event.
const PROBE_FRACTION: u32 = 16;
const PROBE_INTERVALS: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// The outcome of a step, which fails at the first violation.
pub(super) type Step = Result<(), Violation>;

/// One run of a scenario.
pub(super) struct Run<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) hosts: Hosts,
    pub(super) truth: Truth<'a>,
    pub(super) clients: Vec<Client>,
    pub(super) excuses: BTreeSet<Excuse>,
    pub(super) timeline: Option<Vec<(Duration, String)>>,
    pub(super) rng: Rng,
    /// Each founder's disk at the time of the backup, and what it holds.
    backups: Vec<(Disk, Host)>,
    last_change: Duration,
    last_port: u16,
}

impl<'a> Run<'a> {
    pub(super) fn new(scenario: &'a Scenario, seed: u64) -> Run<'a> {
        let mut rng = Rng::named(seed, PeerId(0), &scenario.to_string());
        Run {
            scenario,
            hosts: Hosts::new(scenario.hosts(), rng.bits()),
            truth: Truth::new(scenario),
            clients: vec![Client::default(); scenario.hosts() as usize],
            excuses: BTreeSet::new(),
            timeline: None,
            rng,
            backups: Vec::new(),
            last_change: Duration::ZERO,
            last_port: 8000,
        }
    }

    pub(super) fn with_timeline(self) -> Run<'a> {
        Run { timeline: Some(Vec::new()), ..self }
    }

    pub(super) fn now(&self) -> Duration {
        self.hosts.world.now()
    }

    pub(super) fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(timeline) = &mut self.timeline {
            timeline.push((self.hosts.world.now(), line()));
        }
    }

    pub(super) fn violation(&self, invariant: Invariant, node: u32, message: String) -> Violation {
        Violation { at: self.now(), invariant, node: Some(node), message }
    }

    /// Logs an action of the script or the operator, and updates the contacts.
    pub(super) fn record_change(&mut self, line: impl FnOnce() -> String) {
        self.log(line);
        self.last_change = self.now();
        self.truth.update_contacts(self.last_change);
    }

    pub(super) fn play(&mut self) -> Step {
        self.found_cluster()?;
        self.break_network()?;
        self.stop_founders()?;
        self.return_in_waves()?;
        self.repair_network()?;
        self.end_all_waits()?;
        self.ask_all_members()
    }

    fn choose_time(&mut self, milliseconds: &[u64]) -> Duration {
        Duration::from_millis(milliseconds[self.rng.below(milliseconds.len() as u32) as usize])
    }

    fn shuffled(&mut self, mut nodes: Vec<u32>) -> Vec<u32> {
        for last in (1..nodes.len()).rev() {
            nodes.swap(last, self.rng.below(last as u32 + 1) as usize);
        }
        nodes
    }

    fn found_cluster(&mut self) -> Step {
        for node in 0..self.scenario.size() {
            self.start(node, Storage::Wiped);
        }
        self.come_to_rest(Duration::ZERO)?;
        self.write_everywhere(&[Write::Original, Write::Obsolete])?;
        self.idle(AGEING_TIME / 2);
        for node in 0..self.scenario.size() {
            self.backups.push((self.hosts.world.disk(node).clone(), self.truth.host(node).clone()));
        }
        self.log(|| "the disks are backed up".into());
        self.write_everywhere(&[Write::Delete, Write::Recent])?;
        // The offset varies the phase of the nodes' periodic timers.
        let offset = Duration::from_millis(self.rng.below(2000).into());
        self.idle(AGEING_TIME / 2 + offset);
        Ok(())
    }

    fn write_everywhere(&mut self, writes: &[Write]) -> Step {
        let writer = self.rng.below(self.scenario.size());
        if !self.write(writer, writes) {
            return Err(self.violation(Invariant::N4, writer, "is ready, but refuses a write".into()));
        }
        // Until a write has spread, not finding it is no false answer.
        self.idle(REPLICATION_TIME);
        self.come_to_rest(Duration::ZERO)
    }

    fn break_network(&mut self) -> Step {
        if self.scenario.seeds == SeedList::Name {
            self.truth.dns_down_since = Some(self.now());
            self.record_change(|| "lookups of the seed name fail".into());
        }
        let Some(fault) = self.scenario.fault else { return Ok(()) };
        let direction = if self.rng.below(2) == 0 { Direction::Inbound } else { Direction::Both };
        match fault.block {
            Block::Udp => self.hosts.world.block_udp(fault.node, direction),
            Block::Tcp => self.hosts.world.block_tcp(fault.node),
            Block::All => self.hosts.world.partition(&[fault.node]),
        }
        self.truth.fault = Some(fault);
        for host in &mut self.truth.hosts {
            host.has_had_witness = false;
        }
        self.record_change(|| match fault.block {
            Block::Udp => format!("UDP is blocked at n{} ({direction:?})", fault.node),
            Block::Tcp => format!("TCP is blocked at n{}", fault.node),
            Block::All => format!("n{} is cut off", fault.node),
        });
        // Each side must learn the other's new port, or mark its catalog as stale.
        for node in 0..self.scenario.size() {
            self.truth.process_mut(node).port = self.next_port();
            self.hosts.register(node, self.last_port);
        }
        let unnoticed_or_detected = self.choose_time(&[0, 12_000]);
        self.wait(unnoticed_or_detected)
    }

    fn stop_founders(&mut self) -> Step {
        let gap = self.choose_time(&[0, 0, 3_000]);
        let stopping = (0..self.scenario.size()).filter(|node| self.scenario.founders[*node as usize].stop != Stop::Never);
        for node in self.shuffled(stopping.collect()) {
            self.write(node, &[Write::Last(node)]);
            match self.scenario.founders[node as usize].stop {
                Stop::Leave => self.begin_leave(node),
                stop => self.stop(node, stop),
            }
            self.wait(gap)?;
        }
        while self.truth.running().any(|node| self.truth.process(node).leaving_since.is_some()) {
            self.step()?;
        }
        let unnoticed_or_detected = self.choose_time(&[100, 2_000, 12_000]);
        self.wait(unnoticed_or_detected)
    }

    fn return_in_waves(&mut self) -> Step {
        let founders = &self.scenario.founders;
        let joiner_wave = if self.rng.below(2) == 0 { Return::First } else { Return::Second };
        for wave in [Return::First, Return::Second, Return::Third] {
            let is_due = |node: &u32| match founders.get(*node as usize) {
                Some(founder) => founder.restarts() && founder.returns == wave,
                None => wave == joiner_wave,
            };
            let nodes = self.shuffled((0..self.scenario.hosts()).filter(is_due).collect());
            if nodes.is_empty() && wave != Return::First {
                continue;
            }
            let gap = self.choose_time(&[0, 5, 300]);
            for node in nodes {
                self.start(node, founders.get(node as usize).map_or(Storage::Wiped, |founder| founder.storage));
                self.wait(gap)?;
            }
            self.come_to_rest(MIN_WAVE)?;
            if self.scenario.removes_lost && wave == Return::First {
                self.remove_lost()?;
            }
            if self.scenario.applies_remedy {
                self.end_all_waits()?;
            }
        }
        Ok(())
    }

    fn repair_network(&mut self) -> Step {
        if self.truth.fault.is_none() && self.truth.dns_down_since.is_none() {
            return Ok(());
        }
        let delay = self.choose_time(&[0, 1_000, 10_000]);
        self.wait(delay)?;
        self.hosts.world.heal();
        self.truth.fault = None;
        self.truth.dns_down_since = None;
        self.record_change(|| "the network and DNS work again".into());
        self.come_to_rest(MIN_WAVE)
    }

    fn next_port(&mut self) -> u16 {
        self.last_port += 1;
        self.last_port
    }

    fn start(&mut self, node: u32, storage: Storage) {
        match storage {
            Storage::Kept => {}
            Storage::Wiped | Storage::None => {
                self.hosts.world.wipe(node);
                *self.truth.host_mut(node) = Host::default();
            }
            Storage::OldCopy => (*self.hosts.world.disk(node), *self.truth.host_mut(node)) = self.backups[node as usize].clone(),
        }
        let process = Process {
            started: self.now(),
            storage,
            port: 0,
            bootstrap_expect: if self.scenario.expects_founders { self.scenario.size() } else { 0 },
            edited_seeds: None,
            resolved_seeds: Vec::new(),
            leaving_since: None,
            has_ended_handover: false,
            announced_at: None,
            ready_since: None,
            has_second_database: false,
            is_overridden: false,
        };
        self.spawn(node, process);
    }

    /// Starts a process with the disk that its host has now.
    pub(super) fn spawn(&mut self, node: u32, process: Process) {
        let process = Process { started: self.now(), port: self.next_port(), resolved_seeds: Vec::new(), ..process };
        let line = format!("n{node} starts with service port {} (disk: {:?})", process.port, process.storage);
        let host = self.truth.host_mut(node);
        host.process = Some(process);
        host.has_handed_over = false;
        host.has_had_witness = false;
        // The write just before a crash may not have reached the disk. The next probe finds it if it did.
        host.writes.retain(|write| !matches!(write, Write::Last(_)));
        self.clients[node as usize] = Client::default();
        self.hosts.start(node, &self.truth);
        self.record_change(|| line);
    }

    pub(super) fn stop(&mut self, node: u32, stop: Stop) {
        match stop {
            Stop::PowerCut => self.hosts.world.unplug(node),
            Stop::Leave => _ = self.hosts.world.stop(node),
            _ => self.hosts.world.kill(node),
        }
        self.truth.host_mut(node).process = None;
        self.record_change(|| format!("n{node} stops ({stop:?})"));
    }

    /// Advances time without clients.
    fn idle(&mut self, span: Duration) {
        let end = self.now() + span;
        while self.now() < end {
            self.hosts.look_up_seeds(&mut self.truth);
            self.hosts.world.run(Duration::from_secs(1).min(end - self.now()));
            self.hosts.world.take_events();
        }
    }

    /// Advances time to the next probe, and checks the answers.
    pub(super) fn step(&mut self) -> Step {
        self.hosts.look_up_seeds(&mut self.truth);
        let interval = ((self.now() - self.last_change) / PROBE_FRACTION).clamp(PROBE_INTERVALS.0, PROBE_INTERVALS.1);
        let mut has_run = false;
        self.hosts.world.run_until(interval, |_| std::mem::replace(&mut has_run, true));
        self.hosts.world.take_events();
        self.probe_all()?;
        self.finish_leaves()
    }

    fn wait(&mut self, span: Duration) -> Step {
        let end = self.now() + span;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Runs until `check` passes. Returns its last violation if it does not within [`REST_TIMEOUT`].
    pub(super) fn eventually(&mut self, check: impl Fn(&Self) -> Step) -> Step {
        let end = self.now() + REST_TIMEOUT;
        loop {
            self.step()?;
            match check(self) {
                Err(_) if self.now() < end => {}
                outcome => return outcome,
            }
        }
    }

    /// Runs for at least `span`, and until everything holds that must hold once the nodes have had time.
    pub(super) fn come_to_rest(&mut self, span: Duration) -> Step {
        self.wait(span)?;
        self.eventually(Self::check_at_rest)
    }
}
