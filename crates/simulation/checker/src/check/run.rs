//! Executes the script of one case and records what happens. The submodules check the invariants
//! against that record.

mod bounds;
mod clients;
mod copies;
mod invariants;
mod joins;
mod overlay;
mod progress;
mod purges;
mod queries;
mod restarts;
mod ring;
mod senders;
mod services;

use super::deadlines::{ExpectedChange, PendingChanges};
use super::events::{DeliveryOrder, EventLog, Process};
use super::excuses::Excuses;
use super::history::AcknowledgedEntries;
use super::marks;
use super::members::{SelfReports, View};
use super::sums::{self, QueryResults};
use super::timing::Misses;
use super::verdict::Verdict;
use super::violation::{Invariant, Violation};
use crate::case::{Act, Case, EVENT_WINDOW};
use crate::hosts::zone_tag;
use bruit_cluster::{Cluster, id, name};
use bruit_proto::{PeerId, Rng, Tags};
use bruit_sim::{Disk, Links, Traffic};
use bruit_stacks::history::Operation;
use bruit_stacks::parts::AggregatePart;
use bruit_stacks::{CoreConfig, Membership, Stack};
use bruit_swim as swim;
use clients::KvClients;
use ring::Rings;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which node events are collected.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The collection interval while a write awaits its acknowledgement. It is short because the
/// acknowledgement is checked against disks that continue to be written.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The checker's record of the process on a host.
#[derive(Clone, Debug)]
struct ProcessState {
    id: PeerId,
    since: Duration,
    member_since: Option<Duration>,
    leaving: bool,
    /// When its seeds were last looked up. A process with a duplicate name has no seeds.
    looked_up_at: Option<Duration>,
}

