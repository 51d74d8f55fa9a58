//! The course of a scenario: the cluster forms and ages, suffers an outage, returns in waves, and
//! is repaired.
//!
//! What the factors leave open, such as the order of the stops and the length of the outage, is
//! drawn from the seed.

use super::run::{Backup, Founding, Run, Step};
use super::scenario::{Block, Return, Scenario, SeedList, Stop, Storage};
use super::truth::{Agents, Dns, Origin, Process, Setup};
use super::writes::Write;
use bruit_proto::{PeerId, Rng};
use bruit_sim::Direction;
use std::time::Duration;

/// The least time between two waves. It lets a node that listens for its cluster come to a
/// decision.
const MIN_WAVE: Duration = Duration::from_secs(6);

impl Run {
    /// Prepares a run in which each node has the address with its own number.
    pub(super) fn of_scenario(scenario: &Scenario, seed: u64) -> Run {
        let setup = Setup {
            seeds: scenario.seeds,
            seed_count: scenario.size(),
            bootstrap_expect: if scenario.expects_founders { scenario.size() } else { 0 },
            addresses: scenario.hosts(),
            retention: None,
            is_manual: false,
            agents: Agents::default(),
        };
        let mut rng = Rng::named(seed, PeerId(0), &scenario.to_string());
        let mut run = Run::new(setup, rng.bits(), rng);
        for address in 0..scenario.hosts() {
            run.add_node(address);
        }
        run
    }

    pub(super) fn play(&mut self, scenario: &Scenario) -> Step {
        for (node, founder) in (0..).zip(&scenario.founders) {
            self.start(scenario, node, Origin::Empty);
            self.truth.process_mut(node).will_stop = founder.stop != Stop::Never;
        }
        let founding = Founding::draw(&mut self.rng, scenario.size());
        let backups = self.establish_cluster(founding)?;
        self.break_network(scenario)?;
        self.stop_founders(scenario)?;
        self.return_in_waves(scenario, &backups)?;
        self.repair_network()?;
        self.end_all_waits()?;
        self.ask_all_members()
    }

    fn break_network(&mut self, scenario: &Scenario) -> Step {
        if scenario.seeds == SeedList::Name {
            self.truth.dns = Dns::Down(self.now());
            self.record_change(|| "lookups of the seed name fail".into());
        }
        let Some(fault) = scenario.fault else { return Ok(()) };
        let direction = if self.rng.below(2) == 0 { Direction::Inbound } else { Direction::Both };
        match fault.block {
            Block::Udp => self.hosts.cluster.block_udp(fault.node, direction),
            Block::Tcp => self.hosts.cluster.block_tcp(fault.node),
            Block::All => self.partition(vec![fault.node]),
        }
        self.truth.fault = Some(fault);
        self.truth.forget_witnesses();
        self.record_change(|| match fault.block {
            Block::Udp => format!("UDP is blocked at n{} ({direction:?})", fault.node),
            Block::Tcp => format!("TCP is blocked at n{}", fault.node),
            Block::All => format!("n{} is cut off", fault.node),
        });
        // Each side must learn the other's new port, or mark its catalog as stale.
        for node in 0..scenario.size() {
            self.change_port(node);
        }
        let unnoticed_or_detected = self.choose_time(&[0, 12_000]);
        self.wait(unnoticed_or_detected)
    }

    fn stop_founders(&mut self, scenario: &Scenario) -> Step {
        let gap = self.choose_time(&[0, 0, 3_000]);
        let stopping = (0..scenario.size())
            .filter(|node| scenario.founders[*node as usize].stop != Stop::Never);
        for node in self.shuffled(stopping.collect()) {
            self.write(node, &[Write::Last(node)]);
            match scenario.founders[node as usize].stop {
                Stop::Leave => {
                    let by_command = self.rng.below(2) == 0;
                    self.begin_leave(node, by_command);
                }
                stop => self.stop(node, stop),
            }
            self.wait(gap)?;
        }
        self.await_leaves()?;
        let unnoticed_or_detected = self.choose_time(&[100, 2_000, 12_000]);
        self.wait(unnoticed_or_detected)
    }

    fn return_in_waves(&mut self, scenario: &Scenario, backups: &[Backup]) -> Step {
        let founders = &scenario.founders;
        let joiner_wave = if self.rng.below(2) == 0 { Return::First } else { Return::Second };
        for wave in [Return::First, Return::Second, Return::Third] {
            let is_due = |node: &u32| match founders.get(*node as usize) {
                Some(founder) => founder.restarts() && founder.returns == wave,
                None => wave == joiner_wave,
            };
            let nodes = self.shuffled((0..scenario.hosts()).filter(is_due).collect());
            if nodes.is_empty() && wave != Return::First {
                continue;
            }
            let gap = self.choose_time(&[0, 5, 300]);
            for node in nodes {
                let storage =
                    founders.get(node as usize).map_or(Storage::Wiped, |founder| founder.storage);
                let origin = self.prepare_disk(node, storage, backups);
                self.start(scenario, node, origin);
                self.wait(gap)?;
            }
            self.come_to_rest(MIN_WAVE)?;
            if scenario.removes_lost && wave == Return::First {
                let is_lost = |node: &u32| founders[*node as usize].returns == Return::Never;
                self.remove_lost((0..scenario.size()).filter(is_lost))?;
            }
            if scenario.applies_remedy {
                self.end_all_waits()?;
            }
        }
        Ok(())
    }

    fn repair_network(&mut self) -> Step {
        if self.truth.fault.is_none() && self.truth.dns == Dns::Current {
            return Ok(());
        }
        let delay = self.choose_time(&[0, 1_000, 10_000]);
        self.wait(delay)?;
        self.repair();
        self.come_to_rest(MIN_WAVE)
    }

    /// Gives a node the disk with which it returns.
    fn prepare_disk(&mut self, node: u32, storage: Storage, backups: &[Backup]) -> Origin {
        match storage {
            Storage::Kept => Origin::Kept,
            Storage::Wiped | Storage::None => {
                self.restore(node, Backup::default());
                Origin::Empty
            }
            Storage::OldCopy => {
                self.restore(node, backups[node as usize].clone());
                Origin::OldCopy
            }
        }
    }

    fn start(&mut self, scenario: &Scenario, node: u32, origin: Origin) {
        self.spawn(
            node,
            Process { is_diskless: !scenario.has_disk(node), ..self.new_process(origin) },
        );
    }
}
