//! The episodes in which one host of a fleet has broken paths to all others, and writes large
//! values. Only that host may fall behind or stay unready.

use super::actions::Fleet;
use super::plan::Action;
use crate::case::Drops;
use crate::check::Invariant::N4;
use crate::lifecycle::run::Step;
use crate::lifecycle::scenario::Stop;
use std::time::Duration;

/// A wait that grew by a stream's timeout for each healthy host would exceed every bound by far.
const MAX_SIZE: u32 = 16;
/// The time in which the sides of a partition meet, the first stream of the broken host times out,
/// and the others repair.
const REPAIR_TIME: Duration = Duration::from_secs(30);

impl Fleet<'_> {
    /// Lets some healthy machines miss writes, in half of the smaller fleets. They return from a
    /// partition, or in a restart of all. The addresses of the first machines are their numbers.
    pub(super) fn live_with_a_broken_host(&mut self) -> Step {
        if self.size > MAX_SIZE || self.one_in(2) {
            return Ok(());
        }
        let mut healthy = self.run.shuffled((0..self.size).collect());
        let broken = healthy.remove(0);
        let writer = healthy[0];
        let absent = healthy[1..=1 + self.run.rng.below(self.size - 2) as usize].to_vec();
        let drops = self.choose_drops(&[Drops::Tcp, Drops::LargePackets, Drops::LargePackets]);
        let break_paths = Action::BreakPaths { node: broken, peers: healthy.clone(), drops };
        self.act(Action::Note(format!("n{broken} has broken paths, and {absent:?} miss writes")))?;
        self.act(break_paths.clone())?;
        self.act(Action::PutLarge(broken))?;
        self.pause()?;
        if self.one_in(2) {
            self.act(Action::Partition(absent))?;
            self.miss_writes(writer)?;
            self.act(Action::Repair)?;
            self.act(break_paths)?;
            self.act(Action::PutLarge(broken))?;
            self.act(Action::ExpectSameWrites(healthy))?;
        } else {
            for &node in &absent {
                self.shut_down(node, Stop::PowerCut)?;
            }
            self.miss_writes(writer)?;
            for node in (0..self.size).filter(|node| !absent.contains(node)) {
                self.shut_down(node, Stop::PowerCut)?;
            }
            for node in 0..self.size {
                self.act(Action::Restart { node, address: node })?;
            }
            self.act(Action::ExpectCatchUp(healthy))?;
        }
        self.act(Action::Repair)?;
        self.act(Action::ExpectRecovery)
    }

    /// Chooses what a broken path drops. Without UDP, one that drops TCP would be a partition.
    pub(super) fn choose_drops(&mut self, choices: &[Drops]) -> Drops {
        let drops = self.run.choose(choices);
        if self.run.truth.setup.agents.transports.uses_tcp() { Drops::LargePackets } else { drops }
    }

    fn miss_writes(&mut self, writer: u32) -> Step {
        self.act(Action::WaitMs(15_000))?;
        // The first packet of a sketch decodes only a few differences.
        for _ in 0..self.run.choose(&[1, 30]) {
            self.act(Action::Put(writer))?;
        }
        self.act(Action::PutLarge(writer))?;
        self.act(Action::WaitMs(3_000))
    }

    pub(super) fn expect_same_writes(&mut self, nodes: &[u32]) -> Step {
        self.run.within(self.run.truth.setup.paced(REPAIR_TIME), |run| {
            for write in run.truth.writes.iter().filter(|write| write.is_final()) {
                let holds = |node: &&u32| run.truth.holds(**node, *write);
                if let Some(holder) = nodes.iter().find(holds)
                    && let Some(&node) = nodes.iter().find(|node| !holds(node))
                {
                    let message = format!("lacks the write {write:?}, which n{holder} has");
                    return Err(run.violation(N4, node, message));
                }
            }
            Ok(())
        })
    }
}
