//! The arguments of `bruit kv`.

use bruit_daemon::kv::expected;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// The subcommands of `bruit kv`.
#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Print the value of a key.
    ///
    /// The value is printed unchanged, except that control characters are escaped on a terminal.
    /// Exits 6 if the key does not exist.
    Get {
        /// The key, such as `bucket/photos`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Also show the value's writer, time and version, and the peer from which this node
        /// received it.
        #[arg(long)]
        trace: bool,
    },
    /// Set a key.
    ///
    /// Exits 7 if the write is rejected. Exits 5 if it is applied but not stored on the requested
    /// number of nodes in time; such a write is not rolled back.
    #[command(visible_alias = "set")]
    Put {
        /// The key: up to 1 KiB of text.
        key: String,
        /// The value, up to 1 MiB. `-` reads it from standard input, and `@FILE` from a file. Put
        /// `--` before a value that starts with a dash, unless it is a negative number.
        value: OsString,
        /// Expire the value after this time.
        #[arg(long, value_name = "TIME", value_parser = bruit_api::duration::parse)]
        ttl: Option<Duration>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Delete keys.
    ///
    /// Deletes the given keys atomically, or all keys under a prefix. Exits 6 if a given key does
    /// not exist.
    #[command(visible_alias = "rm")]
    Del {
        /// The keys to delete.
        #[arg(required_unless_present_any = ["prefix", "all"])]
        keys: Vec<String>,
        /// Delete all keys with this prefix, in batches of 1,000, and print their number.
        #[arg(long, conflicts_with_all = ["keys", "only_if"], value_parser = non_empty_prefix)]
        prefix: Option<String>,
        /// Delete every key in the store, including shared keys.
        #[arg(long, conflicts_with_all = ["keys", "only_if", "prefix"])]
        all: bool,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// List keys and their values in key order.
    ///
    /// Long values are truncated, except with `-o json` and `-o jsonl`.
    Ls {
        /// List only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Stream writes, deletions and expirations until interrupted.
    Watch {
        /// Watch only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Resume after this cursor: the `place` field of the last change printed with `-o jsonl`.
        /// 0-0 starts with all existing keys.
        #[arg(long, value_name = "CURSOR")]
        from: Option<String>,
    },
    /// Show the sync state, size, tombstones, replicas and unsaved changes.
    Status,
    /// Print keys and values as JSON lines, for `bruit kv import`.
    Export {
        /// Export only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Import an export from bruit, Consul or etcd.
    ///
    /// Accepts the output of `bruit kv export`, `consul kv export` or
    /// `etcdctl get --prefix PREFIX -w json`.
    ///
    /// The whole input is checked first, and nothing is written if an entry is malformed (exit 78)
    /// or exceeds a limit (exit 7). Keys that have expired since the export are skipped.
    ///
    /// The import is then written in batches, and is not atomic as a whole. It stops at an entry
    /// that the agent rejects (exit 7), with all earlier entries written, and can be run again.
    /// `--ack` and `--wait` apply to each batch. Once a batch has too few acknowledgements, the rest
    /// is written without waiting, and the exit code is 5.
    Import {
        /// The file, or `-` for standard input.
        file: PathBuf,
        #[command(flatten)]
        conversions: Conversions,
        #[command(flatten)]
        ack: AckOptions,
    },
    /// Keep the keys under a prefix equal to those of another cluster.
    ///
    /// Copies values, deletes and remaining TTLs in one direction until it is stopped, and undoes
    /// edits at the destination. A copy keeps the time of its write, so an older one does not replace
    /// it. The mirror resumes by itself after any outage, and names a key that it cannot copy. It
    /// deletes a key only if the source has its tombstone, and reports other extra keys. Keys under
    /// state/ are skipped. HTTPS_PROXY and NO_PROXY apply to the other cluster.
    ///
    /// A token needs the scope read:kv:PREFIX, and at the destination also write:kv:PREFIX.
    ///
    /// Exits 4 if a token is refused. Exits 7 if a first run would overwrite keys, if both agents
    /// belong to one cluster, or if the id of either cluster has changed.
    Mirror(MirrorOptions),
    /// Merge independently created databases, or accept an incomplete copy.
    ///
    /// Where both databases have a key, the last write wins, and the other value is saved in
    /// kv-overwritten.jsonl. On an agent that is waiting for data that no replica is sending, this
    /// accepts its copy as complete instead. To create a cluster, use `bruit init`.
    ///
    /// If either database has been purged, every replica makes a full copy, and a key that one side
    /// has deleted and purged is kept if the other side has it. This also reunites replicas that
    /// have diverged after a purge.
    Merge {
        /// Confirm the merge, which cannot be undone. Without this, the command only says what it
        /// would do, and exits 2.
        #[arg(long)]
        yes: bool,
        /// Accept an incomplete copy even if the complete replicas have missed its last purge. They
        /// may then drop the old keys that it lacks, and save them in their kv-lost.jsonl.
        #[arg(long)]
        force: bool,
    },
    /// Free the space of deleted keys on all replicas.
    ///
    /// Removes old tombstones, and waits until all live replicas have followed. Without --yes it
    /// only runs the checks, and shows what it would free. Reads and writes continue, and deleted
    /// keys stay deleted. Interrupting the command does not stop the purge.
    ///
    /// A member that returns later drops the old keys that the cluster does not have, and saves
    /// them in its kv-lost.jsonl. Replicas that have kept running together drop nothing, and stay
    /// apart instead.
    ///
    /// Exits 7 and changes nothing if a member is lost, or if another replica runs an older
    /// release, has a wrong clock, is not synced or does not answer.
    Purge(PurgeOptions),
}

/// The arguments of `bruit kv mirror`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("direction").required(true)))]
pub(crate) struct MirrorOptions {
    /// Mirror the keys that start with this, such as `prices/`.
    pub(crate) prefix: String,
    /// Copy from the agent at this https URL to the local one. Repeat it to name other agents of
    /// that cluster, which stand in for each other.
    #[arg(long, value_name = "URL", group = "direction", value_delimiter = ',')]
    pub(crate) from: Vec<String>,
    /// Like --from, but copy from the local agent to that cluster.
    #[arg(long, value_name = "URL", group = "direction", value_delimiter = ',')]
    pub(crate) to: Vec<String>,
    /// Leave out the keys that start with this, such as `shops/north/`. It can be repeated.
    #[arg(long, value_name = "PREFIX")]
    pub(crate) except: Vec<String>,
    /// The file in which the mirror saves its progress and the ids of both clusters.
    #[arg(long, value_name = "FILE")]
    pub(crate) cursor: PathBuf,
    /// The file with the token for the other cluster.
    #[arg(long, value_name = "FILE")]
    pub(crate) remote_token_file: Option<PathBuf>,
    /// A PEM file with certificates to trust for the other cluster, besides the system's.
    #[arg(long, value_name = "FILE")]
    pub(crate) remote_ca_file: Option<PathBuf>,
    /// Serve Prometheus metrics at /metrics on this address, such as 127.0.0.1:7990.
    #[arg(long, value_name = "ADDR")]
    pub(crate) metrics: Option<String>,
    /// Make one pass that overwrites keys, even newer ones, and deletes all that the source lacks,
    /// and exit. Their values are first saved as an export beside the cursor. This also accepts a
    /// new cluster id.
    #[arg(long)]
    pub(crate) force: bool,
}

/// The arguments of `bruit kv purge`.
#[derive(Args, Debug)]
pub(crate) struct PurgeOptions {
    /// Remove only tombstones of at least this age. The minimum is 1h.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "7d",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) older_than: Duration,
    /// Purge although dead members have not been removed with `bruit force-leave`, or although the
    /// agent is alone and cannot reach a seed.
    #[arg(long)]
    pub(crate) force: bool,
    /// Confirm the purge, which cannot be undone.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// The precondition and the acknowledgements of a write.
#[derive(Args, Debug)]
pub(crate) struct WriteOptions {
    /// Write only if the key has this version on this node, or with `none` only if it does not
    /// exist. Exits 7 otherwise.
    #[arg(
        long = "if",
        value_name = "VERSION|none",
        value_parser = |text: &str| expected(text).map(|_| text.to_owned())
    )]
    pub(crate) only_if: Option<String>,
    #[command(flatten)]
    pub(crate) ack: AckOptions,
}

/// How many nodes must store a write before the command returns.
#[derive(Args, Debug)]
pub(crate) struct AckOptions {
    /// Wait until this many nodes, including this one, have stored the write. Exits 5 if they have
    /// not in time.
    #[arg(
        id = "ack",
        long = "ack",
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub(crate) nodes: Option<u32>,
    /// The timeout for --ack, at most 50s.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "5s",
        value_parser = bruit_api::duration::parse,
        requires = "ack"
    )]
    pub(crate) wait: Duration,
}

/// Rejects an empty prefix, which is usually an unset shell variable.
fn non_empty_prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        Err("an empty prefix would delete every key: use --all for that")
    } else {
        Ok(text.to_owned())
    }
}

/// What an import does with lifetimes, and with the attributes that bruit lacks.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Conversions {
    /// Give this TTL to the keys that had a lease in etcd.
    #[arg(long, value_name = "TIME", value_parser = bruit_api::duration::parse)]
    pub(crate) lease_ttl: Option<Duration>,
    /// Let the keys that had a lease in etcd never expire.
    #[arg(long, conflicts_with = "lease_ttl")]
    pub(crate) drop_leases: bool,
    /// Import the keys that have flags in Consul without them.
    #[arg(long)]
    pub(crate) drop_flags: bool,
    /// Ignore when keys expire, and start each exported TTL again. Use it if a clock is wrong.
    #[arg(long)]
    pub(crate) restart_ttls: bool,
}
