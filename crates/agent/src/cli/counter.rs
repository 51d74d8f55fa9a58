//! The arguments of `bruit counter`.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

/// The subcommands of `bruit counter`.
#[derive(Debug, Subcommand)]
pub(crate) enum CounterCommand {
    /// Count an amount if it fits within the limit.
    ///
    /// Exits 7 and counts nothing if it does not fit.
    Take(AmountOptions),
    /// Count an amount even beyond the limit.
    ///
    /// Use this for a cost that is known only afterwards.
    Add(AmountOptions),
    /// Show how much of its limit a key has used.
    Get(CounterOptions),
}

/// A counter, and an amount for it.
#[derive(Debug, Args)]
pub(crate) struct AmountOptions {
    #[command(flatten)]
    pub(crate) counter: CounterOptions,
    /// The amount.
    #[arg(short, long, value_name = "N", default_value_t = 1)]
    pub(crate) n: u64,
}

/// A counter and its limit.
#[derive(Debug, Args)]
pub(crate) struct CounterOptions {
    /// What is counted, such as `api`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// For whom it is counted. `-` reads a line of standard input, which keeps a secret out of the
    /// list of processes.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) key: String,
    /// The most that the count may reach within a window.
    #[arg(long, value_name = "N")]
    pub(crate) limit: u64,
    /// The length of the window, such as 10s, 1m or 1d. Each length has its own counts.
    #[arg(long, value_name = "TIME", visible_alias = "window")]
    pub(crate) per: String,
    /// Start from zero in each window, as for a quota, instead of sliding.
    #[arg(long)]
    pub(crate) fixed: bool,
}
