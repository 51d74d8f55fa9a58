//! The arguments of `bruit handle`.

mod filter;

pub(crate) use filter::{EventFilter, MemberEvent};

use super::positive_duration;
use clap::{Args, value_parser};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// The largest queue. At 1.5 kB for the largest event, it takes 100 MB. The agent limits the number
/// of pending queries.
pub(crate) const MAX_QUEUE: u32 = 65_536;

const EXAMPLES: &str = "\
Examples:
  bruit handle member-failed,member-leave -- ./remove-backend
  bruit handle user:deploy --cursor deploy.cursor --max-age 10m -- ./deploy
  bruit handle query:uptime -- uptime
  bruit handle --file handlers.toml --cursor-dir cursors";

/// Run a command for each event or query.
///
/// Filters, the SERF_* variables and standard input are those of Serf's event handlers. The command
/// runs without a shell, one run at a time and at most once for each event. Its output is printed
/// when it ends, and is also the answer to a query.
///
/// Runs until interrupted, and reconnects if the agent restarts. Exits 78 if an unauthenticated
/// party could trigger the command.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(override_usage = "bruit handle [OPTIONS] <FILTER> -- <COMMAND>...\n       bruit handle \
                            [OPTIONS] --file <FILE>")]
pub(crate) struct HandleOptions {
    /// The events to handle, separated by commas: member-join, member-leave, member-failed,
    /// member-update, member-reap, user, user:NAME, query, query:NAME, or * for all.
    #[arg(required_unless_present = "file")]
    pub(crate) filter: Option<EventFilter>,
    /// The program to run, and its arguments.
    #[arg(last = true, required_unless_present = "file")]
    pub(crate) command: Vec<OsString>,
    /// Read several handlers from a TOML file.
    ///
    /// Each is a table `[handlers.NAME]` with `filter` and a list `command`. It may override
    /// `timeout`, `max_age`, `skip_late` and `queue`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["filter", "command", "cursor"])]
    pub(crate) file: Option<PathBuf>,
    /// Save the position in this file, and resume from it at the next start.
    #[arg(long, value_name = "FILE")]
    pub(crate) cursor: Option<PathBuf>,
    /// With --file, save the position of each handler in this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["filter", "command", "cursor"])]
    pub(crate) cursor_dir: Option<PathBuf>,
    /// End the command, with its descendants, after this time.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = positive_duration)]
    pub(crate) timeout: Duration,
    /// Skip events that are older than this when their turn comes.
    #[arg(long, value_name = "TIME", value_parser = positive_duration)]
    pub(crate) max_age: Option<Duration>,
    /// Skip an event if a later one of the same sender has already run.
    #[arg(long)]
    pub(crate) skip_late: bool,
    /// The number of events and queries that may wait for a handler. Further events wait in the
    /// agent, and further queries are refused.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 4096,
        value_parser = value_parser!(u32).range(1..=i64::from(MAX_QUEUE))
    )]
    pub(crate) queue: u32,
    /// Run even if the agent accepts plaintext gossip beyond loopback, or writes without a token on
    /// its --http address.
    #[arg(long)]
    pub(crate) allow_unauthenticated: bool,
}
