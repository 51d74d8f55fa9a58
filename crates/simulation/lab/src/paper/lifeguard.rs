//! Dadgar, Phillips, Currey 2017, Lifeguard, section V: false positives caused by slow members.

use super::{Paper, Runner, Verdict};
use crate::members::solo;
use bruit_proto::{Change, PeerId, Time};
use bruit_sim::Stalls;
use bruit_swim::{Config, Event, Profile};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Add;
use std::rc::Rc;
use std::time::Duration;

const MEMBERS: u32 = 128;
/// The time before any member becomes slow.
const WARMUP: Duration = Duration::from_secs(5);
/// The length of the phase in which some members are slow.
const SLOW_PHASE: Duration = Duration::from_secs(120);

/// One cell of the parameter grid: `members` members repeatedly block for `block` and then run for
/// `open`.
#[derive(Clone, Copy, Debug)]
struct Slowness {
    members: u32,
    block: Duration,
    open: Duration,
}

/// The size of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The numbers of slow members.
    pub members: &'static [u32],
    /// The durations for which slow members block, in milliseconds.
    pub blocks: &'static [u64],
    /// The durations for which slow members run between blocks, in milliseconds.
    pub opens: &'static [u64],
    /// The number of crashes timed per detector.
    pub crashes: u64,
    /// The amount added to each side of the bounds of the full experiment.
    pub slack: f64,
}

impl Size {
    /// The part of the grid in which the detectors differ. None has false positives with blocks
    /// shorter than its suspicion timeout.
    pub const FULL: Size = Size {
        members: &[1, 4, 8, 16, 32],
        blocks: &[16_384, 32_768],
        opens: &[1, 256],
        crashes: 40,
        slack: 0.0,
    };
    /// A single cell of the full grid.
    pub const QUICK: Size =
        Size { members: &[8], blocks: &[16_384], opens: &[256], crashes: 8, slack: 0.25 };

    fn grid(&self) -> Vec<Slowness> {
        let mut grid = Vec::new();
        for members in self.members.iter().copied() {
            for block in self.blocks.iter().copied().map(Duration::from_millis) {
                let opens = self.opens.iter().copied().map(Duration::from_millis);
                grid.extend(opens.map(|open| Slowness { members, block, open }));
            }
        }
        grid
    }

    /// Returns the number of runs needed to cover the grid with `detectors` detectors.
    pub(super) fn cells(&self, detectors: u64) -> u64 {
        detectors * (self.members.len() * self.blocks.len() * self.opens.len()) as u64
    }
}

/// A failure detector's configuration, and whether it is notified when its own process was paused,
/// as in a bruit node.
#[derive(Clone, Debug)]
pub struct Detector {
    pub(super) config: Config,
    pub(super) detects_pauses: bool,
}

/// The totals of one failure detector over the grid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of times that any member declared a healthy member dead.
    pub(super) false_positives: u64,
    /// The false positives that were declared by healthy members.
    pub(super) by_healthy: u64,
    /// Packets sent.
    pub(super) packets: u64,
}

impl Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        Tally {
            false_positives: self.false_positives + other.false_positives,
            by_healthy: self.by_healthy + other.by_healthy,
            packets: self.packets + other.packets,
        }
    }
}

impl Tally {
    pub(super) fn note(&self, name: &str) -> String {
        let Tally { false_positives, by_healthy, packets } = self;
        format!(
            "{name}: {false_positives} false positives, {by_healthy} of them by healthy members, \
             {packets} packets"
        )
    }
}

/// The set of Lifeguard components that are enabled.
struct Variant {
    name: &'static str,
    probe: bool,
    suspicion: bool,
    buddy: bool,
}

const VARIANTS: [Variant; 5] = [
    Variant { name: "SWIM", probe: false, suspicion: false, buddy: false },
    Variant { name: "LHA-Probe", probe: true, suspicion: false, buddy: false },
    Variant { name: "LHA-Suspicion", probe: false, suspicion: true, buddy: false },
    Variant { name: "Buddy System", probe: false, suspicion: false, buddy: true },
    Variant { name: "Lifeguard", probe: true, suspicion: true, buddy: true },
];

