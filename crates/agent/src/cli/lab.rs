//! `bruit lab`.

mod compare;
mod multicast;
mod overlay;
mod paper;
mod protocol;
mod sweep;

use super::{Ppm, percent, seed};
use bruit_lab::article::CLAIMS;
use bruit_lab::experiment::{Churn, Crash, Experiment, Halves, Latency, Setup};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;

pub(crate) use compare::{CompareOptions, Compared, Detector, DetectorOptions};
pub(crate) use multicast::RunMulticastOptions;
pub(crate) use overlay::{OverlayOptions, PartialOptions};
pub(crate) use paper::Papers;
pub(crate) use protocol::Protocol;
pub(crate) use sweep::{ReportOptions, SweepOptions};

#[derive(Debug, Subcommand)]
pub(crate) enum Lab {
    /// Test complete nodes under random faults: each case must keep the invariants. Exits 1 if one does not.
    Check(CheckOptions),
    /// Run one case of `lab check` again, or one run of a sweep, and print what happens.
    Replay(ReplayOptions),
    /// Spread one item, or find an average, by one protocol: who never got it, how many copies were sent, how long it took. Exits 1
    /// if it still spreads at the horizon.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Run {
        #[command(subcommand)]
        of: Option<LabRun>,
        #[command(flatten)]
        options: RunOptions,
    },
    /// Compare protocols under the same faults, a line each; or the failure detectors swim and phi on the same crash.
    Compare(CompareOptions),
    /// Run every combination of the given settings, many times each, on all cores: a line for each run, as CSV or JSON lines.
    Sweep(SweepOptions),
    /// Sum up a sweep: the mean and the standard error of each combination, as a table or drawn.
    Report(ReportOptions),
    /// Measure what articles and papers claim of gossip, claim by claim. Exits 1 if one does not hold.
    Article(ArticleOptions),
    /// Run published experiments again, and compare the figures with the printed ones. Exits 1 if one is missed.
    Paper(PaperOptions),
    /// Serve a page that shows a run, message by message: one protocol among thousands of nodes, or two beside each other.
    Serve(ServeOptions),
}

#[derive(Args, Debug)]
pub(crate) struct ServeOptions {
    /// The address. The page can change nothing, and runs as much as the machine has memory for.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0")]
    pub(crate) http: String,
}

/// What to watch.
#[derive(Debug, Subcommand)]
pub(crate) enum LabRun {
    #[command(flatten)]
    Protocol(Protocol),
    /// Show the exchange of endpoint state alone, as in Dynamo: who talks to whom in each round, until all nodes know a value.
    /// Exits 1 if that takes more than a minute.
    State(RunStateOptions),
    /// Spread one item by the protocol that `--mode` names: direct-mail, tree or gossip.
    Multicast(RunMulticastOptions),
    /// HyParView: each node knows five neighbours and some others in reserve. A share of the nodes fails at once, and items flood
    /// the rest. Exits 1 if the rest is more than one island in the end.
    #[command(name = "hyparview")]
    HyParView(PartialOptions),
    /// Plumtree over HyParView's neighbours: items go along a tree that they make themselves. Otherwise as hyparview.
    Plumtree(PartialOptions),
    /// Cyclon, against which HyParView is held: each node knows 35 others, which nobody watches. Items go to four of them.
    Cyclon(OverlayOptions),
}

/// A protocol with its settings, and its world.
#[derive(Args, Debug)]
pub(crate) struct RunOptions {
    /// One of the commands above with settings behind its name, as in gossip:k=2,exchange=pull. `lab run COMMAND --help` explains
    /// them.
    #[arg(required = true)]
    pub(crate) setup: Option<Setup>,
    #[command(flatten)]
    pub(crate) world: WorldOptions,
    /// Print how many nodes are susceptible, infective and removed, cycle by cycle.
    #[arg(long)]
    pub(crate) step: bool,
}

