//! What an autoscaler does to single machines. Like a script, it acts on the outcomes of
//! `bruit wait` and `bruit leave`.

use crate::check::Violation;
use crate::lifecycle::hosts::{Image, build_image};
use crate::lifecycle::run::{Backup, Run, Step};
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::{Origin, Process, Setup};
use crate::lifecycle::writes::{SESSION_TTL, Write};
use std::collections::VecDeque;
use std::time::Duration;

/// The timeout of `bruit wait`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// A machine that will run again.
enum Absence {
    Stopped,
    Suspended(Process),
}

pub(super) struct Fleet<'a> {
    pub(super) run: &'a mut Run,
    /// The number of machines that the autoscaler aims for. The first machines are the nodes below
    /// this number.
    pub(super) size: u32,
    /// The unused addresses. The last one was released most recently.
    pub(super) free: VecDeque<u32>,
    absent: Vec<(u32, Absence)>,
    /// An old copy of a disk, at first from the first minute of the cluster.
    snapshot: Backup,
    /// Determines the machine images, so that all machines from one image have the same database.
    image_seed: u64,
}

impl<'a> Fleet<'a> {
    /// Starts the first machines, and lets them establish a database.
    pub(super) fn found(run: &'a mut Run, size: u32) -> Result<Fleet<'a>, Violation> {
        let Setup { seeds, bootstrap_expect, addresses, .. } = run.truth.setup;
        run.log(|| {
            format!("a fleet of {size} (seeds: {seeds:?}, bootstrap_expect: {bootstrap_expect})")
        });
        for address in 0..size {
            let node = run.add_node(address);
            run.spawn(node, run.new_process(Origin::Empty));
        }
        let snapshot = run.establish_cluster()?.swap_remove(0);
        let image_seed = run.rng.bits();
        Ok(Fleet {
            run,
            size,
            free: (size..addresses).collect(),
            absent: Vec::new(),
            snapshot,
            image_seed,
        })
    }

    pub(super) fn one_in(&mut self, count: u32) -> bool {
        self.run.rng.below(count) == 0
    }

    /// Returns the running nodes in random order.
    pub(super) fn running(&mut self) -> Vec<u32> {
        self.run.shuffled(self.run.truth.running().collect())
    }

    /// Returns a random running node that has served the established database.
    pub(super) fn replica(&mut self) -> Option<u32> {
        self.running().into_iter().find(|node| {
            self.run.truth.is_in_service(*node) && self.run.truth.holds(*node, Write::Original)
        })
    }

    /// Returns up to `count` random running nodes, which leave out one replica.
    pub(super) fn victims(&mut self, count: u32) -> Vec<u32> {
        let Some(survivor) = self.replica() else { return Vec::new() };
        self.running().into_iter().filter(|node| *node != survivor).take(count as usize).collect()
    }

    /// Returns the position among the unused addresses of one that is a fixed seed.
    pub(super) fn vacant_seed(&self) -> Option<usize> {
        let setup = self.run.truth.setup;
        self.free
            .iter()
            .position(|address| setup.seeds == SeedList::All && *address < setup.seed_count)
    }

    /// Takes the address of a fixed seed, or else the one that has been unused for the shortest or
    /// the longest time.
    pub(super) fn take_address(&mut self) -> u32 {
        let address = match self.vacant_seed() {
            Some(index) => self.free.remove(index),
            None if self.one_in(2) => self.free.pop_back(),
            None => self.free.pop_front(),
        };
        address.expect("the network has more addresses than the fleet has machines")
    }

    fn image(&self, writes: &[Write]) -> Backup {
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

    /// Replaces the snapshot with the current disk of a replica.
    pub(super) fn renew_snapshot(&mut self) {
        if let Some(node) = self.replica() {
            self.snapshot = self.run.back_up(node);
            self.run.log(|| format!("the disk of n{node} is backed up"));
        }
    }

    /// Starts a machine under a new name.
    pub(super) fn launch_at(&mut self, address: u32, mut origin: Origin) -> u32 {
        let backup = match (origin, self.replica()) {
            (Origin::Image, _) => self.image(&[Write::SmokeTest, Write::CleanUp]),
            (Origin::Stray, _) => self.image(&[Write::SmokeTest]),
            (Origin::OldCopy, _) => self.snapshot.clone(),
            // The first write of a replica that has just joined may still be in flight.
            (Origin::Clone, Some(source))
                if Write::Original.is_in(self.run.hosts.stored_replica(source).table()) =>
            {
                self.run.log(|| format!("the disk of n{source} is cloned"));
                let mut backup = self.run.back_up(source);
                // The disk of a restored replica is still an old copy until the writes that it has
                // fetched are stored.
                if self.run.truth.process(source).origin == Origin::OldCopy {
                    let stored = self.run.hosts.stored_replica(source);
                    for write in [Write::Delete, Write::Recent] {
                        if !self.run.hosts.is_applied(write, stored.table()) {
                            backup.host.writes.retain(|held| *held != write);
                            origin = Origin::OldCopy;
                        }
                    }
                }
                backup
            }
            (Origin::Clone, _) => return self.launch_at(address, Origin::Empty),
            (Origin::Empty | Origin::Kept, _) => Backup::default(),
        };
        let node = self.run.add_node(address);
        self.run.restore(node, backup);
        self.run.spawn(node, self.run.new_process(origin));
        node
    }

    /// Starts machines from one kind of disk. Returns whether `bruit wait` succeeds on all of them.
    pub(super) fn launch(&mut self, count: u32) -> Result<bool, Violation> {
        use Origin::{Clone, Empty, Image, OldCopy};
        let origin = self.run.choose(&[Empty, Empty, Empty, Empty, Image, Image, Clone, OldCopy]);
        let gap = self.run.choose_time(&[0, 5, 300]);
        let mut nodes = Vec::new();
        for _ in 0..count {
            let address = self.take_address();
            nodes.push(self.launch_at(address, origin));
            self.run.wait(gap)?;
        }
        self.await_ready(&nodes)
    }

    /// Returns whether `bruit wait` succeeds on all these nodes.
    pub(super) fn await_ready(&mut self, nodes: &[u32]) -> Result<bool, Violation> {
        let end = self.run.now() + WAIT_TIMEOUT;
        while let Some(node) = nodes.iter().find(|node| !self.run.truth.is_in_service(**node)) {
            if self.run.now() >= end {
                self.run.log(|| format!("the wait for n{node} times out"));
                return Ok(false);
            }
            self.run.step()?;
        }
        Ok(true)
    }

    /// Makes a put on a node that has been ready.
    pub(super) fn put(&mut self, node: u32) {
        if self.run.truth.is_in_service(node) {
            self.run.write(node, &[Write::Numbered(self.run.truth.writes.len() as u32)]);
        }
    }

    /// Puts a key with a TTL, and returns the write that deletes it.
    pub(super) fn open_session(&mut self) -> Write {
        let number = self.run.truth.sessions.len() as u32;
        self.write_anywhere(Write::Session(number));
        self.run.truth.sessions.push((Write::Session(number).key(), self.run.now() + SESSION_TTL));
        Write::Logout(number)
    }

    /// Makes a write that need not last.
    pub(super) fn write_anywhere(&mut self, write: Write) {
        if let Some(node) = self.replica()
            && self.run.hosts.write(node, &[write])
        {
            self.run.log(|| format!("n{node} accepts {write:?}"));
        }
    }

    /// Runs `bruit leave` on these nodes at once, and destroys those on which it succeeds.
    pub(super) fn retire(&mut self, nodes: &[u32]) -> Step {
        for &node in nodes {
            if self.one_in(2) {
                self.put(node);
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

    /// Destroys machines without warning.
    pub(super) fn crash(&mut self, nodes: &[u32]) {
        let stop = self.run.choose(&[Stop::PowerCut, Stop::PowerCut, Stop::Kill]);
        for &node in nodes {
            self.run.stop(node, stop);
            self.destroy(node);
        }
    }

    fn destroy(&mut self, node: u32) {
        self.run.truth.destroy(node);
        self.free.push_back(self.run.hosts.address(node));
        self.run.log(|| format!("n{node} is destroyed"));
    }

    /// Stops a machine, and keeps its disk.
    pub(super) fn shut_down(&mut self, node: u32, stop: Stop) -> Step {
        if stop == Stop::Leave {
            self.run.begin_leave(node);
            self.run.await_leaves()?;
        } else {
            self.run.stop(node, stop);
        }
        // It keeps only the writes that have reached its disk.
        *self.run.truth.host_mut(node) = self.run.back_up(node).host;
        self.absent.push((node, Absence::Stopped));
        Ok(())
    }

    /// Crashes a machine, and starts it again at once.
    pub(super) fn restart(&mut self, node: u32, stop: Stop) {
        self.run.stop(node, stop);
        *self.run.truth.host_mut(node) = self.run.back_up(node).host;
        self.run.spawn(node, self.run.new_process(Origin::Kept));
    }

    pub(super) fn suspend(&mut self, node: u32) {
        let process = self.run.truth.host_mut(node).process.take().expect("the node is running");
        self.run.hosts.world.suspend(process.address);
        self.absent.push((node, Absence::Suspended(process)));
        self.run.record_change(|| format!("n{node} is suspended"));
    }

    /// Wakes the suspended machines, and starts the stopped ones. If the seed is a name, those may
    /// get other addresses, as pods do.
    pub(super) fn bring_back(&mut self) {
        let moves = self.run.truth.setup.seeds == SeedList::Name && self.one_in(2);
        for (node, absence) in std::mem::take(&mut self.absent) {
            match absence {
                Absence::Suspended(process) => {
                    self.run.hosts.world.wake(process.address);
                    self.run.truth.host_mut(node).process = Some(process);
                    self.run.record_change(|| format!("n{node} wakes"));
                }
                Absence::Stopped => {
                    if moves {
                        let address = self.take_address();
                        self.free.push_back(self.run.hosts.address(node));
                        self.run.hosts.move_to(node, address);
                    }
                    self.run.spawn(node, self.run.new_process(Origin::Kept));
                }
            }
        }
    }
}
