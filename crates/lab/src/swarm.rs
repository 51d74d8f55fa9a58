//! Generates random cases by swarm testing (Groce et al. 2012, "Swarm testing"). Each fault class is enabled in half of the
//! cases, with a random intensity, so that one fault cannot always mask a bug that another would expose.

mod database;

use crate::case::{Act, Carry, Case, Entry, KEEPS_PACE_US, Slots};
use bruit_proto::Rng;
use bruit_sim::sort_by_key;
use bruit_sim::{Bandwidth, Burst, Delay, Links};
use std::time::Duration;

/// The length of the fault phase.
const FAULTS: u64 = 8 * 60_000;
/// The length of the fault-free phase: [`WORKLOAD_TAIL_MS`] of ordinary operations, then time for all nodes to converge.
const CALM: u64 = 150_000;
/// How long operations continue into the fault-free phase. The rest of it is the convergence bound of [`check`](crate::check).
const DOINGS: u64 = 30_000;
/// The retention of dead members in cases that shorten it: four times the longest suspicion timeout.
const TOMBSTONE: u64 = 60;
/// The time by which all nodes have started.
const BEGIN: u64 = 10_000;

/// The smallest socket buffer of a slow host, in datagrams; cases use 1 to 8 times this. FreeBSD's 42,080 bytes
/// (`net.inet.udp.recvspace`) hold this many packets of the maximum size, 1,200 bytes plus a header. Linux's 212,992 bytes hold
/// eight times as many small packets.
const SOCKET_BUFFER: u32 = 32;

/// Generates the case for `seed`. It has 5 to 40 nodes and lasts more than ten virtual minutes.
pub fn draw(seed: u64) -> Case {
    let mut dice = Rng::named(seed, bruit_proto::PeerId::NONE, "swarm");
    let nodes = 5 + dice.below(36);
    // These choices use separate RNG streams, so that they do not affect the rest of the case.
    let sealed = Rng::named(seed, bruit_proto::PeerId::NONE, "sealed").below(4) == 0;
    let carry = match Rng::named(seed, bruit_proto::PeerId::NONE, "carry").below(8) {
        0 => Carry::Rumor,
        1 => Carry::Mail,
        2 => Carry::Tree,
        3 => Carry::Mixed,
        _ => Carry::Backlog,
    };
    let segments = match Rng::named(seed, bruit_proto::PeerId::NONE, "segments").below(8) {
        0 => 1,
        1 => 2,
        _ => 0,
    };
    let mut storms = Rng::named(seed, bruit_proto::PeerId::NONE, "storms");
    let stormy = storms.below(2) == 0;
    let mut swarm = Swarm { dice, storms, stormy, nodes, script: Vec::new() };
    let links = swarm.links();
    let tombstone_s = if swarm.coin() { 0 } else { TOMBSTONE };
    if tombstone_s > 0 {
        swarm.sleepers();
    }
    swarm.starts();
    let classes: [fn(&mut Swarm); 10] = [
        Swarm::cuts,
        Swarm::one_ways,
        Swarm::crashes,
        Swarm::pauses,
        Swarm::slow_node,
        Swarm::clocks,
        Swarm::leaves,
        Swarm::tags,
        Swarm::weather,
        Swarm::claims,
    ];
    for class in classes {
        if swarm.coin() {
            class(&mut swarm);
        }
    }
    if swarm.stormy {
        swarm.clogs();
    }
    swarm.events(0, FAULTS);
    swarm.calm();
    swarm.asks(seed);
    swarm.sums(seed);
    // Each of the remaining classes uses a separate RNG stream, so that it does not affect the rest of the case.
    swarm.dice = Rng::named(seed, bruit_proto::PeerId::NONE, "slow");
    if swarm.coin() {
        swarm.slow_processors();
    }
    swarm.dice = Rng::named(seed, bruit_proto::PeerId::NONE, "streams");
    if swarm.dice.below(8) == 0 {
        swarm.streams();
    }
    swarm.dice = Rng::named(seed, bruit_proto::PeerId::NONE, "bottleneck");
    if swarm.dice.below(4) == 0 {
        swarm.bottlenecks();
    }
    swarm.dice = Rng::named(seed, bruit_proto::PeerId::NONE, "kv");
    let kv = swarm.coin();
    if kv {
        swarm.database();
    }
    let mut script = swarm.script;
    sort_by_key(&mut script, |e| e.at_ms);
    let seeds = (0..nodes.min(3)).collect();
    // One extra host is reserved for a process with a duplicate name.
    let mut case = Case {
        seed,
        nodes: nodes + 1,
        seeds,
        links,
        tombstone_s,
        sealed,
        carry,
        segments,
        partial: false,
        ring: None,
        kv,
        calm_ms: FAULTS,
        end_ms: FAULTS + CALM,
        mutant: String::new(),
        script,
    };
    // With this many fault classes almost no case is benign by chance, so false positives would go undetected.
    if Rng::named(seed, bruit_proto::PeerId::NONE, "gentle").below(16) == 0 {
        case.soothe();
    }
    case
}

