//! A black-box fault test: real `bruit agent` processes under seeded faults, driven through the CLI
//! and HTTP only.
//!
//! A [`campaign`] runs each [`round`] as a child process in a [`sandbox`]. A round derives a
//! [`plan`] from its seed and applies its [`faults`] to a [`cluster`] while a [`workload`] runs.
//! Both append to a [`history`], which [`check`] compares with the manual.

mod binaries;
mod campaign;
mod check;
mod client;
mod cluster;
mod faults;
mod history;
mod node;
mod options;
mod plan;
mod process;
mod purge;
mod report;
mod rotation;
mod round;
mod sandbox;
mod selection;
mod sites;
mod workload;

use options::{Mode, Options};
use std::process::ExitCode;

/// The agents violated a rule.
const EXIT_VIOLATION: u8 = 1;
/// The machine lacks a tool or a kernel feature (`EX_UNAVAILABLE`).
const EXIT_UNAVAILABLE: u8 = 69;
/// The harness itself failed (`EX_SOFTWARE`).
const EXIT_INTERNAL: u8 = 70;

fn main() -> ExitCode {
    let options = Options::parse();
    let result = match options.mode {
        Mode::Campaign => campaign::run(&options),
        Mode::Probe => sandbox::enter().and_then(|()| cluster::probe()).map(|()| ExitCode::SUCCESS),
        Mode::ProbePowerCut => {
            sandbox::enter().and_then(|()| cluster::probe_power_cut()).map(|()| ExitCode::SUCCESS)
        }
        Mode::Round => sandbox::enter().and_then(|()| round::run(&options)).map(|report| {
            println!("{}", report.to_json());
            ExitCode::SUCCESS
        }),
    };
    result.unwrap_or_else(|error| {
        eprintln!("bruit-blackbox: {error:#}");
        ExitCode::from(EXIT_INTERNAL)
    })
}
