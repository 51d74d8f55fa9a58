//! The arguments of `bruit bench`.

use bruit_lab::experiment::Share;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    /// Compare a cluster of agent processes with a cluster of Serf agents.
    ///
    /// Runs both in turns on loopback, encrypted and persistent, and measures a cold start, idle
    /// cost, an event, a joiner, a crash and a pause. Needs Linux. Without `serf` on the PATH, only
    /// bruit is measured.
    #[command(after_long_help = include_str!("methods/serf.txt"))]
    Serf(SerfOptions),
    /// Compare the key-value store with etcd, request forwarding with nginx, the library's
    /// requests with hyper, and rate limits with Redis.
    ///
    /// Runs real processes on loopback. Needs Linux. `etcd`, `nginx` and `redis-server` are skipped
    /// if they are not installed.
    #[command(after_long_help = include_str!("methods/requests.txt"))]
    Requests(RequestsOptions),
    /// Compare the time until all agents have answered a query with Serf.
    ///
    /// Runs both in turns on loopback, encrypted and persistent, with the same handler script on
    /// every agent. Needs Linux. Without `serf` on the PATH, only bruit is measured.
    #[command(after_long_help = include_str!("methods/query.txt"))]
    Query(QueryBenchOptions),
    /// Compare service discovery over DNS with Consul.
    ///
    /// Runs both in turns on loopback, encrypted and persistent, and measures DNS throughput,
    /// memory, lookups in a large catalog, and the time until a failed check or a crashed host
    /// leaves DNS. Needs Linux. Without `consul` on the PATH or --consul, only bruit is measured.
    #[command(after_long_help = include_str!("methods/services.txt"))]
    Services(ServicesBenchOptions),
    /// Measure the traffic and latency of simulated agents, with all their protocols.
    #[command(after_long_help = include_str!("methods/stack.txt"))]
    Stack(StackOptions),
    /// Simulate a cold start, a rolling restart and a mass failure of many agents.
    ///
    /// Exits 1 if the cluster does not converge, or if a running node is declared dead.
    #[command(after_long_help = include_str!("methods/scale.txt"))]
    Scale(ScaleOptions),
    /// Measure idle traffic and event latency with partial membership.
    ///
    /// Exits 1 if a measurement exceeds its bound.
    #[command(after_long_help = include_str!("methods/overlay.txt"))]
    Overlay(OverlayBenchOptions),
}

#[derive(Args, Debug)]
pub(crate) struct SerfOptions {
    /// The number of agents in each cluster: at most 500, or 2000 with --grow.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(2..=2_000))]
    pub(crate) nodes: u16,
    /// Measure only joins: add this many agents at a time, until one is falsely declared dead.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["idle", "events", "survivors"])]
    pub(crate) grow: Option<u16>,
    /// The number of trials of each system.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// How long to measure the idle cluster. With 64 nodes, Serf's traffic has a period of 60s.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "30s",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) idle: Duration,
    /// The number of events in a trial, of which the median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) events: u32,
    /// End each trial with a mass failure, in which all but this many agents become silent.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(2..))]
    pub(crate) survivors: Option<u16>,
    /// Set by the command itself, when it has restarted in a private network namespace.
    #[arg(long, hide = true)]
    pub(crate) isolated: bool,
}

#[derive(Args, Debug)]
pub(crate) struct QueryBenchOptions {
    /// The number of agents in each cluster, at most 500. With --virtual, the default is 1000 and
    /// the limit 5000.
    #[arg(long, default_value_t = 64, default_value_if("simulated", "true", "1000"))]
    #[arg(value_parser = clap::value_parser!(u16).range(2..=5_000))]
    pub(crate) nodes: u16,
    /// Measure agents in the simulator instead, also at 20 % packet loss. Exits 1 if a
    /// measurement exceeds its bound.
    #[arg(long = "virtual", conflicts_with_all = ["trials", "queries"])]
    pub(crate) simulated: bool,
    /// The random seed of the simulator.
    #[arg(long, default_value_t = 1, requires = "simulated")]
    pub(crate) seed: u64,
    /// The number of trials of each system.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The number of queries in a trial.
    #[arg(long, default_value_t = 11, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) queries: u32,
    /// Set by the command itself, when it has restarted in a private network namespace.
    #[arg(long, hide = true)]
    pub(crate) isolated: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ServicesBenchOptions {
    /// The Consul executable. By default, it is looked up on the PATH.
    #[arg(long, value_name = "PATH")]
    pub(crate) consul: Option<PathBuf>,
    /// The number of agents in each cluster. One of Consul's is its server.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(5..=250))]
    pub(crate) nodes: u16,
    /// The number of instances in the large catalog, including the one that is looked up.
    #[arg(
        long,
        default_value_t = 10_000,
        value_parser = clap::value_parser!(u16).range(3..=bruit::service::MAX_INSTANCES as i64)
    )]
    pub(crate) instances: u16,
    /// The number of blocking queries that wait on one agent.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..=1_500))]
    pub(crate) waiting: u16,
    /// The number of trials of each system.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// How long to send queries for each measurement of throughput or latency.
    #[arg(
        long = "for",
        value_name = "TIME",
        default_value = "2s",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) span: Duration,
    /// Set by the command itself, when it has restarted in a private network namespace.
    #[arg(long, hide = true)]
    pub(crate) isolated: bool,
}

