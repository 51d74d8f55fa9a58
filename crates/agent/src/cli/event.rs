//! The arguments of `bruit event`.

use clap::{Args, Subcommand};
use std::time::Duration;

/// The arguments for sending an event.
#[derive(Args, Debug)]
pub(crate) struct EventOptions {
    /// The event's name.
    #[arg(required = true)]
    pub(crate) name: Option<String>,
    /// The payload, or `-` to read it from standard input. Put `--` before a payload that starts
    /// with a dash, unless it is a negative number.
    pub(crate) payload: Option<String>,
    /// Send only to members with this tag. If repeated, all must match. `*` matches any text.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Send only to members whose name matches. `*` matches any text, `?` one character.
    #[arg(long, value_name = "GLOB")]
    pub(crate) node: Option<String>,
    /// Wait until this many of the addressed members have received the event: all, a number, or a
    /// percentage such as 90%.
    #[arg(long, value_name = "all|N|P%")]
    pub(crate) wait: Option<bruit::Coverage>,
    /// The timeout for --wait.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "10s",
        value_parser = bruit_api::duration::parse,
        requires = "wait"
    )]
    pub(crate) timeout: Duration,
}

impl EventOptions {
    /// Returns a hint if the event's name was probably meant as a subcommand. A `--` on the command
    /// line shows that it was not.
    pub(crate) fn hint(&self) -> Option<String> {
        let name = self.name.as_deref()?;
        let advice = match name {
            "ls" | "list" | "show" => "to list events, run `bruit event ls`",
            "send" | "fire" | "emit" | "broadcast" => "the usage is `bruit event NAME [PAYLOAD]`",
            "watch" | "tail" => "to follow events, run `bruit monitor`",
            "help" => "for help, run `bruit event --help`",
            _ => return None,
        };
        let is_deliberate = std::env::args_os().any(|word| word == "--");
        (!is_deliberate).then(|| format!("this sent an event named {name:?}; {advice}"))
    }
}

/// The subcommands of `bruit event`.
#[derive(Debug, Subcommand)]
pub(crate) enum EventCommand {
    /// List recent events.
    ///
    /// The STATE column shows the agent's state for each event: S for susceptible (not received), I
    /// for infective (still being forwarded), R for removed (no longer forwarded).
    Ls {
        /// Draw the dissemination tree of this event, or of the newest one. This queries all
        /// members.
        #[arg(long, value_name = "ID", num_args = 0..=1)]
        tree: Option<Option<String>>,
    },
}
