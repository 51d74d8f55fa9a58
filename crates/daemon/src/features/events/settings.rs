//! The `[events]` settings, which select how user events are disseminated.

use crate::settings::Shape::{Text, Word};
use crate::settings::value::{choice, parse_duration};
use crate::settings::{Invalid, Setting, Settings, invalid};
use bruit::{Profile, Spread};
use clap::ValueEnum;
use std::time::Duration;

#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("events.spread", Word, |s, v| choice(v, &DISSEMINATIONS).map(|x| s.events.dissemination = x))
        .flag("--events-spread", "WAY").default("backlog").takes("`backlog`, `rumor`, `mail`, `tree`")
        .help("Dissemination protocol for events: backlog, rumor, mail or tree. Should be the same on all nodes"),
    Setting::new("events.rumor_every", Text, rumor_every)
        .takes("a duration above zero")
        .help("Interval between a node's rumor rounds, with `spread = \"rumor\"`. Defaults to 100ms, or 500ms with the `wan` \
               profile and 20ms with `local`"),
];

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
const DISSEMINATIONS: [(&str, Dissemination); 4] = [
    ("backlog", Dissemination::Backlog),
    ("rumor", Dissemination::Rumor),
    ("mail", Dissemination::Mail),
    ("tree", Dissemination::Tree),
];

/// The parsed `[events]` table.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventSettings {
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

fn rumor_every(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let every = parse_duration(texts)?;
    Spread::rumor(every).check().map_err(|bad| invalid(bad.to_string()))?;
    settings.events.rumor_every = Some(every);
    Ok(())
}
