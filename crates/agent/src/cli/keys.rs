//! The arguments of `bruit keys`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

/// The subcommands of `bruit keys`. Keys are listed by id, never by their secret bytes.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Generate an encryption key.
    ///
    /// Prints the key, or writes it to a new file that only its owner can read.
    Generate {
        /// The file to create. It must not exist.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// List the ids of the keys in a file, or of the agent's keys.
    ///
    /// The first key encrypts; any key can decrypt.
    Ls {
        /// The key file. Without it, the running agent is queried.
        file: Option<PathBuf>,
        /// List the key ids that each member of the cluster has published.
        #[arg(long, conflicts_with = "file")]
        cluster: bool,
    },
    /// Replace the cluster's key on all members, without downtime.
    ///
    /// Installs a new key, uses it, and retires the old one, each step only after all members have
    /// stored the previous one in their data directories. If the command is interrupted, run it
    /// again on any member. It exits 5 and names the members that are dead, too old or unable to
    /// persist the key.
    ///
    /// This does not cure a leaked key, whose holder would receive the new one. The manual's
    /// encryption.md has the procedure for that.
    Rotate(RotateOptions),
}

#[derive(Args, Debug)]
pub(crate) struct RotateOptions {
    /// Write the new key to this file, for new nodes. An existing file is never overwritten.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Go on despite members that cannot take part. They are locked out until their key file has
    /// the new key.
    #[arg(long)]
    pub(crate) force: bool,
}
