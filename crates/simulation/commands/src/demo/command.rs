//! The commands that a user can issue from the keyboard or the page.

use super::cluster::{Cluster, Departure};
use super::faults::Direction;
use super::text;
use anyhow::{Result, bail};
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

/// What a user asks of the demo.
pub(super) enum Action {
    /// Ends the scenes and executes a command.
    Execute(Command),
    /// Plays the scene with this index.
    Play(usize),
}

impl From<Command> for Action {
    fn from(command: Command) -> Action {
        Action::Execute(command)
    }
}

/// The channel for the description of an action's effect. The requester may have disconnected, so
/// errors in sending are ignored.
pub(super) type Reply = oneshot::Sender<Result<String>>;

/// An action and the channel for its result.
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) reply: Reply,
}

/// The effect of a command.
enum Effect {
    /// The command has finished, with this description.
    Done(String),
    /// A node has begun to leave. That takes many seconds in a partition, and must not delay other
    /// commands.
    Leaving { name: String, departure: Departure },
}

impl Cluster {
    /// Executes a command, and replies once it has taken effect.
    pub(super) async fn execute(&mut self, command: &Command, reply: Reply) {
        let result = match self.apply(command).await {
            Ok(Effect::Done(description)) => Ok(description),
            Ok(Effect::Leaving { name, departure }) => {
                tokio::spawn(async move {
                    reply.send(departure.wait().await.map(|()| format!("{name} has left")))
                });
                return;
            }
            Err(error) => Err(error),
        };
        let _ = reply.send(result);
    }

    async fn apply(&mut self, command: &Command) -> Result<Effect> {
        let description = match command {
            Command::Kill(name) if self.node(self.find(name)?).is_err() => {
                format!("{name} is already stopped")
            }
            Command::Kill(name) => {
                self.kill(self.find(name)?).await;
                format!("{name} was killed")
            }
            Command::Pause(name) => {
                self.pause(self.find(name)?).await?;
                format!("{name} is paused")
            }
            Command::Resume(name) => {
                let i = self.find(name)?;
                let effect = if self.is_paused(i) { "has resumed" } else { "was not paused" };
                self.resume(i).await?;
                format!("{name} {effect}{}", self.partition_note(i))
            }
            Command::Restart(name) => {
                let i = self.find(name)?;
                self.restart(i).await?;
                format!("{name} has restarted{}", self.partition_note(i))
            }
            Command::Leave(name) => {
                return Ok(Effect::Leaving {
                    name: name.clone(),
                    departure: self.leave(self.find(name)?)?,
                });
            }
            Command::Cut(names, direction) => self.partition(names, *direction).await?,
            Command::Heal => {
                let had_partitions = (0..self.slots.len()).any(|i| self.is_partitioned(i));
                self.heal().await;
                if had_partitions {
                    "all partitions are healed"
                } else {
                    "there is no partition to heal"
                }
                .into()
            }
            Command::Loss(percent) => {
                let percent = (*percent).min(100);
                self.lose(percent).await;
                format!("packet loss is now {percent} %")
            }
        };
        Ok(Effect::Done(description))
    }

    async fn partition(&mut self, names: &[String], direction: Direction) -> Result<String> {
        let island = names.iter().map(|name| self.find(name)).collect::<Result<Vec<_>>>()?;
        if island.is_empty() || island.len() >= self.slots.len() {
            bail!("a partition must contain at least one node, but not all of them");
        }
        let has_effect = island.iter().any(|i| self.is_responsive(*i));
        self.cut(island, direction).await;
        let way = match direction {
            Direction::Both => "to and from",
            Direction::In => "to",
            Direction::Out => "from",
        };
        let note = if has_effect { "" } else { ", which takes effect after a restart or resume" };
        Ok(format!("traffic {way} {} is blocked{note}", text::names(names)))
    }

    fn partition_note(&self, i: usize) -> &'static str {
        if self.is_partitioned(i) { ", and is still partitioned" } else { "" }
    }
}
