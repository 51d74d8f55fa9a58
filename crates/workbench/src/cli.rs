//! The arguments of the commands. Clap turns their doc comments into their help.

mod bench;
mod demo;
mod lab;

use bruit_lab::experiment::Share;
use clap::Subcommand;

pub(crate) use bench::{
    AggregateOptions, Bench, BenchAgentOptions, BenchEventsOptions, ClusterOptions, KvBenchOptions, LabOptions, LabProtocol,
    NetworkOptions, ObserveBenchOptions, OverlayBenchOptions, QueryBenchOptions, RequestsOptions, RingBenchOptions,
    RotateBenchOptions, ScaleOptions, SerfOptions, ServicesBenchOptions, StackOptions, StateDetector, StateOptions,
};
pub(crate) use bruit_terminal::output::Format;
pub(crate) use demo::DemoOptions;
pub(crate) use lab::{
    ArticleOptions, CheckOptions, CompareOptions, Compared, Detector, DetectorOptions, Environment, Lab, LabRun, PaperOptions,
    Papers, ReplayOptions, ReportOptions, RunOptions, RunStateOptions, ServeOptions, SweepOptions,
};

/// The commands of this crate.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one value of it")]
#[expect(private_interfaces, reason = "other crates only parse and run it")]
pub enum Simulation {
    /// Run a demo cluster in one process.
    ///
    /// Starts real nodes on loopback and plays a series of scenes. On a terminal it shows a live table and serves a web page.
    /// Otherwise it prints one line per scene.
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

/// Parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ppm(pub(crate) u32);

pub(crate) fn percent(text: &str) -> Result<Ppm, String> {
    text.parse().map(|Share(ppm)| Ppm(ppm))
}

pub(crate) fn seed(text: &str) -> Result<u64, String> {
    if text == "random" {
        // 32 bits keep the seed short enough to retype.
        return getrandom::u32().map(u64::from).map_err(|e| e.to_string());
    }
    text.parse().map_err(|_| "expected a number or `random`".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_become_parts_per_million() {
        assert_eq!(percent("5"), Ok(Ppm(50_000)));
        assert_eq!(percent("0.5%"), Ok(Ppm(5_000)));
        assert!(percent("101").is_err() && percent("-1").is_err() && percent("x").is_err());
    }
}
