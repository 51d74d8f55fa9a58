//! The arguments of `bruit watch`.

use super::MemberFilter;
use super::service::{ServiceSelection, service_name};
use super::wait::positive_duration;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::time::Duration;

/// The subcommands of `bruit watch`.
#[derive(Debug, Subcommand)]
pub(crate) enum WatchCommand {
    /// Watch the member list.
    ///
    /// The snapshot is an array of objects with name, status, addresses and tags, sorted by name. A
    /// suspect member counts as alive.
    Members {
        /// Only members with this status.
        #[arg(long, value_parser = ["alive", "dead", "left"])]
        status: Option<String>,
        #[command(flatten)]
        filter: MemberFilter,
        #[command(flatten)]
        options: WatchOptions,
    },
    /// Watch keys of the key-value store.
    ///
    /// The snapshot is an array of objects with key and value, sorted by key. A value that is not
    /// UTF-8 is in value_base64.
    Kv {
        /// Only keys that start with this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Exactly this key, instead of a prefix. The snapshot is an empty array
        /// while the key does not exist.
        #[arg(long, conflicts_with = "prefix", value_parser = NonEmptyStringValueParser::new())]
        key: Option<String>,
        /// Also run if the agent has restarted and reaches no other replica. Its copy is complete,
        /// but may be older than the previous snapshot.
        #[arg(long)]
        stale: bool,
        #[command(flatten)]
        options: WatchOptions,
    },
    /// Watch the passing instances of a service.
    ///
    /// The snapshot is an array of objects with node, id, address, addresses, port, weight, tags
    /// and meta, sorted by node and id.
    Service {
        /// The name of the service.
        #[arg(value_parser = service_name)]
        name: String,
        #[command(flatten)]
        selection: ServiceSelection,
        #[command(flatten)]
        options: WatchOptions,
    },
    /// Watch the hash ring.
    ///
    /// The snapshot is an object with the ring's version and its members, sorted by name.
    Ring {
        #[command(flatten)]
        filter: MemberFilter,
        #[command(flatten)]
        options: WatchOptions,
    },
}

/// The arguments that all watches share.
#[derive(Args, Debug)]
pub(crate) struct WatchOptions {
    /// Run the command once the snapshot has not changed for this long. Continuous changes delay a
    /// run by at most ten times this.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "200ms",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) debounce: Duration,
    /// End a run, with its descendants, after this long.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = positive_duration)]
    pub(crate) timeout: Duration,
    /// The program and its arguments. No shell is involved.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}
