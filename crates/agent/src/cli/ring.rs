//! The arguments of `bruit ring`.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use std::time::Duration;

/// The subcommands of `bruit ring`.
#[derive(Debug, Subcommand)]
pub(crate) enum RingCommand {
    /// Print the owner of a key.
    ///
    /// Exits 6 if no ring member owns any slots.
    Lookup {
        /// The key, which can be any text.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
    /// List the owners of a key in preference order.
    ///
    /// The owners are in distinct zones, as far as there are enough zones.
    Owners {
        /// The key, which can be any text.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The number of owners.
        #[arg(
            short,
            long,
            value_name = "N",
            default_value_t = 3,
            value_parser = clap::value_parser!(u16).range(1..)
        )]
        n: u16,
    },
    /// List the ring's members.
    ///
    /// Shows each member's status, zone and number of slots, and whether its ring matches this
    /// agent's.
    Ls,
    /// Show the slots that will move when pending joins and drains complete.
    Plan {
        /// The number of owners per slot.
        #[arg(
            short,
            long,
            value_name = "N",
            default_value_t = 1,
            value_parser = clap::value_parser!(u16).range(1..=16)
        )]
        n: u16,
    },
    /// Make the agent take ownership of its slots.
    Ready,
    /// Release a member's slots.
    ///
    /// The member stays in the cluster. With --within, the next owners have time to prepare. Exits
    /// 6 if it is not a ring member.
    Drain {
        /// The member, which may be one that is dead and whose slots are held. The default is the
        /// agent.
        name: Option<String>,
        /// How long the member keeps its slots. A second `drain` releases them immediately.
        #[arg(
            long,
            value_name = "TIME",
            default_value = "0s",
            value_parser = bruit_api::duration::parse
        )]
        within: Duration,
    },
}