/// A case in progress: the simulated cluster and the state of all invariant checks.
pub(crate) struct Run<'a> {
    case: &'a Case,
    pub(crate) cluster: Cluster,
    /// For each host, the number of the host whose name its next process uses.
    names: Rc<RefCell<Vec<u32>>>,
    processes: Vec<Option<ProcessState>>,
    views: Vec<View>,
    /// For each host, the members that its process has reported as up.
    reported_up: Vec<BTreeSet<PeerId>>,
    self_reports: SelfReports,
    event_log: EventLog,
    delivery_order: DeliveryOrder,
    disks: Vec<restarts::DiskRecord>,
    /// The active event streams: the time of the next event, the end time, and the action that
    /// started the stream.
    streams: Vec<(Duration, Duration, Act)>,
    acknowledged_entries: AcknowledgedEntries,
    sums: QueryResults,
    clients: KvClients,
    purges: purges::Purges,
    backups: BTreeMap<u32, Disk>,
    rings: Option<Rings>,
    queries: queries::Queries,
    services: services::Services,
    progress: progress::Progress,
    /// Whether a standing query was registered in the fault-free phase.
    has_standing_query: bool,
    next_action: usize,
    rng: Rng,
    is_fault_free: bool,
    left: Vec<PeerId>,
    /// For each node id, the last time that a process with that id received `NameTaken`.
    name_taken_at: BTreeMap<PeerId, Duration>,
    /// Duplicate names introduced in the fault-free phase against a process that was in every view:
    /// the new and the original host.
    duplicate_names: Vec<(u32, u32)>,
    pending_changes: PendingChanges,
    pub(crate) misses: Misses,
    /// The last time at which something was overdue.
    overdue_at: Option<Duration>,
    /// Whether a live node has not been alive in all views since the deadline of M9.
    is_recovery_late: bool,
    excuses: Excuses,
    marks: BTreeSet<&'static str>,
    tombstone: Duration,
    last_traffic: Vec<Traffic>,
    /// The start and end of the latest CPU slowdown of each host.
    slow: Vec<(Duration, Duration)>,
    /// The start and end of the latest partition, wrong MTU or broken path.
    partition_interval: (Duration, Duration),
    peak_packet_rate: u64,
    converged_after: Option<Duration>,
    pub(crate) log: Option<Vec<(Duration, String)>>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(case: &'a Case) -> Self {
        let names = Rc::new(RefCell::new((0..case.nodes).collect::<Vec<u32>>()));
        let sums = QueryResults::default();
        let clients = KvClients::new(case.nodes);
        let sender = sums.sender();
        let kv_sender = clients.sender();
        let has_kv = case.kv;
        let membership = if case.partial { Membership::Partial } else { Membership::Full };
        let host_names = names.clone();
        let carry = case.carry;
        let ring = case.ring;
        let zones = case.zones;
        let transports = case.transports;
        let has_state = restarts::has_state(case);
        let has_services = services::has_services(case);
        let queries = queries::Queries::new();
        let handler = queries.handlers();
        let mut config = CoreConfig::default();
        let tombstone = case.tombstone().unwrap_or(config.swim.tombstone);
        config.swim = Arc::new(swim::Config { tombstone, ..(*config.swim).clone() });
        config.events.window = EVENT_WINDOW;
        let agent = move |mut process: bruit_cluster::Process| {
            let host = process.host;
            let name_of = host_names.borrow()[host as usize];
            process.name = name(name_of);
            process.tags = transports.of(host).announce(&Tags::from_iter(zone_tag(host, zones)));
            process.config = CoreConfig { spread: carry.for_host(host), ..config.clone() };
            process.membership = membership;
            // The script decides what the history records.
            process.lifecycle.records_join = false;
            let sender = sender.clone();
            let kv_sender = kv_sender.clone();
            // The receiver may already be dropped when a node emits its last event.
            let listener = Box::new(move |event| _ = sender.send((host, event)));
            let gauge = process.gauge(sums::GAUGE, sums::gauge_value(id(name_of)));
            process.agent(|parts| {
                parts.ring = ring.map(ring::part);
                parts.aggregate = Some(AggregatePart { listener, ..gauge });
                parts.queries = Some(handler(host));
                parts.state.take_if(|_| !has_state);
                parts.services.take_if(|_| !has_services);
                match &mut parts.kv {
                    Some(kv) if has_kv => {
                        kv.watcher = Box::new(move |event| _ = kv_sender.send((host, event)))
                    }
                    _ => parts.kv = None,
                }
            })
        };
        let hosts = Cluster::builder(case.nodes).seed(case.seed).links(case.links.clone());
        let mut cluster = hosts.encrypted(case.sealed).nodes(agent).build();
        cluster.set_segments(case.segments);
        transports.apply(&mut cluster);
        let n = case.nodes as usize;
        Run {
            case,
            cluster,
            names,
            processes: vec![None; n],
            views: (0..n).map(|_| View::default()).collect(),
            reported_up: vec![BTreeSet::new(); n],
            self_reports: SelfReports::default(),
            event_log: EventLog::default(),
            delivery_order: DeliveryOrder::default(),
            disks: vec![restarts::DiskRecord::default(); n],
            streams: Vec::new(),
            acknowledged_entries: AcknowledgedEntries::default(),
            sums,
            clients,
            purges: purges::Purges::new(case),
            backups: BTreeMap::new(),
            rings: case.ring.map(Rings::new),
            queries,
            services: services::Services::default(),
            progress: progress::Progress::default(),
            has_standing_query: false,
            next_action: 0,
            rng: Rng::seeded(case.seed),
            is_fault_free: false,
            left: Vec::new(),
            name_taken_at: BTreeMap::new(),
            duplicate_names: Vec::new(),
            pending_changes: PendingChanges::default(),
            misses: Misses::default(),
            overdue_at: None,
            is_recovery_late: false,
            excuses: Excuses::default(),
            marks: BTreeSet::new(),
            tombstone,
            last_traffic: vec![Traffic::default(); n],
            slow: vec![(Duration::ZERO, Duration::ZERO); n],
            partition_interval: (Duration::ZERO, Duration::ZERO),
            peak_packet_rate: 0,
            converged_after: None,
            log: None,
        }
    }

    /// Runs the case until its end or a safety failure.
    pub(crate) fn run_to_end(mut self) -> Verdict {
        let failure = loop {
            match self.step() {
                Ok(true) => {}
                Ok(false) => break self.check_final().err(),
                Err(violation) => break Some(violation),
            }
        };
        for i in 0..self.cluster.len() {
            self.collect_marks(i);
        }
        let (violation, other_misses) = self.misses.conclude(failure);
        let excuses = [
            &self.excuses,
            &self.event_log.excuses,
            &self.self_reports.excuses,
            &self.clients.model.excuses,
        ];
        Verdict {
            violation,
            other_misses,
            excused: excuses.into_iter().flat_map(Excuses::take).collect(),
            converged_after: self.converged_after,
            trace: self.cluster.trace(),
            passed: self.cluster.now(),
            traffic: self.cluster.total_traffic(),
            peak_packet_rate: self.peak_packet_rate,
            marks: self.marks,
        }
    }

    /// Runs the next time slice. Returns `false` if the case has already ended.
    pub(crate) fn step(&mut self) -> Result<bool, Violation> {
        let now = self.cluster.now();
        if now >= self.case.end() && !self.needs_overtime() {
            return Ok(false);
        }
        if !self.is_fault_free && now >= self.case.calm() {
            self.end_faults();
        }
        while let Some(entry) =
            self.case.script.get(self.next_action).filter(|e| Duration::from_millis(e.at_ms) <= now)
        {
            self.next_action += 1;
            self.act(&entry.act)?;
        }
        self.send_stream_events(now)?;
        let next_event = self.streams.iter().map(|stream| stream.0).min();
        let next_act =
            self.case.script.get(self.next_action).map(|e| Duration::from_millis(e.at_ms));
        let ack_poll =
            self.clients.model.has_recent_pending_write(now).then_some(now + ACK_POLL_INTERVAL);
        let boundaries = [
            next_act,
            next_event,
            ack_poll,
            (!self.is_fault_free).then_some(self.case.calm()),
            Some(now + POLL_INTERVAL),
            (now < self.case.end()).then_some(self.case.end()),
        ];
        let until = boundaries
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(now)
            .max(now + Duration::from_micros(1));
        self.look_up_seeds();
        self.cluster.run(until - now);
        self.check_purges()?;
        self.collect_events()?;
        self.track_joins()?;
        self.track_syncs();
        self.check_queries(now)?;
        self.run_periodic_checks(now)?;
        self.cluster.check_one_node();
        Ok(true)
    }

    fn end_faults(&mut self) {
        self.is_fault_free = true;
        self.progress.end_faults();
        self.heal();
        self.cluster.set_bottleneck(None);
        self.cluster.set_site_link(&[], None);
        self.cluster.set_links(Links { floor_us: self.case.links.floor_us, ..Links::default() });
        for i in 0..self.cluster.len() {
            self.cluster.resume(i);
            self.cluster.disk(i).set_full(false);
        }
        self.log_line(None, || "fault-free phase begins".into());
    }

    fn heal(&mut self) {
        self.cluster.heal();
        self.case.transports.apply(&mut self.cluster);
        self.partition_interval.1 = self.partition_interval.1.min(self.cluster.now());
    }

    fn act(&mut self, act: &Act) -> Result<(), Violation> {
        self.log_line(None, || format!("{act:?}"));
        self.progress.record(self.cluster.now(), act);
        match act {
            Act::Start { node, wipe, moved } => self.start(*node, *node, *wipe, *moved),
            Act::Claim { node, of } => {
                if !self.cluster.is_up(*node) && self.is_fault_free && self.is_in_all_views(*of) {
                    self.duplicate_names.push((*node, *of));
                }
                self.start(*node, *of, true, false);
            }
            Act::Kill { node, unplug } if self.cluster.is_up(*node) => {
                self.end_process(*node);
                if *unplug {
                    self.on_power_cut(*node);
                    self.cluster.unplug(*node);
                } else {
                    self.cluster.kill(*node);
                }
            }
            Act::Leave { node } => self.leave(*node),
            Act::Pause { node, ms } if self.cluster.is_up(*node) => {
                self.cluster.pause(*node, Duration::from_millis(*ms))
            }
            Act::Slow { node, service_us, queue, ms } => {
                let now = self.cluster.now();
                let span = Duration::from_millis(*ms);
                let service = Duration::from_micros(*service_us);
                extend_interval(&mut self.slow[*node as usize], now, now + span);
                self.self_reports.record_delay(service * *queue);
                self.cluster.slow(*node, service, *queue, span);
            }
            Act::Clog { node, ms } => self.cluster.clog(*node, Duration::from_millis(*ms)),
            Act::Cut { side } => {
                extend_interval(&mut self.partition_interval, self.cluster.now(), Duration::MAX);
                self.cluster.partition(side);
            }
            Act::OneWay { from, to } => {
                extend_interval(&mut self.partition_interval, self.cluster.now(), Duration::MAX);
                for from in from {
                    for to in to.iter().filter(|to| *to != from) {
                        self.cluster.cut(*from, *to);
                    }
                }
            }
            Act::Mtu { node, bytes } => {
                extend_interval(&mut self.partition_interval, self.cluster.now(), Duration::MAX);
                self.cluster.set_path_mtu(*node, *bytes);
            }
            Act::BreakPaths { node, peers, drops } => {
                extend_interval(&mut self.partition_interval, self.cluster.now(), Duration::MAX);
                self.cluster.break_paths(*node, peers, (*drops).into());
            }
            Act::Heal => self.heal(),
            Act::Bottleneck { link } => self.cluster.set_bottleneck(*link),
            Act::SiteLink { site, link } => self.cluster.set_site_link(site, *link),
            Act::Links { links } => self.cluster.set_links(links.clone()),
            Act::Clock { node, ppm, jump_ms } => {
                self.cluster.drift(*node, *ppm);
                self.cluster.step(*node, *jump_ms);
                self.clients.clock_set(*node);
            }
            // Half of the events request delivery reports, which D4 checks.
            Act::Event { node, bytes } => self.event(*node, *bytes, bytes.is_multiple_of(2))?,
            Act::Stream { ms, .. } => {
                let now = self.cluster.now();
                self.streams.push((now, now + Duration::from_millis(*ms), act.clone()));
            }
            // A node rejects the command if it has only just started or if its disk lags far
            // behind.
            Act::Ask { node } if self.can_act(*node) => {
                let action = Operation::ForceLeave;
                let _ = self.cluster.command(*node, |stack, cx| {
                    stack.append(cx, action, "somebody", "an operator")
                });
            }
            Act::Sum { node, keep: false } if self.can_act(*node) => {
                // The node rejects the query if too many are in flight.
                let _ = self.cluster.command(*node, |stack, cx| {
                    stack.in_aggregate(cx, |aggregate, cx| {
                        aggregate.query(cx, sums::query(), sums::QUERY_TIMEOUT)
                    })
                });
            }
            Act::Sum { node, keep: true } if self.can_act(*node) => {
                self.has_standing_query |= self.is_fault_free;
                let _ = self.cluster.command(*node, |stack, cx| {
                    stack.in_aggregate(cx, |aggregate, cx| aggregate.subscribe(cx, sums::query()))
                });
            }
            Act::Tag { node, value } if self.can_act(*node) => {
                let zone = zone_tag(*node, self.case.zones);
                let tags: Tags = [("value", value.to_string())].into_iter().chain(zone).collect();
                let changed = self.cluster.command(*node, |core, cx| core.set_tags(cx, tags));
                // A node that is leaving correctly rejects the change.
                if changed.is_ok() && self.converged_after.is_some() {
                    let me = self.cluster.protocol(*node).swim().me();
                    self.pending_changes
                        .add(self.cluster.now(), ExpectedChange::Change(me.id(), me.incarnation));
                }
            }
            Act::Write { node, .. } if self.can_act(*node) => self.write(act),
            Act::Copy(offer) if self.can_act(offer.node) => self.copy(offer)?,
            Act::Purge { node, older_than_ms, force } => {
                self.purge(*node, *older_than_ms, *force)?
            }
            Act::Register { .. } => self.register(act),
            Act::Query { node, bytes, ms } => self.query(*node, *bytes, *ms),
            Act::Backup { node } => self.back_up_disk(*node),
            Act::Restore { node } => self.restore_disk(*node, *node),
            Act::Clone { node, of } => self.restore_disk(*node, *of),
            Act::Step { node } => self.advance_ring_status(*node),
            Act::Request { node, key } => self.request(*node, *key)?,
            Act::Disk { node, full } => self.cluster.disk(*node).set_full(*full),
            Act::Flip { node, bit } => {
                self.cluster.disk(*node).flip(*bit);
                self.clients.disk_damaged(*node);
            }
            Act::Write { .. }
            | Act::Copy(_)
            | Act::Kill { .. }
            | Act::Pause { .. }
            | Act::Tag { .. }
            | Act::Ask { .. }
            | Act::Sum { .. } => {}
        }
        Ok(())
    }

    /// Returns whether the process on this host can accept commands.
    fn can_act(&self, node: u32) -> bool {
        self.cluster.is_up(node) && !self.cluster.is_paused(node)
    }

    fn start(&mut self, node: u32, name_of: u32, wipe: bool, moved: bool) {
        if self.cluster.is_up(node) {
            return;
        }
        if wipe {
            self.cluster.wipe(node);
        }
        if self.clients.started(node, wipe, self.cluster.now()) {
            self.acknowledged_entries.wiped(node);
            self.on_disk_lost(node);
        }
        if moved {
            let port = self.cluster.address(node).port();
            self.cluster.move_to(node, port + 1);
        }
        self.names.borrow_mut()[node as usize] = name_of;
        self.reported_up[node as usize].clear();
        if self.case.kv {
            self.cluster.disk(node).set_damage_marker(&Stack::KV_DAMAGE_MARKER);
        }
        self.cluster.spawn(node, name_of == node);
        self.on_process_start(node, wipe);
        self.on_replica_start(node);
        self.purges.on_process_start(node);
        self.left.retain(|left| *left != id(name_of));
        self.pending_changes.forget(id(name_of));
        // A process with a duplicate name joins through all other hosts, because the original
        // holder of the name would treat its packets as its own.
        let through: Vec<u32> = match name_of == node {
            true => self.case.seeds.iter().copied().filter(|seed| *seed != node).collect(),
            false => (0..self.case.nodes).filter(|host| ![node, name_of].contains(host)).collect(),
        };
        self.cluster.join(node, &through);
        let since = self.cluster.now();
        let looked_up_at = (name_of == node).then_some(since);
        if looked_up_at.is_some() {
            self.cluster.report_seeds(node, &self.case.seeds);
        }
        self.processes[node as usize] = Some(ProcessState {
            id: id(name_of),
            since,
            member_since: None,
            leaving: false,
            looked_up_at,
        });
        self.record_self_reports();
    }

    /// Plays the name service: passes the nodes the current addresses of their seeds, as often as
    /// they ask.
    fn look_up_seeds(&mut self) {
        let now = self.cluster.now();
        for node in 0..self.case.nodes {
            if self.can_act(node)
                && let Some(ProcessState { looked_up_at: Some(at), .. }) =
                    &mut self.processes[node as usize]
                && now >= *at + self.cluster.protocol(node).lookup_interval()
            {
                *at = now;
                self.cluster.report_seeds(node, &self.case.seeds);
            }
        }
    }

    /// Collects the coverage marks of a running process. Called before the process ends, so that
    /// none are lost.
    fn collect_marks(&mut self, node: u32) {
        if self.cluster.is_up(node) {
            marks::hit(self.cluster.protocol(node), self.cluster.traffic(node), &mut self.marks);
            self.collect_purge_marks(node);
        }
    }

    /// Records that the process on this host is about to end.
    fn end_process(&mut self, node: u32) {
        self.collect_marks(node);
        self.locate_writes(node);
        self.on_process_end(node);
        let Some(process) = self.processes[node as usize].take() else { return };
        self.pending_changes.forget(process.id);
        if self.is_fault_free && self.holders(process.id) == 0 {
            let crash = ExpectedChange::Crash(process.id);
            self.pending_changes.add_slowed(self.cluster.now(), crash, self.lasting_slowdown());
        }
    }

    fn leave(&mut self, node: u32) {
        if self.can_act(node)
            && let Some(process) = &mut self.processes[node as usize]
        {
            process.leaving = true;
            if self.is_fault_free && process.member_since.is_some() {
                self.left.push(process.id);
            }
            self.cluster.command(node, |core, cx| core.leave(cx));
        }
    }

    fn process(&self, node: u32) -> Process {
        (node, self.cluster.start_count(node))
    }

    /// Records the own member entry of each running process, as the ground truth for other views.
    fn record_self_reports(&mut self) {
        let up = (0..self.cluster.len()).filter(|i| self.cluster.is_up(*i));
        self.self_reports
            .record(self.cluster.now(), up.map(|i| self.cluster.protocol(i).swim().me()));
    }

    fn violation(&self, invariant: Invariant, node: Option<u32>, message: String) -> Violation {
        Violation { at: self.cluster.now(), invariant, node, message, overrun: None }
    }

    /// Appends a line to the replay log, if it is enabled. `source` is the time and node of an
    /// event, or `None` for an action of the script. Node ids are replaced with node names.
    fn log_line(&mut self, source: Option<(Duration, u32)>, message: impl FnOnce() -> String) {
        let Some(log) = &mut self.log else { return };
        let (at, mut line) = match source {
            Some((at, node)) => (at, format!("{node}: {}", message())),
            None => (self.cluster.now(), message()),
        };
        for i in 0..self.case.nodes {
            line = line.replace(&format!("{:?}", id(i)), &name(i));
        }
        log.push((at, line));
    }
}

/// Extends the interval of an ongoing fault to `until`, or starts a new interval if the previous
/// one has ended.
fn extend_interval((from, end): &mut (Duration, Duration), now: Duration, until: Duration) {
    *from = if *end >= now { *from } else { now };
    *end = until;
}
