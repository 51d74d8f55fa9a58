//! The `[events]` settings, which limit user events and select how they are disseminated.

use crate::settings::Shape::{Number, Text, Word};
use crate::settings::value::{choice, number, parse_duration};
use crate::settings::{Invalid, Setting, Settings, invalid};
use bruit::stacks::events::Config;
use bruit::{MaxRate, Profile, Spread};
use clap::ValueEnum;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("events.spread", Word, |s, v| {
        choice(v, &DISSEMINATIONS).map(|x| s.edit::<EventSettings>().dissemination = x)
    })
    .flag("--events-spread", "WAY")
    .default("backlog")
    .takes("`backlog`, `rumor`, `mail`, `tree`")
    .help(
        "Dissemination protocol for events: backlog, rumor, mail or tree. Should be the same on \
         all nodes",
    ),
    Setting::new("events.rumor_every", Text, rumor_every).takes("a duration above zero").help(
        "Interval between a node's rumor rounds, with `spread = \"rumor\"`. Defaults to 100ms, or \
         500ms with the `wan` profile and 20ms with `local`",
    ),
    Setting::new("events.max_rate", Number, max_rate)
        .flag("--events-max-rate", "N")
        .default("2000")
        .takes("2000 to 25000")
        .help(
            "Events per second that the whole cluster sustains. Memory use grows in proportion. \
             Should be the same on all nodes",
        ),
    Setting::new("events.max_payload", Number, max_payload)
        .flag("--events-max-payload", "BYTES")
        .default("512")
        .takes("0 to 900")
        .help(
            "Largest payload of an event that this node sends, in bytes. All nodes deliver \
             payloads of up to 900 bytes",
        ),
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
    pub(crate) max_rate: MaxRate,
    /// The largest payload that this node sends, in bytes.
    pub(crate) max_payload: usize,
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

fn max_rate(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let rate = number(texts, "a number of events per second")?;
    settings.edit::<EventSettings>().max_rate =
        MaxRate::new(rate).map_err(|bad| invalid(bad.to_string()))?;
    Ok(())
}

fn max_payload(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let payload = number(texts, "a number of bytes")?;
    Config { payload, ..Config::default() }.check().map_err(|bad| invalid(bad.to_string()))?;
    settings.edit::<EventSettings>().max_payload = payload;
    Ok(())
}

fn rumor_every(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let every = parse_duration(texts)?;
    Spread::rumor(every).check().map_err(|bad| invalid(bad.to_string()))?;
    settings.edit::<EventSettings>().rumor_every = Some(every);
    Ok(())
}
