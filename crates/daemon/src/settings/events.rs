//! The `[events]` settings, which select how user events are disseminated.

use super::Settings;
use super::fault::{Invalid, invalid};
use super::value::parse_duration;
use bruit::{Profile, Spread};
use clap::ValueEnum;
use std::time::Duration;

/// The dissemination protocol for user events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Dissemination {
    /// Send to a few peers immediately, then piggyback on other packets.
    #[default]
    Backlog,
    /// Use rumor mongering.
    Rumor,
    /// Send from the origin directly to every member (direct mail).
    Mail,
    /// Send along a spanning tree rooted at the origin.
    Tree,
}

/// The values of `events.spread`.
pub(crate) const DISSEMINATIONS: [(&str, Dissemination); 4] = [
    ("backlog", Dissemination::Backlog),
    ("rumor", Dissemination::Rumor),
    ("mail", Dissemination::Mail),
    ("tree", Dissemination::Tree),
];

/// The parsed `[events]` table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    pub(crate) dissemination: Dissemination,
    /// The interval between rumor rounds. The default depends on the network profile.
    pub(crate) rumor_every: Option<Duration>,
}

impl Dissemination {
    /// Returns the protocol's configuration for a network profile.
    pub fn spread(self, profile: Profile, rumor_every: Option<Duration>) -> Spread {
        // The interval is a few round trips, so that messages in flight are not retransmitted.
        let every = Duration::from_millis(match profile {
            Profile::Local => 20,
            Profile::Lan => 100,
            Profile::Wan => 500,
        });
        match self {
            Dissemination::Backlog => Spread::Backlog,
            Dissemination::Rumor => Spread::rumor(rumor_every.unwrap_or(every)),
            Dissemination::Mail => Spread::mail(every),
            Dissemination::Tree => Spread::tree(every),
        }
    }
}

pub(super) fn rumor_every(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let every = parse_duration(texts)?;
    Spread::rumor(every).check().map_err(|bad| invalid(bad.to_string()))?;
    settings.events.rumor_every = Some(every);
    Ok(())
}
