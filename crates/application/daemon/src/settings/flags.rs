//! The command-line flags for the settings.

use super::{Layer, Location, Origin, SETTINGS, Shape, Value};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches, value_parser};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The unparsed command-line flags of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentOptions {
    pub(super) config: Option<PathBuf>,
    /// The values of each flag, keyed by setting name.
    given: BTreeMap<&'static str, Vec<String>>,
}

impl AgentOptions {
    pub(super) fn layer(&self) -> Layer {
        let given = SETTINGS.iter().filter_map(|setting| {
            let flag = setting.flag?.0;
            let texts = self.given.get(setting.name)?.clone();
            let at = Location::Argument(format!("{flag} {}", texts.join(" ")));
            Some((setting, Value { texts, origin: Origin::Flag(flag), at }))
        });
        given.collect()
    }
}

impl Args for AgentOptions {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config")
            .short('c')
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf));
        let flags = SETTINGS.iter().filter_map(|setting| {
            let (flag, value) = setting.flag?;
            let action = if matches!(setting.shape, Shape::List | Shape::Table) {
                ArgAction::Append
            } else {
                ArgAction::Set
            };
            let default = setting
                .default
                .filter(|text| !text.is_empty())
                .map(|text| format!(" [default: {text}]"))
                .unwrap_or_default();
            Some(
                Arg::new(setting.name)
                    .long(flag.trim_start_matches('-'))
                    .value_name(value)
                    .action(action)
                    .help(summary(setting.help).to_owned() + &default)
                    .long_help(setting.help.to_owned() + &default),
            )
        });
        command
            .arg(file.help("TOML configuration file. Can also be set with BRUIT_CONFIG"))
            .args(flags)
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Returns the first sentence of a setting's help, and the next one if it gives the default.
fn summary(help: &str) -> &str {
    let mut ends = help.match_indices(". ").map(|(end, _)| end);
    ends.find(|end| !help[*end..].starts_with(". Defaults")).map_or(help, |end| &help[..end])
}

impl FromArgMatches for AgentOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let names =
            SETTINGS.iter().filter(|setting| setting.flag.is_some()).map(|setting| setting.name);
        let given = names
            .filter_map(|name| Some((name, matches.get_many::<String>(name)?.cloned().collect())));
        Ok(AgentOptions { config: matches.get_one("config").cloned(), given: given.collect() })
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|read| *self = read)
    }
}
