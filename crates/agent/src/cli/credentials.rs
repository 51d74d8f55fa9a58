//! The options with which a command authenticates an agent, and itself to the agent.

use clap::Args;
use std::path::PathBuf;

#[derive(Args, Debug, Default)]
#[group(skip)]
pub(crate) struct CredentialOptions {
    /// The file with the token for the agent's --http address.
    ///
    /// The default is BRUIT_TOKEN_FILE, or else the token in BRUIT_TOKEN.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// A PEM file with certificates to trust for https, besides the system's.
    ///
    /// The default is BRUIT_CA_FILE.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
}
