//! The `[counters]` settings.

use crate::settings::Shape::{Text, Word};
use crate::settings::value::{first_text, parse_size, switch};
use crate::settings::{Fault, Invalid, Setting, Settings, Values, fault, invalid};
use bruit::Membership;
use bruit::counters::Config;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("counters.enabled", Word, |s, v| {
        switch(v).map(|x| s.edit::<CounterSettings>().is_enabled = x)
    })
    .flag("--counters", "BOOL")
    .default("false")
    .takes("`true`, `false`")
    .help("Share counters and rate limits with the other agents that have this setting"),
    Setting::new("counters.max", Text, max)
        .flag("--counters-max", "SIZE")
        .default("128 MiB")
        .takes("a size of at least 1 MiB")
        .help(
            "Memory limit of counters, half of which is reserved for the keys that have a count. \
             Should be the same on all nodes",
        ),
];

#[derive(Clone, Debug, Default)]
pub(super) struct CounterSettings {
    pub(super) is_enabled: bool,
    pub(super) config: Config,
}

fn max(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let config = &mut settings.edit::<CounterSettings>().config;
    config.max = parse_size(texts)?;
    config.check().map_err(|bad| invalid(format!("`{}`: {bad}", first_text(texts))))
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused =
        settings.get::<CounterSettings>().is_enabled && settings.membership == Membership::Partial;
    let message = "counters require full membership, but membership is `partial`";
    let help = "set counters.enabled to `false`, or membership to `full`";
    Vec::from_iter(is_refused.then(|| fault(values, "counters.enabled", message, help)))
}