/// Generates a case with partial membership, omitting the actions that require full membership.
pub fn draw_partial(seed: u64) -> Case {
    let mut case = Case { partial: true, kv: false, carry: Carry::Backlog, ..draw(seed) };
    let needs_all = |act: &Act| matches!(act, Act::Claim { .. } | Act::Write { .. } | Act::Ask { .. } | Act::Sum { .. });
    case.script.retain(|entry| !needs_all(&entry.act));
    case
}

/// Generates a case with a hash ring. Well after the faults end, a node joins and leaves the ring while a client sends requests.
pub fn draw_ring(seed: u64) -> Case {
    let mut dice = Rng::named(seed, bruit_proto::PeerId::NONE, "ring");
    let ring = Some([Slots::Move, Slots::Hold][dice.below(2) as usize]);
    let mut case = Case { ring, kv: false, ..draw(seed) };
    case.script.retain(|entry| !matches!(entry.act, Act::Claim { .. } | Act::Write { .. } | Act::Stream { .. }));
    let mut more = Vec::new();
    for Entry { at_ms, act } in &case.script {
        if let Act::Start { node, .. } = act {
            more.push(Entry { at_ms: at_ms + u64::from(dice.below(10_000)), act: Act::Step { node: *node } });
        }
    }
    for _ in 0..dice.below(2 * case.nodes) {
        more.push(Entry { at_ms: dice.below(FAULTS as u32).into(), act: Act::Step { node: dice.below(case.nodes) } });
    }
    let (node, client) = (dice.below(case.nodes), dice.below(case.nodes));
    for at_ms in (0..4).map(|step| case.end_ms - DOINGS + 3_000 * step) {
        more.push(Entry { at_ms, act: Act::Step { node } });
        more.extend((0..8).map(|ms| Entry { at_ms: at_ms + ms / 2, act: Act::Request { node: client, key: dice.below(1_000) } }));
    }
    case.script.extend(more);
    sort_by_key(&mut case.script, |entry| entry.at_ms);
    case
}

struct Swarm {
    dice: Rng,
    /// A separate RNG for the extra link faults and for clogs, so that they do not affect the rest of the case.
    storms: Rng,
    /// Whether the case has extra link faults and clogs. Half of the cases do not, so that some are benign.
    stormy: bool,
    nodes: u32,
    script: Vec<Entry>,
}

impl Swarm {
    fn coin(&mut self) -> bool {
        self.dice.below(2) == 0
    }

    /// Returns a roughly log-uniform number in `from..to`, so that small magnitudes are as likely as large ones.
    fn skewed(&mut self, from: u64, to: u64) -> u64 {
        let octaves = (to / from.max(1)).max(1).ilog2();
        let top = (from.max(1) << self.dice.below(octaves + 1)).clamp(from + 1, to);
        self.between(from, top)
    }

    fn between(&mut self, from: u64, to: u64) -> u64 {
        self.dice.between(Duration::from_micros(from), Duration::from_micros(to)).as_micros() as u64
    }

    fn node(&mut self) -> u32 {
        self.dice.below(self.nodes)
    }

    fn moment(&mut self) -> u64 {
        self.between(BEGIN, FAULTS - 1_000)
    }

