//! Carries out the actions of a plan. The generator changes a fleet only through [`Fleet::act`],
//! which makes no random choice, so the recorded actions reproduce the run.

use super::plan::{Action, MAX_NODES, Settings, Source};
use super::purge_actions::forced;
use crate::check::Invariant::{N3, N6};
use crate::check::Violation;
use crate::lifecycle::Excuse;
use crate::lifecycle::hosts::{Image, build_image};
use crate::lifecycle::run::{Backup, Run, Step};
use crate::lifecycle::scenario::Stop;
use crate::lifecycle::truth::{Dns, Origin, Process};
use crate::lifecycle::writes::{SESSION_TTL, Write};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The timeout of `bruit wait`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// More than [`RETENTION`](super::RETENTION), `services_stale_for`, and a session's TTL with the
/// ten minutes of its tombstone.
const LONG_TIME: Duration = Duration::from_secs(750);
/// The interval between the probes of clients while that time passes.
pub(super) const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// The time in which survivors that reach each other must know of all failures. It includes the
/// six seconds for which members that fall silent together stay suspect.
const DETECTION_TIME: Duration = Duration::from_secs(20);

pub(super) struct Fleet<'a> {
    pub(super) run: &'a mut Run,
    /// The actions so far.
    actions: &'a mut Vec<Action>,
    /// The number of machines that the autoscaler aims for. The first machines are the nodes below
    /// this number.
    pub(super) size: u32,
    /// The unused addresses. The last one was released most recently.
    pub(super) free: VecDeque<u32>,
    /// The machines that are stopped or suspended, and will run again.
    pub(super) absent: Vec<u32>,
    pub(super) suspended: BTreeMap<u32, Process>,
    /// The result of the last [`Action::AwaitFollower`].
    pub(super) follower: Option<u32>,
    backup: Backup,
    image_seed: u64,
}

