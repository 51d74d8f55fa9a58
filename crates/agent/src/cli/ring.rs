//! Who owns a key.

use clap::Subcommand;
use std::time::Duration;

/// What to do with the ring. Agents take part that were started with `--ring`.
#[derive(Debug, Subcommand)]
pub(crate) enum RingCommand {
    /// Print who owns a key. Exits 6 if nobody owns anything.
    Lookup {
        /// Any text.
        key: String,
    },
    /// List the owners of a key in their order, in distinct zones as far as there are.
    Owners {
        /// Any text.
        key: String,
        /// How many.
        #[arg(short, long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
        n: u16,
    },
    /// List who takes part: how it stands, its zone, how many slots it owns, and whether it has the same ring.
    Ls,
    /// List how many slots go from whom to whom once all members have done what they say.
    Plan {
        /// How many owners a slot has.
        #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=16))]
        n: u16,
    },
    /// The agent owns its slots from now on.
    Ready,
    /// A member gives up its slots, and stays a member. Until then others can prepare for them. Exits 6 if it takes no part.
    Drain {
        /// Which member, also one whose slots are held; the agent itself unless given.
        name: Option<String>,
        /// How long it still owns them. A second `drain` ends the time at once.
        #[arg(long, value_name = "TIME", default_value = "0s", value_parser = humantime::parse_duration)]
        within: Duration,
    },
}
