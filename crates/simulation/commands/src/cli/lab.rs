//! The arguments of `bruit lab`.

mod compare;
mod multicast;
mod overlay;
mod paper;
mod protocol;
mod sweep;

use super::seed;
use bruit_checker::lifecycle::{Selection, fleet};
use bruit_lab::article::CLAIMS;
use bruit_lab::experiment::{
    Churn, Crash, Experiment, Horizon, Latency, Partition, Setup, Share, hint,
};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;

pub(crate) use compare::{CompareOptions, Compared, Detector, DetectorOptions};
pub(crate) use multicast::RunMulticastOptions;
pub(crate) use overlay::{OverlayOptions, PartialOptions};
pub(crate) use paper::Papers;
pub(crate) use protocol::Protocol;
pub(crate) use sweep::{ReportOptions, SweepOptions};

/// The help text of `--links`.
const LINKS_HELP: &str = "With a topology, print the number of messages on every link";

#[derive(Debug, Subcommand)]
pub(crate) enum Lab {
    /// Check the invariants of complete nodes under random faults.
    ///
    /// Each failing case is written to a file for `bruit lab replay`. Exits 1 if a case violates
    /// an invariant.
    Check(CheckOptions),
    /// Replay a case from `lab check`, or a run from a sweep.
    Replay(ReplayOptions),
    /// Simulate one protocol.
    ///
    /// Disseminates one item, or computes an average. Reports the nodes that were missed, the
    /// messages sent and the time taken. Exits 1 if the item is still spreading at the horizon.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Run {
        #[command(subcommand)]
        subcommand: Option<LabRun>,
        #[command(flatten)]
        options: RunOptions,
    },
    /// Compare protocols or failure detectors under the same faults.
    ///
    /// Prints one line per protocol, or compares the failure detectors swim and phi on the same
    /// crash.
    #[command(after_help = protocol::figures())]
    Compare(CompareOptions),
    /// Run every combination of the given settings.
    ///
    /// Runs each combination several times, on all cores. Writes one row per run, as CSV or JSON
    /// lines.
    Sweep(SweepOptions),
    /// Summarise the results of a sweep.
    ///
    /// Shows the mean and standard error for each combination, as a table or a plot. An unfinished
    /// sweep is marked as such, and exits 5.
    Report(ReportOptions),
    /// Test common claims about gossip.
    ///
    /// Measures claims from articles and papers. Exits 1 if one does not hold.
    Article(ArticleOptions),
    /// Reproduce published experiments.
    ///
    /// Compares the results with the published ones. Exits 1 if one is outside its bound, unless it
    /// is marked as a known deviation.
    Paper(PaperOptions),
    /// Serve a web page that animates simulations.
    ///
    /// Shows one protocol on thousands of nodes, message by message, or up to three side by side.
    Serve(ServeOptions),
}

#[derive(Args, Debug)]
pub(crate) struct ServeOptions {
    /// The address to listen on. The page is read-only, but its simulations can use much of the
    /// machine's memory.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0")]
    pub(crate) http: String,
}

/// The subcommands of `bruit lab run`.
#[derive(Debug, Subcommand)]
pub(crate) enum LabRun {
    #[command(flatten)]
    Protocol(Protocol),
    /// Dynamo-style exchange of endpoint state, round by round.
    ///
    /// Shows the peers that each node contacts in each round, until all nodes have a value. Exits 1
    /// if that takes more than a minute.
    State(RunStateOptions),
    /// Disseminate one item by direct-mail, tree or gossip, as chosen by `--mode`.
    Multicast(RunMulticastOptions),
    /// HyParView: partial views under mass failure.
    ///
    /// Each node has an active view of five neighbours and a larger passive view. A fraction of the
    /// nodes fails at once, and items are then flooded among the survivors. Exits 1 if the
    /// survivors end up partitioned.
    #[command(name = "hyparview")]
    HyParView(PartialOptions),
    /// Plumtree: a self-organising broadcast tree over HyParView.
    ///
    /// The experiment and the exit code are those of `hyparview`.
    Plumtree(PartialOptions),
    /// Cyclon: the baseline for HyParView.
    ///
    /// Each node has a view of 35 peers, without failure detection, and forwards each item to four
    /// of them.
    Cyclon(OverlayOptions),
}

