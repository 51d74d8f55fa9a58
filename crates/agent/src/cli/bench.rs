//! `bruit bench`: what is measured, and how.

use super::{Ppm, percent};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    /// Measure a cluster's join, idle traffic, events and crash detection, on loopback sockets or in the simulator.
    Cluster(ClusterOptions),
    /// Measure how fast the simulator runs one protocol, and how much memory a node takes.
    Lab(LabOptions),
    /// Measure endpoint state: what it costs when idle, and how soon all know a value.
    State(StateOptions),
    /// Measure how fast a cluster's numbers are added up, and what it costs. Exits 1 if a figure is beyond its bound.
    Aggregate(AggregateOptions),
    /// Measure the database: when others see a write, how many a second all have, how soon an empty node has them. Exits 1 if an entry takes more memory than it may.
    Kv(KvBenchOptions),
    /// Measure what nodes cost that know their neighbours alone, and how soon an event is everywhere. Exits 1 if a figure is beyond
    /// its bound.
    Overlay(OverlayBenchOptions),
    /// Measure what a change of the ring costs a node, how soon all nodes have it, and what a forward takes.
    /// Exits 1 if a figure is beyond its bound.
    Ring(RingBenchOptions),
    /// Measure what an idle agent costs, and how fast one that knows many members answers. Exits 1 if the idle one takes more
    /// memory than it may.
    Agent(BenchAgentOptions),
    /// Send events at a steady rate from all agents, and count what each sent, delivered and missed. Exits 1 if one was missed.
    Events(BenchEventsOptions),
}

#[derive(Args, Debug)]
pub(crate) struct AggregateOptions {
    /// Measure in the simulator instead of on sockets: with loss, up to 10,000 nodes, and while nodes come and go.
    #[arg(long = "virtual")]
    pub(crate) in_lab: bool,
    /// How many questions: 300 in the simulator, 30 on sockets.
    #[arg(long, default_value_t = 30, default_value_if("in_lab", "true", "300"), value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// Seed of all dice.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct KvBenchOptions {
    /// How many entries are written.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1000..=20_000_000))]
    pub(crate) entries: u64,
    /// Where the nodes keep their data; the system's directory for temporary files unless set, which may be in memory.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct OverlayBenchOptions {
    /// How many nodes, one overlay after the other.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,100000", value_parser = clap::value_parser!(u32).range(2..=1_000_000))]
    pub(crate) nodes: Vec<u32>,
    /// Packets lost in the second half, in percent.
    #[arg(long, default_value = "5", value_parser = percent)]
    pub(crate) loss: Ppm,
    /// In the simulator. There is no other way.
    #[arg(long = "virtual")]
    pub(crate) in_lab: bool,
    /// Cycles of 30 s between the last join and the measurement. During the first four, newcomers still exchange links.
    #[arg(long, value_name = "CYCLES", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) settle: u32,
    /// Seed of all dice.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct RingBenchOptions {
    /// How many nodes share the ring.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub(crate) nodes: u32,
    /// How often one of them leaves the ring or comes back.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// Seed of all dice.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct BenchAgentOptions {
    /// How long the idle agent is watched.
    #[arg(long, default_value = "30s", value_parser = humantime::parse_duration)]
    pub(crate) idle: Duration,
    /// How many members the busy agent knows. They run in this process: 4000 take a quarter of an hour and 5 GiB.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(2..=4000))]
    pub(crate) members: u16,
    /// How long it is asked.
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    pub(crate) asked: Duration,
}

#[derive(Args, Debug)]
pub(crate) struct BenchEventsOptions {
    /// How many agents.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(2..=64))]
    pub(crate) agents: u16,
    /// Events a second, of all agents together.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) rate: u32,
    /// For how long, as in 1h.
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = humantime::parse_duration)]
    pub(crate) span: Duration,
}

#[derive(Args, Debug)]
pub(crate) struct LabOptions {
    /// Which protocol; each in turn unless given.
    #[arg(long)]
    pub(crate) protocol: Option<LabProtocol>,
    /// How many nodes that know each other; a million for rumor and 100,000 for swim unless given.
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..=10_000_000))]
    pub(crate) nodes: Option<u32>,
    /// How long swim runs, in virtual time; a rumor, until nobody passes it on.
    #[arg(long, default_value = "30s", value_parser = humantime::parse_duration)]
    pub(crate) span: Duration,
    /// Seed of all dice.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LabProtocol {
    /// One rumor, pushed with feedback and a counter of 4, beside a loop written by hand for the same work.
    Rumor,
    /// Membership and failure detection; nothing happens to the members.
    Swim,
}

#[derive(Args, Debug)]
pub(crate) struct ClusterOptions {
    /// How many nodes.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(3..=100_000))]
    pub(crate) nodes: u32,
    /// Measure in the lab instead of on sockets.
    #[arg(long = "virtual")]
    pub(crate) in_lab: bool,
    /// Seal everything, as outside of loopback.
    #[arg(long)]
    pub(crate) sealed: bool,
    /// Packets lost, in percent: datagrams are gone, streams wait.
    #[arg(long, default_value = "0", value_parser = percent, requires = "in_lab")]
    pub(crate) loss: Ppm,
    /// Datagrams lost, in percent.
    #[arg(long, default_value = "0", value_parser = percent, requires = "in_lab")]
    pub(crate) udp_loss: Ppm,
    /// How often to measure.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The first trial's seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Count false deaths for so long instead, as in 10h.
    #[arg(long, value_parser = humantime::parse_duration, requires = "in_lab")]
    pub(crate) soak: Option<Duration>,
}

#[derive(Args, Debug)]
pub(crate) struct StateOptions {
    /// How many nodes.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub(crate) nodes: u32,
    /// Measure in the lab instead of on sockets: with phi the protocol alone, with SWIM whole nodes.
    #[arg(long = "virtual")]
    pub(crate) in_lab: bool,
    /// Who says who is alive. On sockets phi stands beside SWIM, which knows the addresses.
    #[arg(long, default_value = "phi")]
    pub(crate) detector: StateDetector,
    /// By the exchange alone, too, with so many live peers a round: each is measured on its own. 1,2,3 unless given; none
    /// above 1,000 nodes, where each takes minutes.
    #[arg(long, value_name = "N,..", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=3))]
    pub(crate) alone: Vec<u32>,
    /// How often to measure.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trials: u32,
    /// The first trial's seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum StateDetector {
    /// Heartbeats and accrued suspicion.
    Phi,
    /// Membership.
    Swim,
}
