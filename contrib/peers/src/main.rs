//! Benchmarks bruit against similar systems on the local machine.
//!
//! Trials are interleaved, so that background load affects all systems equally. Each runs in its
//! own process, so that no state carries over from the previous one.

mod idle;
mod kv;
mod tree;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Without a command, prints the idle cost of a cluster on loopback, per node and second, as a JSON
/// object.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    idle: idle::Options,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Benchmark the key-value store: three nodes on loopback, and a fourth that bootstraps
    Kv(kv::Options),
    /// Benchmark broadcast over partial views, in the simulators of bruit and iroh-gossip
    Tree(tree::Options),
}

fn main() -> Result<()> {
    let options = Options::parse();
    match &options.command {
        Some(Command::Kv(options)) => kv::run(options),
        Some(Command::Tree(options)) => tree::run(options),
        None => idle::run(&options.idle),
    }
}