/// A protocol with its settings, and the simulated environment.
#[derive(Args, Debug)]
pub(crate) struct RunOptions {
    /// One of the commands above with its settings, such as gossip:k=2,exchange=pull. See
    /// `lab run COMMAND --help` for the settings.
    #[arg(required = true, value_parser = setup)]
    pub(crate) setup: Option<Setup>,
    #[command(flatten)]
    pub(crate) world: WorldOptions,
    /// Print the number of susceptible, infective and removed nodes after each cycle.
    #[arg(long)]
    pub(crate) step: bool,
    #[arg(long, help = LINKS_HELP)]
    pub(crate) links: bool,
}

/// Parses a setup. A name that another command shows is rejected here, so that its hint precedes
/// any error in the options.
fn setup(text: &str) -> Result<Setup, String> {
    let setup: Setup = text.parse()?;
    hint(&setup.name).map_or(Ok(setup), |hint| Err(hint.to_owned()))
}

/// The simulated environment: cluster size, faults and latency.
#[derive(Args, Debug)]
pub(crate) struct WorldOptions {
    /// The number of nodes. The default is 1000, or the number in the edge list.
    #[arg(short, long, value_parser = clap::value_parser!(u32).range(2..=10_000_000))]
    pub(crate) nodes: Option<u32>,
    /// Let each node contact only its neighbours in a graph: ring, grid, small-world, scale-free,
    /// or a file with one edge per line. For rumor mongering, anti-entropy and gossip averaging.
    #[arg(long, value_name = "MODEL|FILE")]
    pub(crate) topology: Option<String>,
    /// The message loss, in percent.
    #[arg(long, default_value = "0")]
    pub(crate) loss: Share,
    /// Crash a percentage of the nodes after a cycle, as in 20%@5, or the origin after a percentage
    /// of its sends, as in root@50%.
    ///
    /// With root@50%, the origin crashes after half of the copies of the item that it would
    /// otherwise send, rounded down. For direct mail and trees, that is half of its recipients. For
    /// other protocols, the same run without the crash counts the copies.
    #[arg(long, value_name = "SHARE@CYCLE|root@SHARE")]
    pub(crate) crash: Option<Crash>,
    /// The percentage of nodes that leave in each cycle, from 0 to 10. The same number of new nodes
    /// join. Departed nodes are still sent to for ten cycles. With churn, the run always lasts
    /// until the horizon, and new nodes do not count as missed.
    #[arg(long, value_name = "SHARE", default_value = "0")]
    pub(crate) churn: Churn,
    /// Partition the cluster into two halves during these cycles, as in 3..8 (end exclusive).
    #[arg(long, value_name = "FROM..TO")]
    pub(crate) cut: Option<Partition>,
    /// The message latency, with cycles of one second: 50ms, 20ms..80ms, pairs:20ms..80ms (fixed
    /// per pair of nodes), exponential:1ms+20ms (minimum and mean above it), log-normal:1ms+20ms
    /// (minimum and median), or regions. By default, cycles are synchronous.
    #[arg(long)]
    pub(crate) latency: Option<Latency>,
    /// The maximum number of cycles. By default, a run has 1000 cycles, and more for as long as the
    /// item reaches new nodes.
    #[arg(long)]
    pub(crate) horizon: Option<u64>,
    /// The random seed, or `random` to choose and print one.
    #[arg(long, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
}

/// An experiment whose topology has not been loaded yet. An edge list may change the number of
/// nodes.
pub(crate) struct Environment {
    pub(crate) experiment: Experiment,
    /// The argument of `--topology`.
    pub(crate) topology: Option<String>,
    /// Whether `--nodes` was given.
    pub(crate) has_nodes: bool,
    pub(crate) horizon: Horizon,
}