impl Variant {
    /// Returns a detector with the paper's settings: alpha 5, beta 6, three confirmations.
    fn detector(&self) -> Detector {
        let config = Config {
            suspicion_tenths: 50,
            health_limit: if self.probe { 8 } else { 1 },
            suspicion_max: if self.suspicion { 6 } else { 1 },
            buddy: self.buddy,
            ..Config::memberlist(Profile::Lan)
        };
        Detector { config, detects_pauses: false }
    }
}

/// Returns a detector with all Lifeguard components, as published.
pub fn lifeguard() -> Detector {
    VARIANTS[4].detector()
}

/// Runs one cell of the grid.
fn run_cell(detector: &Detector, slowness: Slowness, seed: u64) -> Tally {
    let mut solo = solo(MEMBERS, seed, detector.config.clone());
    let healthy: BTreeSet<PeerId> =
        solo.protocols().skip(slowness.members as usize).map(|swim| swim.me().id()).collect();
    let nodes = slowness.members;
    let from = Time::ZERO + WARMUP;
    let detected = detector.detects_pauses;
    solo.stall(Stalls { nodes, from, block: slowness.block, open: slowness.open, detected });
    solo.measure_bytes();
    let tally = Rc::new(RefCell::new(Tally::default()));
    let sink = tally.clone();
    solo.listen(move |_, by, event| {
        if let Event::Peer { peer, change: Change::Down } = event
            && healthy.contains(&peer)
        {
            let mut tally = sink.borrow_mut();
            tally.false_positives += 1;
            tally.by_healthy += u64::from(by >= nodes);
        }
    });
    solo.run(WARMUP + SLOW_PHASE);
    let packets = solo.sent_traffic().packets;
    Tally { packets, ..*tally.borrow() }
}

/// Runs each detector over the grid with the same seeds and returns its totals.
pub fn sweep(detectors: &[Detector], size: &Size, runner: &Runner<'_>) -> Vec<Tally> {
    let seeds = runner.seeds;
    let grid = size.grid();
    let cells = grid.len();
    let run = |i: u64| {
        run_cell(
            &detectors[i as usize / cells],
            grid[i as usize % cells],
            seeds.get(1 + i % cells as u64),
        )
    };
    let tallies = runner.numbered(size.cells(detectors.len() as u64), run);
    let sum = |tallies: &[Tally]| tallies.iter().fold(Tally::default(), |sum, tally| sum + *tally);
    tallies.chunks(cells).map(sum).collect()
}

/// Crashes one member and returns the seconds until the first member declares it dead and until all
/// have.
fn crash(config: &Config, seed: u64) -> [f64; 2] {
    let mut solo = solo(MEMBERS, seed, config.clone());
    solo.run(WARMUP + Duration::from_millis(37 * seed % 1000));
    let crash = solo.now();
    let dead = Rc::new(Cell::new((None, 0_u32, Time::ZERO)));
    let sink = dead.clone();
    solo.listen(move |at, _, event| {
        if matches!(event, Event::Peer { change: Change::Down, .. }) {
            let (first, count, _) = sink.get();
            sink.set((first.or(Some(at)), count + 1, at));
        }
    });
    solo.set_up((seed % u64::from(MEMBERS)) as u32, false);
    for _ in 0..SLOW_PHASE.as_secs() {
        solo.run(Duration::from_secs(1));
        if let (Some(first), count, last) = dead.get()
            && count == MEMBERS - 1
        {
            return [first, last].map(|at: Time| at.since(crash).as_secs_f64());
        }
    }
    [f64::INFINITY; 2]
}

