//! The arguments of `bruit keys`.

use clap::Subcommand;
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
    },
}
