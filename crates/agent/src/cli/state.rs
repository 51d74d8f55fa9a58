//! The arguments of `bruit state`.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

/// The subcommands of `bruit state`. A key without a namespace belongs to the agent; a key with one
/// is shared by the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum StateCommand {
    /// Set one of the agent's keys.
    ///
    /// A key with a slash is shared by all nodes. Prefer `bruit kv put` for such a value.
    Set {
        /// The key, such as `load`.
        #[arg(value_name = "[NS/]KEY")]
        key: String,
        /// The value. Put `--` before a value that starts with a dash, unless it is a negative
        /// number.
        value: String,
    },
    /// Remove keys from all nodes.
    ///
    /// Exits 6 if a key does not exist, and 7 if another agent wrote it and must remove it first.
    Rm {
        /// Keys of this agent, such as `load`.
        #[arg(value_name = "[NS/]KEY", required = true)]
        keys: Vec<String>,
    },
    /// Print the value of a key.
    ///
    /// Exits 6 if the key does not exist.
    Get {
        /// A node's key, such as `load`.
        #[arg(value_name = "[NS/]KEY", value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The node that publishes the key. The default is the agent. A shared key ignores it.
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
    },
    /// List every node's keys.
    ///
    /// A shared key is listed under the node that wrote it last.
    Ls {
        /// Show only this node.
        node: Option<String>,
        /// Show each node's phi and SWIM status instead. Exits 7 if heartbeats are disabled.
        #[arg(long)]
        phi: bool,
    },
    /// Rebuild a corrupted namespace from peers.
    ///
    /// Discards the local copy of what other nodes wrote in the namespace, and fetches it again at
    /// a limited rate. Values that violate their schema are rejected. Exits 6 if the namespace has
    /// no writers, and 8 if the transfer stalls.
    Reset {
        /// The namespace, such as `bucket` for the key `bucket/n_val`.
        #[arg(value_name = "NS")]
        namespace: String,
        /// Confirm that the local copy is discarded before it is fetched from peers.
        #[arg(long, required = true)]
        from_peers: bool,
    },
    /// Stream changes to keys until interrupted.
    Watch,
    /// Show the last gossip exchange that the agent initiated.
    ///
    /// Prints the SYN, ACK and ACK2 messages, with digests as node:generation:version.
    Trace,
}
