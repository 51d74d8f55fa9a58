//! Compares bruit with the log that a well-known gossip visualization replays: ten nodes, of which
//! five fail at once.

use super::{Paper, Runner, Verdict};
use crate::nodes::hosts;
use bruit_cluster::{id, name};
use bruit_proto::Change;
use bruit_stacks::Event;
use std::time::Duration;

/// The number of runs, each with a different seed. The first run is drawn as a timeline.
pub const RUNS: u64 = 200;
const NODES: u32 = 10;
/// The first five nodes survive and the others fail.
const SURVIVORS: u32 = 5;
const FAIL_AT: Duration = Duration::from_secs(100);
const END_AT: Duration = Duration::from_secs(140);
/// The times of the first and the last suspicion in the published log, in seconds.
const SUSPECTED: [f64; 2] = [113.0, 117.0];
/// The times of the first and the last removal in the published log, in seconds.
const REMOVED: [f64; 2] = [133.0, 137.0];
/// The number of timeline columns per second.
const COLUMNS_PER_SECOND: f64 = 2.0;

/// The times at which each failed node was suspected and declared dead by each survivor in one run,
/// in seconds.
#[derive(Clone, Debug)]
pub struct Log {
    /// The time of the suspicion for each pair of a failed node and a survivor, if there was one.
    pub suspected: [[Option<f64>; SURVIVORS as usize]; SURVIVORS as usize],
    /// The time of the removal for each pair of a failed node and a survivor, if there was one.
    pub removed: [[Option<f64>; SURVIVORS as usize]; SURVIVORS as usize],
    /// The number of times that a running node was declared dead, including a failing node before
    /// its failure.
    pub false_removals: u32,
}

fn run(seed: u64) -> Log {
    let mut cluster = hosts(NODES, seed).build();
    for i in 0..NODES {
        cluster.spawn(i, false);
        if i > 0 {
            cluster.join(i, &[0]);
        }
        cluster.run(Duration::from_millis(250));
    }
    let rest = FAIL_AT.saturating_sub(cluster.now());
    cluster.run(rest);
    for i in SURVIVORS..NODES {
        cluster.unplug(i);
    }
    cluster.run(END_AT - FAIL_AT);
    let mut log =
        Log { suspected: Default::default(), removed: Default::default(), false_removals: 0 };
    for entry in cluster.take_events() {
        let (peer, dead) = match entry.event {
            Event::Suspected { peer, .. } => (peer, false),
            Event::Member { peer, change: Change::Down } => (peer, true),
            _ => continue,
        };
        let node = (0..NODES).find(|i| id(*i) == peer).expect("peer is a simulated node");
        if node < SURVIVORS || entry.at < FAIL_AT {
            log.false_removals += u32::from(dead);
        } else if entry.node < SURVIVORS {
            let times = if dead { &mut log.removed } else { &mut log.suspected };
            times[(node - SURVIVORS) as usize][entry.node as usize]
                .get_or_insert(entry.at.as_secs_f64());
        }
    }
    log
}

impl Log {
    /// Returns the number of pairs in which the survivor declared the failed node dead.
    pub fn removals(&self) -> usize {
        self.removed.iter().flatten().flatten().count()
    }

    /// Draws a timeline per failed node: `.` is not suspected, `?` is suspected, and a digit counts
    /// the nodes that declared it dead.
    pub fn draw(&self) -> Vec<String> {
        let columns = ((END_AT - FAIL_AT).as_secs_f64() * COLUMNS_PER_SECOND) as usize;
        let axis: String = (0..columns / 10)
            .map(|i| format!("{:<10}", 100 + 10 * i / COLUMNS_PER_SECOND as usize))
            .collect();
        let mut lines = vec![format!("{:<10}{}", "s", axis.trim_end())];
        for (node, (suspected, removed)) in self.suspected.iter().zip(&self.removed).enumerate() {
            let count_before =
                |at: &[Option<f64>], end: f64| at.iter().flatten().filter(|at| **at < end).count();
            let column = |i: usize| {
                let end = FAIL_AT.as_secs_f64() + (i + 1) as f64 / COLUMNS_PER_SECOND;
                match (count_before(suspected, end), count_before(removed, end)) {
                    (0, 0) => '.',
                    (_, 0) => '?',
                    (_, n) => char::from_digit(n as u32, 10).unwrap_or('+'),
                }
            };
            lines.push(format!(
                "{:<10}{}",
                name(SURVIVORS + node as u32),
                (0..columns).map(column).collect::<String>()
            ));
        }
        let published = |i: usize| match FAIL_AT.as_secs_f64() + (i + 1) as f64 / COLUMNS_PER_SECOND
        {
            at if at <= SUSPECTED[0] => '.',
            at if at <= REMOVED[1] => '?',
            _ => '5',
        };
        lines.push(format!(
            "{:<10}{}",
            "published",
            (0..columns).map(published).collect::<String>()
        ));
        lines
    }
}

/// Performs `runs` runs.
pub fn paper(runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan(runs);
    let logs = runner.seeded(runs, run);
    let times = |select: fn(&Log) -> &[[Option<f64>; SURVIVORS as usize]; SURVIVORS as usize]| {
        let mut times: Vec<f64> =
            logs.iter().flat_map(|log| select(log).iter().flatten().flatten().copied()).collect();
        times.sort_by(f64::total_cmp);
        [times.first(), times.last()]
            .map(|at| at.map_or(f64::INFINITY, |at| at - FAIL_AT.as_secs_f64()))
    };
    let fail = FAIL_AT.as_secs_f64();
    let pairs = f64::from(SURVIVORS * SURVIVORS);
    let [first, _] = times(|log| &log.suspected);
    let [_, last] = times(|log| &log.removed);
    let min_removals = logs.iter().map(Log::removals).min().unwrap_or(0);
    let false_removals: u32 = logs.iter().map(|log| log.false_removals).sum();
    Paper {
        source: "gossip visualization by R. Moelker: its log of ten nodes, five of which fail at \
                 t = 100 s",
        verdicts: vec![
            Verdict::range(
                "removals per run, minimum over all runs",
                min_removals as f64,
                pairs,
                pairs,
            ),
            Verdict::range(
                "removals of running nodes in all runs",
                false_removals.into(),
                0.0,
                0.0,
            ),
            Verdict::range(
                "time to the first suspicion, s, published 13",
                first,
                0.0,
                SUSPECTED[0] - fail,
            )
            .published(SUSPECTED[0] - fail),
            Verdict::range(
                "time to the last removal, s, published 37",
                last,
                0.0,
                REMOVED[1] - fail,
            )
            .published(REMOVED[1] - fail),
        ],
        drawing: logs.first().map(Log::draw).unwrap_or_default(),
        notes: vec![
            ". not suspected, ? suspected, digit: how many of the five survivors declared it \
             dead. The published log is from another program, which gossips heartbeats: it \
             suspects a node 13 to 17 s after the failure and removes it after 33 to 37 s"
                .into(),
        ],
        ..Paper::default()
    }
}
