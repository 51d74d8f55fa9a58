//! Generates random cases by swarm testing (Groce et al. 2012, "Swarm testing"). Each fault class
//! is enabled in half of the cases, with a random intensity, so that one fault cannot always mask a
//! bug that another would expose.

mod copies;
mod database;
mod events;
mod mtu;
mod purges;
mod services;
mod sites;
mod slow_links;

pub use copies::generate_mirrored;

use crate::case::{
    Act, Case, CrashPolicy, Dissemination, Entry, MAX_TIMELY_SERVICE_US, Transports,
};
use bruit_proto::Rng;
use bruit_sim::sort_by_key;
use bruit_sim::{Bandwidth, Burst, Delay, Links};
use std::time::Duration;

/// The length of the fault phase.
const FAULT_PHASE_MS: u64 = 8 * 60_000;
/// The length of the fault-free phase: [`WORKLOAD_TAIL_MS`] of ordinary operations, then time for
/// all nodes to converge.
const FAULT_FREE_MS: u64 = 150_000;
/// How long operations continue into the fault-free phase. The rest of it is the convergence bound
/// of [`check`](crate::check).
const WORKLOAD_TAIL_MS: u64 = 30_000;
/// The retention of dead members in cases that shorten it: four times the longest suspicion
/// timeout.
const SHORT_TOMBSTONE_S: u64 = 60;
/// The time by which all nodes have started.
const STARTUP_MS: u64 = 10_000;

/// The smallest socket buffer of a slow host, in datagrams; cases use 1 to 8 times this. FreeBSD's
/// 42,080 bytes (`net.inet.udp.recvspace`) hold this many packets of the maximum size, 1,200 bytes
/// plus a header. Linux's 212,992 bytes hold eight times as many small packets.
const SOCKET_BUFFER: u32 = 32;

/// Generates the case for `seed`. It has 5 to 40 nodes and lasts more than ten virtual minutes.
pub fn generate(seed: u64) -> Case {
    generate_with(seed, true)
}

fn generate_with(seed: u64, may_purge: bool) -> Case {
    let mut rng = Rng::named(seed, bruit_proto::PeerId::NONE, "swarm");
    let nodes = 5 + rng.below(36);
    // These choices use separate RNG streams, so that they do not affect the rest of the case.
    let sealed = Rng::named(seed, bruit_proto::PeerId::NONE, "sealed").below(4) == 0;
    let carry = match Rng::named(seed, bruit_proto::PeerId::NONE, "carry").below(8) {
        0 => Dissemination::Rumor,
        1 => Dissemination::Mail,
        2 => Dissemination::Tree,
        3 => Dissemination::Mixed,
        _ => Dissemination::Backlog,
    };
    let transports = Transports::draw(seed);
    let segments = match Rng::named(seed, bruit_proto::PeerId::NONE, "segments").below(8) {
        _ if transports.uses_tcp() => 0,
        0 => 1,
        1 => 2,
        _ => 0,
    };
    let mut extra_rng = Rng::named(seed, bruit_proto::PeerId::NONE, "storms");
    let has_extra_faults = extra_rng.below(2) == 0;
    let mut generator = Generator { rng, extra_rng, has_extra_faults, nodes, script: Vec::new() };
    let links = generator.links();
    let tombstone_s = if generator.coin() { 0 } else { SHORT_TOMBSTONE_S };
    if tombstone_s > 0 {
        generator.long_pauses();
    }
    generator.starts();
    let classes: [fn(&mut Generator); 10] = [
        Generator::partitions,
        Generator::one_way_partitions,
        Generator::crashes,
        Generator::pauses,
        Generator::repeated_pauses,
        Generator::clocks,
        Generator::leaves,
        Generator::tags,
        Generator::link_changes,
        Generator::duplicate_name,
    ];
    for class in classes {
        if generator.coin() {
            class(&mut generator);
        }
    }
    if generator.has_extra_faults {
        generator.clogs();
    }
    generator.events(0, FAULT_PHASE_MS);
    generator.fault_free_phase();
    generator.operator_commands(seed);
    generator.queries(seed);
    // Each of the remaining classes uses a separate RNG stream, so that it does not affect the rest
    // of the case.
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "slow");
    if generator.coin() {
        generator.slow_processors();
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "streams");
    if generator.rng.below(8) == 0 {
        generator.streams();
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "bottleneck");
    if generator.rng.below(4) == 0 {
        generator.bottlenecks();
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "site link");
    if generator.rng.below(4) == 0 {
        generator.site_link();
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "kv");
    let kv = generator.coin();
    if kv {
        generator.database();
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "events at risk");
    if generator.rng.below(3) == 0 {
        generator.events_at_risk(kv);
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "purges");
    if kv && may_purge && generator.coin() {
        generator.purges(&links);
        generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "copies");
        if generator.coin() {
            generator.copies(STARTUP_MS, FAULT_PHASE_MS);
        }
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "path mtu");
    if generator.rng.below(8) == 0 {
        generator.wrong_mtus();
        if kv {
            generator.lasting_wrong_mtu(&links);
        }
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "zones");
    let sites = 2 + generator.rng.below(2);
    let zones = if generator.rng.below(3) == 0 { sites } else { 0 };
    if kv && generator.rng.below(if zones > 0 { 2 } else { 8 }) == 0 {
        generator.site_with_a_broken_path(sites, &links);
    }
    generator.rng = Rng::named(seed, bruit_proto::PeerId::NONE, "services");
    if generator.rng.below(4) > 0 {
        generator.services();
        generator.member_queries();
    }
    let mut script = generator.script;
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
        zones,
        transports,
        partial: false,
        ring: None,
        kv,
        calm_ms: FAULT_PHASE_MS,
        end_ms: FAULT_PHASE_MS + FAULT_FREE_MS,
        mutant: String::new(),
        script,
    };
    // With this many fault classes almost no case is benign by chance, so false positives would go
    // undetected.
    if Rng::named(seed, bruit_proto::PeerId::NONE, "gentle").below(16) == 0 {
        case.make_benign();
    }
    case
}

