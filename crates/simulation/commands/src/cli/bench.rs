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
    /// Compare the key-value store with etcd, request forwarding with nginx, and the library's
    /// requests with hyper.
    ///
    /// Runs real processes on loopback. Needs Linux. `etcd` and `nginx` are skipped if they are not
    /// installed.
    #[command(after_long_help = include_str!("methods/requests.txt"))]
    Requests(RequestsOptions),
    /// Compare the time until all agents have answered a query with Serf.
    ///
    /// Runs both in turns on loopback, encrypted and persistent, with the same handler script on
    /// every agent. Needs Linux. Without `serf` on the PATH, only bruit is measured.
    #[command(after_long_help = include_str!("methods/query.txt"))]
    Query(QueryBenchOptions),
    /// Measure a key rotation in a cluster of agents that deliver events.
    ///
    /// Runs real processes on loopback. Exits 1 if an event is lost, a member is suspected or an
    /// old key remains.
    Rotate(RotateBenchOptions),
    /// Compare service discovery over DNS with Consul.
    ///
    /// Runs both in turns on loopback, encrypted and persistent, and measures DNS throughput,
    /// memory, lookups in a large catalog, and the time until a failed check or a crashed host
    /// leaves DNS. Needs Linux. Without `consul` on the PATH or --consul, only bruit is measured.
    #[command(after_long_help = include_str!("methods/services.txt"))]
    Services(ServicesBenchOptions),
    /// Measure how soon `bruit observe` prints a large Cassandra cluster, and its memory.
    ///
    /// Observes mock nodes on loopback. Needs Linux. Exits 1 if a measurement exceeds its bound. At
    /// the default size, a first view within 250 ms is reported as a known deviation from the bound
    /// of 100 ms, and does not fail.
    #[command(after_long_help = include_str!("methods/observe.txt"))]
    Observe(ObserveBenchOptions),
    /// Measure the traffic and latency of simulated agents, with all their protocols.
    #[command(after_long_help = include_str!("methods/stack.txt"))]
    Stack(StackOptions),
    /// Simulate a cold start, a rolling restart and a mass failure of many agents.
    ///
    /// Exits 1 if the cluster does not converge, or if a running node is declared dead.
    #[command(after_long_help = include_str!("methods/scale.txt"))]
    Scale(ScaleOptions),
    /// Measure join time, idle traffic, event latency and crash detection of library nodes.
    ///
    /// Runs a cluster on loopback sockets, or in the simulator with --virtual. The nodes have no
    /// endpoint state, key-value store or aggregates; `bench serf` and `bench stack` measure
    /// agents.
    #[command(after_long_help = include_str!("methods/cluster.txt"))]
    Cluster(ClusterOptions),
    /// Measure the simulator's speed and memory per node.
    #[command(after_long_help = include_str!("methods/lab.txt"))]
    Lab(LabOptions),
    /// Measure the idle traffic and propagation time of endpoint state.
    ///
    /// Exits 1 if a measurement exceeds its bound.
    State(StateOptions),
    /// Measure the latency and traffic of aggregate queries.
    ///
    /// Exits 1 if a measurement exceeds its bound.
    #[command(after_long_help = include_str!("methods/aggregate.txt"))]
    Aggregate(AggregateOptions),
    /// Measure key-value replication latency, throughput and bootstrap time.
    ///
    /// Exits 1 if the memory per entry exceeds its bound.
    #[command(after_long_help = include_str!("methods/kv.txt"))]
    Kv(KvBenchOptions),
    /// Measure idle traffic and event latency with partial membership.
    ///
    /// Exits 1 if a measurement exceeds its bound.
    #[command(after_long_help = include_str!("methods/overlay.txt"))]
    Overlay(OverlayBenchOptions),
    /// Measure the cost and convergence time of ring changes, and forwarding latency.
    ///
    /// Exits 1 if a measurement exceeds its bound.
    #[command(after_long_help = include_str!("methods/ring.txt"))]
    Ring(RingBenchOptions),
    /// Measure an agent's idle resource use, and its API latency in a large cluster.
    ///
    /// Exits 1 if the idle agent's anonymous memory exceeds its bound.
    #[command(after_long_help = include_str!("methods/agent.txt"))]
    Agent(BenchAgentOptions),
    /// Check event delivery under a steady load.
    ///
    /// Every agent sends events at a steady rate. Prints how many each one sent, delivered and
    /// missed. Exits 1 if an event was missed or delivered twice.
    #[command(after_long_help = include_str!("methods/events.txt"))]
    Events(BenchEventsOptions),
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
pub(crate) struct RotateBenchOptions {
    /// The number of agents.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..=500))]
    pub(crate) agents: u16,
    /// The number of events per second, which the agents send in turns.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub(crate) rate: u32,
    /// The timing profile of the agents.
    #[arg(long, default_value = "lan", value_parser = ["local", "lan", "wan"])]
    pub(crate) profile: String,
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
pub(crate) struct ObserveBenchOptions {
    /// The number of endpoints in the cluster.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub(crate) endpoints: u16,
    /// The number of tokens of each endpoint.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..=1536))]
    pub(crate) tokens: u16,
    /// The number of runs.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) trials: u16,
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
pub(crate) struct AggregateOptions {
    /// Run in the simulator instead of on sockets. This adds packet loss, churn and clusters of up
    /// to 10,000 nodes.
    #[arg(long = "virtual")]
    pub(crate) simulated: bool,
    /// The number of queries. With --virtual, the default is 300.
    #[arg(long, default_value_t = 30, default_value_if("simulated", "true", "300"))]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct KvBenchOptions {
    /// The number of entries to write.
    #[arg(
        long,
        default_value_t = 1_000_000,
        value_parser = clap::value_parser!(u64).range(1000..=20_000_000)
    )]
    pub(crate) entries: u64,
    /// The directory for the nodes' data. The default is the system's temporary directory, which
    /// may be in memory.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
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

#[derive(Args, Debug)]
pub(crate) struct RingBenchOptions {
    /// The number of ring members.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub(crate) nodes: u32,
    /// The number of times that a member leaves or rejoins the ring.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct BenchAgentOptions {
    /// How long to measure the idle agent.
    #[arg(long, default_value = "30s", value_parser = bruit_api::duration::parse)]
    pub(crate) idle: Duration,
    /// The size of the busy agent's cluster. The members run in this process: 4000 take 15 minutes
    /// and 5 GiB.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(2..=4000))]
    pub(crate) members: u16,
    /// How long to send requests to the busy agent.
    #[arg(long, default_value = "10s", value_parser = bruit_api::duration::parse)]
    pub(crate) asked: Duration,
    /// Measure instead what this many concurrent readers of keys cost one agent.
    #[arg(
        long,
        conflicts_with_all = ["idle", "members", "asked"],
        value_parser = clap::value_parser!(u16).range(10..=1000)
    )]
    pub(crate) readers: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct BenchEventsOptions {
    /// The number of agents.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(2..=64))]
    pub(crate) agents: u16,
    /// Events per second, summed over all agents. Their `events.max_rate` is raised to match, up to
    /// 25,000.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) rate: u32,
    /// How long to send events, such as 1h.
    #[arg(
        long = "for",
        value_name = "TIME",
        default_value = "1m",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) span: Duration,
    /// Give each agent a temporary data directory.
    #[arg(long)]
    pub(crate) disk: bool,
}

