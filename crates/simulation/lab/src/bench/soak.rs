use super::Options;
use super::trial::Bench;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The results of a soak test: a long run of an idle cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Soak {
    /// The number of nodes.
    pub nodes: u32,
    /// The length of the run, in virtual hours.
    pub hours: f64,
    /// The number of times per hour that a node declared a live node dead.
    pub false_deaths: f64,
    /// The highest number of false deaths in a single hour.
    pub worst_hour: u32,
    /// Bytes sent per node per second.
    pub bytes_per_node_s: f64,
    /// Datagrams sent per node per second.
    pub packets_per_node_s: f64,
}

/// Forms a cluster and leaves it idle for `span`. Calls `progress` with the elapsed time after each
/// virtual minute.
pub fn soak(options: &Options, span: Duration, mut progress: impl FnMut(Duration)) -> Soak {
    let mut bench = Bench::new(options, options.seed);
    bench.form();
    let start = bench.world.now();
    let before = bench.world.total_traffic();
    let step = Duration::from_secs(1);
    let mut by_hour: Vec<u32> = Vec::new();
    while bench.world.now() < start + span {
        let seen = bench.false_deaths;
        bench.run_for(step);
        let passed = bench.world.now() - start;
        let hour = (passed.as_secs() / 3_600) as usize;
        by_hour.resize(by_hour.len().max(hour + 1), 0);
        by_hour[hour] += bench.false_deaths - seen;
        if passed.as_secs().is_multiple_of(60) {
            progress(passed);
        }
    }
    let cost = bench.world.total_traffic() - before;
    let seconds = (bench.world.now() - start).as_secs_f64();
    let node_seconds = seconds * f64::from(options.nodes);
    Soak {
        nodes: options.nodes,
        hours: seconds / 3_600.0,
        false_deaths: f64::from(by_hour.iter().sum::<u32>()) * 3_600.0 / seconds,
        worst_hour: by_hour.into_iter().max().unwrap_or(0),
        bytes_per_node_s: cost.bytes() as f64 / node_seconds,
        packets_per_node_s: cost.packets as f64 / node_seconds,
    }
}
