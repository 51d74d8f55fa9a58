//! The arguments of `bruit agg`.

use bruit_daemon::aggregate_fn::AggregateFn;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use std::time::Duration;

/// The subcommands of `bruit agg`.
#[derive(Debug, Subcommand)]
pub(crate) enum AggregateCommand {
    /// Aggregate a gauge across the cluster.
    ///
    /// Queries all members and prints the count, sum, average, minimum and maximum, with the nodes
    /// that hold the extremes. Exits 5 if some members do not respond, and 6 if no member has the
    /// gauge.
    Get {
        /// The gauge: `load1`, `memory_used`, or one set with `bruit agg set`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        query_options: QueryOptions,
    },
    /// Set a gauge on the agent.
    ///
    /// The value lasts until the agent stops. Exits 7 if the value cannot be aggregated or violates
    /// its schema.
    Set {
        /// The gauge's name: up to 64 bytes without spaces. A node can have up to 64 gauges.
        name: String,
        /// A number, such as `5`, `-0.5` or `1e6`.
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Remove a gauge from the agent.
    Rm {
        /// The gauge's name.
        name: String,
    },
    /// List all gauges, with the number of nodes that have each.
    Ls {
        #[command(flatten)]
        filter: FilterOptions,
    },
    /// Print a gauge's aggregate every second until interrupted.
    Watch {
        /// The gauge: `load1`, `memory_used`, or one set with `bruit agg set`.
        name: String,
        #[command(flatten)]
        query_options: QueryOptions,
    },
}

/// The arguments of an aggregate query.
#[derive(Args, Debug)]
pub(crate) struct QueryOptions {
    /// Print only this statistic: avg, sum, min, max, count, a percentile such as p95, or the
    /// largest values such as top:3.
    #[arg(long = "fn", value_name = "FIGURE")]
    pub(crate) figure: Option<AggregateFn>,
    #[command(flatten)]
    pub(crate) filter: FilterOptions,
}

/// The members to query, and the timeout.
#[derive(Args, Debug)]
pub(crate) struct FilterOptions {
    /// Query only members with this tag. If repeated, all must match. `*` matches any text.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Query only members whose name matches. `*` matches any text, `?` one character.
    #[arg(long, value_name = "GLOB")]
    pub(crate) node: Option<String>,
    /// How long to wait for responses, at most 25s.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "2s",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) wait: Duration,
}
