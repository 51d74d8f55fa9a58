//! The arguments of `bruit demo`.

use bruit::Membership;
use bruit_daemon::Dissemination;
use clap::{Args, ValueEnum};

/// The membership mode of the demo's nodes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum DemoMembership {
    Full,
    Partial,
}

impl From<DemoMembership> for Membership {
    fn from(mode: DemoMembership) -> Membership {
        match mode {
            DemoMembership::Full => Membership::Full,
            DemoMembership::Partial => Membership::Partial,
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct DemoOptions {
    /// The number of nodes.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(3..=256))]
    pub(crate) nodes: u16,
    /// Play the scenes and print one line for each. Exits 1 if a scene exceeds its time limit.
    #[arg(long)]
    pub(crate) script: bool,
    /// Skip the scenes and start in interactive mode.
    #[arg(long, conflicts_with = "script")]
    pub(crate) play: bool,
    /// The address of the web page. On a terminal, the default is a free port on 127.0.0.1. Without
    /// a terminal, the page is served only if this is given, and the demo then runs until
    /// interrupted.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "script")]
    pub(crate) http: Option<String>,
    /// The dissemination protocol for events.
    #[arg(long, value_enum, default_value = "backlog")]
    pub(crate) spread: Dissemination,
    /// Whether each node tracks all members or only a few neighbours.
    #[arg(long, value_enum, default_value = "full")]
    pub(crate) membership: DemoMembership,
    /// Enable the hash ring. The page shows how its slots move.
    #[arg(long, conflicts_with = "membership")]
    pub(crate) ring: bool,
    /// The first node's port. The other nodes use the following ports. By default, free ports are
    /// chosen.
    #[arg(long)]
    pub(crate) port: Option<u16>,
}