    fn some(&mut self, most: u32) -> Vec<u32> {
        let share = 1 + self.dice.below(most.max(1));
        let mut nodes: Vec<u32> = (0..share).map(|_| self.node()).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn push(&mut self, at_ms: u64, act: Act) {
        self.script.push(Entry { at_ms, act });
    }

    /// Returns random network conditions. Loss, duplication and reordering are each enabled independently.
    fn links(&mut self) -> Links {
        let floor_us = [200, 500, 1_000, 20_000][self.dice.below(4) as usize];
        let spread_us = [0, 500, 1_500, 30_000][self.dice.below(4) as usize];
        let mut links = Links { floor_us, spread_us, ..Links::default() };
        if self.coin() {
            links.loss_ppm = self.skewed(1_000, 300_000) as u32;
        }
        if self.coin() {
            links.udp_loss_ppm = self.skewed(1_000, 300_000) as u32;
        }
        if self.coin() {
            links.duplicate_ppm = self.skewed(1_000, 200_000) as u32;
        }
        if self.coin() {
            links.reorder_ppm = self.skewed(1_000, 300_000) as u32;
            links.reorder_us = self.skewed(1_000, 2_000_000) as u32;
        }
        if self.stormy {
            self.storm(&mut links);
        }
        links
    }

    /// Adds burst loss, a non-uniform delay, limited uplink bandwidth and a small MTU, each with probability 1/6.
    fn storm(&mut self, links: &mut Links) {
        let dice = &mut self.storms;
        let mut rolled = || dice.below(6) == 0;
        let (burst, delay, bandwidth, mtu) = (rolled(), rolled(), rolled(), rolled());
        if burst {
            let (loss_ppm, length, every) = (200_000 + dice.below(800_001), 1 + dice.below(50), 50 + dice.below(1_000));
            links.burst = Some(Burst { loss_ppm, length, every });
        }
        if delay {
            links.delay = match dice.below(3) {
                0 => Delay::Exponential,
                1 => Delay::LogNormal { sigma_permille: 200 + dice.below(1_000) },
                _ => Delay::Regions,
            };
        }
        if bandwidth {
            links.bandwidth = Some(Bandwidth { kbit: 128 << dice.below(7), queue: 4_096 << dice.below(5) });
        }
        if mtu {
            links.mtu = [548, 1_252, 1_372][dice.below(3) as usize];
        }
    }

    /// Holds back the inbound traffic of several hosts in quick succession, each for a random time, so the first host to be
    /// blocked may be the last to be released.
    fn clogs(&mut self) {
        for _ in 0..1 + self.storms.below(4) {
            let mut at = BEGIN + u64::from(self.storms.below((FAULTS - BEGIN - 60_000) as u32));
            for _ in 0..1 + self.storms.below(self.nodes / 2) {
                let (node, ms) = (self.storms.below(self.nodes), u64::from(1 + self.storms.below(10_000)));
                self.push(at, Act::Clog { node, ms });
                at += u64::from(self.storms.below(1_000));
            }
        }
    }

    /// Adds a link that all nodes share, for 5 to 120 seconds. Its rate is between the idle traffic and 32 times that, and its
    /// queue holds up to two seconds.
    fn bottlenecks(&mut self) {
        for _ in 0..1 + self.dice.below(3) {
            let (at, span) = (self.between(0, FAULTS - 1_000), self.skewed(5_000, 120_000));
            let kbit = self.nodes << self.dice.below(6);
            let queue = (kbit * self.between(100, 2_000) as u32 / 8).max(4_096);
            self.push(at, Act::Bottleneck { link: Some(Bandwidth { kbit, queue }) });
            self.push(at + span, Act::Bottleneck { link: None });
        }
    }

    fn starts(&mut self) {
        for node in 0..self.nodes {
            let at = if node == 0 { 0 } else { self.between(0, BEGIN) };
            self.push(at, Act::Start { node, wipe: false, moved: false });
        }
    }

    /// Adds partitions that last from one second to two minutes. They isolate a single node, up to half, or up to all but one.
    fn cuts(&mut self) {
        for _ in 0..1 + self.dice.below(5) {
            let (at, span) = (self.moment(), self.skewed(1_000, 120_000));
            let most = [1, self.nodes / 2, self.nodes - 1][self.dice.below(3) as usize];
            let side = self.some(most);
            self.push(at, Act::Cut { side });
            self.push(at + span, Act::Heal);
        }
    }

    /// Adds one-way partitions.
    fn one_ways(&mut self) {
        for _ in 0..1 + self.dice.below(5) {
            let (at, span) = (self.moment(), self.skewed(1_000, 60_000));
            let (from, to) = (self.some(3), self.some(self.nodes));
            self.push(at, Act::OneWay { from, to });
            self.push(at + span, Act::Heal);
        }
    }

    /// Adds crashes. A node may restart, possibly before it is declared dead, with or without its disk, and possibly on a new port.
    fn crashes(&mut self) {
        for _ in 0..1 + self.dice.below(self.nodes) {
            let (at, node, unplug) = (self.moment(), self.node(), self.coin());
            self.push(at, Act::Kill { node, unplug });
            if self.dice.below(4) > 0 {
                let after = self.skewed(50, 120_000);
                let (wipe, moved) = (self.dice.below(10) < 3, self.dice.below(10) < 2);
                self.push(at + after, Act::Start { node, wipe, moved });
            }
        }
    }

    /// Adds process pauses of up to a minute.
    fn pauses(&mut self) {
        for _ in 0..1 + self.dice.below(10) {
            let (at, node, ms) = (self.moment(), self.node(), self.skewed(10, 60_000));
            self.push(at, Act::Pause { node, ms });
        }
    }

    /// Pauses a node for longer than the tombstone retention while another crashes or leaves. The paused node must not resurrect
    /// that member when it resumes.
    fn sleepers(&mut self) {
        for _ in 0..1 + self.dice.below(3) {
            let (at, sleeper, node) = (self.moment(), self.node(), self.node());
            let ms = self.between(TOMBSTONE * 1_000, 3 * TOMBSTONE * 1_000);
            self.push(at, Act::Pause { node: sleeper, ms });
            let end = at + self.between(0, TOMBSTONE * 500);
            let act = if self.coin() { Act::Leave { node } } else { Act::Kill { node, unplug: false } };
            self.push(end, act);
        }
    }

    /// Pauses and resumes some nodes repeatedly (Lifeguard section V: blocked for 128 ms to 32.8 s, running for 1 ms to 16 s).
    fn slow_node(&mut self) {
        for node in self.some(self.nodes / 4) {
            let (mut at, end) = (self.moment(), FAULTS - 1_000);
            let (blocked, free) = (self.skewed(128, 32_768), self.skewed(1, 16_384));
            for _ in 0..50 {
                if at >= end {
                    break;
                }
                self.push(at, Act::Pause { node, ms: blocked });
                at += blocked + free;
            }
        }
    }

    /// Adds CPU starvation for one second to two minutes. Each event takes from [`MAX_TIMELY_SERVICE_US`] up to 1, 10 or 100 times
    /// that, so in a third of the cases the hosts still keep up.
    fn slow_processors(&mut self) {
        let most = [1, 10, 100][self.dice.below(3) as usize];
        for _ in 0..1 + self.dice.below(5) {
            let (at, ms) = (self.moment(), self.skewed(1_000, 120_000));
            for node in self.some(self.nodes / 4) {
                let service_us = KEEPS_PACE_US * (1 + u64::from(self.dice.below(most)));
                let queue = SOCKET_BUFFER << self.dice.below(4);
                self.push(at, Act::Slow { node, service_us, queue, ms });
            }
        }
    }

    /// Adds clock drift of up to 500 ppm and wall clock steps of up to a day.
    fn clocks(&mut self) {
        for node in self.some(self.nodes) {
            let at = self.moment();
            let ppm = self.dice.below(1_001) as i32 - 500;
            let jump_ms = (self.skewed(1_000, 86_400_000) as i64) * if self.coin() { 1 } else { -1 };
            self.push(at, Act::Clock { node, ppm, jump_ms });
        }
    }

    /// Adds graceful leaves, most of them followed by a restart. A partition may keep some nodes from receiving the leave in time.
    fn leaves(&mut self) {
        for _ in 0..1 + self.dice.below(self.nodes / 2) {
            let (at, node) = (self.moment(), self.node());
            self.push(at, Act::Leave { node });
            if self.coin() {
                let (side, before, after) = (self.some(self.nodes / 2), self.between(0, 2_000), self.skewed(1_000, 30_000));
                self.push(at.saturating_sub(before), Act::Cut { side });
                self.push(at + after, Act::Heal);
            }
            if self.dice.below(4) > 0 {
                let (after, wipe) = (self.skewed(100, 120_000), self.dice.below(10) < 3);
                self.push(at + after, Act::Start { node, wipe, moved: false });
            }
        }
    }

    fn tags(&mut self) {
        for _ in 0..1 + self.dice.below(2 * self.nodes) {
            let (at, node, value) = (self.moment(), self.node(), self.dice.below(1_000));
            self.push(at, Act::Tag { node, value });
        }
    }

    /// Changes the network conditions during the run.
    fn weather(&mut self) {
        for _ in 0..1 + self.dice.below(4) {
            let (at, links) = (self.moment(), self.links());
            self.push(at, Act::Links { links });
        }
    }

    /// Starts a process under a name that another node may be using.
    fn claims(&mut self) {
        let (at, of) = (self.moment(), self.node());
        self.push(at, Act::Claim { node: self.nodes, of });
    }

    fn events(&mut self, from: u64, to: u64) {
        for _ in 0..2 + self.dice.below(40) {
            let (at, node, bytes) = (self.between(from, to), self.node(), self.dice.below(512));
            self.push(at, Act::Event { node, bytes });
        }
    }

    /// Adds continuous streams of a few hundred events each, which together can overflow the event window.
    fn streams(&mut self) {
        for _ in 0..1 + self.dice.below(3) {
            let (node, bytes, every_ms) = (self.node(), self.dice.below(512), self.skewed(50, 1_000));
            let count = 100 + u64::from(self.dice.below(400));
            let ms = (every_ms * count).min(120_000);
            let at = self.between(BEGIN, FAULTS + DOINGS - ms);
            self.push(at, Act::Stream { node, bytes, every_ms, ms });
        }
    }

    /// Adds a few operator commands, which in production are hours apart (Dynamo section 4.8.1). Uses a separate RNG stream, so that
    /// the rest of the case is unaffected.
    fn asks(&mut self, seed: u64) {
        let mut dice = Rng::named(seed, bruit_proto::PeerId::NONE, "asks");
        for _ in 0..dice.below(30) {
            let at = dice.below((FAULTS + DOINGS) as u32).into();
            let node = dice.below(self.nodes);
            self.push(at, Act::Ask { node });
        }
    }

    /// Adds aggregate queries to half of the cases, and standing queries to a quarter of those. Uses a separate RNG stream.
    fn sums(&mut self, seed: u64) {
        let mut dice = Rng::named(seed, bruit_proto::PeerId::NONE, "sums");
        if dice.below(2) == 0 {
            return;
        }
        for _ in 0..1 + dice.below(30) {
            let (at, node) = (dice.below((FAULTS + DOINGS) as u32).into(), dice.below(self.nodes));
            self.push(at, Act::Sum { node, keep: false });
        }
        if dice.below(4) == 0 {
            for at in [dice.below(FAULTS as u32).into(), FAULTS + DOINGS] {
                self.push(at, Act::Sum { node: dice.below(self.nodes), keep: true });
            }
        }
    }

    /// Adds the actions of the fault-free phase. It restarts the seeds, without which some nodes could never find the others.
    /// Ordinary operations follow: events, and possibly a crash, a leave, a tag change and a duplicate name.
    fn calm(&mut self) {
        for node in 0..self.nodes.min(3) {
            self.push(FAULTS, Act::Start { node, wipe: false, moved: false });
        }
        let moment = |swarm: &mut Swarm| FAULTS + swarm.between(5_000, DOINGS);
        let acts = [
            Act::Kill { node: self.node(), unplug: self.coin() },
            Act::Leave { node: self.node() },
            Act::Tag { node: self.node(), value: 1_000 },
        ];
        for act in acts {
            if self.coin() {
                let at = moment(self);
                self.push(at, act);
            }
        }
        if self.coin() {
            let (of, at) = (self.node(), moment(self));
            self.push(at, Act::Claim { node: self.nodes, of });
        }
        self.events(FAULTS + 5_000, FAULTS + DOINGS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_draws_a_case_that_is_one() {
        for seed in 0..300 {
            let case = draw(seed);
            assert_eq!(Case::parse(&case.text()), Ok(case.clone()));
            assert!(case.end() >= Duration::from_secs(600) && (5..=41).contains(&case.nodes));
            assert_eq!(draw(seed), case);
        }
    }

    #[test]
    fn each_class_of_fault_is_in_some_cases_and_absent_from_others() {
        let share = |f: fn(&Act) -> bool| (0..200).filter(|s| draw(*s).script.iter().any(|e| f(&e.act))).count();
        let classes: [fn(&Act) -> bool; 10] = [
            |a| matches!(a, Act::Cut { .. }),
            |a| matches!(a, Act::OneWay { .. }),
            |a| matches!(a, Act::Kill { unplug: true, .. }),
            |a| matches!(a, Act::Pause { .. }),
            |a| matches!(a, Act::Slow { .. }),
            |a| matches!(a, Act::Clog { .. }),
            |a| matches!(a, Act::Clock { .. }),
            |a| matches!(a, Act::Leave { .. }),
            |a| matches!(a, Act::Links { .. }),
            |a| matches!(a, Act::Claim { .. }),
        ];
        for class in classes {
            assert!((60..180).contains(&share(class)), "{}", share(class));
        }
        let gentle: Vec<Case> = (0..400).map(draw).filter(Case::is_gentle).collect();
        assert!((12..60).contains(&gentle.len()), "{}", gentle.len());
        assert!(gentle.iter().any(|case| case.script.iter().any(|e| matches!(e.act, Act::Slow { .. }))));
        assert!((30..70).contains(&(0..200).filter(|s| draw(*s).sealed).count()));
    }
}