impl WorldOptions {
    /// Returns the environment that these options describe.
    pub(crate) fn environment(&self) -> Environment {
        let WorldOptions { loss, crash, churn: Churn(churn_ppm), cut, latency, seed, .. } = *self;
        let nodes = self.nodes.unwrap_or(1000);
        let horizon = self.horizon.unwrap_or(Experiment::HORIZON);
        Environment {
            experiment: Experiment {
                nodes,
                seed,
                loss_ppm: loss.0,
                crash,
                churn_ppm,
                cut,
                latency,
                horizon,
            },
            topology: self.topology.clone(),
            has_nodes: self.nodes.is_some(),
            horizon: self.horizon.map_or(Horizon::Adaptive, |_| Horizon::Fixed),
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct RunStateOptions {
    /// The number of live peers that a node contacts per round.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=3))]
    pub(crate) peers: u32,
    /// The number of nodes.
    #[arg(
        short,
        long,
        default_value_t = 16,
        value_parser = clap::value_parser!(u32).range(2..=1000)
    )]
    pub(crate) nodes: u32,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
#[command(arg_required_else_help = true, args_conflicts_with_subcommands = true)]
pub(crate) struct PaperOptions {
    /// List the available papers.
    #[arg(long)]
    pub(crate) list: bool,
    /// Write the plot to this file as SVG.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// Also print the plot as text.
    #[arg(long, global = true)]
    pub(crate) plot: bool,
    /// The seed from which all runs derive theirs, or `random` to choose and print one.
    #[arg(long, global = true, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
    #[command(subcommand)]
    pub(crate) which: Option<Papers>,
}

#[derive(Args, Debug)]
pub(crate) struct ArticleOptions {
    /// The claims to test. The default is all of them.
    #[arg(
        value_name = "ROW",
        value_parser = PossibleValuesParser::new(CLAIMS.iter().map(|claim| claim.name))
    )]
    pub(crate) rows: Vec<String>,
    /// Use fewer runs and smaller clusters, which takes seconds instead of minutes.
    #[arg(long)]
    pub(crate) quick: bool,
    /// The seed from which all runs derive theirs, or `random` to choose and print one.
    #[arg(long, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
}

#[derive(Args, Debug)]
pub(crate) struct CheckOptions {
    /// The number of cases or fleets. Each has its own seed. The default is 100.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) seeds: Option<u32>,
    /// The first case's seed, or `random` to choose and print one.
    #[arg(long, default_value = "1", value_parser = seed)]
    pub(crate) seed: u64,
    /// Use partial membership, as with `membership = "partial"`.
    #[arg(long, conflicts_with = "mutants")]
    pub(crate) partial: bool,
    /// Check the hash ring: nodes join and leave it, and forward requests.
    #[arg(long, conflicts_with_all = ["mutants", "partial"])]
    pub(crate) ring: bool,
    /// Check how nodes start, stop and return, in enumerated scenarios instead of random cases.
    ///
    /// SCENARIOS is `pairs` for a sample with every pair of factors, `all` for the whole campaign,
    /// or the identifier of one scenario, whose timeline is printed. `--seed` varies the timing.
    ///
    /// `fleet` runs random lives of 3 to 30 nodes instead, in which an autoscaler replaces every
    /// machine. With `--seeds 1`, it prints the timeline.
    #[arg(long, value_name = "SCENARIOS", num_args = 0..=1, default_missing_value = "pairs")]
    #[arg(conflicts_with_all = ["partial", "ring"], value_parser = campaign)]
    pub(crate) lifecycle: Option<Campaign>,
    /// Inject known bugs one at a time, and verify that each is caught. Requires the build feature
    /// `mutants`.
    #[arg(long)]
    pub(crate) mutants: bool,
}

impl CheckOptions {
    pub(crate) fn seed_count(&self) -> u64 {
        self.seeds.unwrap_or(100).into()
    }
}

/// The value of `--lifecycle`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Campaign {
    Scenarios(Selection),
    Fleets,
}

fn campaign(text: &str) -> Result<Campaign, String> {
    match text.parse() {
        Ok(selection) => Ok(Campaign::Scenarios(selection)),
        Err(_) if text == fleet::NAME => Ok(Campaign::Fleets),
        Err(error) if text.contains('=') => Err(error),
        Err(error) => Err(format!("{error}, or {}", fleet::NAME)),
    }
}

#[derive(Args, Debug)]
pub(crate) struct ReplayOptions {
    /// A case file written by `lab check`, or a sweep's .csv or .jsonl file.
    pub(crate) file: PathBuf,
    /// Also print every packet that is received.
    #[arg(long, conflicts_with = "run")]
    pub(crate) packets: bool,
    /// The number of the run in a sweep's file. Optional if the file has only one.
    #[arg(long, value_name = "N")]
    pub(crate) run: Option<u64>,
}
