//! The commands that a user can issue from the keyboard or the page.

use super::cluster::Cluster;
use super::faults::Direction;
use anyhow::{Result, bail};
use std::fmt;
use tokio::sync::oneshot;

/// An action on the demo cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// Stops a node abruptly, like `kill -9`.
    Kill(String),
    /// Pauses a node, like SIGSTOP.
    Pause(String),
    /// Resumes a node, like SIGCONT.
    Resume(String),
    /// Restarts a node with the same name.
    Restart(String),
    /// Makes a node leave gracefully.
    Leave(String),
    /// Partitions these nodes from the rest.
    Cut(Vec<String>, Direction),
    /// Removes all partitions.
    Heal,
    /// Drops this percentage of all datagrams.
    Loss(u32),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Kill(name) => write!(f, "killing {name}"),
            Command::Pause(name) => write!(f, "pausing {name}"),
            Command::Resume(name) => write!(f, "resuming {name}"),
            Command::Restart(name) => write!(f, "restarting {name}"),
            Command::Leave(name) => write!(f, "{name} is leaving"),
            Command::Cut(names, _) => write!(f, "partitioning {}", names.join(", ")),
            Command::Heal => f.write_str("healing all partitions"),
            Command::Loss(percent) => write!(f, "dropping {percent} % of all datagrams"),
        }
    }
}

/// A command and the channel for its result.
pub(super) type CommandRequest = (Command, oneshot::Sender<Result<()>>);

impl Cluster {
    /// Executes a command.
    pub(super) async fn execute(&mut self, command: &Command) -> Result<()> {
        match command {
            Command::Kill(name) => self.kill(self.find(name)?).await,
            Command::Pause(name) => self.pause(self.find(name)?).await?,
            Command::Resume(name) => self.resume(self.find(name)?).await?,
            Command::Restart(name) => self.restart(self.find(name)?).await?,
            Command::Leave(name) => self.leave(self.find(name)?).await?,
            Command::Cut(names, way) => {
                let island = names.iter().map(|name| self.find(name)).collect::<Result<Vec<_>>>()?;
                if island.is_empty() || island.len() >= self.slots.len() {
                    bail!("a partition must contain at least one node, but not all of them");
                }
                self.cut(island, *way).await?;
            }
            Command::Heal => self.heal().await?,
            Command::Loss(percent) => self.lose((*percent).min(100)).await?,
        }
        Ok(())
    }
}
