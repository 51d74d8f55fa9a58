//! Ports and processors, which all tests of this binary share because they run at the same time.

#[path = "../../../bruit/tests/bruit/ports.rs"]
mod ports;

pub(crate) use ports::{address, port};
use std::process::Command;

/// A command for CPU-bound work such as a simulation. Its low priority keeps it from delaying the
/// timers of real agents. It gets a third of the share of a normal process. With much less, it
/// would not finish on a busy machine.
pub(crate) fn low_priority(program: &str) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "5", program]);
    command
}