#[derive(Args, Debug)]
pub(crate) struct LabOptions {
    /// The protocol to measure. By default, each is measured in turn.
    #[arg(long)]
    pub(crate) protocol: Option<LabProtocol>,
    /// The number of nodes. The default is 1,000,000 for rumor, and 100,000 for swim and topology.
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..=10_000_000))]
    pub(crate) nodes: Option<u32>,
    /// The virtual time for which swim runs. A rumor runs until no node forwards it.
    #[arg(long, default_value = "30s", value_parser = bruit_api::duration::parse)]
    pub(crate) span: Duration,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LabProtocol {
    /// One rumor, pushed with feedback and a counter of 4. A hand-written loop serves as the
    /// baseline.
    Rumor,
    /// Membership and failure detection in an idle cluster.
    Swim,
    /// Pull gossip on each generated topology. The same run without a topology serves as the
    /// baseline.
    Topology,
}

#[derive(Args, Debug)]
pub(crate) struct ClusterOptions {
    /// The number of nodes.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(3..=100_000))]
    pub(crate) nodes: u32,
    /// Run in the simulator instead of on sockets.
    #[arg(long = "virtual")]
    pub(crate) simulated: bool,
    /// Encrypt all traffic, as agents do on addresses other than loopback.
    #[arg(long)]
    pub(crate) sealed: bool,
    /// The packet loss, in percent. Datagrams are dropped, and streams are delayed.
    #[arg(long, default_value = "0", requires = "simulated")]
    pub(crate) loss: Share,
    /// The loss of datagrams only, in percent.
    #[arg(long, default_value = "0", requires = "simulated")]
    pub(crate) udp_loss: Share,
    /// The number of trials.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The first trial's seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Count false deaths over this much virtual time instead, such as 10h.
    #[arg(long, value_parser = bruit_api::duration::parse, requires = "simulated")]
    pub(crate) soak: Option<Duration>,
}

#[derive(Args, Debug)]
pub(crate) struct StateOptions {
    /// The number of nodes.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub(crate) nodes: u32,
    /// Run in the simulator instead of on sockets. With phi this simulates the protocol alone; with
    /// swim, complete nodes.
    #[arg(long = "virtual")]
    pub(crate) simulated: bool,
    /// The failure detector. On sockets, phi runs alongside SWIM, which provides the addresses.
    #[arg(long, default_value = "phi")]
    pub(crate) detector: StateDetector,
    /// Also measure propagation by periodic exchange alone, once for each of these numbers of live
    /// peers per round. The default is 1,2,3, or none above 1,000 nodes, where each takes minutes.
    #[arg(
        long,
        value_name = "N,..",
        value_delimiter = ',',
        value_parser = clap::value_parser!(u32).range(1..=3)
    )]
    pub(crate) alone: Vec<u32>,
    /// The number of trials.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The first trial's seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum StateDetector {
    /// Phi accrual failure detection from heartbeats.
    Phi,
    /// SWIM membership.
    Swim,
}
