//! The database that is whole on every node.

use bruit_daemon::kv::expected;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// What to do with the database.
#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Print the value of a key as it is; control characters are escaped on a terminal. Exits 6 if there is none.
    Get {
        /// `bucket/photos`.
        key: String,
        /// Say who wrote it, when, in which version, and from whom it came to this node.
        #[arg(long)]
        trace: bool,
    },
    /// Set a key. Exits 7 if that is refused, 5 if it is written but not yet safe where it was to be.
    #[command(visible_alias = "set")]
    Put {
        /// Up to 1 KiB of text.
        key: String,
        /// The value, up to 1 MiB; `-` reads it from standard input, `@FILE` from a file. Behind `--` it may begin with a dash; a
        /// negative number may anyway.
        value: OsString,
        /// The value is gone by itself after this time.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        #[command(flatten)]
        how: WriteOptions,
    },
    /// Delete the given keys atomically, or all keys under a prefix. Exits 6 if a given key does not exist.
    #[command(visible_alias = "rm")]
    Del {
        /// The keys to delete.
        #[arg(required_unless_present_any = ["prefix", "all"])]
        keys: Vec<String>,
        /// Delete all keys that start with this, in batches of 1,000, and print their number.
        #[arg(long, conflicts_with_all = ["keys", "only_if"], value_parser = non_empty_prefix)]
        prefix: Option<String>,
        /// Delete every key in the database, including shared keys.
        #[arg(long, conflicts_with_all = ["keys", "only_if", "prefix"])]
        all: bool,
        #[command(flatten)]
        how: WriteOptions,
    },
    /// List keys with their values, in order; a long value is shortened, but for `-o json` and `-o jsonl`.
    Ls {
        /// Only keys that begin like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print each change of a key, deletions and expiries too, until interrupted.
    Watch {
        /// Only keys that begin like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Go on from here: `place` of the last change that was printed with `-o jsonl`. With 0-0 all that there is comes first.
        #[arg(long, value_name = "PLACE")]
        from: Option<String>,
    },
    /// Show how much there is, who has it, and what is not safe yet.
    Status,
    /// Print keys and values as JSON, one a line, for `import`.
    Export {
        /// Only keys that begin like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Import the output of `bruit kv export`, `consul kv export` or `etcdctl get --prefix PREFIX -w json`.
    ///
    /// The import is written in batches, and is not atomic as a whole. It stops at the first entry that is malformed (exit 78) or
    /// refused (exit 7), with all earlier entries written, and can be run again. `--ack` and `--wait` apply to each batch.
    Import {
        /// The file; `-` is standard input.
        file: PathBuf,
        /// The TTL for keys that had a lease in etcd. By default they never expire.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        lease_ttl: Option<Duration>,
        #[command(flatten)]
        ack: AckOptions,
    },
    /// Merge two independently created databases, in which the last write wins. On an agent that is waiting for data, accept its
    /// copy as complete.
    Merge {
        /// Confirm it: it cannot be taken back.
        #[arg(long, required = true)]
        yes: bool,
    },
}

/// On which condition to write, and what to wait for.
#[derive(Args, Debug)]
pub(crate) struct WriteOptions {
    /// Only if the key has this version at this node, or no value. Exits 7 if not.
    #[arg(long = "if", value_name = "VERSION|none", value_parser = |text: &str| expected(text).map(|_| text.to_owned()))]
    pub(crate) only_if: Option<String>,
    #[command(flatten)]
    pub(crate) ack: AckOptions,
}

/// How many nodes must store a write before the command returns.
#[derive(Args, Debug)]
pub(crate) struct AckOptions {
    /// Wait until this many nodes, including this one, have stored the write. Exits 5 if they have not in time.
    #[arg(id = "ack", long = "ack", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) nodes: Option<u32>,
    /// How long to wait for them, at most 50s.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = humantime::parse_duration, requires = "ack")]
    pub(crate) wait: Duration,
}

/// An empty prefix is usually an unset shell variable.
fn non_empty_prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("an empty prefix would delete every key: use --all for that") } else { Ok(text.to_owned()) }
}
