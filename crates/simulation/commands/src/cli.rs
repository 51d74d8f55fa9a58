//! The arguments of the commands. Clap turns their doc comments into their help.

mod bench;
mod demo;
mod lab;

use clap::Subcommand;

pub(crate) use bench::*;
pub(crate) use bruit_terminal::output::Format;
pub(crate) use demo::DemoOptions;
pub(crate) use lab::*;

/// The commands of this crate.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one value of it")]
#[expect(private_interfaces, reason = "other crates only parse and run it")]
pub enum Simulation {
    /// Run a demo cluster in one process.
    ///
    /// Starts real nodes on loopback and plays a series of scenes. On a terminal it shows a live
    /// table, serves a web page, and starts the scenes when the page is opened or Enter is pressed.
    /// Otherwise it plays them at once, describes each, and exits.
    Demo(DemoOptions),
    /// Run benchmarks.
    #[command(subcommand)]
    Bench(Bench),
    /// Run protocols in the deterministic simulator.
    ///
    /// Simulates single protocols or complete nodes in virtual time, with injected faults.
    #[command(subcommand)]
    Lab(Lab),
}

pub(crate) fn seed(text: &str) -> Result<u64, String> {
    if text == "random" {
        // 32 bits keep the seed short enough to retype.
        return getrandom::u32().map(u64::from).map_err(|e| e.to_string());
    }
    text.parse().map_err(|_| "expected a number or `random`".into())
}
