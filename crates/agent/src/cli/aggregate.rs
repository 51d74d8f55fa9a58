//! Numbers that each node says, and what all add up to.

use bruit_daemon::figure::Figure;
use clap::{Args, Subcommand};
use std::time::Duration;

/// What to do with numbers.
#[derive(Debug, Subcommand)]
pub(crate) enum AggregateCommand {
    /// Ask all members for a number now: count, sum, average, the least, the greatest, and whose they are. Exits 5 if some are
    /// silent, 6 if nobody has it.
    Get {
        /// `load1`, `memory_used`, or what somebody has set.
        name: String,
        #[command(flatten)]
        asked: QueryOptions,
    },
    /// Say a number of the agent's own, until it ends. Exits 7 if it cannot be added up or breaks its schema.
    Set {
        /// Up to 64 bytes without spaces. A node has up to 64 numbers.
        name: String,
        /// `5`, `-0.5`, `1e6`.
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Take a number of the agent's own back.
    Rm {
        /// Its name.
        name: String,
    },
    /// List which numbers there are, and how many nodes have each.
    Ls {
        #[command(flatten)]
        whom: FilterOptions,
    },
    /// Print a line a second of what all add up to, until interrupted.
    Watch {
        /// `load1`, `memory_used`, or what somebody has set.
        name: String,
        #[command(flatten)]
        asked: QueryOptions,
    },
}

/// What to ask for.
#[derive(Args, Debug)]
pub(crate) struct QueryOptions {
    /// Only this figure: avg, sum, min, max, count, a percentile as in p95, or the greatest as in top:3.
    #[arg(long = "fn", value_name = "FIGURE")]
    pub(crate) figure: Option<Figure>,
    #[command(flatten)]
    pub(crate) whom: FilterOptions,
}

/// Whom to ask.
#[derive(Args, Debug)]
pub(crate) struct FilterOptions {
    /// Only members with this tag; of several, all must match. `*` stands for anything.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Only members with such names. `*` stands for anything, `?` for one character.
    #[arg(long, value_name = "GLOB")]
    pub(crate) node: Option<String>,
    /// How long to wait for silent members, 25s at most.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime::parse_duration)]
    pub(crate) wait: Duration,
}
