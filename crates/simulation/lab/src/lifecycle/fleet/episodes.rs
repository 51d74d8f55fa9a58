//! The course of a fleet's life. In each episode something goes wrong while the autoscaler carries
//! on. The faults then end, and the fleet must recover without an operator. Finally, the first
//! machines that remain are replaced.

use super::machines::Fleet;
use crate::check::Invariant::{N3, N6};
use crate::lifecycle::run::{Run, Step};
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::{Dns, Origin};
use std::time::Duration;

/// More than [`RETENTION`](super::RETENTION), `services_stale_for`, and a session's TTL with the
/// ten minutes of its tombstone.
const LONG_TIME: Duration = Duration::from_secs(750);
/// The interval between the probes of clients while that time passes.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// The time in which survivors that reach each other must know of all failures.
const DETECTION_TIME: Duration = Duration::from_secs(15);

impl Fleet<'_> {
    pub(super) fn live(&mut self) -> Step {
        for _ in 0..self.run.choose(&[2, 3, 4]) {
            self.episode()?;
            self.end_faults()?;
            self.recover()?;
        }
        self.replace_first_machines()?;
        self.run.ask_all_members()
    }

    fn episode(&mut self) -> Step {
        let logout = self.open_session();
        self.run.wait(Duration::from_secs(1))?;
        self.begin_fault()?;
        if self.one_in(2) {
            self.write_anywhere(logout);
        }
        for _ in 0..self.run.rng.below(4) {
            self.pause()?;
            self.operate()?;
        }
        self.pause()
    }

    pub(super) fn begin_fault(&mut self) -> Step {
        if self.run.truth.setup.seeds == SeedList::Name && self.one_in(3) {
            self.run.truth.dns = Dns::Stale(self.run.truth.running_addresses());
            self.run.record_change(|| "the seed name becomes stale".into());
        }
        match self.run.rng.below(12) {
            0..3 => self.partition(),
            3..5 => self.suspend_some(),
            5 => self.shut_down_some()?,
            6..8 => self.lose_most()?,
            8 => self.restart_all()?,
            9 => self.run_job()?,
            10 => self.try_stray_image()?,
            _ => {}
        }
        Ok(())
    }

    /// Waits for a time in which a failure goes unnoticed, is suspected, or is detected.
    pub(super) fn pause(&mut self) -> Step {
        let span = self.run.choose_time(&[100, 2_000, 12_000, 30_000]);
        self.run.wait(span)
    }

    /// Returns one node, or any number that leaves out a replica.
    fn one_or_many(&mut self) -> Vec<u32> {
        let count = if self.one_in(2) { 1 } else { 1 + self.run.rng.below(self.size) };
        self.victims(count)
    }

    pub(super) fn partition(&mut self) {
        let nodes = self.one_or_many();
        let mut addresses: Vec<u32> =
            nodes.iter().map(|node| self.run.hosts.address(*node)).collect();
        if self.one_in(2) {
            // New machines start on both sides.
            addresses.extend(self.free.iter().step_by(2));
        }
        self.cut_off(addresses);
    }

    fn cut_off(&mut self, mut addresses: Vec<u32>) {
        addresses.sort_unstable();
        self.run.truth.forget_witnesses();
        self.run.partition(addresses.clone());
        self.run.record_change(|| format!("a partition cuts off the addresses {addresses:?}"));
    }

    fn suspend_some(&mut self) {
        for node in self.one_or_many() {
            self.suspend(node);
        }
    }

    fn shut_down_some(&mut self) -> Step {
        let stop = self.run.choose(&[Stop::Leave, Stop::Kill, Stop::PowerCut]);
        for node in self.one_or_many() {
            self.shut_down(node, stop)?;
        }
        Ok(())
    }

    fn lose_most(&mut self) -> Step {
        let survivors = self.run.choose(&[1, 1, 2, 3]).min(self.size - 1);
        let victims = self.victims(self.size - survivors);
        self.run.log(|| "most machines fail".into());
        self.crash(&victims);
        if survivors > 1 {
            self.run.within(DETECTION_TIME, Run::check_failures_are_known)?;
        }
        Ok(())
    }

    fn restart_all(&mut self) -> Step {
        self.run.log(|| "all machines restart".into());
        let stop = self.run.choose(&[Stop::Leave, Stop::PowerCut]);
        for node in self.running() {
            self.shut_down(node, stop)?;
        }
        self.bring_back();
        Ok(())
    }

    /// Starts a machine that sends an event and leaves, without waiting until it is ready.
    fn run_job(&mut self) -> Step {
        let address = self.take_address();
        if self.one_in(2) {
            self.cut_off(vec![address]);
        }
        let node = self.launch_at(address, Origin::Empty);
        let delay = self.run.choose_time(&[0, 20, 3_000]);
        self.run.wait(delay)?;
        self.run.truth.process_mut(node).has_job_event = self.run.hosts.send_job_event(node);
        self.run.log(|| format!("a job sends an event on n{node}"));
        self.retire(&[node])?;
        if self.run.truth.is_running(node) {
            self.run.repair();
            self.run.come_to_rest(Duration::ZERO)?;
            self.retire(&[node])?;
        }
        Ok(())
    }

    /// Starts a machine whose image has values in another database. It must not become ready, and
    /// is given up.
    fn try_stray_image(&mut self) -> Step {
        // A database that is under a minute old would be merged.
        self.run.idle(IDLE_INTERVAL);
        let address = self.take_address();
        let node = self.launch_at(address, Origin::Stray);
        if !self.await_ready(&[node])? {
            self.run.come_to_rest(Duration::ZERO)?;
        }
        self.crash(&[node]);
        Ok(())
    }

    /// Does one of the things that go on regardless of faults.
    pub(super) fn operate(&mut self) -> Step {
        if let Some(node) = self.replica() {
            self.put(node);
        }
        match self.run.rng.below(8) {
            0 => {
                let count = self.run.choose(&[1, 2, 3]);
                self.launch(count)?;
            }
            1 => {
                let nodes = self.one_or_many();
                self.retire(&nodes)?;
            }
            2 => {
                let nodes = self.victims(1);
                self.crash(&nodes);
            }
            3 | 4 => {
                let old = self.victims(1);
                if self.launch(1)? {
                    self.retire(&old)?;
                }
            }
            5 => self.drain_side()?,
            _ => self.pass_long_time()?,
        }
        Ok(())
    }

    /// Retires, one by one, all nodes that reach each other, if they know of a replica elsewhere.
    fn drain_side(&mut self) -> Step {
        let Some(last) = self.replica() else { return Ok(()) };
        let truth = &self.run.truth;
        let others: Vec<u32> = truth.contacts(last).collect();
        let is_elsewhere =
            |member: &u32| !others.contains(member) && !truth.host(*member).is_destroyed;
        if truth.host(last).members.keys().any(is_elsewhere) {
            self.run.log(|| format!("the side of n{last} is drained"));
            for node in others.into_iter().chain([last]) {
                self.retire(&[node])?;
            }
        }
        Ok(())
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

    pub(super) fn end_faults(&mut self) -> Step {
        self.bring_back();
        if self.one_in(2) {
            self.run.come_to_rest(Duration::from_secs(6))?;
        }
        self.run.repair();
        Ok(())
    }

    /// Restores the size of the fleet once the faults have ended.
    pub(super) fn recover(&mut self) -> Step {
        self.launch(self.size.saturating_sub(self.run.truth.running().count() as u32))?;
        self.settle()?;
        let setup = self.run.truth.setup;
        let mut surplus = self.running();
        surplus.sort_by_key(|node| {
            setup.seeds == SeedList::All && self.run.hosts.address(*node) >= setup.seed_count
        });
        self.retire(&surplus[self.size as usize..])?;
        if self.one_in(4)
            && let Some(node) = self.replica()
        {
            self.run.remove_dead(node);
        }
        self.run.come_to_rest(Duration::ZERO)
    }

    /// Checks that a fleet without faults serves on every node, and has lost no write.
    fn settle(&mut self) -> Step {
        while self.vacant_seed().is_some() {
            self.launch(1)?;
        }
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

    /// Replaces the first machines in batches. Nothing but `bruit wait` and `bruit leave` paces
    /// that.
    fn replace_first_machines(&mut self) -> Step {
        self.run.log(|| "the remaining first machines are replaced".into());
        let first: Vec<u32> = self.running().into_iter().filter(|node| *node < self.size).collect();
        let batches = self.run.choose(&[1, 3, 5]);
        for batch in first.chunks(self.size.div_ceil(batches) as usize) {
            if !self.launch(batch.len() as u32)? {
                self.settle()?;
            }
            self.retire(batch)?;
            if let Some(&node) = batch.iter().find(|node| self.run.truth.is_running(**node)) {
                return Err(self.run.violation(
                    N6,
                    node,
                    "cannot leave, although its replacement is ready".into(),
                ));
            }
        }
        self.settle()
    }
}
