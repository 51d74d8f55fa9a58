//! The second part of a fleet's life, in which clients delete keys and the operator purges them.
//! Its episodes have the faults of the first part, and those that concern only purges.

use super::machines::Fleet;
use crate::check::Invariant::{N1, N3, N5};
use crate::check::Violation;
use crate::cluster::id;
use crate::lifecycle::hosts::{Image, build_image};
use crate::lifecycle::run::{Backup, Run, Step};
use crate::lifecycle::scenario::Stop;
use crate::lifecycle::truth::Origin;
use crate::lifecycle::writes::Write;
use bruit_kv::{PurgeOptions, PurgeStage};
use bruit_sim::Links;
use std::time::Duration;

const EPISODES: u32 = 2;
/// The number of keys that clients put and remove in turn: three of each kind.
const RECORDS: u32 = 12;
/// How late a datagram may arrive. Much later, encryption would reject it as a replay.
const MAX_DELAY: Duration = Duration::from_secs(6);
/// The errors of wrong clocks, in seconds.
const CLOCK_ERRORS: [i64; 5] = [-3600, -40, -40, 40, 600];
/// The error, in seconds, above which a replica's clock must prevent a purge.
const MAX_CLOCK_ERROR: i64 = 60;
/// The precision with which a crash is aimed at a purge, whose steps take milliseconds.
const TICK: Duration = Duration::from_millis(1);
const TICKS_PER_PROBE: u32 = 100;
/// About as long as a node takes to change its generation.
const TICKS_PER_TRANSITION: u32 = 30;
/// The time in which replicas begin to follow a purge that nothing hinders.
const FOLLOW_TIME: Duration = Duration::from_secs(2);

/// Returns the options that purge every tombstone.
fn forced() -> PurgeOptions {
    PurgeOptions::default().without_min_age().older_than(Duration::ZERO).force(true)
}