/// Generates a case with partial membership, omitting the actions that require full membership.
pub fn generate_partial(seed: u64) -> Case {
    let mut case = Case {
        partial: true,
        transports: Transports::default(),
        kv: false,
        carry: Dissemination::Backlog,
        ..generate_with(seed, false)
    };
    let needs_full_membership = |act: &Act| {
        matches!(act, Act::Claim { .. } | Act::Write { .. } | Act::Ask { .. } | Act::Sum { .. })
    };
    case.script.retain(|entry| !needs_full_membership(&entry.act));
    case
}

/// Generates a case with a hash ring. Well after the faults end, a node joins and leaves the ring
/// while a client sends requests.
pub fn generate_ring(seed: u64) -> Case {
    let mut rng = Rng::named(seed, bruit_proto::PeerId::NONE, "ring");
    let ring = Some([CrashPolicy::Move, CrashPolicy::Hold][rng.below(2) as usize]);
    let mut case = Case { ring, kv: false, ..generate_with(seed, false) };
    case.script.retain(|entry| {
        !matches!(
            entry.act,
            Act::Claim { .. } | Act::Write { .. } | Act::Stream { .. } | Act::Clone { .. }
        )
    });
    let mut extra = Vec::new();
    for Entry { at_ms, act } in &case.script {
        if let Act::Start { node, .. } = act {
            extra.push(Entry {
                at_ms: at_ms + u64::from(rng.below(10_000)),
                act: Act::Step { node: *node },
            });
        }
    }
    for _ in 0..rng.below(2 * case.nodes) {
        extra.push(Entry {
            at_ms: rng.below(FAULT_PHASE_MS as u32).into(),
            act: Act::Step { node: rng.below(case.nodes) },
        });
    }
    let node = rng.below(case.nodes);
    let client = rng.below(case.nodes);
    for at_ms in (0..4).map(|step| case.end_ms - WORKLOAD_TAIL_MS + 3_000 * step) {
        extra.push(Entry { at_ms, act: Act::Step { node } });
        extra.extend((0..8).map(|ms| Entry {
            at_ms: at_ms + ms / 2,
            act: Act::Request { node: client, key: rng.below(1_000) },
        }));
    }
    case.script.extend(extra);
    sort_by_key(&mut case.script, |entry| entry.at_ms);
    case
}

struct Generator {
    rng: Rng,
    /// A separate RNG for the extra link faults and for clogs, so that they do not affect the rest
    /// of the case.
    extra_rng: Rng,
    /// Whether the case has extra link faults and clogs. Half of the cases do not, so that some are
    /// benign.
    has_extra_faults: bool,
    nodes: u32,
    script: Vec<Entry>,
}

