//! `bruit lab`: the commands that run the simulator.

mod article;
mod check;
mod compare;
mod experiment;
mod layout;
mod memory;
mod overlay;
mod paper;
mod rounds;
pub(crate) mod serve;
mod sweep;
mod topology;
mod verdicts;

use crate::cli::{Format, Lab, LabRun};
use anyhow::Result;
use bruit_lab::overlay::Protocol;
use std::process::ExitCode;

pub(crate) fn run(command: Lab, format: Format) -> Result<ExitCode> {
    match command {
        Lab::Check(options) => check::run(&options, format),
        Lab::Replay(options) => check::replay(&options, format),
        Lab::Run { subcommand: Some(LabRun::State(options)), .. } => rounds::run(&options, format),
        Lab::Run { subcommand: Some(LabRun::Protocol(protocol)), .. } => {
            experiment::run(&protocol.0, format)
        }
        Lab::Run { subcommand: Some(LabRun::Multicast(options)), .. } => {
            experiment::run(&options.into_run(), format)
        }
        Lab::Run { subcommand: Some(LabRun::HyParView(options)), .. } => {
            overlay::run(&options.setup(|passive| Protocol::HyParView { passive }), format)
        }
        Lab::Run { subcommand: Some(LabRun::Plumtree(options)), .. } => {
            overlay::run(&options.setup(|passive| Protocol::Plumtree { passive }), format)
        }
        Lab::Run { subcommand: Some(LabRun::Cyclon(options)), .. } => {
            overlay::run(&options.setup(Protocol::Cyclon), format)
        }
        Lab::Run { subcommand: None, options } => experiment::run(&options, format),
        Lab::Compare(options) => compare::run(&options, format),
        Lab::Sweep(options) => sweep::run(&options, format),
        Lab::Report(options) => sweep::report(&options, format),
        Lab::Article(options) => article::run(&options, format),
        Lab::Paper(options) => paper::run(&options, format),
        Lab::Serve(options) => serve::run(&options, format),
    }
}