impl Fleet<'_> {
    pub(super) fn live_with_purges(&mut self) -> Step {
        self.run.log(|| "the operator begins to purge".into());
        self.settle_purges()?;
        for _ in 0..EPISODES {
            self.change_records()?;
            self.run.come_to_rest(Duration::from_secs(1))?;
            if self.one_in(2) {
                self.renew_snapshot();
            }
            match self.run.rng.below(6) {
                0 => self.merge_image()?,
                1 | 2 => self.purge_before_late_packets()?,
                _ => {}
            }
            self.purge_episode()?;
            self.end_faults()?;
            if self.one_in(3) {
                self.crash_follower(Duration::from_secs(5))?;
            }
            self.recover()?;
            self.settle_purges()?;
        }
        self.purge_at_rest()
    }

    fn purge_episode(&mut self) -> Step {
        let logout = self.open_session();
        self.change_records()?;
        self.run.wait(Duration::from_secs(1))?;
        self.perhaps_begin_purge()?;
        if self.one_in(3) {
            self.partition();
        } else {
            self.begin_fault()?;
        }
        if self.one_in(2) {
            self.write_anywhere(logout);
        }
        self.change_records()?;
        self.pause()?;
        self.purge_each_side()?;
        for _ in 0..self.run.rng.below(3) {
            self.change_records()?;
            self.perhaps_begin_purge()?;
            self.operate()?;
            if self.one_in(2) {
                self.purge_each_side()?;
            }
        }
        self.change_records()?;
        self.pause()
    }

    /// Waits until a fleet without faults is in one generation, and notes its database.
    fn settle_purges(&mut self) -> Step {
        self.run.eventually(|run| {
            run.check_purges_have_ended()?;
            run.check_no_write_is_lost()
        })?;
        self.run.purges.database = self.replica().map(|node| self.run.hosts.kv(node).id());
        Ok(())
    }

    /// Returns the nodes on which the operator may purge, in random order. A copy from before a
    /// `kv merge` is not among them, since it could never rejoin.
    fn purgers(&mut self) -> Vec<u32> {
        let mut nodes = self.running();
        nodes.retain(|node| {
            self.run.truth.is_in_service(*node)
                && self.run.purges.database == Some(self.run.hosts.kv(*node).id())
        });
        nodes
    }

    fn change_records(&mut self) -> Step {
        for _ in 0..RECORDS / 2 {
            if let Some(node) = self.replica() {
                let number = self.run.rng.below(RECORDS);
                self.change_record(node, number)?;
            }
        }
        Ok(())
    }

    /// Writes the next revision of a record, if the node has the current one.
    fn change_record(&mut self, node: u32, number: u32) -> Step {
        let record = |revision| Write::Record { number, revision };
        let hosts = &self.run.hosts;
        let revision =
            (0..).take_while(|it| hosts.version_of(record(*it)).is_some()).count() as u32;
        let is_current =
            revision == 0 || hosts.is_applied(record(revision - 1), hosts.kv(node).table());
        if is_current && self.run.write(node, &[record(revision)]) {
            self.run.check_above_horizon(node, record(revision))?;
        }
        Ok(())
    }

    /// Returns the number of a record that has never been written.
    fn new_record(&self) -> u32 {
        RECORDS + self.run.truth.writes.len() as u32
    }

    /// Puts and removes a new record, so that the node has something to purge.
    fn add_tombstone(&mut self, node: u32) -> Step {
        let number = self.new_record();
        self.change_record(node, number)?;
        self.change_record(node, number)?;
        self.run.wait(Duration::from_millis(100))
    }

    /// Returns whether the node has accepted the request.
    fn begin_purge(&mut self, node: u32) -> bool {
        let age = self.run.choose_time(&[0, 0, 0, 5_000, 40_000]);
        let options = forced().older_than(age).force(!self.one_in(4));
        self.run.begin_purge(node, options).is_ok()
    }

    /// Sometimes starts a purge, or two at once, for the next fault or operation to interrupt.
    fn perhaps_begin_purge(&mut self) -> Step {
        let count = self.run.choose(&[0, 0, 1, 1, 2]);
        let mut has_begun = false;
        for node in self.purgers().into_iter().take(count) {
            has_begun |= self.begin_purge(node);
        }
        if has_begun && !self.one_in(4) {
            self.await_follower(FOLLOW_TIME)?;
        }
        Ok(())
    }

    fn await_purge(&mut self, node: u32) -> Step {
        while self.run.purges.is_running(node) {
            self.run.step()?;
        }
        Ok(())
    }

    /// Purges every tombstone, and returns the last stage.
    fn purge_all(&mut self, node: u32) -> Result<PurgeStage, Violation> {
        if let Err(error) = self.run.begin_purge(node, forced()) {
            return Ok(PurgeStage::Refused(error));
        }
        self.await_purge(node)?;
        Ok(self.run.hosts.kv(node).purge_status().expect("the purge has begun").stage.clone())
    }

    /// Purges on one node of each group that is in contact.
    fn purge_each_side(&mut self) -> Step {
        let mut nodes = self.purgers();
        while let Some(node) = nodes.pop() {
            nodes.retain(|other| self.run.truth.contact_since(node, *other).is_none());
            if self.one_in(5) {
                self.purge_with_wrong_clock(node)?;
                continue;
            }
            if self.one_in(2) {
                self.add_tombstone(node)?;
            }
            if self.begin_purge(node) {
                if self.one_in(3) {
                    self.crash_follower(FOLLOW_TIME)?;
                } else if self.one_in(2) {
                    self.await_follower(FOLLOW_TIME)?;
                }
                self.change_records()?;
                self.await_purge(node)?;
            }
        }
        Ok(())
    }

    /// Runs until shortly after some node has begun to change its generation, and returns it.
    fn await_follower(&mut self, timeout: Duration) -> Result<Option<u32>, Violation> {
        let mut nodes = self.purgers();
        // The purger is always first, so it has to be left out at times.
        nodes.truncate(nodes.len().div_ceil(2));
        let mut follower = None;
        for tick in 1..=timeout.div_duration_f64(TICK) as u32 {
            follower = nodes.iter().copied().find(|node| self.run.hosts.kv(*node).is_following());
            if follower.is_some() {
                break;
            }
            self.run.idle(TICK);
            if tick % TICKS_PER_PROBE == 0 {
                self.run.probe_all()?;
            }
        }
        let ticks = self.run.rng.below(TICKS_PER_TRANSITION);
        self.run.idle(TICK * ticks);
        self.run.probe_all()?;
        Ok(follower)
    }

    /// Crashes and restarts a node that changes its generation within `timeout`.
    fn crash_follower(&mut self, timeout: Duration) -> Step {
        let Some(node) = self.await_follower(timeout)? else { return Ok(()) };
        if self.is_alone_with_unsaved_write(node) {
            return Ok(());
        }
        if self.run.hosts.kv(node).is_following() {
            self.run.log(|| format!("n{node} crashes during a purge"));
        }
        let stop = self.run.choose(&[Stop::Kill, Stop::PowerCut]);
        self.restart(node, stop);
        self.await_ready(&[node]).map(drop)
    }

    /// Returns whether a crash would destroy the only copy of a write before its acknowledgement.
    fn is_alone_with_unsaved_write(&mut self, node: u32) -> bool {
        let stored = self.run.hosts.stored_replica(node);
        let Run { hosts, truth, .. } = &*self.run;
        truth.writes.iter().any(|&write| {
            let has_write = |node| hosts.is_applied(write, hosts.kv(node).table());
            let is_only_here = match write {
                // It has just been sent, and may be on its way.
                Write::Numbered(_) if truth.writes.last() == Some(&write) => {
                    truth.contacts(node).next().is_none()
                }
                Write::Record { .. } => !truth.running().any(|it| it != node && has_write(it)),
                _ => false,
            };
            is_only_here && has_write(node) && !hosts.is_applied(write, stored.table())
        })
    }

    /// Purges while some replica has a wrong clock, and writes there before and afterwards.
    fn purge_with_wrong_clock(&mut self, node: u32) -> Step {
        let Some(wrong) = self.replica() else { return Ok(()) };
        let address = self.run.hosts.address(wrong);
        let error = self.run.choose(&CLOCK_ERRORS);
        self.run.log(|| format!("the clock of n{wrong} is wrong by {error} s"));
        self.run.hosts.world.step(address, error * 1000);
        self.add_tombstone(wrong)?;
        self.add_tombstone(node)?;
        let is_replica = |run: &Run| run.hosts.kv(node).replicas().contains(&id(wrong));
        let must_refuse = error.abs() > MAX_CLOCK_ERROR && is_replica(self.run);
        let has_purged = self.purge_all(node)? == PurgeStage::Done
            && self.run.hosts.kv(node).purge_status().is_some_and(|status| status.tombstones > 0);
        if has_purged && must_refuse && is_replica(self.run) {
            let message = format!("purges, although the clock of n{wrong} is wrong");
            return Err(self.run.violation(N1, node, message));
        }
        self.change_record(wrong, self.new_record())?;
        self.run.hosts.world.step(address, -error * 1000);
        self.run.log(|| format!("the clock of n{wrong} is corrected"));
        Ok(())
    }

    /// Delays the datagrams of a put until its key has been deleted and purged.
    fn purge_before_late_packets(&mut self) -> Step {
        let Some(node) = self.purgers().pop() else { return Ok(()) };
        let number = self.new_record();
        self.run.log(|| "datagrams are delayed".into());
        let reorder_us = MAX_DELAY.as_micros() as u32;
        let late = Links { reorder_ppm: 1_000_000, reorder_us, ..Links::default() };
        self.run.hosts.world.set_links(late);
        self.change_record(node, number)?;
        self.run.idle(TICK * 20);
        self.run.hosts.world.set_links(Links::default());
        self.change_record(node, number)?;
        self.run.wait(Duration::from_millis(200))?;
        self.purge_all(node)?;
        self.run.come_to_rest(MAX_DELAY)
    }

    /// Starts a machine with a value in another database, and merges the two. At least one of them
    /// is purged, and both must keep all their values.
    fn merge_image(&mut self) -> Step {
        if self.one_in(2) {
            self.purge_at_rest()?;
        }
        let Some(member) = self.purgers().pop() else { return Ok(()) };
        let imported = Write::Imported(self.run.truth.writes.len() as u32);
        // A database that is under a minute old would be merged automatically.
        let age = self.run.choose_time(&[80_000, 600_000]);
        let disk = build_image(Image {
            seed: self.run.rng.bits(),
            built_at: self.run.now().saturating_sub(age),
            writes: &[imported, Write::SmokeTest, Write::CleanUp],
            is_purged: !self.run.hosts.kv(member).generation().is_purged() || self.one_in(2),
        });
        let address = self.take_address();
        let node = self.run.add_node(address);
        self.run.restore(node, Backup { disk, ..Backup::default() });
        self.run.spawn(node, self.run.new_process(Origin::Stray));
        let merger = self.run.choose(&[node, member]);
        self.run.wait(Duration::from_secs(5))?;
        self.run.record_change(|| format!("the operator merges the databases on n{merger}"));
        self.run.hosts.command(merger, |full, cx| full.merge_kv(cx));
        self.run.truth.writes.push(imported);
        self.run.eventually(|run| {
            if run.truth.is_in_service(node) {
                return Ok(());
            }
            let message = format!("is not ready after the merge: {}", run.hosts.cause(node));
            Err(run.violation(N5, node, message))
        })?;
        self.settle_purges()?;
        self.retire(&[node])?;
        self.run.come_to_rest(Duration::from_secs(1))
    }

    /// Checks that a fleet without faults can be purged, and that every node frees the tombstones.
    fn purge_at_rest(&mut self) -> Step {
        self.run.eventually(Run::check_failures_are_known)?;
        self.run.wait(Duration::from_secs(3))?;
        let Some(purger) = self.purgers().pop() else { return Ok(()) };
        let table = self.run.hosts.kv(purger).table();
        let writes = self.run.truth.writes.iter();
        let mut tombstones: Vec<_> = writes.filter_map(|it| table.last_write(&it.key())).collect();
        let published = self.run.hosts.stack(purger).published_shared_keys();
        tombstones.retain(|last| !published.contains(&last.key));
        let earlier = table.generation().id();
        if let PurgeStage::Refused(error) = self.purge_all(purger)? {
            let message = format!("refuses a forced purge after the faults: {error:?}");
            return Err(self.run.violation(N3, purger, message));
        }
        self.settle_purges()?;
        let generation = self.run.hosts.kv(purger).generation();
        if generation.id() == earlier {
            return Ok(());
        }
        tombstones.retain(|last| last.value.is_none() && last.stamp.at <= generation.horizon());
        for node in self.run.truth.running() {
            let table = self.run.hosts.kv(node).table();
            if let Some(kept) = tombstones.iter().find_map(|last| table.last_write(&last.key)) {
                let message = format!("keeps the purged tombstone of {}", kept.key);
                return Err(self.run.violation(N3, node, message));
            }
        }
        Ok(())
    }
}