impl Generator {
    fn coin(&mut self) -> bool {
        self.rng.below(2) == 0
    }

    /// Returns a roughly log-uniform number in `from..to`, so that small magnitudes are as likely
    /// as large ones.
    fn log_uniform(&mut self, from: u64, to: u64) -> u64 {
        let octaves = (to / from.max(1)).max(1).ilog2();
        let top = (from.max(1) << self.rng.below(octaves + 1)).clamp(from + 1, to);
        self.between(from, top)
    }

    fn between(&mut self, from: u64, to: u64) -> u64 {
        self.rng.between(Duration::from_micros(from), Duration::from_micros(to)).as_micros() as u64
    }

    fn node(&mut self) -> u32 {
        self.rng.below(self.nodes)
    }

    fn random_time(&mut self) -> u64 {
        self.between(STARTUP_MS, FAULT_PHASE_MS - 1_000)
    }

    fn random_nodes(&mut self, max: u32) -> Vec<u32> {
        let count = 1 + self.rng.below(max.max(1));
        let mut nodes: Vec<u32> = (0..count).map(|_| self.node()).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn push(&mut self, at_ms: u64, act: Act) {
        self.script.push(Entry { at_ms, act });
    }

    /// Returns random network conditions. Loss, duplication and reordering are each enabled
    /// independently.
    fn links(&mut self) -> Links {
        let floor_us = [200, 500, 1_000, 20_000][self.rng.below(4) as usize];
        let spread_us = [0, 500, 1_500, 30_000][self.rng.below(4) as usize];
        let mut links = Links { floor_us, spread_us, ..Links::default() };
        if self.coin() {
            links.loss_ppm = self.log_uniform(1_000, 300_000) as u32;
        }
        if self.coin() {
            links.udp_loss_ppm = self.log_uniform(1_000, 300_000) as u32;
        }
        if self.coin() {
            links.duplicate_ppm = self.log_uniform(1_000, 200_000) as u32;
        }
        if self.coin() {
            links.reorder_ppm = self.log_uniform(1_000, 300_000) as u32;
            links.reorder_us = self.log_uniform(1_000, 2_000_000) as u32;
        }
        if self.has_extra_faults {
            self.add_extra_link_faults(&mut links);
        }
        links
    }

    /// Adds burst loss, a non-uniform delay, limited uplink bandwidth and a small MTU, each with
    /// probability 1/6.
    fn add_extra_link_faults(&mut self, links: &mut Links) {
        let rng = &mut self.extra_rng;
        let mut roll = || rng.below(6) == 0;
        let burst = roll();
        let delay = roll();
        let bandwidth = roll();
        let mtu = roll();
        if burst {
            let loss_ppm = 200_000 + rng.below(800_001);
            let length = 1 + rng.below(50);
            let every = 50 + rng.below(1_000);
            links.burst = Some(Burst { loss_ppm, length, every });
        }
        if delay {
            links.delay = match rng.below(3) {
                0 => Delay::Exponential,
                1 => Delay::LogNormal { sigma_permille: 200 + rng.below(1_000) },
                _ => Delay::Regions,
            };
        }
        if bandwidth {
            links.bandwidth =
                Some(Bandwidth { kbit: 128 << rng.below(7), queue: 4_096 << rng.below(5) });
        }
        if mtu {
            links.mtu = [548, 1_252, 1_372][rng.below(3) as usize];
        }
    }

    /// Holds back the inbound traffic of several hosts in quick succession, each for a random time,
    /// so the first host to be blocked may be the last to be released.
    fn clogs(&mut self) {
        for _ in 0..1 + self.extra_rng.below(4) {
            let mut at = STARTUP_MS
                + u64::from(self.extra_rng.below((FAULT_PHASE_MS - STARTUP_MS - 60_000) as u32));
            for _ in 0..1 + self.extra_rng.below(self.nodes / 2) {
                let node = self.extra_rng.below(self.nodes);
                let ms = u64::from(1 + self.extra_rng.below(10_000));
                self.push(at, Act::Clog { node, ms });
                at += u64::from(self.extra_rng.below(1_000));
            }
        }
    }

    fn starts(&mut self) {
        for node in 0..self.nodes {
            let at = if node == 0 { 0 } else { self.between(0, STARTUP_MS) };
            self.push(at, Act::Start { node, wipe: false, moved: false });
        }
    }

    /// Adds partitions that last from one second to two minutes. They isolate a single node, up to
    /// half, or up to all but one.
    fn partitions(&mut self) {
        for _ in 0..1 + self.rng.below(5) {
            let at = self.random_time();
            let span = self.log_uniform(1_000, 120_000);
            let max = [1, self.nodes / 2, self.nodes - 1][self.rng.below(3) as usize];
            let side = self.random_nodes(max);
            self.push(at, Act::Cut { side });
            self.push(at + span, Act::Heal);
        }
    }

    /// Adds one-way partitions.
    fn one_way_partitions(&mut self) {
        for _ in 0..1 + self.rng.below(5) {
            let at = self.random_time();
            let span = self.log_uniform(1_000, 60_000);
            let from = self.random_nodes(3);
            let to = self.random_nodes(self.nodes);
            self.push(at, Act::OneWay { from, to });
            self.push(at + span, Act::Heal);
        }
    }

    /// Adds crashes. A node may restart, possibly before it is declared dead, with or without its
    /// disk, and possibly on a new port.
    fn crashes(&mut self) {
        for _ in 0..1 + self.rng.below(self.nodes) {
            let at = self.random_time();
            let node = self.node();
            let unplug = self.coin();
            self.push(at, Act::Kill { node, unplug });
            if self.rng.below(4) > 0 {
                let after = self.log_uniform(50, 120_000);
                let wipe = self.rng.below(10) < 3;
                let moved = self.rng.below(10) < 2;
                self.push(at + after, Act::Start { node, wipe, moved });
            }
        }
    }

    /// Adds process pauses of up to a minute.
    fn pauses(&mut self) {
        for _ in 0..1 + self.rng.below(10) {
            let at = self.random_time();
            let node = self.node();
            let ms = self.log_uniform(10, 60_000);
            self.push(at, Act::Pause { node, ms });
        }
    }

    /// Pauses a node for longer than the tombstone retention while another crashes or leaves. The
    /// paused node must not resurrect that member when it resumes.
    fn long_pauses(&mut self) {
        for _ in 0..1 + self.rng.below(3) {
            let at = self.random_time();
            let paused = self.node();
            let node = self.node();
            let ms = self.between(SHORT_TOMBSTONE_S * 1_000, 3 * SHORT_TOMBSTONE_S * 1_000);
            self.push(at, Act::Pause { node: paused, ms });
            let end = at + self.between(0, SHORT_TOMBSTONE_S * 500);
            let act =
                if self.coin() { Act::Leave { node } } else { Act::Kill { node, unplug: false } };
            self.push(end, act);
        }
    }

    /// Pauses and resumes some nodes repeatedly (Lifeguard section V: blocked for 128 ms to 32.8 s,
    /// running for 1 ms to 16 s).
    fn repeated_pauses(&mut self) {
        for node in self.random_nodes(self.nodes / 4) {
            let mut at = self.random_time();
            let end = FAULT_PHASE_MS - 1_000;
            let blocked = self.log_uniform(128, 32_768);
            let free = self.log_uniform(1, 16_384);
            for _ in 0..50 {
                if at >= end {
                    break;
                }
                self.push(at, Act::Pause { node, ms: blocked });
                at += blocked + free;
            }
        }
    }

    /// Adds CPU starvation for one second to two minutes. Each event takes from
    /// [`MAX_TIMELY_SERVICE_US`] up to 1, 10 or 100 times that, so in a third of the cases the
    /// hosts still keep up.
    fn slow_processors(&mut self) {
        let max = [1, 10, 100][self.rng.below(3) as usize];
        for _ in 0..1 + self.rng.below(5) {
            let at = self.random_time();
            let ms = self.log_uniform(1_000, 120_000);
            for node in self.random_nodes(self.nodes / 4) {
                let service_us = MAX_TIMELY_SERVICE_US * (1 + u64::from(self.rng.below(max)));
                let queue = SOCKET_BUFFER << self.rng.below(4);
                self.push(at, Act::Slow { node, service_us, queue, ms });
            }
        }
    }

    /// Adds clock drift of up to 500 ppm and wall clock steps of up to a day.
    fn clocks(&mut self) {
        for node in self.random_nodes(self.nodes) {
            let at = self.random_time();
            let ppm = self.rng.below(1_001) as i32 - 500;
            let jump_ms =
                (self.log_uniform(1_000, 86_400_000) as i64) * if self.coin() { 1 } else { -1 };
            self.push(at, Act::Clock { node, ppm, jump_ms });
        }
    }

    /// Adds graceful leaves, most of them followed by a restart. A partition may keep some nodes
    /// from receiving the leave in time.
    fn leaves(&mut self) {
        for _ in 0..1 + self.rng.below(self.nodes / 2) {
            let at = self.random_time();
            let node = self.node();
            self.push(at, Act::Leave { node });
            if self.coin() {
                let side = self.random_nodes(self.nodes / 2);
                let before = self.between(0, 2_000);
                let after = self.log_uniform(1_000, 30_000);
                self.push(at.saturating_sub(before), Act::Cut { side });
                self.push(at + after, Act::Heal);
            }
            if self.rng.below(4) > 0 {
                let after = self.log_uniform(100, 120_000);
                let wipe = self.rng.below(10) < 3;
                self.push(at + after, Act::Start { node, wipe, moved: false });
            }
        }
    }

    fn tags(&mut self) {
        for _ in 0..1 + self.rng.below(2 * self.nodes) {
            let at = self.random_time();
            let node = self.node();
            let value = self.rng.below(1_000);
            self.push(at, Act::Tag { node, value });
        }
    }

    /// Changes the network conditions during the run.
    fn link_changes(&mut self) {
        for _ in 0..1 + self.rng.below(4) {
            let at = self.random_time();
            let links = self.links();
            self.push(at, Act::Links { links });
        }
    }

    /// Starts a process under a name that another node may be using.
    fn duplicate_name(&mut self) {
        let at = self.random_time();
        let of = self.node();
        self.push(at, Act::Claim { node: self.nodes, of });
    }

    /// Adds a few operator commands, which in production are hours apart (Dynamo section 4.8.1).
    /// Uses a separate RNG stream, so that the rest of the case is unaffected.
    fn operator_commands(&mut self, seed: u64) {
        let mut rng = Rng::named(seed, bruit_proto::PeerId::NONE, "asks");
        for _ in 0..rng.below(30) {
            let at = rng.below((FAULT_PHASE_MS + WORKLOAD_TAIL_MS) as u32).into();
            let node = rng.below(self.nodes);
            self.push(at, Act::Ask { node });
        }
    }

    /// Adds aggregate queries to half of the cases, and standing queries to a quarter of those.
    /// Uses a separate RNG stream.
    fn queries(&mut self, seed: u64) {
        let mut rng = Rng::named(seed, bruit_proto::PeerId::NONE, "sums");
        if rng.below(2) == 0 {
            return;
        }
        for _ in 0..1 + rng.below(30) {
            let at = rng.below((FAULT_PHASE_MS + WORKLOAD_TAIL_MS) as u32).into();
            let node = rng.below(self.nodes);
            self.push(at, Act::Sum { node, keep: false });
        }
        if rng.below(4) == 0 {
            for at in [rng.below(FAULT_PHASE_MS as u32).into(), FAULT_PHASE_MS + WORKLOAD_TAIL_MS] {
                self.push(at, Act::Sum { node: rng.below(self.nodes), keep: true });
            }
        }
    }

    /// Adds the actions of the fault-free phase. It restarts the seeds, without which some nodes
    /// could never find the others. Ordinary operations follow: events, and possibly a crash, a
    /// leave, a tag change and a duplicate name.
    fn fault_free_phase(&mut self) {
        for node in 0..self.nodes.min(3) {
            self.push(FAULT_PHASE_MS, Act::Start { node, wipe: false, moved: false });
        }
        let random_time =
            |generator: &mut Generator| FAULT_PHASE_MS + generator.between(5_000, WORKLOAD_TAIL_MS);
        let acts = [
            Act::Kill { node: self.node(), unplug: self.coin() },
            Act::Leave { node: self.node() },
            Act::Tag { node: self.node(), value: 1_000 },
        ];
        for act in acts {
            if self.coin() {
                let at = random_time(self);
                self.push(at, act);
            }
        }
        if self.coin() {
            let of = self.node();
            let at = random_time(self);
            self.push(at, Act::Claim { node: self.nodes, of });
        }
        self.events(FAULT_PHASE_MS + 5_000, FAULT_PHASE_MS + WORKLOAD_TAIL_MS);
    }
}
