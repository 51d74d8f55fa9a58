//! Test harness for agents that keep their addresses and data directories across restarts.

use crate::machine::{Agent, Machine, assert_exit, text};
use crate::{share, wait};
use serde_json::Value;
use std::process::{Command, Output};

/// The agents `a` to `d`. The data directory of each is the machine's path of its name.
pub(crate) struct Cluster {
    pub(crate) machine: Machine,
    addresses: [String; 4],
}

impl Cluster {
    /// Prepares the agents without starting them. `settings` is their configuration file.
    pub(crate) fn new(settings: &str) -> Cluster {
        let machine = Machine::new();
        machine.write("bruit.toml", settings);
        Cluster { machine, addresses: std::array::from_fn(|_| share::address()) }
    }

    pub(crate) fn address(&self, name: &str) -> &str {
        &self.addresses[usize::from(name.as_bytes()[0] - b'a')]
    }

    /// Returns the command that starts an agent.
    pub(crate) fn command(&self, name: &str, seeds: &[&str]) -> Command {
        let machine = &self.machine;
        let mut command = machine.command(&["agent", "--node", name, "--bind", self.address(name)]);
        command.args(["-c", &machine.path("bruit.toml"), "--data-dir", &machine.path(name)]);
        command.args(seeds.iter().flat_map(|seed| ["--join", self.address(seed)]));
        command
    }

    pub(crate) fn start(&self, name: &str, seeds: &[&str]) -> Agent {
        Agent::spawn(&mut self.command(name, seeds))
    }

    /// Runs a command line, whose arguments are separated by spaces, at an agent.
    pub(crate) fn run(&self, name: &str, line: &str) -> Output {
        self.machine.run(&format!("--agent {name} {line}"))
    }

    #[track_caller]
    pub(crate) fn succeed(&self, name: &str, line: &str) -> String {
        let out = self.run(name, line);
        assert_exit(&out, 0);
        text(&out.stdout)
    }

    /// Waits until a health check fails with a message that contains `cause`. Returns the report.
    #[track_caller]
    pub(crate) fn until_problem(&self, name: &str, check: &str, cause: &str) -> Value {
        let health = || self.machine.health(&["--agent", name]);
        wait::poll(format_args!("{check} fails with {cause:?}"), health, |health| {
            health["problems"][check].as_str().is_some_and(|problem| problem.contains(cause))
        })
    }
}
