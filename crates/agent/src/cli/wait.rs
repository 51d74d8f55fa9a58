//! The arguments of `bruit wait`.

use super::service::service_name;
use bruit::kv::MAX_KEY;
use clap::builder::NonEmptyStringValueParser as NonEmpty;
use clap::{ArgGroup, Args, value_parser};
use std::ffi::OsString;
use std::time::Duration;

const CONDITIONS: &str = "Conditions";

const EXAMPLES: &str = "\
Examples:
  bruit wait
  bruit wait --ready --members 3 --timeout 2m
  bruit wait --member web-3 --status dead
  bruit wait --key config/version --value 42
  bruit wait --state load --node web-1
  bruit wait --service web --instances 3";

#[derive(Args, Debug)]
#[command(
    after_long_help = EXAMPLES,
    group(ArgGroup::new("entries").args(["key", "state"]).multiple(true))
)]
pub(crate) struct WaitOptions {
    /// How long to wait, such as 30s or 5m.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = positive_duration)]
    pub(crate) timeout: Duration,
    /// The agent is ready for traffic, as /readyz reports it. This is the default.
    #[arg(long, help_heading = CONDITIONS)]
    pub(crate) ready: bool,
    /// All health checks pass, as in `bruit health`.
    #[arg(long, help_heading = CONDITIONS)]
    pub(crate) healthy: bool,
    /// At least N members are alive, including the agent.
    ///
    /// With partial membership, this uses the agent's estimate of the cluster size.
    #[arg(
        long,
        help_heading = CONDITIONS,
        value_name = "N",
        value_parser = value_parser!(u64).range(1..=1_000_000)
    )]
    pub(crate) members: Option<u64>,
    /// This member is alive, or has the --status. Can be repeated.
    ///
    /// With partial membership, the agent only has the status of its neighbours.
    #[arg(long, help_heading = CONDITIONS, value_name = "NAME", value_parser = NonEmpty::new())]
    pub(crate) member: Vec<String>,
    /// The status that each --member must have.
    #[arg(long, help_heading = CONDITIONS, requires = "member", default_value = "alive")]
    #[arg(value_parser = ["alive", "suspect", "dead", "left"])]
    pub(crate) status: String,
    /// This key exists in the key-value store. Can be repeated.
    #[arg(long, help_heading = CONDITIONS, value_name = "KEY", value_parser = kv_key)]
    pub(crate) key: Vec<String>,
    /// This key exists in endpoint state. Can be repeated.
    #[arg(long, help_heading = CONDITIONS, value_name = "[NS/]KEY", value_parser = NonEmpty::new())]
    pub(crate) state: Vec<String>,
    /// The node that publishes each --state key. The default is the agent.
    #[arg(
        long,
        help_heading = CONDITIONS,
        value_name = "NAME",
        requires = "state",
        value_parser = NonEmpty::new()
    )]
    pub(crate) node: Option<String>,
    /// Each --key and --state key has exactly this value.
    #[arg(long, help_heading = CONDITIONS, requires = "entries")]
    pub(crate) value: Option<OsString>,
    /// Each --key and --state key does not exist.
    #[arg(long, help_heading = CONDITIONS, requires = "entries", conflicts_with = "value")]
    pub(crate) absent: bool,
    /// The key-value store has at least N replicas, including the agent.
    #[arg(
        long,
        help_heading = CONDITIONS,
        value_name = "N",
        value_parser = value_parser!(u64).range(1..=1_000_000)
    )]
    pub(crate) replicas: Option<u64>,
    /// At least N members of the hash ring are ready.
    #[arg(
        long,
        help_heading = CONDITIONS,
        value_name = "N",
        value_parser = value_parser!(u64).range(1..=1_000_000)
    )]
    pub(crate) ring_members: Option<u64>,
    /// This service has a passing instance, or as many as --instances. Can be repeated.
    ///
    /// A stale list does not count.
    #[arg(long, help_heading = CONDITIONS, value_name = "NAME", value_parser = service_name)]
    pub(crate) service: Vec<String>,
    /// The least number of passing instances that each --service must have.
    #[arg(
        long,
        help_heading = CONDITIONS,
        value_name = "N",
        requires = "service",
        default_value_t = 1
    )]
    #[arg(value_parser = value_parser!(u64).range(1..=bruit::service::MAX_INSTANCES as u64))]
    pub(crate) instances: u64,
    /// Count only the instances with this tag. Can be repeated, and all must match.
    #[arg(
        long = "tag",
        help_heading = CONDITIONS,
        value_name = "WORD|K=V",
        requires = "service",
        value_parser = NonEmpty::new()
    )]
    pub(crate) tags: Vec<String>,
    /// Accept any name for --service, as `bruit service add --verbatim` does.
    #[arg(long, help_heading = CONDITIONS, requires = "service")]
    pub(crate) verbatim: bool,
}

/// Rejects a key whose length the store does not allow. The agent would only report it as missing.
fn kv_key(text: &str) -> Result<String, String> {
    if (1..=MAX_KEY).contains(&text.len()) {
        Ok(text.into())
    } else {
        Err(format!("a key must be 1 to {MAX_KEY} bytes long"))
    }
}

/// Rejects zero, which would expire immediately.
pub(crate) fn positive_duration(text: &str) -> Result<Duration, String> {
    let duration = bruit_api::duration::parse(text)?;
    if duration.is_zero() {
        Err("the timeout must be greater than zero".into())
    } else {
        Ok(duration)
    }
}
