//! Stands in for `demo`, `bench` and `lab` in a build without the cargo feature `lab`.

use crate::cli::Format;
use crate::exit::USAGE;
use anyhow::Result;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Simulation {
    /// Run a demo cluster (not in this build).
    Demo(Ignored),
    /// Run benchmarks (not in this build).
    Bench(Ignored),
    /// Run the simulator (not in this build).
    Lab(Ignored),
}

/// Accepts any arguments, so that every use of a command gets the same explanation.
#[derive(Args, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct Ignored {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

impl Simulation {
    /// Reports that the command is missing.
    pub(crate) fn run(self, _: Format) -> Result<ExitCode> {
        let name = match self {
            Simulation::Demo(_) => "demo",
            Simulation::Bench(_) => "bench",
            Simulation::Lab(_) => "lab",
        };
        eprintln!(
            "bruit: this binary has no `{name}` command, because it was built without the cargo \
             feature `lab`; run `cargo install --path crates/agent` in a checkout for a complete \
             build"
        );
        Ok(ExitCode::from(USAGE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    #[test]
    fn missing_commands_accept_any_arguments_and_exit_2() {
        for line in [
            "bruit demo",
            "bruit demo --nodes 5",
            "bruit bench --help",
            "bruit lab run rumor --vary k=1..3",
        ] {
            let parser = Simulation::augment_subcommands(clap::Command::new("bruit"));
            let command = Simulation::from_arg_matches(
                &parser.try_get_matches_from(line.split(' ')).expect(line),
            )
            .expect(line);
            assert_eq!(command.run(Format::Text).expect(line), ExitCode::from(USAGE));
        }
    }
}