#[derive(Args, Debug)]
pub(crate) struct RequestsOptions {
    /// The number of trials of each system.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// How long to send each kind of request in a trial.
    #[arg(
        long = "for",
        value_name = "TIME",
        default_value = "2s",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) span: Duration,
}

#[derive(Args, Debug)]
pub(crate) struct NetworkOptions {
    /// The mean round-trip time between nodes.
    #[arg(long, value_name = "TIME", default_value = "2500us", value_parser = round_trip)]
    pub(crate) rtt: Duration,
    /// The packet loss, in percent. Datagrams are dropped, and streams are delayed.
    #[arg(long, default_value = "0")]
    pub(crate) loss: Share,
}

fn round_trip(text: &str) -> Result<Duration, String> {
    let rtt = bruit_api::duration::parse(text)?;
    let is_valid = (Duration::from_millis(2)..=Duration::from_secs(10)).contains(&rtt);
    if is_valid { Ok(rtt) } else { Err("expected a duration from 2ms to 10s".into()) }
}

#[derive(Args, Debug)]
pub(crate) struct StackOptions {
    /// The number of agents.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(3..=5_000))]
    pub(crate) nodes: u32,
    #[command(flatten)]
    pub(crate) network: NetworkOptions,
    /// The sizes of the values to write to the key-value store, in bytes.
    #[arg(long, value_name = "SIZE,..", value_delimiter = ',', default_value = "100,1100,2000")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=1 << 20))]
    pub(crate) values: Vec<u32>,
    /// While the values are written, put half of the agents behind a link of this many kbit/s, with
    /// a queue of one second.
    #[arg(long, value_name = "KBIT", value_parser = clap::value_parser!(u32).range(16..=10_000_000))]
    pub(crate) site_link: Option<u32>,
    /// The number of events that random agents send at 1,000 per second. 0 skips this step, the
    /// slowest in a large cluster.
    #[arg(long, default_value_t = 2_000)]
    pub(crate) events: u32,
    /// The number of trials.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The first trial's seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct ScaleOptions {
    /// The number of agents. Time and memory grow with its square: 2000 agents need about 10 GB.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(3..=10_000))]
    pub(crate) nodes: u32,
    /// The number of groups in which the agents restart.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..))]
    pub(crate) batches: u32,
    /// Instead, replace this many agents, one at a time, and measure the cost of joins and of
    /// changes to instances along the way.
    #[arg(long, value_name = "AGENTS", requires = "nodes", conflicts_with = "batches")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=50_000))]
    pub(crate) turnover: Option<u32>,
    /// The number of service instances on each agent.
    #[arg(long, default_value_t = 5, requires = "turnover")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=100))]
    pub(crate) instances: u32,
    #[command(flatten)]
    pub(crate) network: NetworkOptions,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct OverlayBenchOptions {
    /// The cluster sizes to measure.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "1000,10000,100000",
        value_parser = clap::value_parser!(u32).range(2..=1_000_000)
    )]
    pub(crate) nodes: Vec<u32>,
    /// The packet loss during the second half of the run, in percent.
    #[arg(long, default_value = "5")]
    pub(crate) loss: Share,
    /// Run in the simulator. This benchmark always does.
    #[arg(long = "virtual")]
    pub(crate) simulated: bool,
    /// The number of 30 s cycles between the last join and the measurement. New nodes still
    /// exchange links during the first four.
    #[arg(
        long,
        value_name = "CYCLES",
        default_value_t = 4,
        value_parser = clap::value_parser!(u32).range(1..=100)
    )]
    pub(crate) settle: u32,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}