/// Returns the medians of the two times that [`crash`] measures, over `runs` crashes.
pub(super) fn crashes(config: &Config, runs: u64, runner: &Runner<'_>) -> [f64; 2] {
    let runs = runner.seeded(runs, |seed| crash(config, seed));
    [0, 1].map(|which| {
        let mut times: Vec<f64> = runs.iter().map(|times| times[which]).collect();
        times.sort_by(f64::total_cmp);
        times[times.len() / 2]
    })
}

const INTRODUCTION: &[&str] =
    &["A false positive is a healthy member that is declared dead, usually by a slow one. With \
     LHA-Probe, a slow member probes less often. With LHA-Suspicion, a suspicion lasts longer \
     unless others confirm it. The buddy system notifies a suspect directly. Lifeguard combines \
     all three."];

/// Runs each variant over the grid, then times crash detection among healthy members.
pub fn paper(size: &Size, runner: &Runner<'_>) -> Paper {
    runner.plan(size.cells(VARIANTS.len() as u64) + 2 * size.crashes);
    let source = "Dadgar, Phillips, Currey 2017, Lifeguard: 128 members, some slow for 120 s, \
                  alpha 5, beta 6";
    let mut paper = Paper { source, introduction: INTRODUCTION, ..Paper::default() };
    let detectors = VARIANTS.each_ref().map(Variant::detector);
    let tallies = sweep(&detectors, size, runner);
    let share = |part: u64, total: u64| part as f64 / total as f64;
    let swim = tallies[0];
    let slack = size.slack;
    let relative_to_swim = |i: usize, published: f64, low, high| {
        let claim = format!(
            "{}: false positives relative to SWIM, published {published:.3}",
            VARIANTS[i].name
        );
        Verdict::range(claim, share(tallies[i].false_positives, swim.false_positives), low, high)
            .published(published)
            .percentage()
    };
    let claim = "SWIM: fraction of false positives declared by healthy members, published 0.0039";
    let by_healthy = Verdict::range(claim, share(swim.by_healthy, swim.false_positives), 0.0, 0.02)
        .published(0.0039)
        .percentage();
    let claim = "Lifeguard: packets relative to SWIM, published 1.106";
    let packets =
        Verdict::range(claim, share(tallies[4].packets, swim.packets), 1.05 - slack, 1.2 + slack)
            .published(1.106)
            .percentage();
    // Three results deviate from the paper, which `NOTE` explains. The false positives vary so much
    // between seeds that a single run can agree with it by chance.
    paper.verdicts = vec![
        by_healthy.with_known_deviation(),
        relative_to_swim(1, 0.677, (0.2 - slack).max(0.0), 0.75 + slack).with_known_deviation(),
        relative_to_swim(2, 0.030, 0.0, 0.05),
        relative_to_swim(3, 0.941, 0.85 - slack, 1.05 + slack),
        relative_to_swim(4, 0.015, 0.0, 0.02),
        packets.with_known_deviation(),
    ];
    let mut row = |claim: &str, measured, low, high| {
        paper.verdicts.push(Verdict::range(claim, measured, low, high))
    };
    for which in [0, 4] {
        let name = VARIANTS[which].name;
        let [first, all] = crashes(&detectors[which].config, size.crashes, runner);
        row(
            &format!("{name}: median time from crash to first detection, s"),
            first,
            12.25 - 0.4,
            12.25 + 0.4,
        );
        row(&format!("{name}: further time until all members detect it, s"), all - first, 0.0, 0.6);
    }
    paper.notes =
        VARIANTS.iter().zip(&tallies).map(|(variant, tally)| tally.note(variant.name)).collect();
    paper.notes.push(NOTE.into());
    paper
}

const NOTE: &str = "the exact timing of the paper's blocks is not known. Here blocks exceed the \
                    longest probe period of 8 s, so an interrupted probe is late whatever the \
                    member's health score, and LHA-Probe prevents fewer false positives. All \
                    variants gossip confirmations, so Lifeguard adds fewer packets. Healthy \
                    members probably accept the verdicts that a slow member gossips between two \
                    blocks";
