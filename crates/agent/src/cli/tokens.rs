//! The arguments of `bruit tokens`.

use bruit_api::access::Scope;
use bruit_http::Token;
use clap::Subcommand;
use std::path::PathBuf;

const EXAMPLE: &str = "\
Example:
  bruit tokens generate deploy --scope read,write:kv:app/ >> bruit.toml
  bruit reload";

/// The subcommands of `bruit tokens`.
#[derive(Debug, Subcommand)]
pub(crate) enum Tokens {
    /// Generate a token for the HTTP API.
    ///
    /// Writes the token to a new file that only its owner can read, and prints the entry for the
    /// agent's settings. The entry holds only the token's hash. The settings must also set
    /// `http_auth`, usually to `"require"`, above their first table.
    #[command(after_long_help = EXAMPLE)]
    Generate {
        /// The name that the log and the history record.
        #[arg(value_parser = name)]
        name: String,
        /// What the token may do: read, read:kv, read:kv:PREFIX, write, write:kv, write:kv:PREFIX,
        /// write:state, write:services, write:counters, execute, execute:events, execute:queries,
        /// admin or admin:tags.
        #[arg(
            long = "scope",
            value_name = "SCOPE",
            required = true,
            value_delimiter = ',',
            value_parser = scope
        )]
        scopes: Vec<Scope>,
        /// The file to create. It must not exist. The default is NAME.token.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

fn name(text: &str) -> Result<String, String> {
    Token::check_name(text).map(|()| text.into())
}

fn scope(text: &str) -> Result<Scope, String> {
    text.trim_start().parse()
}
