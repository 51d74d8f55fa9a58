//! The second part of a fleet's life, in which clients delete keys and the operator purges them.
//! Its episodes have the faults of the first part, and those that concern only purges.

use super::actions::Fleet;
use super::plan::{Action, Merge};
use crate::check::Violation;
use crate::lifecycle::run::{Run, Step};
use crate::lifecycle::scenario::Stop;
use crate::lifecycle::truth::Origin;
use crate::lifecycle::writes::Write;

const EPISODES: u32 = 2;
/// The number of keys that clients put and remove in turn: three of each kind.
pub(super) const RECORDS: u32 = 12;
/// The errors of wrong clocks, in seconds.
const CLOCK_ERRORS: [i64; 5] = [-3600, -40, -40, 40, 600];
/// About as long as a node takes to change its generation.
const TRANSITION_MS: u32 = 30;
/// The time in which replicas begin to follow a purge that nothing hinders.
const FOLLOW_MS: u32 = 2_000;

impl Fleet<'_> {
    pub(super) fn live_with_purges(&mut self) -> Step {
        self.act(Action::Note("the operator begins to purge".into()))?;
        self.settle_purges()?;
        for _ in 0..EPISODES {
            self.change_records()?;
            self.act(Action::RestMs(1_000))?;
            if self.one_in(2) {
                self.on_replica(Action::BackUp)?;
            }
            match self.run.rng.below(6) {
                0 if !self.run.truth.setup.is_manual => self.merge_image()?,
                1 | 2 => {
                    if let Some(node) = self.purgers().pop() {
                        self.act(Action::PurgeBeforeLatePackets(node))?;
                    }
                }
                _ => {}
            }
            if self.one_in(4) {
                self.purge_on_outsider()?;
            } else {
                self.purge_episode()?;
            }
            self.end_faults()?;
            if self.one_in(3) {
                self.crash_follower(5_000)?;
            }
            self.recover()?;
            self.settle_purges()?;
        }
        self.purge_anywhere()?;
        if self.one_in(2) { self.replace_while_diverged() } else { Ok(()) }
    }

    /// Lets one replica diverge, and replaces a machine of the other side before the operator merges
    /// them.
    fn replace_while_diverged(&mut self) -> Step {
        let [outsider, member, old, ..] = self.purgers()[..] else { return Ok(()) };
        self.act(Action::DeferMerge(true))?;
        self.diverge([outsider, member])?;
        if self.run.truth.running().all(|node| self.has_diverged(node)) {
            self.act(Action::Note("a machine is replaced while replicas are diverged".into()))?;
            let is_lost = self.one_in(2);
            if is_lost {
                self.crash(&[old])?;
            }
            let address = self.take_address();
            let node = self.launch_at(address, Origin::Empty)?;
            self.act(Action::Put(member))?;
            self.act(Action::Put(outsider))?;
            let is_ready = self.await_ready(&[node])?;
            self.act(Action::ExpectNoSide(node))?;
            if is_ready && !is_lost {
                self.retire(&[old])?;
            }
        }
        self.act(Action::DeferMerge(false))?;
        self.recover()?;
        self.settle_purges()
    }

    /// Cuts off the first node for a while, in which each deletes and purges a key of the other.
    fn diverge(&mut self, nodes: [u32; 2]) -> Step {
        // Every fourth record is a plain key.
        let first = self.new_record().next_multiple_of(4);
        let records = [(nodes[0], first), (nodes[1], first + 4)];
        for (node, record) in records {
            self.act(Action::Change { node, record })?;
        }
        self.act(Action::RestMs(1_000))?;
        self.act(Action::Partition(vec![self.run.hosts.address(nodes[0])]))?;
        self.act(Action::WaitMs(30_000))?;
        for (node, record) in records {
            self.act(Action::Change { node, record })?;
            self.act(Action::WaitMs(1_000))?;
            self.act(Action::Purge { node, age_ms: 0, force: true })?;
            self.act(Action::AwaitPurge(node))?;
        }
        self.act(Action::Repair)?;
        self.act(Action::WaitMs(20_000))
    }

    fn purge_episode(&mut self) -> Step {
        let session = self.open_session()?;
        self.change_records()?;
        self.act(Action::WaitMs(1_000))?;
        self.perhaps_begin_purge()?;
        if self.one_in(3) {
            self.partition()?;
        } else {
            self.begin_fault()?;
        }
        if self.one_in(2) {
            self.on_replica(|node| Action::LogOut { node, session })?;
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

    /// Purges on a machine that is cut off: a restored backup, a member that has been forgotten, or
    /// one that misses a merge. The cluster may purge too, before or afterwards.
    fn purge_on_outsider(&mut self) -> Step {
        let Some(mut node) = self.victims(1).pop() else { return Ok(()) };
        let variant = self.run.rng.below(3);
        let address = if variant == 0 { self.take_address() } else { self.run.hosts.address(node) };
        self.act(Action::Partition(vec![address]))?;
        if variant == 0 {
            node = self.launch_at(address, Origin::OldCopy)?;
            self.act(Action::WaitMs(15_000))?;
            self.act(Action::RemoveDead(node))?;
        } else if variant == 1 || self.run.truth.setup.is_manual {
            self.act(Action::OutlastRetention)?;
        } else if let Some(member) = self.purgers().into_iter().find(|other| *other != node) {
            self.act(Action::WaitMs(30_000))?;
            self.add_merged_image(member)?;
        }
        self.act(Action::WaitMs(12_000))?;
        self.change_records()?;
        self.act(Action::WaitMs(1_000))?;
        self.act(Action::AddTombstone(node))?;
        self.act(Action::Purge { node, age_ms: 0, force: true })?;
        self.act(Action::AwaitPurge(node))?;
        if self.one_in(2) { self.purge_each_side() } else { Ok(()) }
    }

    /// Waits until a fleet without faults is in one generation, and notes its database.
    fn settle_purges(&mut self) -> Step {
        self.act(Action::ExpectOneGeneration)?;
        self.on_replica(Action::SelectDatabase)
    }

    /// Returns the nodes on which the operator may purge, in random order.
    fn purgers(&mut self) -> Vec<u32> {
        let mut nodes = self.running();
        nodes.retain(|node| {
            self.run.truth.is_in_service(*node) && self.run.truth.holds(*node, Write::Original)
        });
        nodes
    }

    fn change_records(&mut self) -> Step {
        for _ in 0..RECORDS / 2 {
            if let Some(node) = self.replica() {
                let record = self.run.rng.below(RECORDS);
                self.act(Action::Change { node, record })?;
            }
        }
        Ok(())
    }

    /// Returns whether the node has accepted the request.
    fn begin_purge(&mut self, node: u32) -> Result<bool, Violation> {
        let age_ms = self.run.choose(&[0, 0, 0, 5_000, 40_000]);
        let force = !self.one_in(4);
        let last_purge =
            |run: &Run| run.hosts.kv(node).lineage().purge_status().map(|status| status.id);
        let earlier = last_purge(self.run);
        self.act(Action::Purge { node, age_ms, force })?;
        Ok(last_purge(self.run) != earlier)
    }

    /// Sometimes starts a purge, or two at once, for the next fault or operation to interrupt.
    fn perhaps_begin_purge(&mut self) -> Step {
        let count = self.run.choose(&[0, 0, 1, 1, 2]);
        let mut has_begun = false;
        for node in self.purgers().into_iter().take(count) {
            has_begun |= self.begin_purge(node)?;
        }
        if has_begun && !self.one_in(4) {
            self.await_follower(FOLLOW_MS)?;
        }
        Ok(())
    }

    /// Purges on one node of each group that is in contact.
    fn purge_each_side(&mut self) -> Step {
        let mut nodes = self.purgers();
        while let Some(node) = nodes.pop() {
            nodes.retain(|other| self.run.truth.contact_since(node, *other).is_none());
            if self.one_in(5) {
                if let Some(wrong) = self.replica() {
                    let error_s = self.run.choose(&CLOCK_ERRORS);
                    self.act(Action::PurgeWithWrongClock { node, wrong, error_s })?;
                }
                continue;
            }
            if self.one_in(2) {
                self.act(Action::AddTombstone(node))?;
            }
            if self.begin_purge(node)? {
                if self.one_in(3) {
                    self.crash_follower(FOLLOW_MS)?;
                } else if self.one_in(2) {
                    self.await_follower(FOLLOW_MS)?;
                }
                self.change_records()?;
                self.act(Action::AwaitPurge(node))?;
            }
        }
        Ok(())
    }

    /// Runs until shortly after some node has begun to change its generation, and returns it.
    fn await_follower(&mut self, timeout_ms: u32) -> Result<Option<u32>, Violation> {
        let mut nodes = self.purgers();
        // The purger is always first, so it has to be left out at times.
        nodes.truncate(nodes.len().div_ceil(2));
        let delay_ms = self.run.rng.below(TRANSITION_MS);
        self.act(Action::AwaitFollower { nodes, timeout_ms, delay_ms })?;
        Ok(self.follower)
    }

    /// Crashes and restarts a node that changes its generation within the timeout.
    fn crash_follower(&mut self, timeout_ms: u32) -> Step {
        let Some(node) = self.await_follower(timeout_ms)? else { return Ok(()) };

        if self.run.hosts.kv(node).store().is_following() {
            self.act(Action::Note(format!("n{node} crashes during a purge")))?;
        }
        let stop = self.run.choose(&[Stop::Kill, Stop::PowerCut]);
        self.shut_down(node, stop)?;
        self.act(Action::Restart { node, address: self.run.hosts.address(node) })?;
        self.await_ready(&[node]).map(drop)
    }

    /// Starts a machine with a value in another database, and merges the two. At least one of them
    /// is purged, and both must keep all their values.
    fn merge_image(&mut self) -> Step {
        if self.one_in(2) {
            self.purge_anywhere()?;
        }
        let Some(member) = self.purgers().pop() else { return Ok(()) };
        let node = self.add_merged_image(member)?;
        self.settle_purges()?;
        self.retire(&[node])?;
        self.act(Action::RestMs(1_000))
    }

    /// Merges a new machine's database with that of `member`, and returns the machine.
    fn add_merged_image(&mut self, member: u32) -> Result<u32, Violation> {
        // A database that is under a minute old would be merged automatically.
        let age_ms = self.run.choose(&[80_000, 600_000]);
        let seed = self.run.rng.bits();
        let is_purged = !self.run.hosts.kv(member).generation().is_purged() || self.one_in(2);
        let address = self.take_address();
        let node = self.run.truth.nodes().end;
        let merger = self.run.choose(&[node, member]);
        self.act(Action::MergeImage(Merge { node, address, merger, seed, age_ms, is_purged }))?;
        Ok(node)
    }

    fn purge_anywhere(&mut self) -> Step {
        let Some(purger) = self.purgers().pop() else { return Ok(()) };
        self.act(Action::PurgeAtRest(purger))?;
        self.on_replica(Action::SelectDatabase)
    }
}
