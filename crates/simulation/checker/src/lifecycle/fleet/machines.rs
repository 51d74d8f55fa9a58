//! The generator's choices of machines, addresses and disks. Like an autoscaler's script, it acts
//! on the outcomes of `bruit wait` and `bruit leave`.

use super::actions::Fleet;
use super::plan::{Action, Source};
use crate::check::Violation;
use crate::lifecycle::run::Step;
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::Origin;
use crate::lifecycle::writes::Write;

impl Fleet<'_> {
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

    /// Takes an action on a random replica, if there is one.
    pub(super) fn on_replica(&mut self, action: impl FnOnce(u32) -> Action) -> Step {
        self.replica().map_or(Ok(()), |node| self.act(action(node)))
    }

    /// Starts a machine under a new name.
    pub(super) fn launch_at(&mut self, address: u32, origin: Origin) -> Result<u32, Violation> {
        let disk = match (origin, self.replica()) {
            (Origin::Image, _) => Source::Image,
            (Origin::Stray, _) => Source::Stray,
            (Origin::OldCopy, _) => Source::Backup,
            // The first write of a replica that has just joined may still be in flight.
            (Origin::Clone, Some(source))
                if Write::Original.is_in(self.run.hosts.stored_replica(source).table()) =>
            {
                Source::CloneOf(source)
            }
            (Origin::Clone, _) => return self.launch_at(address, Origin::Empty),
            (Origin::Empty | Origin::Kept, _) => Source::Empty,
        };
        let node = self.run.truth.nodes().end;
        self.act(Action::Launch { node, address, disk })?;
        Ok(node)
    }

    /// Starts machines from one kind of disk. Returns whether `bruit wait` succeeds on all of them.
    pub(super) fn launch(&mut self, count: u32) -> Result<bool, Violation> {
        use Origin::{Clone, Empty, Image, OldCopy};
        let origin = self.run.choose(&[Empty, Empty, Empty, Empty, Image, Image, Clone, OldCopy]);
        let gap = self.run.choose(&[0, 5, 300]);
        let mut nodes = Vec::new();
        for _ in 0..count {
            let address = self.take_address();
            nodes.push(self.launch_at(address, origin)?);
            self.act(Action::WaitMs(gap))?;
        }
        self.await_ready(&nodes)
    }

    /// Returns whether `bruit wait` succeeds on all these nodes.
    pub(super) fn await_ready(&mut self, nodes: &[u32]) -> Result<bool, Violation> {
        self.act(Action::AwaitReady(nodes.to_vec()))?;
        Ok(nodes.iter().all(|node| self.run.truth.is_in_service(*node)))
    }

    /// Puts a key with a TTL, and returns its number.
    pub(super) fn open_session(&mut self) -> Result<u32, Violation> {
        let session = self.run.truth.sessions.len() as u32;
        self.on_replica(|node| Action::LogIn { node, session })?;
        Ok(session)
    }

    pub(super) fn retire(&mut self, nodes: &[u32]) -> Step {
        let mut writers = Vec::new();
        for &node in nodes {
            if self.one_in(2) {
                writers.push(node);
            }
        }
        self.act(Action::Retire { nodes: nodes.to_vec(), writers })
    }

    /// Destroys machines without warning.
    pub(super) fn crash(&mut self, nodes: &[u32]) -> Step {
        let stop = self.run.choose(&[Stop::PowerCut, Stop::PowerCut, Stop::Kill]);
        self.act(Action::Destroy { nodes: nodes.to_vec(), stop })
    }

    pub(super) fn shut_down(&mut self, node: u32, stop: Stop) -> Step {
        let by_command = stop == Stop::Leave && self.one_in(2);
        self.act(Action::ShutDown { node, stop, by_command })
    }

    /// Wakes the suspended machines, and starts the stopped ones. If the seed is a name, those may
    /// get other addresses, as pods do.
    pub(super) fn bring_back(&mut self) -> Step {
        let moves = self.run.truth.setup.seeds == SeedList::Name && self.one_in(2);
        for node in self.absent.clone() {
            if self.suspended.contains_key(&node) {
                self.act(Action::Wake(node))?;
            } else {
                let address =
                    if moves { self.take_address() } else { self.run.hosts.address(node) };
                self.act(Action::Restart { node, address })?;
            }
        }
        Ok(())
    }
}