impl<'a> Fleet<'a> {
    /// Starts the first machines, and lets them establish a database.
    pub(super) fn found(
        run: &'a mut Run,
        settings: Settings,
        actions: &'a mut Vec<Action>,
    ) -> Result<Fleet<'a>, Violation> {
        let Settings { size, seeds, bootstrap_expect, founding, image_seed, .. } = settings;
        run.log(|| {
            let bootstrap = if settings.is_manual {
                "manual bootstrap".into()
            } else {
                format!("bootstrap_expect: {bootstrap_expect}")
            };
            format!("a fleet of {size} (seeds: {seeds:?}, {bootstrap}, {:?})", settings.agents)
        });
        for address in 0..size {
            let node = run.add_node(address);
            run.spawn(node, run.new_process(Origin::Empty));
        }
        if settings.is_manual {
            run.init_everywhere()?;
        }
        Ok(Fleet {
            backup: run.establish_cluster(founding)?.swap_remove(0),
            free: (size..run.truth.setup.addresses).collect(),
            run,
            actions,
            size,
            absent: Vec::new(),
            suspended: BTreeMap::new(),
            follower: None,
            image_seed,
        })
    }

    /// Records an action and carries it out.
    pub(super) fn act(&mut self, action: Action) -> Step {
        self.actions.push(action.clone());
        let millis = Duration::from_millis;
        match action {
            Action::Note(text) => self.run.log(|| text),
            Action::WaitMs(span) => self.run.wait(millis(span))?,
            Action::IdleMs(span) => self.run.idle(millis(span)),
            Action::RestMs(span) => self.run.come_to_rest(millis(span))?,
            Action::OutlastRetention => self.pass_long_time()?,
            Action::Launch { node, address, disk } => self.start(node, address, disk),
            Action::AwaitReady(nodes) => self.wait_for(&nodes)?,
            Action::Retire { nodes, writers } => self.leave(&nodes, &writers)?,
            Action::Destroy { nodes, stop } => {
                for node in nodes {
                    self.run.stop(node, stop);
                    self.destroy(node);
                }
            }
            Action::ShutDown { node, stop, by_command } => self.stop(node, stop, by_command)?,
            Action::Restart { node, address } => self.restart(node, address),
            Action::Suspend(node) => self.suspend(node),
            Action::Wake(node) => self.wake(node),
            Action::BackUp(node) => {
                self.backup = self.run.back_up(node);
                self.run.log(|| format!("the disk of n{node} is backed up"));
            }
            Action::RemoveDead(node) => self.run.remove_dead(node),
            Action::Partition(addresses) => self.cut_off(addresses),
            Action::SlowLink(addresses) => self.slow_down(&addresses),
            Action::BreakPaths { node, peers, drops } => self.break_paths(node, &peers, drops),
            Action::FreezeDns => {
                self.run.truth.dns = Dns::Stale(self.run.truth.running_addresses());
                self.run.record_change(|| "the seed name becomes stale".into());
            }
            Action::PointDns(addresses) => {
                self.run.truth.dns = Dns::Stale(addresses.clone());
                self.run.record_change(|| format!("the seed name now lists {addresses:?}"));
            }
            Action::SecondCluster(nodes) => self.run_second_cluster(&nodes)?,
            Action::Repair => self.run.repair(),
            Action::Put(node) => self.put(node, Write::Numbered),
            Action::PutLarge(node) => self.put(node, Write::Large),
            Action::LogIn { node, session } => {
                let write = Write::Session(session);
                self.write_transient(node, write);
                self.run.truth.sessions.push((write.key(), self.run.now() + SESSION_TTL));
            }
            Action::LogOut { node, session } => self.write_transient(node, Write::Logout(session)),
            Action::Change { node, record } => self.change_record(node, record)?,
            Action::AddTombstone(node) => self.add_tombstone(node)?,
            Action::SendEvent(node) => {
                self.run.truth.process_mut(node).has_job_event =
                    self.run.hosts.send_job_event(node);
                self.run.log(|| format!("a job sends an event on n{node}"));
            }
            Action::SelectDatabase(node) => {
                self.run.purges.database = Some(self.run.hosts.kv(node).id());
            }
            Action::Purge { node, age_ms, force } => {
                _ = self.run.begin_purge(node, forced().older_than(millis(age_ms)).force(force));
            }
            Action::AwaitPurge(node) => self.await_purge(node)?,
            Action::AwaitFollower { nodes, timeout_ms, delay_ms } => {
                self.find_follower(&nodes, timeout_ms)?;
                self.run.idle(millis(delay_ms.into()));
                self.run.probe_all()?;
            }
            Action::PurgeWithWrongClock { node, wrong, error_s } => {
                self.purge_with_wrong_clock(node, wrong, error_s)?;
            }
            Action::PurgeBeforeLatePackets(node) => self.purge_before_late_packets(node)?,
            Action::PurgeAtRest(node) => self.purge_at_rest(node)?,
            Action::MergeImage(merge) => self.merge(merge)?,
            Action::DeferMerge(is_deferred) => self.run.purges.is_merge_deferred = is_deferred,
            Action::ExpectNoSide(node) => self.expect_no_side(node)?,
            Action::ExpectDetection => {
                let bound = self.run.truth.setup.paced(DETECTION_TIME);
                self.run.within(bound, Run::check_failures_are_known)?;
            }
            Action::ExpectLeft(nodes) => self.expect_left(&nodes)?,
            Action::ExpectCatchUp(nodes) => self.expect_catch_up(&nodes)?,
            Action::ExpectSameWrites(nodes) => self.expect_same_writes(&nodes)?,
            Action::ExpectRecovery => self.expect_recovery()?,
            Action::ExpectOneGeneration => self.expect_one_generation()?,
            Action::ExpectAnswers => self.run.ask_all_members()?,
        }
        Ok(())
    }

    /// Adds a machine. A plan may skip numbers, so that lines can be deleted from it.
    pub(super) fn add_machine(&mut self, node: u32, address: u32) {
        let truth = &self.run.truth;
        assert!((truth.nodes().end..MAX_NODES).contains(&node), "the plan cannot add n{node}");
        assert!(!truth.running_addresses().contains(&address), "the plan reuses address {address}");
        while self.run.add_node(address) < node {}
    }

    fn start(&mut self, node: u32, address: u32, disk: Source) {
        let (origin, backup) = match disk {
            Source::Empty => (Origin::Empty, Backup::default()),
            Source::Image => (Origin::Image, self.image(&[Write::SmokeTest, Write::CleanUp])),
            Source::Stray => (Origin::Stray, self.image(&[Write::SmokeTest])),
            Source::Backup => (Origin::OldCopy, self.backup.clone()),
            Source::CloneOf(source) => self.clone_disk(source),
        };
        self.add_machine(node, address);
        self.run.restore(node, backup);
        self.run.spawn(node, self.run.new_process(origin));
    }

    fn clone_disk(&mut self, source: u32) -> (Origin, Backup) {
        self.run.log(|| format!("the disk of n{source} is cloned"));
        let mut origin = Origin::Clone;
        let mut backup = self.run.back_up(source);
        // The disk of a restored replica is still an old copy until the writes that it has fetched
        // are stored.
        if self.run.truth.process(source).origin == Origin::OldCopy {
            let stored = self.run.hosts.stored_replica(source);
            for write in [Write::Delete, Write::Recent] {
                if !self.run.hosts.is_applied(write, stored.table()) {
                    backup.host.writes.remove(&write);
                    origin = Origin::OldCopy;
                }
            }
        }
        (origin, backup)
    }

    fn restart(&mut self, node: u32, address: u32) {
        self.absent.retain(|other| *other != node);
        if address != self.run.hosts.address(node) {
            self.free.push_back(self.run.hosts.address(node));
            self.run.hosts.move_to(node, address);
        }
        self.run.spawn(node, self.run.new_process(Origin::Kept));
    }

    fn suspend(&mut self, node: u32) {
        let process = self.run.truth.host_mut(node).process.take().expect("the node is running");
        self.run.hosts.cluster.suspend(process.address);
        self.absent.push(node);
        self.suspended.insert(node, process);
        self.run.record_change(|| format!("n{node} is suspended"));
    }

    fn wake(&mut self, node: u32) {
        let process = self.suspended.remove(&node).expect("the node is suspended");
        self.absent.retain(|other| *other != node);
        self.run.hosts.cluster.wake(process.address);
        self.run.truth.host_mut(node).process = Some(process);
        self.run.record_change(|| format!("n{node} wakes"));
    }

    /// Makes a write that need not last.
    fn write_transient(&mut self, node: u32, write: Write) {
        if self.run.hosts.write(node, &[write]) {
            self.run.log(|| format!("n{node} accepts {write:?}"));
        }
    }

    pub(super) fn image(&self, writes: &[Write]) -> Backup {
        // Its database is older or younger than the cluster's.
        let built_at = Duration::from_secs(self.image_seed % 2 * 10);
        Backup {
            disk: build_image(Image {
                seed: self.image_seed ^ writes.len() as u64,
                built_at,
                writes,
                is_purged: false,
            }),
            ..Backup::default()
        }
    }

    /// Makes a put on a node that has been ready.
    fn put(&mut self, node: u32, write: fn(u32) -> Write) {
        if self.run.truth.is_in_service(node) {
            self.run.write(node, &[write(self.run.truth.writes.len() as u32)]);
        }
    }

    fn destroy(&mut self, node: u32) {
        self.run.truth.destroy(node);
        self.free.push_back(self.run.hosts.address(node));
        self.run.log(|| format!("n{node} is destroyed"));
    }

    /// Runs `bruit wait` on these nodes.
    fn wait_for(&mut self, nodes: &[u32]) -> Step {
        let end = self.run.now() + self.run.truth.setup.paced(WAIT_TIMEOUT);
        while let Some(node) = nodes.iter().find(|node| !self.run.truth.is_in_service(**node)) {
            if self.run.now() >= end {
                self.run.log(|| format!("the wait for n{node} times out"));
                break;
            }
            self.run.step()?;
        }
        Ok(())
    }

    /// Runs `bruit leave` on these nodes at once, and destroys those on which it succeeds.
    fn leave(&mut self, nodes: &[u32], writers: &[u32]) -> Step {
        for &node in nodes {
            if writers.contains(&node) {
                self.put(node, Write::Numbered);
            }
            self.run.truth.process_mut(node).will_stop = true;
            self.run.request_leave(node);
        }
        self.run.await_leaves()?;
        for &node in nodes {
            if self.run.truth.is_running(node) {
                self.run.truth.process_mut(node).will_stop = false;
            } else {
                self.destroy(node);
            }
        }
        Ok(())
    }

    /// Stops a machine, and keeps its disk.
    fn stop(&mut self, node: u32, stop: Stop, by_command: bool) -> Step {
        if stop == Stop::Leave {
            self.run.begin_leave(node, by_command);
            self.run.await_leaves()?;
        } else {
            self.run.stop(node, stop);
        }
        // It keeps only the writes that have reached its disk.
        *self.run.truth.host_mut(node) = self.run.back_up(node).host;
        let Run { truth, hosts, .. } = &mut *self.run;
        for write in hosts.take_unacknowledged(node) {
            if stop != Stop::Leave && !truth.nodes().any(|other| truth.keeps(other, write)) {
                truth.forfeited.insert(write, Excuse::UnacknowledgedWrite);
            }
        }
        self.absent.push(node);
        Ok(())
    }

    fn cut_off(&mut self, mut addresses: Vec<u32>) {
        addresses.sort_unstable();
        self.run.truth.forget_witnesses();
        let running: Vec<u32> = self.run.truth.running().collect();
        for &node in &running {
            let suspects =
                running.iter().copied().filter(|other| self.run.hosts.suspects(node, *other));
            self.run.truth.host_mut(node).earlier_suspects = suspects.collect();
        }
        self.run.partition(addresses.clone());
        self.run.record_change(|| format!("a partition cuts off the addresses {addresses:?}"));
    }

    fn pass_long_time(&mut self) -> Step {
        self.run.come_to_rest(Duration::ZERO)?;
        self.run.log(|| "more time passes than any retention period".into());
        let end = self.run.now() + LONG_TIME;
        while self.run.now() < end {
            self.run.idle(IDLE_INTERVAL);
            self.run.step()?;
        }
        Ok(())
    }

    /// Checks that a fleet without faults serves on every node, and has lost no write.
    fn expect_recovery(&mut self) -> Step {
        self.run.come_to_rest(Duration::ZERO)?;
        // Only an operator merges a database that was created in what looked like a first start.
        if self.run.truth.running().any(|node| self.run.truth.process(node).has_second_database) {
            self.run.end_all_waits()?;
        }
        self.run.eventually(|run| {
            match run.truth.running().find(|node| !run.clients[*node as usize].answers.is_ready) {
                Some(node) => Err(run.violation(
                    N3,
                    node,
                    format!("is not ready after the faults: {}", run.hosts.cause(node)),
                )),
                None => run.check_no_write_is_lost(),
            }
        })
    }

    fn expect_left(&self, batch: &[u32]) -> Step {
        if let Some(&node) = batch.iter().find(|node| self.run.truth.is_running(**node)) {
            return Err(self.run.violation(
                N6,
                node,
                "cannot leave, although its replacement is ready".into(),
            ));
        }
        Ok(())
    }
}