/// What the nodes live through.
#[derive(Args, Debug)]
pub(crate) struct WorldOptions {
    /// How many nodes.
    #[arg(short, long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=10_000_000))]
    pub(crate) nodes: u32,
    /// Messages lost, in percent.
    #[arg(long, default_value = "0", value_parser = percent)]
    pub(crate) loss: Ppm,
    /// A share of the nodes crashes after a cycle: 20%@5. Or, with direct mail and trees, the sender crashes after a share of its
    /// copies: root@50%.
    #[arg(long, value_name = "SHARE@CYCLE|root@SHARE")]
    pub(crate) crash: Option<Crash>,
    /// The percentage of nodes that leave in each cycle, from 0 to 10. As many join that know nothing. The others send to those
    /// that left for ten cycles more. The run lasts to its horizon.
    #[arg(long, value_name = "SHARE", default_value = "0")]
    pub(crate) churn: Churn,
    /// The halves of the nodes are cut off from each other from one cycle until before another: 3..8.
    #[arg(long, value_name = "FROM..TO")]
    pub(crate) cut: Option<Halves>,
    /// The latency of each message, with cycles of a second: 50ms, 20ms..80ms, pairs:20ms..80ms (drawn once for each two nodes), exponential:1ms+20ms (floor and mean above it),
    /// log-normal:1ms+20ms (floor and median), or regions. Without it cycles are synchronous.
    #[arg(long)]
    pub(crate) latency: Option<Latency>,
    /// The run ends after this many cycles.
    #[arg(long, default_value_t = Experiment::HORIZON)]
    pub(crate) horizon: u64,
    /// The seed of all randomness, or `random`, which is printed.
    #[arg(long, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
}

impl WorldOptions {
    /// As an experiment.
    pub(crate) fn experiment(&self) -> Experiment {
        let WorldOptions { nodes, loss, crash, churn: Churn(churn_ppm), cut, latency, horizon, seed } = *self;
        Experiment { nodes, seed, loss_ppm: loss.0, crash, churn_ppm, cut, latency, horizon }
    }
}

#[derive(Args, Debug)]
pub(crate) struct RunStateOptions {
    /// Live peers that a node talks to in a round.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=3))]
    pub(crate) peers: u32,
    /// How many nodes.
    #[arg(short, long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(2..=1000))]
    pub(crate) nodes: u32,
    /// Seed of all dice.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
#[command(arg_required_else_help = true, args_conflicts_with_subcommands = true)]
pub(crate) struct PaperOptions {
    /// List them.
    #[arg(long)]
    pub(crate) list: bool,
    /// Draw it into this file, as SVG.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// Draw it in characters, too.
    #[arg(long, global = true)]
    pub(crate) plot: bool,
    #[command(subcommand)]
    pub(crate) which: Option<Papers>,
}

#[derive(Args, Debug)]
pub(crate) struct ArticleOptions {
    /// Which claims; all, if none is named.
    #[arg(value_name = "ROW", value_parser = PossibleValuesParser::new(CLAIMS.iter().map(|claim| claim.name)))]
    pub(crate) rows: Vec<String>,
    /// Fewer runs and smaller clusters: some seconds instead of some minutes.
    #[arg(long)]
    pub(crate) quick: bool,
}

#[derive(Args, Debug)]
pub(crate) struct CheckOptions {
    /// How many cases, each with a seed of its own.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) seeds: u32,
    /// The first case's seed, or `random`, which is printed.
    #[arg(long, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
    /// Nodes know their neighbours alone, as with `membership = "partial"`.
    #[arg(long, conflicts_with = "mutants")]
    pub(crate) partial: bool,
    /// Nodes share the ring, join and leave it, and forward requests.
    #[arg(long, conflicts_with_all = ["mutants", "partial"])]
    pub(crate) ring: bool,
    /// Plant one fault after another and see that each is caught. Needs the build feature `mutants`.
    #[arg(long)]
    pub(crate) mutants: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ReplayOptions {
    /// The case's file, as `lab check` wrote it; or a sweep's, .csv or .jsonl.
    pub(crate) file: PathBuf,
    /// Tell of each packet that is heard, too.
    #[arg(long, conflicts_with = "run")]
    pub(crate) packets: bool,
    /// Of a sweep's file: the number of the run. Not needed where there is one alone.
    #[arg(long, value_name = "N")]
    pub(crate) run: Option<u64>,
}
