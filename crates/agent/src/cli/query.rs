//! The arguments of `bruit query`.

use bruit::query::MAX_TIMEOUT;
use clap::builder::NonEmptyStringValueParser as NonEmpty;
use clap::{Args, value_parser};
use std::ffi::OsString;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  bruit query uptime
  bruit query load --tag role=web -o json
  bruit query deploy v2 --node 'web-*' --parallel 2 --stop-on-failure --timeout 5m";

/// Run a query on members and print their answers.
///
/// Each addressed member passes the query to its handler (see `bruit handle`). The members' output
/// and exit codes are printed as they arrive. A query runs at most once on a member, and never
/// starts after its timeout.
///
/// Exits 0 if every addressed member succeeded, 5 if any did not, and 6 if no live member matches.
/// Ctrl-C cancels the query for the members that have not started it.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct QueryCommand {
    /// The query's name, which selects the handler.
    #[arg(value_parser = NonEmpty::new())]
    pub(crate) name: String,
    /// The payload, or `-` to read it from standard input. Put `--` before a payload that starts
    /// with a dash, unless it is a negative number.
    pub(crate) payload: Option<OsString>,
    /// Ask only members with this tag. If repeated, all must match. `*` matches any text.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Ask only members whose name matches. If repeated, one must match. `*` matches any text, `?`
    /// one character.
    #[arg(long = "node", value_name = "GLOB", value_parser = NonEmpty::new())]
    pub(crate) nodes: Vec<String>,
    /// How long each member has to answer, from the start of its turn. At most 1h.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = timeout)]
    pub(crate) timeout: Duration,
    /// Run the query on at most N members at a time, in order of name. The default is all at once.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) parallel: Option<u32>,
    /// With --parallel, ask no further members once one has not succeeded.
    #[arg(long, requires = "parallel")]
    pub(crate) stop_on_failure: bool,
}

fn timeout(text: &str) -> Result<Duration, String> {
    let timeout = bruit_api::duration::parse(text)?;
    let is_valid = (Duration::from_millis(1)..=MAX_TIMEOUT).contains(&timeout);
    if is_valid {
        Ok(timeout)
    } else {
        Err(format!("expected a duration from 1ms to {}", humantime::format_duration(MAX_TIMEOUT)))
    }
}
