//! The course of a fleet's life. In each episode something goes wrong while the autoscaler carries
//! on. The faults then end, and the fleet must recover without an operator. Finally, the first
//! machines that remain are replaced.

use super::actions::{Fleet, IDLE_INTERVAL};
use super::plan::Action;
use crate::lifecycle::run::Step;
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::Origin;

impl Fleet<'_> {
    pub(super) fn live(&mut self) -> Step {
        for _ in 0..self.run.choose(&[2, 3, 4]) {
            self.episode()?;
            self.end_faults()?;
            self.recover()?;
        }
        self.replace_first_machines()?;
        self.act(Action::ExpectAnswers)
    }

    fn episode(&mut self) -> Step {
        let session = self.open_session()?;
        self.act(Action::WaitMs(1_000))?;
        self.begin_fault()?;
        if self.one_in(2) {
            self.on_replica(|node| Action::LogOut { node, session })?;
        }
        for _ in 0..self.run.rng.below(4) {
            self.pause()?;
            self.operate()?;
        }
        self.pause()
    }

    pub(super) fn begin_fault(&mut self) -> Step {
        let is_manual = self.run.truth.setup.is_manual;
        if is_manual && self.one_in(3) {
            return self.tempt_to_guess();
        }
        if self.run.truth.setup.seeds == SeedList::Name && self.one_in(3) {
            self.act(Action::FreezeDns)?;
        }
        match self.run.rng.below(12) {
            0..3 => self.partition()?,
            3..5 => self.suspend_some()?,
            5 => self.shut_down_some()?,
            6..8 => self.lose_most()?,
            8 => self.restart_all()?,
            9 => self.run_job()?,
            // To such a fleet, an image with values is another cluster.
            10 if is_manual => self.add_second_cluster()?,
            10 => self.try_stray_image()?,
            _ => {}
        }
        Ok(())
    }

    /// Waits for a time in which a failure goes unnoticed, is suspected, or is detected.
    pub(super) fn pause(&mut self) -> Step {
        let span = self.run.choose(&[100, 2_000, 12_000, 30_000]);
        self.act(Action::WaitMs(span))
    }

    /// Returns one node, or any number that leaves out a replica.
    fn one_or_many(&mut self) -> Vec<u32> {
        let count = if self.one_in(2) { 1 } else { 1 + self.run.rng.below(self.size) };
        self.victims(count)
    }

    pub(super) fn partition(&mut self) -> Step {
        let nodes = self.one_or_many();
        let mut addresses: Vec<u32> =
            nodes.iter().map(|node| self.run.hosts.address(*node)).collect();
        if self.one_in(2) {
            // New machines start on both sides.
            addresses.extend(self.free.iter().step_by(2));
        }
        self.act(Action::Partition(addresses))
    }

    fn suspend_some(&mut self) -> Step {
        for node in self.one_or_many() {
            self.act(Action::Suspend(node))?;
        }
        Ok(())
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
        self.act(Action::Note("most machines fail".into()))?;
        self.crash(&victims)?;
        if survivors > 1 {
            self.act(Action::ExpectDetection)?;
        }
        Ok(())
    }

    fn restart_all(&mut self) -> Step {
        self.act(Action::Note("all machines restart".into()))?;
        let stop = self.run.choose(&[Stop::Leave, Stop::PowerCut]);
        for node in self.running() {
            self.shut_down(node, stop)?;
        }
        self.bring_back()
    }

    /// Starts a machine that sends an event and leaves, without waiting until it is ready.
    fn run_job(&mut self) -> Step {
        let address = self.take_address();
        if self.one_in(2) {
            self.act(Action::Partition(vec![address]))?;
        }
        let node = self.launch_at(address, Origin::Empty)?;
        let delay = self.run.choose(&[0, 20, 3_000]);
        self.act(Action::WaitMs(delay))?;
        self.act(Action::SendEvent(node))?;
        self.retire(&[node])?;
        if self.run.truth.is_running(node) {
            self.act(Action::Repair)?;
            self.act(Action::RestMs(0))?;
            self.retire(&[node])?;
        }
        Ok(())
    }

    /// Starts a machine whose image has values in another database. It must not become ready, and
    /// is given up.
    fn try_stray_image(&mut self) -> Step {
        // A database that is under a minute old would be merged.
        self.act(Action::IdleMs(IDLE_INTERVAL.as_millis() as u64))?;
        let address = self.take_address();
        let node = self.launch_at(address, Origin::Stray)?;
        if !self.await_ready(&[node])? {
            self.act(Action::RestMs(0))?;
        }
        self.crash(&[node])
    }

    /// Does one of the things that go on regardless of faults.
    pub(super) fn operate(&mut self) -> Step {
        self.on_replica(Action::Put)?;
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
                self.crash(&nodes)?;
            }
            3 | 4 => {
                let old = self.victims(1);
                if self.launch(1)? {
                    self.retire(&old)?;
                }
            }
            5 => self.drain_side()?,
            _ => self.act(Action::OutlastRetention)?,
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
            self.act(Action::Note(format!("the side of n{last} is drained")))?;
            for node in others.into_iter().chain([last]) {
                self.retire(&[node])?;
            }
        }
        Ok(())
    }

    pub(super) fn end_faults(&mut self) -> Step {
        self.bring_back()?;
        if self.one_in(2) {
            self.act(Action::RestMs(6_000))?;
        }
        self.act(Action::Repair)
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
        if self.one_in(4) {
            self.on_replica(Action::RemoveDead)?;
        }
        self.act(Action::RestMs(0))
    }

    /// Replaces the missing seeds of a fleet without faults, which must then recover.
    fn settle(&mut self) -> Step {
        while self.vacant_seed().is_some() {
            self.launch(1)?;
        }
        self.act(Action::ExpectRecovery)
    }

    /// Replaces the first machines in batches. Nothing but `bruit wait` and `bruit leave` paces
    /// that.
    fn replace_first_machines(&mut self) -> Step {
        self.act(Action::Note("the remaining first machines are replaced".into()))?;
        let first: Vec<u32> = self.running().into_iter().filter(|node| *node < self.size).collect();
        let batches = self.run.choose(&[1, 3, 5]);
        for batch in first.chunks(self.size.div_ceil(batches) as usize) {
            if !self.launch(batch.len() as u32)? {
                self.settle()?;
            }
            self.retire(batch)?;
            self.act(Action::ExpectLeft(batch.to_vec()))?;
        }
        self.settle()
    }
}
