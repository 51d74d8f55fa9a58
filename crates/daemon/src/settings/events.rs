//! `[events]`: how events travel.

use super::Settings;
use super::fault::{Invalid, invalid};
use super::value::span;
use bruit::{Profile, Spread};
use clap::ValueEnum;
use std::time::Duration;

/// How events travel, in a word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Dissemination {
    /// At once to a few, then in the spare room of packets.
    #[default]
    Backlog,
    /// As rumors.
    Rumor,
    /// By direct mail from their origin.
    Mail,
    /// Along each origin's spanning tree.
    Tree,
}

/// The words for how events travel.
pub(crate) const DISSEMINATIONS: [(&str, Dissemination); 4] = [
    ("backlog", Dissemination::Backlog),
    ("rumor", Dissemination::Rumor),
    ("mail", Dissemination::Mail),
    ("tree", Dissemination::Tree),
];

/// The table of settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    pub(crate) way: Dissemination,
    /// The cycle of rumors; the network's, unless set.
    pub(crate) rumor_every: Option<Duration>,
}

impl Dissemination {
    /// As a stack is told, in such a network.
    pub fn spread(self, profile: Profile, rumor_every: Option<Duration>) -> Spread {
        // As far apart as a few round trips, so that what is on its way is not sent again.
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
    let every = span(texts)?;
    Spread::rumor(every).check().map_err(|bad| invalid(bad.to_string()))?;
    settings.events.rumor_every = Some(every);
    Ok(())
}
