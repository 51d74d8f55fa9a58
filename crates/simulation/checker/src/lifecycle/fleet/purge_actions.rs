//! Carries out the actions that concern purges.

use super::actions::Fleet;
use super::plan::Merge;
use super::purging::RECORDS;
use crate::check::Invariant::{N1, N3, N5};
use crate::check::Violation;
use crate::lifecycle::hosts::{Image, build_image};
use crate::lifecycle::run::{Backup, Run, Step};
use crate::lifecycle::truth::Origin;
use crate::lifecycle::writes::Write;
use bruit_cluster::id;
use bruit_kv::{PurgeOptions, PurgeStage};
use bruit_sim::Links;
use std::time::Duration;

/// How late a datagram may arrive. Much later, encryption would reject it as a replay.
const MAX_DELAY: Duration = Duration::from_secs(6);
/// The error, in seconds, above which a replica's clock must prevent a purge.
const MAX_CLOCK_ERROR: i64 = 60;
/// The precision with which a crash is aimed at a purge, whose steps take milliseconds.
const TICK: Duration = Duration::from_millis(1);
const TICKS_PER_PROBE: u32 = 100;

/// Returns the options that purge every tombstone.
pub(super) fn forced() -> PurgeOptions {
    PurgeOptions::default().without_min_age().older_than(Duration::ZERO).force(true)
}

impl Fleet<'_> {
    /// Writes the next revision of a record, if the node has the current one.
    pub(super) fn change_record(&mut self, node: u32, number: u32) -> Step {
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
    pub(super) fn new_record(&self) -> u32 {
        RECORDS + self.run.truth.writes.len() as u32
    }

    /// Puts and removes a new record, so that the node has something to purge.
    pub(super) fn add_tombstone(&mut self, node: u32) -> Step {
        let number = self.new_record();
        self.change_record(node, number)?;
        self.change_record(node, number)?;
        self.run.wait(Duration::from_millis(100))
    }

    pub(super) fn await_purge(&mut self, node: u32) -> Step {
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
        let status = self.run.hosts.kv(node).lineage().purge_status();
        Ok(status.expect("the purge has begun").stage.clone())
    }

    /// Purges while some replica has a wrong clock, and writes there before and afterwards.
    pub(super) fn purge_with_wrong_clock(&mut self, node: u32, wrong: u32, error: i64) -> Step {
        let address = self.run.hosts.address(wrong);
        self.run.log(|| format!("the clock of n{wrong} is wrong by {error} s"));
        self.run.hosts.cluster.step(address, error * 1000);
        self.add_tombstone(wrong)?;
        self.add_tombstone(node)?;
        let is_replica = |run: &Run| run.hosts.kv(node).replicas().contains(&id(wrong));
        let must_refuse = error.abs() > MAX_CLOCK_ERROR && is_replica(self.run);
        let has_purged = self.purge_all(node)? == PurgeStage::Done
            && self
                .run
                .hosts
                .kv(node)
                .lineage()
                .purge_status()
                .is_some_and(|status| status.tombstones > 0);
        if has_purged && must_refuse && is_replica(self.run) {
            let message = format!("purges, although the clock of n{wrong} is wrong");
            return Err(self.run.violation(N1, node, message));
        }
        self.change_record(wrong, self.new_record())?;
        self.run.hosts.cluster.step(address, -error * 1000);
        self.run.log(|| format!("the clock of n{wrong} is corrected"));
        Ok(())
    }

    /// Delays the datagrams of a put until its key has been deleted and purged.
    pub(super) fn purge_before_late_packets(&mut self, node: u32) -> Step {
        let number = self.new_record();
        self.run.log(|| "datagrams are delayed".into());
        let reorder_us = MAX_DELAY.as_micros() as u32;
        let late = Links { reorder_ppm: 1_000_000, reorder_us, ..Links::default() };
        self.run.hosts.cluster.set_links(late);
        self.change_record(node, number)?;
        self.run.idle(TICK * 20);
        self.run.hosts.cluster.set_links(Links::default());
        self.change_record(node, number)?;
        self.run.wait(Duration::from_millis(200))?;
        self.purge_all(node)?;
        self.run.come_to_rest(MAX_DELAY)
    }

    /// Checks that a fleet without faults can be purged, and that every node frees the tombstones.
    pub(super) fn purge_at_rest(&mut self, purger: u32) -> Step {
        self.run.eventually(Run::check_failures_are_known)?;
        self.run.wait(Duration::from_secs(3))?;
        let table = self.run.hosts.kv(purger).table();
        let writes = self.run.truth.writes.iter();
        let mut tombstones: Vec<_> = writes.filter_map(|it| table.last_write(&it.key())).collect();
        let published = self.run.hosts.stack(purger).published_shared_keys();
        tombstones.retain(|last| !published.contains(&last.key));
        let earlier = table.generation().id();
        let reunions = self.run.purges.reunions;
        if let PurgeStage::Refused(error) = self.purge_all(purger)? {
            let message = format!("refuses a forced purge after the faults: {error:?}");
            return Err(self.run.violation(N3, purger, message));
        }
        self.expect_one_generation()?;
        if self.run.purges.reunions > reunions {
            return Err(self.run.violation(N3, purger, "diverges without a fault".into()));
        }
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

    /// Waits until a fleet without faults is in one generation.
    pub(super) fn expect_one_generation(&mut self) -> Step {
        self.run.eventually(|run| {
            run.check_purges_have_ended()?;
            run.check_no_write_is_lost()
        })
    }

    pub(super) fn has_diverged(&self, node: u32) -> bool {
        self.run.hosts.kv(node).diverged_peers().next().is_some()
    }

    pub(super) fn expect_no_side(&self, node: u32) -> Step {
        let is_divided = self.run.truth.running().any(|other| self.has_diverged(other));
        if is_divided && self.run.hosts.kv(node).state().is_readable() {
            let message = "has copied one side of the diverged replicas".into();
            return Err(self.run.violation(N1, node, message));
        }
        Ok(())
    }

    /// Runs until one of the nodes has begun to change its generation, and notes it.
    pub(super) fn find_follower(&mut self, nodes: &[u32], timeout_ms: u32) -> Step {
        for tick in 1..=timeout_ms {
            self.follower =
                nodes.iter().copied().find(|node| self.run.hosts.kv(*node).store().is_following());
            if self.follower.is_some() {
                break;
            }
            self.run.idle(TICK);
            if tick % TICKS_PER_PROBE == 0 {
                self.run.probe_all()?;
            }
        }
        Ok(())
    }

    pub(super) fn merge(&mut self, merge: Merge) -> Step {
        let Merge { node, address, merger, seed, age_ms, is_purged } = merge;
        let imported = Write::Imported(self.run.truth.writes.len() as u32);
        let disk = build_image(Image {
            seed,
            built_at: self.run.now().saturating_sub(Duration::from_millis(age_ms)),
            writes: &[imported, Write::SmokeTest, Write::CleanUp],
            is_purged,
        });
        self.add_machine(node, address);
        self.run.restore(node, Backup { disk, ..Backup::default() });
        self.run.spawn(node, self.run.new_process(Origin::Stray));
        self.run.wait(Duration::from_secs(5))?;
        self.run.record_change(|| format!("the operator merges the databases on n{merger}"));
        self.run.hosts.command(merger, |stack, cx| stack.merge_kv(cx));
        self.run.truth.writes.push(imported);
        self.run.eventually(|run| {
            if run.truth.is_in_service(node) {
                return Ok(());
            }
            let message = format!("is not ready after the merge: {}", run.hosts.cause(node));
            Err(run.violation(N5, node, message))
        })
    }
}
