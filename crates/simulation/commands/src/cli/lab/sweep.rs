use super::WorldOptions;
use bruit_lab::experiment::Setup;
use bruit_lab::sweep::{Axis, Shard};
use clap::Args;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub(crate) struct SweepOptions {
    /// Protocols with their settings, such as rumor:exchange=pull or tree; see `lab run`.
    #[arg(required = true)]
    pub(crate) setup: Vec<Setup>,
    /// A protocol setting or simulation option to vary, with its values: k=1..5 (inclusive) or
    /// loss=0,5,10. If repeated, every combination is run.
    #[arg(long, value_name = "KEY=VALUES")]
    pub(crate) vary: Vec<Axis>,
    /// The number of runs per combination. Their seeds count up from --seed, and are the same for
    /// every combination.
    #[arg(long, default_value_t = 10)]
    pub(crate) runs: u64,
    /// The values of the options that are not varied.
    #[command(flatten)]
    pub(crate) world: WorldOptions,
    /// Write to this .csv or .jsonl file, skipping the runs that it already has. To extend a sweep,
    /// repeat its command with more runs or values. The default is standard output, as CSV, or as
    /// JSON lines with -o json.
    #[arg(long, value_name = "FILE")]
    pub(crate) to: Option<PathBuf>,
    /// Run only shard I of N, counting from 0. `lab report` merges the shards.
    #[arg(long, value_name = "I/N", default_value = "0/1")]
    pub(crate) shard: Shard,
    /// The number of parallel runs. The default is the number of cores.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) threads: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct ReportOptions {
    /// The files of all shards of one sweep.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Write a plot to this file as SVG.
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// Also print a plot as text.
    #[arg(long)]
    pub(crate) plot: bool,
    /// The setting on the x axis. The default is the one with the most values.
    #[arg(long, value_name = "KEY")]
    pub(crate) x: Option<String>,
}
