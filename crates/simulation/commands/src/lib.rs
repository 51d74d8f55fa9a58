//! The commands `bruit demo`, `bruit bench` and `bruit lab`.

#[macro_use]
extern crate bruit_terminal;

mod bench;
mod cli;
mod demo;
mod lab;

use bruit_terminal::{exit, files, output, text};
use std::process::ExitCode;

pub use cli::Simulation;

impl Simulation {
    /// Runs the command and returns its exit code.
    pub fn run(self, format: cli::Format) -> anyhow::Result<ExitCode> {
        match self {
            Self::Demo(options) => demo::run(&options, format),
            Self::Bench(command) => bench::run(command, format),
            Self::Lab(command) => lab::run(command, format),
        }
    }
}

/// Builds a single-threaded runtime, like the agent's.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
